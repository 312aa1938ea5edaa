//! Turns the panics of sled into errors. sled panics on some damaged files, and when its last flush fails. These are
//! faults of the disk, which the node reports with their remedy.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_IN_SLED: Cell<bool> = const { Cell::new(false) };
}

/// For a panic hook: whether the store turns the present panic of this thread into an error of its own.
pub fn is_panic_handled() -> bool {
    IS_IN_SLED.get()
}

/// Runs a call of sled. `None`: it has panicked.
pub(super) fn caught<T>(call: impl FnOnce() -> T) -> Option<T> {
    let outer = IS_IN_SLED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(call));
    IS_IN_SLED.set(outer);
    result.ok()
}
