//! The data directory of a node. Both Raft groups share it.
//!
//! | module | concern |
//! | --- | --- |
//! | `identity` | the lock of the directory, and the node and cluster that it belongs to |
//! | `log`, `segments` | the Raft logs; the files that hold them |
//! | `snapshot` | snapshots as files |
//! | `sectors` | reading past a bad sector |
//! | `loading` | the progress of reading them, in the node's log |
//! | `reserve`, `failure` | free disk space; the terminal state after a failed write |

pub(crate) mod failure;
pub(crate) mod identity;
pub(crate) mod loading;
pub(crate) mod log;
pub(crate) mod reserve;
pub(crate) mod sectors;
pub mod segments;
pub(crate) mod snapshot;
