//! Membership changes in a running cluster.
//!
//! The membership in the Raft log is authoritative, regardless of the configured lists of peers. Any node accepts a
//! request for a change, and the leader makes the changes one at a time:
//!
//! - A node **joins**: it becomes a learner, catches up, and is then made a voter.
//! - A node **replaces** the lost directory of the same node id: it joins, and the step that makes it a voter also
//!   removes the lost voter. Raft ids name directories, not nodes (`identity`), so the empty log never votes in place
//!   of the full one.
//! - A node **moves**: the same directory at another address.
//! - A node **leaves**: it stops serving, its life ends in the table, and only then is it removed from the voters.
//!
//! The leader may die after any step, so the current leader completes unfinished changes (`reconcile`).
//!
//! - `formation`: the first members of a new cluster.
//! - `request`: forwards requests to the leader.
//! - `admit`, `remove`: the leader's checks and first steps.
//! - `reconcile`: the leader's later steps.
//! - `manage`: the leader's own changes, which follow a list.
//! - `spare`: whether a node may stop.
//! - `queues`: the same changes in the group of the queues.
//! - `rescue`: reverts such a change if it has cost that group its majority.
//! - `recall`: the side of a leaving node.
//! - `removal_watch`: stops the old members of a recovered cluster.

mod admit;
pub(crate) mod formation;
pub(crate) mod manage;
mod queues;
pub(crate) mod recall;
pub(crate) mod reconcile;
pub(crate) mod removal_watch;
mod remove;
pub(crate) mod request;
mod rescue;
mod spare;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use raftmq_proto::v1 as proto;

use crate::clock::Moment;
use crate::commands::batcher::ProposalQueue;
use crate::health::NodeState;
use crate::node::live_nodes::LivesView;
use crate::node::local::LocalNode;
use crate::raft::groups::Group;
use crate::raft::leader::LeaderLink;
use crate::raft::leadership_transfer::LeadershipTransfer;
use crate::stream_copy::StreamCopy;
use crate::table::SharedTable;
use crate::types::{ChangeMembers, Member, Membership, RaftMetrics, TypeConfig, voters};

/// Timeout for a leadership transfer.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(5);
/// Timeout for one step: a log write, or a request to a node.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the answer to a join waits for the vote. A node that needs longer gets it after the answer.
const VOTE_WAIT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(10);

/// The actual or predicted effect of a membership change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipChange {
    /// `joins`, `replaces`, `moves`, `unchanged` or `leaves`.
    pub change: String,
    /// Node ids of the voters before the change, ascending.
    pub voters: Vec<u64>,
    /// Node ids of the voters after the change, ascending.
    pub voters_after: Vec<u64>,
    /// The nodes in `voters_after` that are up, including a joining node.
    pub up_after: Vec<u64>,
}

/// Why the membership was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// The change is not possible in the cluster's current state.
    #[error("{reason}")]
    Refused {
        /// A stable identifier in snake case.
        code: String,
        /// The obstacle and the remedy.
        reason: String,
    },
    /// No leader completed the change in time. It may be partly done; repeating the request resumes it.
    #[error("{0}")]
    Unavailable(String),
}

/// A requested membership change.
#[derive(Clone, Debug)]
pub(crate) enum ChangeRequest {
    Admit {
        node_id: u64,
        address: String,
    },
    Remove {
        node_id: u64,
    },
    Spare {
        node_id: u64,
        states: BTreeMap<u64, NodeState>,
    },
}

/// Whether to make a change or only predict its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Make the change.
    Do,
    /// A dry run: only report the effect.
    Forecast,
}

/// The leader's side of membership changes.
pub(crate) struct Members {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) leader: LeaderLink,
    pub(crate) queues: Group,
    pub(crate) table: Arc<SharedTable>,
    pub(crate) lives: LivesView,
    pub(crate) queue: ProposalQueue,
    pub(crate) hand_over: Arc<LeadershipTransfer>,
    pub(crate) stream_copy: Arc<StreamCopy>,
    /// One change at a time.
    pub(crate) changing: tokio::sync::Mutex<()>,
    pub(crate) stops: parking_lot::Mutex<spare::Stops>,
}

fn refused(code: &str, reason: impl Into<String>) -> MembershipError {
    MembershipError::Refused {
        code: code.into(),
        reason: reason.into(),
    }
}

fn unavailable(what: &str, error: &dyn std::fmt::Display) -> MembershipError {
    MembershipError::Unavailable(format!("{what}: {error}"))
}

/// Raft ids of a node: more than one while its directory is being replaced.
fn of_node(membership: &Membership, node_id: u64) -> BTreeMap<u64, Arc<Member>> {
    let of_node = membership
        .nodes()
        .filter(|(_, member)| member.node_id == node_id);
    of_node.map(|(id, member)| (*id, member.clone())).collect()
}

/// Whether the latest membership of a group is committed.
fn is_committed(metrics: &RaftMetrics) -> bool {
    metrics.membership_config.log_id().map(|id| id.index) <= metrics.last_applied.map(|id| id.index)
}

/// Polls a condition for at most `limit`.
async fn holds_within(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let end = Instant::now() + limit;
    while !holds() {
        if Instant::now() > end {
            return false;
        }
        tokio::time::sleep(POLL).await;
    }
    true
}

/// The fate of the voters that a change removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Former {
    /// They become learners.
    Stay,
    Leave,
}

/// Makes one change of a group's members, and waits until it is committed.
async fn change_members(
    group: &LeaderLink,
    change: ChangeMembers,
    former: Former,
) -> Result<(), MembershipError> {
    let retain = former == Former::Stay;
    confirmed(|| group.raft.change_membership(change.clone(), retain)).await
}

