//! Stops a node within a deadline. The node hands its connectors over, sends clients DISCONNECT 0x8B (Server shutting
//! down), leaves the cluster, lets its plugins finish, and only then closes its ports.

use super::Node;
use futures::FutureExt;
use raftmq_api::Phase;
use raftmq_store::MembershipError;
use std::time::{Duration, Instant};

/// The connectors may take 1 / `FINISH_SHARE` of the stop timeout, and so may the plugins.
const FINISH_SHARE: u32 = 3;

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

    /// Tells the history that the stop which follows is intended.
    pub fn record_stop_request(&self) {
        self.api.record_stop_request();
    }

    /// Stops the node. Takes at most about `node.stop_timeout`.
    pub async fn stop(self) {
        let deadline = Instant::now() + self.stop_timeout;
        let share = self.stop_timeout / FINISH_SHARE;
        self.supervision.hand_over(share).await;
        tracing::info!("stopping: no new connections");
        self.phase.send_replace(Phase::Draining);
        self.lifecycle.leave(self.stop_timeout).await;
        // The last share is for the webhook's unsent events.
        let finish_by = (Instant::now() + share).min(deadline - share);
        tokio::join!(
            self.plugins.stop(finish_by.into()),
            self.lifecycle.await_sockets(finish_by),
            // It has the ends of all connections by now.
            tokio::time::timeout(share, self.client_history.finish()).map(drop)
        );
        self.lifecycle.stop(deadline, self.servers).await;
        drop(self.query_threads);
        tracing::info!("stopped");
    }
}
