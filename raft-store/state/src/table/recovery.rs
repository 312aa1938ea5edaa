//! Turns the table of a lost cluster into the first table of its successor.

use std::sync::Arc;

use raftmq_proto::v1::{self, op::Kind};

use super::outbox::Outbox;
use super::{Epoch, NodeEntry, NodeId, Table};

/// The facts about a recovery that are not in the table.
pub struct Recovery {
    /// The log index at which the new cluster begins.
    pub index: u64,
    /// The time of the recovery, Unix milliseconds.
    pub now_ms: u64,
    /// The only member.
    pub node: NodeId,
    /// The Raft id of its data directory.
    pub raft_id: u64,
    /// The Raft ids of the old members.
    pub members: Vec<u64>,
    /// The last place of the outbox that the queues have taken.
    pub last_forwarded: u64,
}

impl Table {
    /// Ends all connections, forgets all nodes, and gives the sessions to the only member with a new expiry interval.
    pub fn recover(&mut self, recovery: &Recovery) {
        // Raise the outbox's counter, or the queues ignore the next wills as repeats.
        if recovery.last_forwarded > self.outbox.last_place() {
            self.outbox = Outbox::empty_after(recovery.last_forwarded);
        }
        let lives = self.nodes.iter().filter(|(_, node)| node.is_up);
        let batches = lives.map(|(id, node)| stop(*id, node, recovery.now_ms));
        let entry = v1::Entry {
            batches: batches.collect(),
        };
        let directories = self.nodes.values().map(|node| node.raft_id);
        let old: Vec<u64> = directories
            .chain(recovery.members.iter().copied())
            .collect();
        self.session_clock.end_outage(recovery.now_ms);
        self.apply(recovery.index, &entry);
        self.end_all_lost_connections();
        // Queues that are ahead of the table would take its definitions for outdated ones.
        if self.streams.version != 0 {
            Arc::make_mut(&mut self.streams).version = Epoch::last_of(recovery.index).0;
        }
        self.plugin_loads.record_members(self.nodes.keys().copied());
        self.nodes.clear();
        self.node_settings = Arc::default();
        // By its report, the node notices a loss of its access rules.
        self.fingerprints.retain(|node, _| *node == recovery.node);
        self.removed.extend(old.into_iter().filter(|id| *id != 0));
        self.removed.remove(&recovery.raft_id);
        let sessions = self.sessions_from(None);
        let clients: Vec<_> = sessions.map(|session| session.client_id.clone()).collect();
        for client_id in clients {
            self.sessions.update(&client_id, |session| {
                session.disconnected_at_ms = recovery.now_ms;
                session.earlier_outages_seconds = self.session_clock.outages_seconds();
                // The node of a session from version 0.1.0 names the journal that it waits for.
                if self.queues_formed.is_some() {
                    for subscription in &session.subscriptions {
                        (self.subscribers).move_to(subscription.route(session), recovery.node);
                    }
                    session.node = recovery.node;
                }
            });
        }
        self.expect_tick(recovery.now_ms);
    }

    /// The latest time that a session, a retained message or a node shows, Unix milliseconds; 0: none.
    pub fn newest_ms(&self) -> u64 {
        let sessions = self.sessions_from(None);
        let sessions = sessions.map(|s| s.disconnected_at_ms.max(s.attributes().connected_at_ms));
        let retained = self.retained.unordered().iter();
        let retained = retained.map(|(_, message)| message.received_at_ms);
        let nodes = self.nodes.values().map(|node| node.since_ms);
        sessions.chain(retained).chain(nodes).max().unwrap_or(0)
    }
}

/// The last command of a node's life.
fn stop(id: NodeId, node: &NodeEntry, now_ms: u64) -> v1::Batch {
    let (node_id, incarnation) = (id.0, node.incarnation);
    let kind = Some(Kind::NodeDown(v1::NodeDown {
        node_id,
        incarnation,
        now_ms,
        ..Default::default()
    }));
    v1::Batch {
        node_id,
        incarnation,
        first_seq: node.last_seq + 1,
        ops: vec![v1::Op { kind }],
    }
}
