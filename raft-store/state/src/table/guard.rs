//! The read lock of the table, and the rule that a thread takes it only once.
//!
//! A waiting writer keeps new readers out, or they would starve it. So a second read on one thread waits for the writer,
//! which waits for the first read. That deadlock needs a rare timing. A build with debug assertions panics at each second
//! read instead, so every test and every seed of the simulation checks the rule.

use std::cell::RefCell;
use std::ops::Deref;

use parking_lot::{RwLock, RwLockReadGuard};

use super::Table;

thread_local! {
    /// The addresses of the locks that this thread holds. The simulation has the tables of all nodes on one thread.
    static HELD: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// A read lock on the table.
#[must_use]
pub struct TableGuard<'a>(RwLockReadGuard<'a, Table>);

impl<'a> TableGuard<'a> {
    pub(super) fn new(lock: &'a RwLock<Table>) -> Self {
        debug_assert_not_held(lock);
        if cfg!(debug_assertions) {
            HELD.with_borrow_mut(|held| held.push(address_of(lock)));
        }
        Self(lock.read())
    }
}

impl Deref for TableGuard<'_> {
    type Target = Table;

    #[inline]
    fn deref(&self) -> &Table {
        &self.0
    }
}

#[cfg(debug_assertions)]
impl Drop for TableGuard<'_> {
    fn drop(&mut self) {
        let own = address_of(RwLockReadGuard::rwlock(&self.0));
        HELD.with_borrow_mut(|held| held.retain(|address| *address != own));
    }
}

/// Checks that this thread may take the lock.
pub(super) fn debug_assert_not_held(lock: &RwLock<Table>) {
    debug_assert!(
        !HELD.with_borrow(|held| held.contains(&address_of(lock))),
        "this thread reads the table already"
    );
}

fn address_of(lock: &RwLock<Table>) -> usize {
    std::ptr::from_ref(lock).addr()
}
