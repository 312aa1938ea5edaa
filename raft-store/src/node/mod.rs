//! This node's own state, which the tasks of all higher layers share. It sends no request and starts no task.
//!
//! | module | concern |
//! | --- | --- |
//! | `local` | identity and status flags |
//! | `lease` | whether the node may serve |
//! | `doubt` | whether its log may lack entries that it has confirmed |
//! | `live_nodes` | the nodes that the local table shows as up |
//! | `peer_timings` | the heartbeats and leases that the other nodes expect |

pub(crate) mod doubt;
pub(crate) mod lease;
pub(crate) mod live_nodes;
pub(crate) mod local;
pub(crate) mod peer_timings;
