//! Runs the connectors of the broker RaftMQ: batches, retries, takeover and dead letters.
//!
//! Operators change connectors through [`Connectors`]. Each node has one [`Supervisor`], which runs its share of them.
//!
//! | module | concern |
//! | --- | --- |
//! | `operations`, `stored`, `secrets` | the definitions in the table |
//! | `supervisor`, `placement` | claims: which node runs a connector |
//! | `run`, `calls`, `turns` | one connector on its node: attempts, time limits, memory for large messages |
//! | `outbound`, `inbound` | the messages of one connection |
//! | `ledger`, `recorder`, `dead_letter` | the replicated progress |
//! | `status`, `report` | state, counters and log lines |

mod calls;
mod dead_letter;
mod fork;
mod inbound;
mod ledger;
mod operations;
mod outbound;
mod placement;
mod recorder;
mod report;
mod run;
pub mod secrets;
mod status;
mod stored;
mod supervisor;
mod turns;

pub use calls::{dry_run, probe, timeout_of};
pub use dead_letter::{DeadLetter, Refusal};
pub use ledger::{Ledger, LedgerError};
pub use operations::{ConnectorError, Connectors, Known, checked};
pub use status::{Counts, LastError, State, Status};
pub use stored::{Connector, Fate, without_secrets};
pub use supervisor::{Statuses, Supervision, Supervisor};