/// Waits for a write of new members, and repeats it while the leader is too new.
async fn confirmed<T, Writing>(write: impl Fn() -> Writing) -> Result<(), MembershipError>
where
    Writing: Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
{
    let changed = async {
        loop {
            match write().await {
                Err(RaftError::APIError(error)) if is_too_early(&error) => {
                    tokio::time::sleep(POLL).await;
                }
                result => return result,
            }
        }
    };
    match tokio::time::timeout(STEP_TIMEOUT, Box::pin(changed)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(unavailable("the change was not confirmed", &error)),
        Err(_) => Err(MembershipError::Unavailable(
            "no majority confirmed the change in time".into(),
        )),
    }
}

/// A new leader changes no members until a quorum has answered it, and its first entry is committed.
fn is_too_early(error: &ClientWriteError<TypeConfig>) -> bool {
    match error {
        ClientWriteError::ForwardToLeader(forward) => forward.reason == ForwardReason::LeaseExpired,
        ClientWriteError::ChangeMembershipError(error) => {
            matches!(error, ChangeMembershipError::UncommittedLeaderLog(_))
        }
        _ => false,
    }
}

impl Members {
    /// Waits for the turn to make a change. `None` if this node is not the leader of a majority.
    async fn lead(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let alone = self.changing.lock().await;
        // Without a majority the table is outdated, so refusals and forecasts would mislead.
        let (leadership, now) = (self.leader.leadership()?, Moment::now());
        let (own, contact) = (self.local.raft_id, &self.hand_over.contact);
        let contact = contact.last(own, leadership.term, &leadership.voters, now);
        contact.filter(|at| now.since(*at) < self.hand_over.timing.answer() * 2)?;
        Some(alone)
    }

    /// Executes a request as the leader. `None` if this node is not the leader of a majority.
    pub(crate) async fn execute(
        &self,
        change: &ChangeRequest,
        mode: Mode,
    ) -> Option<Result<MembershipChange, MembershipError>> {
        let alone = self.lead().await?;
        Some(match change {
            ChangeRequest::Admit { node_id, address } => {
                let admitted = self.admit(*node_id, address, mode).await;
                if admitted.is_ok() && mode == Mode::Do {
                    self.follow_with_queues().await;
                    drop(alone);
                    holds_within(VOTE_WAIT, || self.has_joined(*node_id)).await;
                }
                admitted
            }
            // A leader does not remove itself: it transfers leadership, and its successor removes it.
            ChangeRequest::Remove { node_id }
                if *node_id == self.local.node_id && mode == Mode::Do =>
            {
                match self.remove(*node_id, Mode::Forecast).await {
                    Ok(_) if self.hand_over.transfer(HAND_OVER_LIMIT).await => return None,
                    Ok(_) => Err(MembershipError::Unavailable(
                        "the node leads and could not hand over; try again".into(),
                    )),
                    refused => refused,
                }
            }
            ChangeRequest::Remove { node_id } => self.remove(*node_id, mode).await,
            ChangeRequest::Spare { node_id, states } => self.spare(*node_id, states),
        })
    }

    /// Whether the node's latest directory votes in the table, and therefore in both groups.
    fn has_joined(&self, node_id: u64) -> bool {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let [voters] = &membership.get_joint_config()[..] else {
            return false;
        };
        is_committed(&metrics)
            && of_node(membership, node_id)
                .keys()
                .all(|id| voters.contains(id))
    }

    fn metrics(&self) -> RaftMetrics {
        self.leader.raft.metrics().borrow().clone()
    }

    fn membership(&self) -> Membership {
        self.metrics().membership_config.membership().clone()
    }

    fn is_up(&self, node_id: u64) -> bool {
        let lives = self.lives.get();
        lives.get(&node_id).is_some_and(|life| life.is_up)
    }

    /// Describes the change of the voters, in node ids. `joining` counts as up.
    fn change(
        &self,
        change: &str,
        membership: &Membership,
        after: &BTreeSet<u64>,
        joining: Option<u64>,
    ) -> MembershipChange {
        let mut known: BTreeMap<u64, u64> = membership
            .nodes()
            .map(|(id, member)| (*id, member.node_id))
            .collect();
        known.extend(joining.map(|node_id| (u64::MAX, node_id)));
        let nodes = |ids: &BTreeSet<u64>| {
            let mut nodes: Vec<u64> = ids.iter().filter_map(|id| known.get(id).copied()).collect();
            nodes.sort_unstable();
            nodes.dedup();
            nodes
        };
        let voters_after = nodes(after);
        let up = |node_id: &&u64| Some(**node_id) == joining || self.is_up(**node_id);
        MembershipChange {
            change: change.into(),
            voters: nodes(&voters(membership)),
            up_after: voters_after.iter().filter(up).copied().collect(),
            voters_after,
        }
    }

    /// Makes one Raft membership change and waits until it is committed.
    async fn step(&self, change: ChangeMembers) -> Result<(), MembershipError> {
        change_members(&self.leader, change, Former::Leave).await
    }
}

impl From<proto::MembershipChange> for MembershipChange {
    fn from(done: proto::MembershipChange) -> Self {
        Self {
            change: done.change,
            voters: done.voters,
            voters_after: done.voters_after,
            up_after: done.up_after,
        }
    }
}

impl From<MembershipChange> for proto::MembershipChange {
    fn from(done: MembershipChange) -> Self {
        Self {
            change: done.change,
            voters: done.voters,
            voters_after: done.voters_after,
            up_after: done.up_after,
        }
    }
}
