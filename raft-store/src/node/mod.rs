//! This node's own state, which the tasks of all higher layers share. It sends no request and starts no task.
//!
//! | module | concern |
//! | --- | --- |
//! | `local` | identity and status flags |
//! | `live_nodes` | the nodes that the local table shows as up |

pub(crate) mod live_nodes;
pub(crate) mod local;
