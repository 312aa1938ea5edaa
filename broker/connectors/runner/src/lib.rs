//! Runs the connectors of the broker RaftMQ: batches, retries, takeover and dead letters.

mod dead_letter;
mod ledger;
mod operations;
pub mod secrets;
mod stored;

pub use dead_letter::DeadLetter;
pub use ledger::{Ledger, LedgerError};
pub use operations::{ConnectorError, Connectors, Known, checked};
pub use stored::{Connector, without_secrets};
