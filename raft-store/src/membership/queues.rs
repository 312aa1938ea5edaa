//! Gives the group of the queues the same members as the table.
//!
//! Voters change in that group first. So a node that the table shows as a voter has both logs, and no quorum needs a
//! node that the table has removed. If a leader dies between the two changes, the next one repeats or reverts the first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::{EntryPayload, Precondition};

use super::{
    Former, Members, MembershipError, STEP_TIMEOUT, change_members, confirmed, holds_within,
    is_committed, unavailable,
};
use crate::clock::Moment;
use crate::raft::leader::LeaderLink;
use crate::types::{ChangeMembers, Member, Membership, voters};

impl Members {
    /// Copies the table's membership, if that is possible now. `reconcile` calls it periodically.
    pub(super) async fn follow_with_queues(&self) {
        if self.can_change_queues()
            && let Err(error) = self.change_queues(&voters(&self.membership())).await
        {
            tracing::debug!(%error, "the queues do not have the members of the cluster state yet");
        }
    }

    /// Gives the group these voters, and the other members of the table as learners.
    pub(super) async fn change_queues(
        &self,
        voters: &BTreeSet<u64>,
    ) -> Result<(), MembershipError> {
        self.await_queues().await?;
        let (wanted, stored) = (self.membership(), self.queues.leader.membership());
        let present = stored.membership();
        let changed: BTreeMap<u64, Arc<Member>> = wanted
            .nodes()
            .filter(|(id, member)| present.get_node(id) != Some(*member))
            .map(|(id, member)| (*id, member.clone()))
            .collect();
        let gone: BTreeSet<u64> = present
            .nodes()
            .map(|(id, _)| *id)
            .filter(|id| wanted.get_node(id).is_none())
            .collect();
        if !changed.is_empty() {
            self.step_of_queues(ChangeMembers::SetNodes(changed))
                .await?;
        }
        if present.get_joint_config().as_slice() != std::slice::from_ref(voters) {
            self.check_quorum(voters).await?;
            change_voters_jointly(&self.queues.leader, voters).await?;
        }
        if !gone.is_empty() {
            self.step_of_queues(ChangeMembers::RemoveNodes(gone))
                .await?;
        }
        Ok(())
    }

    async fn await_queues(&self) -> Result<(), MembershipError> {
        if !holds_within(STEP_TIMEOUT, || self.can_change_queues()).await {
            let why = "the leader has not taken over the queues yet; try again";
            return Err(MembershipError::Unavailable(why.into()));
        }
        Ok(())
    }

    fn can_change_queues(&self) -> bool {
        self.queues.leader.leadership().is_some() && is_committed(&self.queues.metrics())
    }

    /// A joint membership without a majority cannot be undone, and the table shows a dead node as up for a while.
    pub(super) async fn check_quorum(&self, voters: &BTreeSet<u64>) -> Result<(), MembershipError> {
        self.await_queues().await?;
        let asked = Some(Moment::now());
        let _ = self.queues.leader.raft.trigger().heartbeat().await;
        let has_answered = || self.queues.last_contact(std::slice::from_ref(voters)) >= asked;
        match holds_within(self.hand_over.timing.answer(), has_answered).await {
            true => Ok(()),
            false => Err(MembershipError::Unavailable(
                "no majority of the future voters answers".into(),
            )),
        }
    }

    /// A former voter stays a learner until the table has removed it.
    async fn step_of_queues(&self, change: ChangeMembers) -> Result<(), MembershipError> {
        change_members(&self.queues.leader, change, Former::Stay).await
    }
}

/// Changes the voters by way of a joint membership, which openraft skips if old and new majorities overlap.
///
/// `rescue` stops a leader with only half of the old voters. Without the joint step, that leader could go on with the new
/// ones: from the voters 1, 2, 3 and 4, the nodes 1 and 4 would remove node 3 and commit, unseen by the nodes 2 and 3.
pub(super) async fn change_voters_jointly(
    group: &LeaderLink,
    wanted: &BTreeSet<u64>,
) -> Result<(), MembershipError> {
    let failed = |error: &dyn std::fmt::Display| unavailable("the change was not begun", error);
    // The metrics can lack the previous step.
    let stored = group
        .raft
        .with_raft_state(|state| Arc::clone(state.membership_state.effective()));
    let stored = stored.await.map_err(|error| failed(&error))?;
    let present = stored.membership();
    if !present.get_joint_config().contains(wanted) {
        let nodes = present.nodes().map(|(id, member)| (*id, member.clone()));
        let sets = vec![voters(present), wanted.clone()];
        let joint = Membership::new(sets, BTreeMap::from_iter(nodes));
        let joint = joint.map_err(|error| failed(&error))?;
        let append = || {
            let unchanged = Precondition::LastMembershipLogId {
                last_membership_log_id: *stored.log_id(),
            };
            let raft = &group.raft;
            raft.append_membership(joint.clone(), EntryPayload::Blank, [unchanged])
        };
        confirmed(append).await?;
    }
    let change = ChangeMembers::ReplaceAllVoters(wanted.clone());
    change_members(group, change, Former::Stay).await
}
