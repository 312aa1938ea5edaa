//! Delivers messages to the sessions of this shard.
//!
//! | module | concern |
//! | --- | --- |
//! | `fan_out` | one message to all its subscribers on this shard |
//! | `subscriber` | finds a subscriber's session, and applies the options of its subscription |
//! | `enqueue` | one message to one session: sends, queues or drops it |
//! | `send_queued` | sends queued messages when the client can take them |
//! | `cursor` | a connection's progress in the replicated queue of its persistent session |
//! | `from_queue` | sends from that queue |
//! | `passed` | messages that came through the queues' log for sessions without a queue |
//! | `retained` | retained messages for new subscriptions |
//! | `share_group_leavers` | passes the messages of a member that left to another member |

pub(super) mod cursor;
mod enqueue;
pub(super) mod fan_out;
mod from_queue;
mod passed;
pub(super) mod retained;
mod send_queued;
pub(super) mod share_group_leavers;
pub(super) mod subscriber;
