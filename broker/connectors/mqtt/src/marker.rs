//! Shows a fact about a running entry to all nodes, by a second local client. The table knows whether that is connected.

use super::{connecting, settings::Entry};
use raftmq_net::connect_request::RESERVED_PREFIX;
use raftmq_plugin_api::Host;
use std::{sync::Arc, time::Duration};
use tokio::{task::JoinSet, time::sleep};

/// The pause after a marker has lost its connection.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The facts that the runner of an entry can show.
#[derive(Clone, Copy)]
pub(super) enum Fact {
    /// It cannot connect to the remote broker.
    Failing,
    /// The remote broker has answered its subscriptions.
    Subscribed,
    /// The remote broker is there, and does not take its backlog.
    Stuck,
}

impl Fact {
    fn client_id(self, entry: &Entry) -> String {
        let word = match self {
            Fact::Failing => "failing",
            Fact::Subscribed => "subscribed",
            Fact::Stuck => "stuck",
        };
        format!("{RESERVED_PREFIX}{word}:{}", entry.id)
    }

    /// The node that shows this fact about the entry now.
    pub fn shown_by(self, host: &dyn Host, entry: &Entry) -> Option<u64> {
        let marker = host.session(&self.client_id(entry))?;
        marker.is_online.then_some(marker.node_id)
    }
}

/// Shows one fact until it is hidden or dropped.
#[derive(Default)]
pub(super) struct Marker(JoinSet<()>);

impl Marker {
    pub fn show(&mut self, fact: Fact, host: &Arc<dyn Host>, entry: &Entry) {
        if !self.0.is_empty() {
            return;
        }
        let host = host.clone();
        let client_id = fact.client_id(entry);
        self.0.spawn(async move {
            loop {
                if let Ok(mut marker) = connecting::marker(&*host, &client_id).await {
                    while marker.wire.incoming.receive().await.is_ok() {}
                }
                sleep(RETRY_DELAY).await;
            }
        });
    }

    pub fn hide(&mut self) {
        if !self.0.is_empty() {
            self.0 = JoinSet::new();
        }
    }
}
