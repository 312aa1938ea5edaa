//! The backup file, which nodes and `raftmq ctl` both read and write.

mod contents;
pub mod file;
mod openings;
mod partial;
mod source;
mod times;

pub use contents::Contents;
pub use openings::{opening_warning, remove_openings};
pub use partial::{Partial, folder_of};
pub use source::{ReadStream, Source};
pub use times::shift_times;
