//! Collections for millions of items. They take little memory for each item, and no change of one item moves or copies
//! more than a few thousand others, also while a snapshot holds a clone.

mod bytes_by_name;
mod chunked;
mod paged;
mod paged_map;

use std::sync::Arc;

pub(crate) use bytes_by_name::BytesByName;
pub(crate) use chunked::Chunked;
pub(crate) use paged::{Handle, Paged};
pub(crate) use paged_map::{Keyed, PagedMap};

/// Like [`Arc::make_mut`], which takes 30 instructions even if nothing is shared. Here the copying stays out of line.
#[inline(always)]
pub(crate) fn unshared<T: ?Sized>(shared: &mut Arc<T>, copy: fn(&T) -> Arc<T>) -> &mut T {
    if Arc::strong_count(shared) > 1 {
        unshare(shared, copy);
    }
    Arc::get_mut(shared).expect("there is no weak reference")
}

#[cold]
#[inline(never)]
fn unshare<T: ?Sized>(shared: &mut Arc<T>, copy: fn(&T) -> Arc<T>) {
    *shared = copy(shared);
}
