//! An established connection: packets in, bytes out, and its end.
//!
//! | module | concern |
//! | --- | --- |
//! | `state` | socket, out-buffer and limits of one client |
//! | `read_loop` | the task that reads from the socket |
//! | `packets` | dispatches each packet by its type |
//! | `back_pressure` | pauses publishers that need a full link, or the congested log of the queues |
//! | `disconnect` | ends a connection, and releases its session in the table |
//! | `drain` | disconnects clients when an operator drains the node |
//! | `flapping` | reports broken connections to `rmqtt-flapping-detect` |

pub(super) mod back_pressure;
pub(super) mod disconnect;
pub(super) mod drain;
mod flapping;
pub(super) mod packets;
pub(super) mod read_loop;
pub(super) mod state;
