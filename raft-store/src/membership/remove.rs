//! Removes a node permanently.

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_proto::v1 as proto;

use super::{
    Members, MembershipChange, MembershipError, Mode, STEP_TIMEOUT, holds_within, of_node, refused,
};
use crate::health::{ClusterView, NodeState};
use crate::network::pool::Purpose;
use crate::types::{ChangeMembers, Member, Membership, voters};

/// How long to wait until the table shows a node that has stopped serving as down.
const DOWN_TIMEOUT: Duration = Duration::from_secs(10);

impl Members {
    /// Runs all steps except the last: `reconcile` removes the node from the table.
    pub(super) async fn remove(
        &self,
        node_id: u64,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let membership = self.membership();
        let told = self.check_removal(&membership, node_id)?;
        if mode == Mode::Forecast {
            return Ok(told);
        }
        let gone: BTreeSet<u64> = of_node(&membership, node_id).into_keys().collect();
        let remaining = &voters(&membership) - &gone;
        // Checked here, too, so that the node does not stop serving in vain.
        self.check_quorum(&remaining).await?;
        if self.is_up(node_id) {
            self.dismiss(&membership, node_id).await?;
        } else {
            // The node may be about to begin a life, for example after an earlier attempt. A dead one must not delay this.
            for (raft_id, member) in of_node(&membership, node_id) {
                let limit = self.hand_over.timing.quick_answer();
                let _ = tokio::time::timeout(limit, self.ask_to_leave(raft_id, &member)).await;
            }
        }
        self.change_queues(&remaining).await?;
        let learners: BTreeSet<u64> = &gone - &voters(&membership);
        if !learners.is_empty() {
            self.step(ChangeMembers::RemoveNodes(learners)).await?;
        }
        if remaining != voters(&membership) {
            self.step(ChangeMembers::ReplaceAllVoters(remaining))
                .await?;
        }
        tracing::info!(node = node_id, "a node has been removed from the cluster");
        self.follow_with_queues().await;
        self.forget_non_members();
        Ok(told)
    }

    fn check_removal(
        &self,
        membership: &Membership,
        node_id: u64,
    ) -> Result<MembershipChange, MembershipError> {
        let gone: BTreeSet<u64> = of_node(membership, node_id).into_keys().collect();
        if gone.is_empty() {
            let reason = format!("node {node_id} is not a member of the cluster");
            return Err(refused("unknown_node", reason));
        }
        let remaining = &voters(membership) - &gone;
        let told = self.change("leaves", membership, &remaining, None);
        if remaining.is_empty() {
            let reason = format!("node {node_id} is the last one that votes");
            return Err(refused("last_node", reason));
        }
        let after = self.view_after_removal(&told.voters_after);
        if after.running() < after.needed() {
            let (up, all) = (after.running(), after.voters.len());
            let reason = format!(
                "without node {node_id} only {up} of {all} voters are up, which is no majority: start those that are down, \
                 or remove them first"
            );
            return Err(refused("no_quorum", reason));
        }
        // A node that is down supplies no segments, and a copy may be waiting for its removal.
        if let Some(other) = after.in_state(NodeState::Behind).first()
            && self.is_up(node_id)
            && after.current() < after.needed()
        {
            let reason = format!(
                "node {other} lacks parts of the streams, so without node {node_id} no majority would have them. Wait until \
                 'raftmq ctl stream list' shows no copy"
            );
            return Err(refused("change_refused", reason));
        }
        // A leader must hand over first, and only a node that takes clients succeeds it.
        let takers = self.table.read().view().takers_beside(node_id);
        if node_id == self.local.node_id && takers.is_empty() {
            let reason = format!(
                "node {node_id} leads, and without it no node would take clients: run 'raftmq ctl undrain' for another node \
                 first"
            );
            return Err(refused("change_refused", reason));
        }
        Ok(told)
    }

    /// The leader's view of the remaining voters. A node that is up counts as current unless it lacks parts of the
    /// streams, so a passing fault refuses no removal.
    fn view_after_removal(&self, voters: &[u64]) -> ClusterView {
        let mut view = self.table.read().view().with_members(voters);
        for (id, node) in view.nodes.iter_mut().filter(|(_, node)| node.answers) {
            if self.stream_copy.is_incomplete(*id) {
                node.state = NodeState::Behind;
            } else if !node.state.takes_clients() {
                node.state = NodeState::Drained;
            }
        }
        view
    }

    /// Asks the node to stop serving, and waits until the table shows it as down.
    async fn dismiss(&self, membership: &Membership, node_id: u64) -> Result<(), MembershipError> {
        for (raft_id, member) in of_node(membership, node_id) {
            // A node that does not answer loses its lease and is then declared down.
            if let Err(reason) = self.ask_to_leave(raft_id, &member).await {
                tracing::warn!(node = node_id, reason, "a node was asked to leave");
            }
        }
        if !holds_within(DOWN_TIMEOUT, || !self.is_up(node_id)).await {
            let reason = format!(
                "node {node_id} is up and does not stop serving when it is asked to: stop it and try again"
            );
            return Err(refused("node_is_up", reason));
        }
        Ok(())
    }

    async fn ask_to_leave(&self, raft_id: u64, member: &Member) -> Result<(), String> {
        let client = self.leader.pool.client_of(member, Purpose::Raft);
        let mut client = client.map_err(|status| status.message().to_owned())?;
        let header = Some(self.local.header(raft_id, &member.disk_id));
        let left = client.leave(proto::LeaveRequest { header });
        match tokio::time::timeout(STEP_TIMEOUT, left).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("no answer in time".into()),
        }
    }
}
