//! Exports and imports backups of the replicated state while the cluster serves.

mod audit;
mod connectors;
mod export;
mod import;
mod queues;
mod streams;

pub use export::export;
pub use import::import;
