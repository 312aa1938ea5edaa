//! Makes the members follow a list, without an operator.
//!
//! The nodes get a changed list at different times, and a removal is final. So the leader acts only while all members
//! that are up have its list. It admits only directories that the cluster has never had, so never a copy.

use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::v1 as proto;

use super::{ChangeRequest, Members, Mode, is_committed, of_node};
use crate::config::{Peer, hash_of};
use crate::types::{Membership, voters};

const LOOK: Duration = Duration::from_secs(1);

impl Members {
    pub(crate) async fn manage(self: Arc<Self>) {
        let mut wanted = self.local.wanted.subscribe();
        let _ = wanted.wait_for(Option::is_some).await;
        let mut logged = None;
        loop {
            tokio::time::sleep(LOOK).await;
            let list = wanted
                .borrow()
                .clone()
                .filter(|_| self.leader.leadership().is_some());
            let obstacle = match list {
                Some(list) => self.follow(&list.peers).await.err(),
                None => None,
            };
            if let Some(reason) = obstacle.as_ref().filter(|_| obstacle != logged) {
                tracing::info!(reason, "the members differ from the list of peers");
            }
            logged = obstacle;
        }
    }

    /// Begins at most one change. The error is the reason why a due change has to wait.
    async fn follow(&self, listed: &[Peer]) -> Result<(), String> {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        if !is_committed(&metrics) || membership.get_joint_config().len() > 1 {
            return Ok(());
        }
        let voters = voters(membership);
        let learner = membership.nodes().find(|(id, _)| !voters.contains(id));
        let learner = learner.map(|(_, member)| member.node_id);
        let has_turn = |node_id: &u64| learner.is_none_or(|learner| learner == *node_id);

        let absent = listed
            .iter()
            .filter(|peer| has_turn(&peer.id) && !self.is_up(peer.id));
        let greeted =
            absent.map(|peer| async move { (peer, self.greet(peer.id, &peer.address).await) });
        let greeted = futures::future::join_all(greeted).await.into_iter();
        let is_new = |reply: &proto::HelloReply| {
            membership.get_node(&reply.raft_id).is_none()
                && !self.table.read().is_removed(reply.raft_id)
        };
        let newcomers =
            greeted.filter_map(|(peer, reply)| Some((peer, reply.ok().filter(is_new)?)));
        // A replacement comes first, because it restores the tolerance of a failure.
        if let Some((peer, reply)) =
            newcomers.min_by_key(|(peer, _)| of_node(membership, peer.id).is_empty())
        {
            self.check_agreement(membership, listed, None).await?;
            let _alone = self.lead().await.ok_or("the leader has no majority")?;
            if self.membership() == *membership {
                let admitted = self.admit_greeted(reply, &peer.address, Mode::Do).await;
                admitted.map_err(|error| error.to_string())?;
                self.follow_with_queues().await;
            }
            return Ok(());
        }

        let members = membership.nodes().map(|(_, member)| member.node_id);
        let surplus = members.filter(|id| has_turn(id) && listed.iter().all(|peer| peer.id != *id));
        // A node that is down goes first, because its removal needs the votes of the others.
        let Some(node_id) = surplus.min_by_key(|id| (self.is_up(*id), u64::MAX - id)) else {
            return Ok(());
        };
        let missing = listed
            .iter()
            .find(|peer| of_node(membership, peer.id).is_empty());
        if let Some(missing) = missing.filter(|_| learner.is_none()) {
            return Err(format!(
                "node {node_id} stays until node {} has joined",
                missing.id
            ));
        }
        self.check_agreement(membership, listed, Some(node_id))
            .await?;
        let removed = self
            .execute(&ChangeRequest::Remove { node_id }, Mode::Do)
            .await;
        removed
            .transpose()
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Checks that a majority of the voters is up, that all members that are up have this list, and that a leaving one
    /// has no clients.
    async fn check_agreement(
        &self,
        membership: &Membership,
        listed: &[Peer],
        leaving: Option<u64>,
    ) -> Result<(), String> {
        let voters = voters(membership);
        let up = membership
            .nodes()
            .filter(|(id, member)| self.is_up_with(**id, member.node_id));
        let up: Vec<_> = up.collect();
        if up.iter().filter(|(id, _)| voters.contains(id)).count() <= voters.len() / 2 {
            return Err("no majority of the members serves".to_owned());
        }
        for (_, member) in up {
            let node_id = member.node_id;
            let (hash, is_drained) = if node_id == self.local.node_id {
                self.local.wanted_hash()
            } else {
                let peer = listed.iter().find(|peer| peer.id == node_id);
                let reply = self
                    .greet(node_id, peer.map_or(&member.address, |peer| &peer.address))
                    .await;
                let reply = reply.map_err(|error| error.to_string())?;
                (reply.wanted_hash, reply.is_drained)
            };
            if hash != hash_of(listed) {
                return Err(format!(
                    "node {node_id} has another list, or cluster.manage_members is off there"
                ));
            }
            if leaving == Some(node_id) && !is_drained {
                return Err(format!("node {node_id} still has clients"));
            }
        }
        Ok(())
    }
}
