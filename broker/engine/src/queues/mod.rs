//! Connects the replicated queues of persistent sessions to the rest of the node.
//!
//! | module | concern |
//! | --- | --- |
//! | `observer` | passes the effects of applied records to the shards |
//! | `purge` | empties a queue for an operator |
//! | `denied` | finds and removes the messages that access rules deny |
//! | `suspended` | counts the suspended subscriptions and withheld messages of a session |
//! | `gauges` | counts the messages of offline sessions |
//! | `duties` | the task that makes the queues follow the table, on the node that leads their group |
//! | `broadcasts` | the task that names the receivers of broadcasts, on the same node |
//! | `limits` | the settings that records carry |
//! | `quotas` | gives each queue the limit of its user |
//! | `stale` | finds expired messages, and jobs that wait for an absent member of a share group |
//! | `withheld_jobs` | gives the jobs that a member is denied to the other members |
//! | `heirs` | chooses the member that takes over a job |
//! | `ends` | finds queues whose session or connection has ended |
//! | `walk` | visits all queues in slices |
//! | `rest` | pauses the scans of all queues until a change or a deadline |
//! | `chosen_ends` | tells the expiry of a session from an end that a client or an operator has chosen |
//! | `stream_limits` | the definitions of streams; drops their segments for age or disk space |
//! | `stream_leavers` | finds the bookings and readers of streams whose connection or subscription has ended |
//! | `forwarding` | wills, delayed messages, and messages of share group members that have ended |

pub mod backlog;
mod broadcasts;
mod chosen_ends;
mod denied;
mod duties;
mod ends;
mod forwarding;
mod gauges;
pub(crate) mod heirs;
mod limits;
mod observer;
mod purge;
mod quotas;
pub mod rest;
mod stale;
mod stream_leavers;
mod stream_limits;
mod suspended;
mod walk;
mod withheld_jobs;

pub use broadcasts::await_broadcasts;
pub(crate) use denied::{has_denied, needs_reinstating, reinstate, withhold_denied};
pub use duties::Duties;
pub use forwarding::carry_all;
pub(crate) use forwarding::carry_places;
pub use gauges::count_offline;
pub(crate) use limits::{await_room, limits_of_claim, queue_limits};
pub(crate) use observer::{Inbox, Lost, News, Passed};
pub use purge::{PurgeError, purge};
pub(crate) use quotas::quota_record;
pub use suspended::suspended_parts;

use crate::engine::Engine;
use std::sync::Arc;

/// Starts to observe the queues, and spawns the tasks for the leader's duties.
pub fn start(engine: &Arc<Engine>) {
    let begun = Arc::new(tokio::sync::Notify::new());
    engine
        .store
        .queues()
        .observe(Box::new(observer::Observer::new(engine, begun.clone())));
    tokio::spawn(crate::fatal::permanent(
        "the distribution of broadcasts",
        &engine.stopping,
        broadcasts::run(engine.clone(), begun),
    ));
    let duties = duties::run(engine.clone());
    tokio::spawn(crate::fatal::permanent(
        "the leader's duties",
        &engine.stopping,
        duties,
    ));
}
