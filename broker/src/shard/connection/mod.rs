//! An established connection: packets in, bytes out.
//!
//! | module | concern |
//! | --- | --- |
//! | `state` | socket, out-buffer and limits of one client |
//! | `read_loop` | the task that reads from the socket |
//! | `packets` | dispatches each packet by its type |
//! | `back_pressure` | pauses publishers that need a full link, or the congested log of the queues |
//! | `drain` | disconnects clients when an operator drains the node |
//! | `reauthenticate` | AUTH packets after CONNACK |
//! | `write` | writes the out-buffers at the end of a turn |

pub(super) mod back_pressure;
pub(super) mod drain;
pub(super) mod packets;
pub(super) mod read_loop;
pub(super) mod reauthenticate;
pub(super) mod state;
mod write;
