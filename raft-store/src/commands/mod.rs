//! The way of a command for the table, from its proposal to its answer.
//!
//! | module | concern |
//! | --- | --- |
//! | `batcher` | packs commands into log entries |
//! | `applied` | the effects of applying an entry |
//! | `fence` | delays an answer until every node that is up has applied the entry |
//! | `progress`, `progress_links` | the applied index of each node; receiving it |
//! | `settled` | pledges for retained messages |
//! | `checkpoints` | compares the tables of all nodes |

pub(crate) mod applied;
pub(crate) mod batcher;
pub(crate) mod checkpoints;
pub(crate) mod fence;
pub(crate) mod progress;
pub(crate) mod progress_links;
pub(crate) mod settled;
