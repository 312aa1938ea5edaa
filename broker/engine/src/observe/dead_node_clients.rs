//! Reports the disconnection of a dead node's clients to this node's plugins and event listeners, because the dead node
//! cannot.
//!
//! A node can die with 100,000 clients. So the shard reports them in batches, yields to its connections in between, and
//! goes no faster than the plugins. If a client reconnects meanwhile, its disconnection is reported at once, before its
//! new connection.

use super::{
    Reporter,
    history::record::{Entry, Kind},
};
use crate::node::engine::Engine;
use raftmq_plugin_api::{Notice, NoticeKind, What};
use raftmq_telemetry::event::{Event, EventClient, EventKind};
use std::{collections::BTreeMap, sync::Arc};

/// Clients per batch.
const PIECE: usize = 128;

/// A client whose connection ended with its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LostClient {
    pub node_id: u64,
    /// When the cluster declared the node down, in Unix milliseconds.
    pub at_ms: u64,
    pub client: EventClient,
    /// The claim of the connection.
    pub epoch: u64,
    /// Why the connection ended.
    pub reason: &'static str,
    /// Why the session ended, if it ended with the connection.
    pub terminated: Option<String>,
}

/// The clients that are not reported yet, by client identifier.
pub(crate) type LostClients = BTreeMap<Arc<str>, LostClient>;

impl Reporter<'_> {
    /// Queues these clients. Returns whether the caller must start the task that reports them.
    #[must_use]
    pub(crate) fn queue_lost(&mut self, lost: Vec<LostClient>) -> bool {
        for client in &lost {
            let reason = format!("on node {}: {}", client.node_id, client.reason);
            let entry = Entry::new(Kind::Disconnected, reason, self.clock.steady_ms());
            self.reports.history.add(&client.client.client_id, entry);
        }
        let is_wanted = self.is_heard()
            || self.wants(NoticeKind::ClientDisconnected)
            || self.wants(NoticeKind::SessionTerminated);
        if !is_wanted || lost.is_empty() {
            return false;
        }
        let is_reporting = !self.reports.lost_clients.is_empty();
        for client in lost {
            let client_id = client.client.client_id.clone();
            // The client is already queued if it reconnected and its new node died, too.
            if let Some(earlier) = self.reports.lost_clients.insert(client_id, client) {
                self.report_dead_node_client(earlier);
            }
        }
        !is_reporting
    }

    /// Reports the client's queued disconnection, if any. Call this before reporting a newer event of the client.
    pub(crate) fn report_if_lost(&mut self, client_id: &str) {
        if !self.reports.lost_clients.is_empty()
            && let Some(lost) = self.reports.lost_clients.remove(client_id)
        {
            self.report_dead_node_client(lost);
        }
    }

    fn report_termination(&mut self, lost: &LostClient) {
        if let Some(reason) = lost.terminated.clone()
            && self.wants(NoticeKind::SessionTerminated)
        {
            self.push_notice(Notice {
                node_id: lost.node_id,
                at_ms: lost.at_ms,
                client: Some(lost.client.clone()),
                what: What::SessionTerminated { reason },
            });
        }
    }

    fn report_dead_node_client(&mut self, lost: LostClient) {
        let reason = lost.reason.to_owned();
        if self.wants(NoticeKind::ClientDisconnected) {
            self.push_notice(Notice {
                node_id: lost.node_id,
                at_ms: lost.at_ms,
                client: Some(lost.client.clone()),
                what: What::Disconnected {
                    epoch: lost.epoch,
                    reason: reason.clone(),
                },
            });
        }
        self.report_termination(&lost);
        if self.is_heard() {
            self.reports.events.tell(Event {
                node_id: lost.node_id,
                at_ms: lost.at_ms,
                client: lost.client,
                kind: EventKind::Disconnected {
                    reason,
                    reason_code: None,
                },
            });
        }
    }
}

impl Reporter<'_> {
    /// Reports the next batch. Returns whether any clients remain.
    pub(crate) fn report_next_batch(&mut self, engine: &Engine) -> bool {
        for _ in 0..PIECE {
            let Some((client_id, lost)) = self.reports.lost_clients.pop_first() else {
                return false;
            };
            match self.is_connected_again(&client_id, engine) {
                false => self.report_dead_node_client(lost),
                true => self.report_termination(&lost),
            }
        }
        !self.reports.lost_clients.is_empty()
    }

    /// Whether the client's new connection was already reported, so that a late disconnection would make it look
    /// offline. For this node the table is not enough: it shows a client as connected before the connection is
    /// established and reported.
    fn is_connected_again(&self, client_id: &str, engine: &Engine) -> bool {
        let node = {
            let table = engine.store.table().read();
            let session = table.session(client_id).filter(|s| s.connected);
            session.map(|session| u64::from(session.node))
        };
        match node {
            Some(node) if node == engine.node_id => {
                let entry = self.sessions.find(client_id);
                let entry = entry.and_then(|key| self.sessions.get(key));
                entry.is_some_and(|entry| entry.connection.is_some())
            }
            other => other.is_some(),
        }
    }
}
