//! The backup file, which nodes and `raftmq ctl` both read and write.

mod access;
mod contents;
mod extent;
pub mod file;
mod names;
mod openings;
mod partial;
mod source;
mod times;

pub use access::{Access, Undone};
pub use contents::Contents;
pub use extent::ExtentOptions;
pub use names::name_of;
pub use openings::{opening_warning, remove_openings};
pub use partial::{Partial, folder_of};
pub use source::{ReadStream, Source};
pub use times::shift_times;
