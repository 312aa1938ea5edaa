//! Completes membership changes, including those of a previous leader: ends joint consensus, promotes learners that
//! have caught up, and removes former members from the table.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::{ForgetNode, Op, op::Kind};

use super::{Members, MembershipError, is_committed, of_node};
use crate::clock::Moment;
use crate::raft::leader;
use crate::types::{ChangeMembers, Membership, RaftMetrics, voters};

/// Polling interval for unfinished changes.
const LOOK: Duration = Duration::from_millis(200);
/// A learner counts as caught up when it lags by at most this many entries.
const ENTRIES_BEHIND_MAX: u64 = 64;

impl Members {
    pub(crate) async fn run(self: Arc<Self>) {
        let mut queues_were_led = Moment::now();
        loop {
            if self.leader.leadership().is_none() {
                self.leader.wait_until(leader::leads).await;
                queues_were_led = Moment::now();
            }
            tokio::time::sleep(until_tick(LOOK)).await;
            let (leads, now) = (self.leader.leadership().is_some(), Moment::now());
            let contact = self.queues.quorum_contact();
            queues_were_led = queues_were_led.max(if leads {
                contact.unwrap_or(queues_were_led)
            } else {
                now
            });
            if leads && let Ok(_alone) = self.changing.try_lock() {
                if now.since(queues_were_led) > self.hand_over.timing.answer() {
                    self.rescue_queues().await;
                    queues_were_led = Moment::now();
                }
                self.tick().await;
            }
        }
    }

    async fn tick(&self) {
        let metrics = self.metrics();
        if !is_committed(&metrics) {
            return;
        }
        let membership = metrics.membership_config.membership();
        if let Some(voters) = self.due(membership, &metrics) {
            tracing::info!(?voters, "the membership goes on");
            if let Err(error) = self.finish_change(membership, voters).await {
                tracing::warn!(%error, "a step of the membership was not made");
            }
            return;
        }
        self.follow_with_queues().await;
        self.forget_non_members();
    }

    async fn finish_change(
        &self,
        membership: &Membership,
        voters: BTreeSet<u64>,
    ) -> Result<(), MembershipError> {
        // The queues have changed before a joint membership began.
        if membership.get_joint_config().len() == 1 {
            self.change_queues(&voters).await?;
        }
        self.step(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    /// The next set of voters, if one is due. A learner that is up has caught up with the queues, but its disk
    /// may have lacked the space for the streams.
    fn due(&self, membership: &Membership, metrics: &RaftMetrics) -> Option<BTreeSet<u64>> {
        let voters = voters(membership);
        if membership.get_joint_config().len() > 1 {
            return Some(voters);
        }
        let mut learners = membership.nodes().filter(|(id, _)| !voters.contains(id));
        let (id, member) = learners.find(|(id, member)| {
            has_caught_up(**id, metrics)
                && self.is_up_with(**id, member.node_id)
                && !self.stream_copy.is_incomplete(member.node_id)
        })?;
        // The learner replaces any earlier directories with its node id.
        let before: BTreeSet<u64> = of_node(membership, member.node_id).into_keys().collect();
        let mut after = &voters - &before;
        after.insert(*id);
        // A joint membership that finds no majority would stop the cluster.
        let told = self.change("", membership, &after, None);
        let has_majority = told.up_after.len() > told.voters_after.len() / 2;
        has_majority.then_some(after)
    }

    /// Whether the table shows the node as up with the directory `raft_id`.
    pub(super) fn is_up_with(&self, raft_id: u64, node_id: u64) -> bool {
        let table = self.table.read();
        let mut nodes = table.nodes();
        nodes.any(|(id, node)| u64::from(id) == node_id && node.is_up && node.raft_id == raft_id)
    }

    /// Proposes `ForgetNode` for nodes that are down and no longer members.
    pub(super) fn forget_non_members(&self) {
        let Some(leadership) = self.leader.leadership() else {
            return;
        };
        let membership = self.membership();
        let non_members: Vec<ForgetNode> = {
            let table = self.table.read();
            let nodes = table.nodes();
            let down = nodes
                .filter(|(id, node)| !node.is_up && of_node(&membership, (*id).into()).is_empty());
            down.map(|(id, node)| ForgetNode {
                node_id: id.into(),
                incarnation: node.incarnation,
            })
            .collect()
        };
        for non_member in non_members {
            let op = Op {
                kind: Some(Kind::ForgetNode(non_member)),
            };
            let incarnation = self.local.incarnation();
            drop(self.queue.propose_in_term(op, incarnation, leadership.term));
        }
    }
}

fn has_caught_up(raft_id: u64, metrics: &RaftMetrics) -> bool {
    let replication = metrics.replication.as_ref();
    let replicated = replication.and_then(|all| all.get(&raft_id).copied().flatten());
    let last = metrics.last_log_index.unwrap_or(0);
    replicated.is_some_and(|id| id.index + ENTRIES_BEHIND_MAX >= last)
}
