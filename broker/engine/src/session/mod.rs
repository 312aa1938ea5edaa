//! The data of one shard's clients: their sessions, their connections, and what they have staged in this turn. The types
//! here know neither the shard nor a handler. Their methods return the work that others must do.
//!
//! | module | concern |
//! | --- | --- |
//! | `entries` | `SessionEntry`, and all entries of a shard by key and by client identifier |
//! | `unapplied` | the messages for sessions in memory that no queue has seen yet |
//! | `users`, `memory` | the connections of a user name; the bytes that sessions and connections hold |
//! | `ownership`, `releases` | whether this node owns a session; its claims and releases in flight |
//! | `connection` | socket, out-buffer and limits of one client, and the output that must wait |
//! | `cursor`, `reserved`, `output_hold` | a connection's progress in its replicated queue, and its QoS 2 deliveries |
//! | `replay`, `replay_order` | the retained messages that new subscriptions have yet to get |
//! | `stream_readers`, `member_jobs` | the subscriptions that read a stream; the jobs of those in a group |
//! | `left_members` | the jobs of share group members that have just left |
//! | `output` | the buffers that are written once in a turn, and the budget of a turn |
//! | `records` | the records of a turn for the replicated queues |
//!
//! # Invariants
//!
//! - A client identifier has at most one entry, and the count of connections agrees with the entries. `Sessions` asserts both.
//! - The epoch of a session never falls. `Ownership::win` asserts it.
//! - A connection completes only deliveries that it has read from its queue. `Cursor::done` asserts it.
//! - Work waits for records in the order of their proposals. `RecordBuffer::wait_as` asserts it.

pub(crate) mod connection;
pub(crate) mod cursor;
pub(crate) mod entries;
pub(crate) mod left_members;
pub(crate) mod member_jobs;
pub(crate) mod memory;
pub(crate) mod output;
mod output_hold;
pub(crate) mod ownership;
pub(crate) mod records;
pub(crate) mod releases;
pub(crate) mod replay;
pub(crate) mod replay_order;
pub(crate) mod reserved;
pub(crate) mod stream_readers;
mod unapplied;
mod users;
