//! Backups of the replicated state, taken and imported while the cluster serves.

mod export;
pub mod file;
mod import;

pub use export::export;
pub use import::import;
