//! Keeps a data directory that has gone back in time from harming the cluster.
//!
//! Such a node has forgotten entries that it has confirmed. openraft only sends them again. The danger is a leader that
//! lacks them: the node could elect one, or follow a deposed one. A node therefore *doubts* its log when there is a sign of a
//! rollback, and judges leaders and candidates as if it had the latest entries of the other voters.
//!
//! | module | concern |
//! | --- | --- |
//! | `origin` | recognises a copied directory, and keeps the doubt through restarts |
//! | `review` | finds out which logs deserve the node's vote, until it has caught up |
//! | `contradiction` | the last defence of an intact node, if a rollback showed no sign |
//!
//! The other sign comes from a leader that finds a confirmed entry missing (`raft::client`).

pub(crate) mod contradiction;
pub(crate) mod origin;
pub(crate) mod review;
