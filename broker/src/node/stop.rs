//! Stops a node within a deadline. The node stops accepting connections, sends clients DISCONNECT 0x8B (Server shutting
//! down), sends the messages in flight, notifies the cluster, and only then closes its ports.

use super::Node;
use crate::shard::event_loop::mailbox::Mail;
use raftmq_api::Phase;
use std::time::{Duration, Instant};

/// Polling interval while waiting for connections and links to finish.
const DRAIN_POLL: Duration = Duration::from_millis(10);
/// Sending the messages in flight may take 1 / `FINISH_SHARE` of the stop timeout.
const FINISH_SHARE: u32 = 3;
/// Likewise for the last records of the queues. Without a majority they are never applied.
const RECORD_SHARE: u32 = 6;

impl Node {
    /// Stops the node. Takes at most about `node.stop_timeout`.
    pub async fn stop(self) {
        let deadline = Instant::now() + self.stop_timeout;
        tracing::info!("stopping: no new connections");
        self.switches.phase.send_replace(Phase::Draining);
        self.switches.stopping.send_replace(true);
        for mailbox in &self.engine.mailboxes {
            mailbox.put(Mail::Stop);
        }
        self.finish_connections(self.stop_timeout / FINISH_SHARE)
            .await;
        let told = tokio::time::Instant::now() + self.stop_timeout / FINISH_SHARE;
        // The queues get the clients' last acknowledgements, and the plugins their last events.
        let recorded = self.engine.records_applied();
        let _ = tokio::time::timeout(self.stop_timeout / RECORD_SHARE, recorded).await;
        self.plugins.stop(told).await;
        let left = deadline.saturating_duration_since(Instant::now());
        self.engine.store.shutdown(left).await;
        self.switches.ended.send_replace(true);
        for server in self.servers {
            let left = deadline.saturating_duration_since(Instant::now());
            let _ = tokio::time::timeout(left.max(DRAIN_POLL), server).await;
        }
        drop(self.questions);
        let shards = self.shards;
        let joined = tokio::task::spawn_blocking(move || shards.join());
        let left = deadline.saturating_duration_since(Instant::now());
        let _ = tokio::time::timeout(left.max(DRAIN_POLL), joined).await;
        tracing::info!("stopped");
    }

    /// Waits until connections are closed and links have been acknowledged.
    async fn finish_connections(&self, limit: Duration) {
        let end = Instant::now() + limit;
        while Instant::now() < end {
            let links_are_empty = self.engine.links.list();
            let links_are_empty = links_are_empty.iter().all(|link| link.held_bytes() == 0);
            if links_are_empty && self.engine.admission.open() == 0 {
                return;
            }
            tokio::time::sleep(DRAIN_POLL).await;
        }
        tracing::warn!("stopping with connections or links that were not finished in time");
    }
}
