//! Graceful shutdown: the other nodes learn at once that this node has stopped serving, and get a new leader without
//! waiting for a timeout.

use std::time::{Duration, Instant};

use openraft::ServerState;
use raftmq_platform::clock::steady_ms;
use raftmq_proto::v1::{self as proto, Op, op::Kind};

use super::Store;
use crate::error::ProposeError;

impl Store {
    /// Stops serving: revokes the lease, proposes `NodeDown`, transfers leadership, finishes pending writes and unlocks
    /// the data directory. Takes at most about `deadline`. If that is not enough, the other nodes detect the shutdown
    /// by their timeouts.
    pub async fn shutdown(&self, deadline: Duration) {
        let inner = &self.inner;
        let end = Instant::now() + deadline;
        let was_up = inner.local.is_up() && inner.failure.reason().is_none();
        inner.local.set_leaving();
        inner.followers.lease.revoke();
        if was_up {
            let left = inner
                .queue
                .propose(self.farewell(), inner.local.incarnation());
            // `NodeDown` cannot commit without a majority, as when the whole cluster stops. The remaining nodes then
            // notice the shutdown when the lease expires.
            let patience = remaining(end).min(inner.hand_over.timing.lease);
            let _ = tokio::time::timeout(patience, left).await;
        }
        let _ =
            tokio::time::timeout(remaining(end), inner.hand_over.transfer_for_shutdown(end)).await;
        if !inner.hand_over.leads() {
            // The successor takes over the queues by itself, and may need this node's last entries or its vote.
            let mut metrics = inner.queues.group.leader.roles.clone();
            let relieved = metrics.wait_for(|metrics| metrics.state != ServerState::Leader);
            let _ =
                tokio::time::timeout(remaining(end).min(inner.timing.election_min), relieved).await;
        }
        let _ = inner.leader.raft.shutdown().await;
        inner.queues.stop().await;
        for task in inner.tasks.lock().drain(..) {
            task.abort();
        }
        inner.followers.in_flight.fail(&ProposeError::Stopped);
        inner.followers.fence.fail(&ProposeError::Stopped);
        let streams = inner.queues.streams().clone();
        let _ = raftmq_platform::spawn_blocking(move || streams.close()).await;
        let log = inner.log.clone();
        let _ = raftmq_platform::spawn_blocking(move || log.close()).await;
        inner.local.release();
    }

    fn farewell(&self) -> Op {
        let local = &self.inner.local;
        let (node_id, incarnation) = (local.node_id, local.incarnation());
        Op {
            kind: Some(Kind::NodeDown(proto::NodeDown {
                node_id,
                incarnation,
                reason: "left".into(),
                now_ms: steady_ms(),
            })),
        }
    }
}

fn remaining(end: Instant) -> Duration {
    end.saturating_duration_since(Instant::now())
}
