//! Collections for millions of items. They take little memory for each item, and no change of one item moves or copies
//! more than a few thousand others, also while a snapshot holds a clone.

mod bytes_by_name;
mod chunked;
mod paged;
mod paged_map;

pub(crate) use bytes_by_name::BytesByName;
pub(crate) use chunked::Chunked;
pub(crate) use paged::{Handle, Paged};
pub(crate) use paged_map::{Keyed, PagedMap};
