//! Runs openraft for both groups, and adds the parts of Raft that its version 0.9 lacks.
//!
//! | module | concern |
//! | --- | --- |
//! | `groups` | the Raft of each group |
//! | `types`, `runtime`, `wire` | openraft's type parameters, its runtime, and its types as protobuf messages |
//! | `state_machine`, `replicated` | openraft's state machine; the interface of the state behind it |
//! | `election`, `heartbeats`, `abdication` | the timers of group 0, the table |
//! | `leader`, `leadership_transfer` | requests to the current leader; changing the leader on purpose |
//! | `read_index` | linearizable reads |
//! | `silence` | how long a Raft has taken no request |

pub(crate) mod abdication;
pub(crate) mod election;
pub(crate) mod groups;
pub(crate) mod heartbeats;
pub(crate) mod leader;
pub(crate) mod leadership_transfer;
pub(crate) mod read_index;
pub(crate) mod replicated;
pub(crate) mod runtime;
pub(crate) mod silence;
pub(crate) mod state_machine;
pub(crate) mod types;
pub(crate) mod wire;
