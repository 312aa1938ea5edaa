//! Admits a node that is new, replaces a lost one, or has a new address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::v1 as proto;

use super::{
    Former, Members, MembershipChange, MembershipError, Mode, STEP_TIMEOUT, change_members,
    holds_within, of_node, refused,
};
use crate::network::pool::Purpose;
use crate::types::{ChangeMembers, Member, Membership, voters};

/// Number of `Hello` attempts before a joining node counts as unreachable.
const GREETINGS: u32 = 3;
const GREETING_PAUSE: Duration = Duration::from_millis(100);
/// A placeholder Raft id for the joining node, which is not in the membership yet.
const NEWCOMER: u64 = u64::MAX;

impl Members {
    /// The first step: the node becomes a learner, or gets its new address. `reconcile` does the rest.
    pub(super) async fn admit(
        &self,
        node_id: u64,
        address: &str,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let reply = self.greet(node_id, address).await?;
        self.admit_greeted(reply, address, mode).await
    }

    pub(super) async fn admit_greeted(
        &self,
        reply: proto::HelloReply,
        address: &str,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let node_id = reply.node_id;
        let membership = self.membership();
        let owner = membership
            .nodes()
            .find(|(_, member)| member.address == address && member.node_id != node_id);
        if let Some((_, other)) = owner {
            let reason = format!("{address} is the address of node {}", other.node_id);
            return Err(refused("address_taken", reason));
        }
        // A replaced directory stays in the membership until its successor votes, so the table decides first.
        if self.table.read().is_removed(reply.raft_id) {
            let reason = format!(
                "the data directory of node {node_id} was removed from the cluster; its old state must not come back. \
                 Start it with an empty directory"
            );
            return Err(refused("was_removed", reason));
        }
        let own = of_node(&membership, node_id);
        if own.contains_key(&reply.raft_id) {
            return self.readdress(&membership, &reply, address, mode).await;
        }
        self.check_newcomer(node_id, &reply)?;
        self.add(&membership, own, reply, address, mode).await
    }

    /// Sends `Hello` to `address` and checks that node `node_id` answers.
    pub(super) async fn greet(
        &self,
        node_id: u64,
        address: &str,
    ) -> Result<proto::HelloReply, MembershipError> {
        let client = self.leader.pool.client(address, Purpose::Raft);
        let client =
            client.map_err(|status| refused("invalid_address", status.message().to_owned()))?;
        let request = proto::HelloRequest {
            header: Some(self.local.header(node_id, "")),
            peers_hash: self.local.peers_hash,
        };
        // Retry: the channel may still report one failure from before the node was listening.
        let asked = async {
            for _ in 1..GREETINGS {
                if let Ok(reply) = client.clone().hello(request.clone()).await {
                    return Ok(reply);
                }
                tokio::time::sleep(GREETING_PAUSE).await;
            }
            client.clone().hello(request.clone()).await
        };
        let silent = |why: &str| {
            let reason =
                format!("node {node_id} does not answer at {address}: {why}. Start it first");
            refused("node_unreachable", reason)
        };
        let reply = tokio::time::timeout(STEP_TIMEOUT, asked).await;
        let reply = reply.map_err(|_| silent("no answer in time"))?;
        if !matches!(&reply, Ok(reply) if reply.get_ref().node_id == node_id) {
            self.leader.pool.redial(address, Purpose::Raft);
        }
        let failed = |status: tonic::Status| match self
            .local
            .peer_versions
            .refusal(node_id, &status)
        {
            Some(reason) => refused("other_protocol", reason),
            None if status.code() == tonic::Code::FailedPrecondition => refused(
                "part_of_a_cluster",
                format!(
                    "node {node_id} is part of another cluster; start it with an empty data directory"
                ),
            ),
            // `Unavailable` means that no connection was made. Any other failure comes from a program that listens.
            None if status.code() != tonic::Code::Unavailable => refused(
                "node_unreachable",
                format!(
                    "a program listens at {address}, but does not answer as node {node_id}: {}. Probably this is not \
                     the port for other nodes (rpc.addr, 5363 by default), or only one side uses TLS",
                    crate::network::cause::cause(&status)
                ),
            ),
            None => silent(status.message()),
        };
        let reply = reply.map_err(failed)?.into_inner();
        if reply.node_id != node_id {
            let other = reply.node_id;
            let reason = format!("{address} is node {other}, not node {node_id}");
            return Err(refused("other_node", reason));
        }
        Ok(reply)
    }

