//! Stops a node within a deadline. The node stops accepting connections, sends clients DISCONNECT 0x8B (Server shutting
//! down), sends the messages in flight, notifies the cluster, and only then closes its ports.

use super::Node;
use raftmq_api::Phase;
use raftmq_store::MembershipError;
use std::time::{Duration, Instant};

/// Sending the messages in flight may take 1 / `FINISH_SHARE` of the stop timeout.
const FINISH_SHARE: u32 = 3;
/// Likewise for the last records of the queues. Without a majority they are never applied.
const RECORD_SHARE: u32 = 6;

/// The interval at which a node that has to wait asks again.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// The wait for the states of the nodes. The leader forgets a request that is not repeated within 5 s.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(1);
/// The code of the short wait that precedes every stop, and needs no warning.
const OTHERS_MAY_STOP: &str = "gathering";

impl Node {
    /// Goes on serving until the cluster can spare this node, for at most `limit`.
    pub async fn wait_until_spared(&self, limit: Duration) {
        let waiting = async {
            let mut logged = String::new();
            while let Some(reason) = self.obstacle_to_stop().await {
                if reason != logged && reason != OTHERS_MAY_STOP {
                    tracing::warn!(
                        reason,
                        ?limit,
                        "this node waits before it stops; a second signal stops it now"
                    );
                    logged = reason;
                }
                tokio::time::sleep(ASK_INTERVAL).await;
            }
        };
        if !limit.is_zero() && tokio::time::timeout(limit, waiting).await.is_err() {
            tracing::warn!(
                "node.stop_wait has passed, so this node stops although the cluster needs it"
            );
        }
    }

    async fn obstacle_to_stop(&self) -> Option<String> {
        let store = &self.engine.store;
        if store.awaits_removal() {
            return Some("the cluster is about to remove it".to_owned());
        }
        // Without a leader there is no service to protect, and the stop may be part of the repair.
        let is_member = store.members().contains_key(&self.engine.node_id);
        // A frozen node must not hold up the question. Without reports, the leader judges by its table.
        let view = tokio::time::timeout(REPORTS_TIMEOUT, self.api.view()).await;
        let view = view.unwrap_or_else(|_| store.table().read().view());
        match is_member.then(|| store.ask_to_stop(&view))?.await {
            Err(MembershipError::Refused { code, .. }) if code == OTHERS_MAY_STOP => Some(code),
            Err(MembershipError::Refused { reason, .. }) => Some(reason),
            Ok(()) | Err(MembershipError::Unavailable(_)) => None,
        }
    }

    /// Stops the node. Takes at most about `node.stop_timeout`.
    pub async fn stop(self) {
        let deadline = Instant::now() + self.stop_timeout;
        tracing::info!("stopping: no new connections");
        self.phase.send_replace(Phase::Draining);
        let limit = self.stop_timeout / FINISH_SHARE;
        let handed_over = tokio::time::timeout(limit, self.supervisor);
        let _ = tokio::join!(self.lifecycle.close_connections(limit), handed_over);
        let plugins_deadline = tokio::time::Instant::now() + self.stop_timeout / FINISH_SHARE;
        // The queues get the clients' last acknowledgements, and the plugins their last events.
        let recorded = self.engine.records_applied();
        let _ = tokio::time::timeout(self.stop_timeout / RECORD_SHARE, recorded).await;
        self.plugins.stop(plugins_deadline).await;
        self.lifecycle.stop(deadline, self.servers).await;
        drop(self.query_threads);
        tracing::info!("stopped");
    }
}
