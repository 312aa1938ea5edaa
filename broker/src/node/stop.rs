//! Stops a node within a deadline. The node stops accepting connections, sends clients DISCONNECT 0x8B (Server shutting
//! down), sends the messages in flight, notifies the cluster, and only then closes its ports.

use super::Node;
use raftmq_api::Phase;
use std::time::Instant;

/// Sending the messages in flight may take 1 / `FINISH_SHARE` of the stop timeout.
const FINISH_SHARE: u32 = 3;
/// Likewise for the last records of the queues. Without a majority they are never applied.
const RECORD_SHARE: u32 = 6;

impl Node {
    /// Stops the node. Takes at most about `node.stop_timeout`.
    pub async fn stop(self) {
        let deadline = Instant::now() + self.stop_timeout;
        tracing::info!("stopping: no new connections");
        self.phase.send_replace(Phase::Draining);
        self.runner
            .close_connections(self.stop_timeout / FINISH_SHARE)
            .await;
        let told = tokio::time::Instant::now() + self.stop_timeout / FINISH_SHARE;
        // The queues get the clients' last acknowledgements, and the plugins their last events.
        let recorded = self.engine.records_applied();
        let _ = tokio::time::timeout(self.stop_timeout / RECORD_SHARE, recorded).await;
        self.plugins.stop(told).await;
        self.runner.stop(deadline, self.servers).await;
        drop(self.questions);
        tracing::info!("stopped");
    }
}