    /// Checks that no node with this id is up, and that the joining node has no other past than an interrupted join. The
    /// first request of a leader makes it part of the cluster, even if that leader commits nothing.
    fn check_newcomer(
        &self,
        node_id: u64,
        reply: &proto::HelloReply,
    ) -> Result<(), MembershipError> {
        let is_empty = !reply.initialized && reply.cluster_id.is_empty();
        let is_ours = self.local.cluster_id() == Some(&reply.cluster_id);
        let has_lived = self
            .table
            .read()
            .nodes()
            .any(|(_, node)| node.raft_id == reply.raft_id);
        if !is_empty && (!is_ours || has_lived) {
            let reason = format!(
                "node {node_id} is part of cluster {} already; start it with an empty data directory",
                reply.cluster_id
            );
            return Err(refused("part_of_a_cluster", reason));
        }
        if self.is_up(node_id) {
            let reason = format!(
                "node {node_id} is up with another data directory; stop that one first, or give this one another id"
            );
            return Err(refused("node_is_up", reason));
        }
        Ok(())
    }

    async fn readdress(
        &self,
        membership: &Membership,
        reply: &proto::HelloReply,
        address: &str,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let known = membership.get_node(&reply.raft_id);
        let Some(known) = known.filter(|known| known.disk_id == reply.disk_id) else {
            let reason = "two data directories claim to be one member".to_owned();
            return Err(refused("other_directory", reason));
        };
        let same = known.address == address && known.address_is_fixed;
        let change = if same { "unchanged" } else { "moves" };
        let told = self.change(change, membership, &voters(membership), None);
        if same || mode == Mode::Forecast {
            return Ok(told);
        }
        let moved = Member {
            address: address.into(),
            address_is_fixed: true,
            ..Member::clone(known)
        };
        // The same data directory answered at the new address, so it is the same member.
        let nodes = BTreeMap::from([(reply.raft_id, moved.into())]);
        self.step(ChangeMembers::SetNodes(nodes)).await?;
        Ok(told)
    }

    async fn add(
        &self,
        membership: &Membership,
        own: BTreeMap<u64, Arc<Member>>,
        reply: proto::HelloReply,
        address: &str,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let change = if own.is_empty() { "joins" } else { "replaces" };
        let mut after = voters(membership);
        after.retain(|id| !own.contains_key(id));
        after.insert(NEWCOMER);
        let told = self.change(change, membership, &after, Some(reply.node_id));
        if told.up_after.len() <= told.voters_after.len() / 2 {
            let (up, all) = (told.up_after.len(), told.voters_after.len());
            let reason = format!("only {up} of the {all} voters would be up: no majority");
            return Err(refused("no_quorum", reason));
        }
        if mode == Mode::Forecast {
            return Ok(told);
        }
        // Remove learners with this node id: their directories were lost before they became voters.
        let learners: BTreeSet<u64> = own
            .into_keys()
            .filter(|id| !voters(membership).contains(id))
            .collect();
        if !learners.is_empty() {
            self.step(ChangeMembers::RemoveNodes(learners)).await?;
        }
        let member = Member {
            node_id: reply.node_id,
            name: reply.name,
            address: address.into(),
            disk_id: reply.disk_id,
            address_is_fixed: true,
            founding_version: 0,
        };
        tracing::info!(node = reply.node_id, address, "a node joins as a learner");
        let newcomer = BTreeMap::from([(reply.raft_id, member.into())]);
        change_members(
            &self.leader,
            ChangeMembers::AddNodes(newcomer),
            Former::Stay,
        )
        .await?;
        // Raft answers before it updates the metrics, which the next steps read.
        let is_shown = || self.membership().get_node(&reply.raft_id).is_some();
        holds_within(STEP_TIMEOUT, is_shown).await;
        Ok(told)
    }
}
