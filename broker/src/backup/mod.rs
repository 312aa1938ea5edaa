//! Backups of the replicated state: the file, and its export and import while the cluster serves.

mod contents;
mod export;
pub mod file;
mod import;
mod partial;

pub use contents::Contents;
pub use export::export;
pub use import::import;
pub use partial::{Partial, folder_of};
