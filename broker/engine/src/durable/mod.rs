//! Connects the replicated queues of persistent sessions to the node. `raft-store/state/src/queues` has the queues and their
//! rules; this module proposes *records*, each of which is one change of the queues, and follows their effects.
//!
//! | module | concern |
//! | --- | --- |
//! | `replicate` | into the queues: the records of a client's message |
//! | `early_acks` | whether a message for sessions in memory is acknowledged before its record is applied |
//! | `parked` | QoS 2 records that wait for the table |
//! | `keyed` | the record of an HTTP request with an idempotency key |
//! | `broadcasts`, `broadcast_acks` | messages for very many queues: the leader names the receivers, and the acknowledgement waits |
//! | `forwarding` | wills and delayed messages, which have no connection |
//! | `moved_replay` | the unsent retained messages of a session that has left this node |
//! | `observer` | passes the effects of applied records to the shards |
//! | `from_queue` | out of the queues: sends from this node's replica |
//! | `passed` | messages that came through the log for sessions without a queue |
//! | `limits`, `quotas` | the limits that records carry; the limit of each queue's user |
//! | `limit_review` | makes the queues follow changed settings |
//! | `duties` | hints for the leader's task, `runtime/leader_duties` |
//! | `ends`, `chosen_ends` | finds queues whose session has ended, and tells an expiry from a wanted end |
//! | `spill_loader`, `spill_sweep`, `spill_limits` | backlogs on disk: the leader loads them, frees their files, and gives them their part of the disks |
//! | `own_spill_loader` | loads the backlogs of protocol version 18 |
//! | `expiry` | when a queued message expires |
//! | `inherited` | sessions whose queues are still being imported |
//! | `purge` | empties a queue for an operator |
//! | `backlog`, `gauges` | the longest and fullest queues, and their first losses; the messages of offline sessions |
//! | `walk`, `idle` | visit all queues in slices, and skip a scan that could find nothing new |
//!
//! # Invariants
//!
//! - PUBACK, PUBREC, PUBREL and PUBCOMP wait until their record is applied, unless the session is only in memory.
//! - Each record of the leader counts once, so two leaders do no harm.
//! - A connection reads its queue only under the claim that the queue has, and never goes back. `Reading::resume` asserts
//!   that it begins at the front.

pub mod backlog;
pub(crate) mod broadcast_acks;
pub(crate) mod broadcasts;
mod chosen_ends;
pub(crate) mod duties;
mod early_acks;
pub(crate) mod ends;
pub(crate) mod expiry;
pub(crate) mod forwarding;
mod from_queue;
pub(crate) mod gauges;
pub(crate) mod idle;
pub mod inherited;
pub(crate) mod keyed;
pub(crate) mod limit_review;
pub(crate) mod limits;
mod moved_replay;
pub(crate) mod observer;
pub(crate) mod own_spill_loader;
pub(crate) mod parked;
mod passed;
pub(crate) mod purge;
pub(crate) mod quotas;
mod replicate;
pub(crate) mod spill_limits;
pub(crate) mod spill_loader;
pub(crate) mod spill_sweep;
pub(crate) mod walk;
