//! The start of a shard, and its inputs other than sockets.
//!
//! | module | concern |
//! | --- | --- |
//! | `threads` | starts and stops the threads |
//! | `tls_threads` | the threads for TLS handshakes |
//! | `mail` | requests and messages from other threads |
//! | `inbox` | the same for links and queues, which do not know the shard |
//! | `visit` | other threads deliver messages while the shard is not running |
//! | `timers` | keep alive, leases, paused input and other periodic work |
//! | `files` | follows changes of plugins and accounts, and compares the fingerprints of the plugins' files |
//! | `lease` | holds back all output while the node has no lease |
//! | `table_events` | the table reports that a session was taken over, expired or was disconnected |
//! | `queue_events` | records of the replicated queues were applied or lost |
//! | `shutdown` | the node stops, or was declared down |
//! | `flusher` | ends each turn |
//! | `deferred` | continues the work that exceeded the budget of its turn |
//! | `decisions` | the table has decided on the shard's own commands |

pub(crate) mod decisions;
mod deferred;
mod files;
mod flusher;
mod inbox;
mod lease;
mod mail;
mod queue_events;
pub(super) mod shutdown;
pub(crate) mod table_events;
pub(crate) mod threads;
pub(crate) mod timers;
mod tls_threads;
pub(crate) mod visit;
