//! Tells operators and plugins what happens to the clients and messages of a shard. It reads sessions and cannot change
//! them. `node/events` and `node/metrics` collect the results of all shards, and `admin` answers questions.
//!
//! | module | concern |
//! | --- | --- |
//! | `tail` | events for `/tail` and the log |
//! | `plugins` | notices for plugins |
//! | `publishes` | published messages, for plugins and for operators who watch |
//! | `history` | the recent events of each client |
//! | `denials` | the messages of each client that access rules have denied |
//! | `traffic` | the largest publishers, and the traffic of each role |
//! | `gauges` | lengths of queues and windows |
//! | `dead_node_clients` | disconnections of the clients of a dead node |
//! | `reasons` | reason strings |
//!
//! # Invariants
//!
//! - Reporting changes no session: `Reporter` borrows them immutably.
//! - Reporting never waits. A slow listener loses events, and the loss is counted.

pub(super) mod dead_node_clients;
pub(super) mod denials;
pub(super) mod gauges;
pub(super) mod history;
pub(super) mod plugins;
mod publishes;
pub(super) mod reasons;
pub(super) mod tail;
mod traffic;

use crate::{
    node::{
        clock::CoarseClock,
        events::{DropTally, EventSink, LossTally, Tap},
    },
    session::{entries::Sessions, output::Output},
};
use raftmq_plugin_api::{Extensions, Notice};
use std::sync::Arc;

/// The events that the shard has collected and not yet passed on.
pub(super) struct Reports {
    node_id: u64,
    events: Arc<EventSink>,
    /// This shard's current contribution to the node's gauges.
    load: crate::session::entries::Load,
    /// Dropped messages that the next patrol reports to event listeners.
    drops: DropTally,
    /// Messages that clients have lost since the last patrol.
    losses: LossTally,
    traffic: traffic::TrafficTally,
    pub history: history::History,
    /// Clients of dead nodes that are not yet reported to plugins and event listeners.
    lost_clients: dead_node_clients::LostClients,
    /// The cluster has declared this node down, so another node reports the disconnection of its clients.
    is_reported_by_others: bool,
    /// Notices that plugins get at the end of the turn.
    notices: Vec<Arc<Notice>>,
    /// One for each operator who watches a topic filter.
    taps: Vec<Arc<Tap>>,
    /// False only if there is no tap, and no plugin wants published messages.
    may_want_publishes: bool,
}

impl Reports {
    pub fn new(node_id: u64, events: Arc<EventSink>, history: history::History) -> Reports {
        Reports {
            node_id,
            events,
            load: crate::session::entries::Load::default(),
            drops: DropTally::default(),
            losses: LossTally::default(),
            traffic: traffic::TrafficTally::default(),
            history,
            lost_clients: dead_node_clients::LostClients::new(),
            is_reported_by_others: false,
            notices: Vec::new(),
            taps: Vec::new(),
            may_want_publishes: true,
        }
    }

    /// Ends [`Reporter::suspend_disconnections`].
    pub fn resume_disconnections(&mut self) {
        self.is_reported_by_others = false;
    }

    #[inline(always)]
    pub fn reporter<'s>(
        &'s mut self,
        output: &'s mut Output,
        sessions: &'s Sessions,
        extensions: &'s Extensions,
        clock: &'s CoarseClock,
    ) -> Reporter<'s> {
        Reporter {
            reports: self,
            output,
            sessions,
            extensions,
            clock,
        }
    }
}

/// Reports events. It reads sessions and cannot change them.
pub(crate) struct Reporter<'s> {
    reports: &'s mut Reports,
    /// Schedules the flusher, which hands the notices over.
    output: &'s mut Output,
    sessions: &'s Sessions,
    extensions: &'s Extensions,
    clock: &'s CoarseClock,
}

impl Reporter<'_> {
    /// Stops reporting disconnections, because the cluster has declared this node down and another node reports them.
    pub fn suspend_disconnections(&mut self) {
        self.reports.is_reported_by_others = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{node::ids::ShardId, testing::limits};
    use raftmq_mqtt::session::DropReason;

    #[test]
    fn losses_are_counted_without_a_listener_except_qos_0_for_offline_clients() {
        let (mut reports, mut sessions) = (
            Reports::new(1, Arc::default(), Default::default()),
            Sessions::default(),
        );
        let key = sessions.begin_claim("a", 1, limits()).key();
        let (mut output, extensions, clock) = (
            Output::new(ShardId(0), &[]),
            Extensions::default(),
            CoarseClock::new(),
        );
        let mut reporter = reports.reporter(&mut output, &sessions, &extensions, &clock);
        for reason in [
            DropReason::Offline,
            DropReason::Expired,
            DropReason::QueueFull,
        ] {
            reporter.count_lost(key, None, reason, 2);
            reporter.report_drops(key, None, reason, 2);
        }
        let mut losses = reports.losses.take();
        losses.sort_by_key(|loss| loss.reason);
        let losses = losses
            .iter()
            .map(|loss| (loss.reason.name(), loss.messages));
        assert_eq!(Vec::from_iter(losses), [("expired", 2), ("queue_full", 2)]);
        assert!(reports.drops.is_empty());
    }
}
