//! Announces this node's life in the table, and begins a new life after the node was declared down.

use std::sync::Arc;
use std::time::Duration;

use raftmq_platform::clock::steady_ms;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::{self as proto, Op, op::Kind};

use crate::commands::batcher::ProposalQueue;
use crate::migration;
use crate::node::live_nodes::{Life, LivesView};
use crate::node::local::LocalNode;
use crate::storage::failure::Failure;

/// An announcement that had no effect is repeated after this time.
const RETRY: Duration = Duration::from_millis(500);

pub(crate) struct LifeCycle {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) lives: LivesView,
    pub(crate) queue: ProposalQueue,
    pub(crate) failure: Failure,
    pub(crate) fingerprints: Vec<proto::Fingerprint>,
}

impl LifeCycle {
    /// Runs as long as the store. `formed` resolves when the node is part of a cluster, to the protocol version of its
    /// founders. A life begins only after `catch_up` has confirmed that both groups are up to date, so the table shows
    /// all earlier lives.
    pub(crate) async fn run<C: Future<Output = bool>>(
        self,
        formed: impl Future<Output = u32>,
        mut catch_up: impl FnMut() -> C,
    ) {
        let founding_version = formed.await;
        let mut lives = self.lives.subscribe();
        let mut has_caught_up = false;
        while !self.local.is_leaving() && self.failure.reason().is_none() {
            let may_announce = std::mem::take(&mut has_caught_up);
            if self.local.is_dismissed() {
                tokio::time::sleep(RETRY).await;
                continue;
            }
            let known = lives.borrow_and_update().get(&self.local.node_id).copied();
            let own = Life {
                incarnation: self.local.incarnation(),
                is_up: true,
            };
            // Only an applied entry can end this life.
            if (known == Some(own) && self.local.has_announced()) || self.local.is_up() {
                // `is_up` changes just after `lives` and wakes nobody, so the wait needs a limit.
                if let Ok(Err(_)) = tokio::time::timeout(until_tick(RETRY), lives.changed()).await {
                    return;
                }
                continue;
            }
            if !may_announce {
                // This can take long, so the checks above are repeated.
                has_caught_up = catch_up().await;
                continue;
            }
            if let Err(error) = self.announce(known, founding_version).await {
                self.failure
                    .set(&format!("the identity cannot be written: {error}"));
                return;
            }
        }
    }

    async fn announce(&self, known: Option<Life>, founding_version: u32) -> std::io::Result<()> {
        // Declared down, or the directory was restored from an old copy.
        if let Some(life) = known.filter(|life| life.incarnation >= self.local.incarnation()) {
            // The new incarnation is flushed, and a slow disk must not delay this thread's heartbeats.
            let local = Arc::clone(&self.local);
            let begun = raftmq_platform::spawn_blocking(move || local.begin_life(life.incarnation));
            let incarnation = begun.await??;
            tracing::debug!(incarnation, "this node begins a new life");
        }
        self.local.announces();
        let mut ops = vec![self.announcement()];
        ops.extend(migration::command(
            &self.local.peer_versions,
            founding_version,
        ));
        if known.is_none() {
            ops.extend(self.first_fingerprints());
        }
        let announced = self.queue.propose_all(ops, self.local.incarnation());
        let _ = tokio::time::timeout(RETRY, announced.outcomes()).await;
        Ok(())
    }

    /// A node that is up without a report would keep equal access rules from having a majority.
    fn first_fingerprints(&self) -> Option<Op> {
        (!self.fingerprints.is_empty()).then(|| Op {
            kind: Some(Kind::Fingerprints(proto::Fingerprints {
                node_id: self.local.node_id,
                all: self.fingerprints.clone(),
            })),
        })
    }

    fn announcement(&self) -> Op {
        let local = &self.local;
        Op {
            kind: Some(Kind::NodeUp(proto::NodeUp {
                node_id: local.node_id,
                incarnation: local.incarnation(),
                name: local.name.clone(),
                rpc_address: local.address.clone(),
                version: local.version.clone(),
                now_ms: steady_ms(),
                server_reference: local.server_reference.clone(),
                raft_id: local.raft_id,
            })),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use futures::FutureExt;

    use super::*;
    use crate::config::Limits;
    use crate::error::ProposeError;
    use crate::fixtures;
    use crate::node::live_nodes::Lives;

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    /// The test polls the task itself, to run it between the two steps of `Followers::nodes_may_have_changed`.
    #[tokio::test]
    async fn a_new_life_is_announced_if_the_task_wakes_before_is_up_changes() -> TestResult {
        let dir = tempfile::tempdir()?;
        let local = fixtures::local_node(dir.path())?;
        let limits = Limits {
            // The announcement has `NodeUp` and `UseProtocol`.
            proposals_waiting: 2,
            ..Limits::default()
        };
        let (queue, taker) = ProposalQueue::new(&limits, RETRY);
        let lives = LivesView::new();
        let cycle = LifeCycle {
            local: Arc::clone(&local),
            lives: lives.clone(),
            queue: queue.clone(),
            failure: Failure::new(),
            fingerprints: Vec::new(),
        };
        let mut task = Box::pin(cycle.run(std::future::ready(0), || std::future::ready(true)));
        let mut poll_task = || assert!(task.as_mut().now_or_never().is_none());
        let incarnation = local.incarnation();
        let up = Life {
            incarnation,
            is_up: true,
        };
        lives.set(Lives::from([(local.node_id, up)]));
        local.set_up(true);
        poll_task();

        lives.set(Lives::from([(local.node_id, Life { is_up: false, ..up })]));
        poll_task();
        assert!(local.set_up(false), "only `Followers` may end the old life");

        // Timers fire in order, so the task's timer has fired after this one.
        tokio::time::sleep(RETRY * 2).await;
        // Another thread flushes the new incarnation, so the task needs more than one poll.
        let deadline = std::time::Instant::now() + RETRY * 100;
        while taker.is_empty() && std::time::Instant::now() < deadline {
            poll_task();
            tokio::time::sleep(RETRY / 100).await;
        }
        assert_eq!(local.incarnation(), incarnation + 1);
        let next = queue.propose(Op::default(), local.incarnation());
        assert_matches!(
            next.now_or_never(),
            Some(Err(ProposeError::Overloaded)),
            "the announcement fills the queue"
        );
        Ok(())
    }
}
