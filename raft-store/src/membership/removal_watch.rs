//! Stops a node whose cluster has a successor.
//!
//! After `raftmq recover`, old members that return could be a majority of the old cluster, and serve clients beside the
//! new one. They can elect a leader without the recovered node, so each node asks the members that are down by itself.

use std::time::Duration;

use futures::future::join_all;
use raftmq_mqtt::text::shell_word;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1 as proto;

use crate::network::pool::Purpose;
use crate::node::live_nodes::LivesView;
use crate::raft::leader::LeaderLink;
use crate::types::Member;

/// The pause between two rounds, and the timeout of a question.
const INTERVAL: Duration = Duration::from_secs(1);

/// Ends when a member has answered from a later cluster.
pub(crate) async fn run(link: LeaderLink, lives: LivesView) {
    // The table of a node that has just started is outdated, so the first round asks all members.
    let mut up = Vec::new();
    loop {
        let stored = link.membership();
        let members = stored.membership().nodes();
        let asked = members
            .filter(|(_, member)| member.node_id != link.local.node_id)
            .filter(|(_, member)| !up.contains(&member.node_id))
            .map(|(id, member)| ask(&link, *id, member));
        if let Some(reply) = join_all(asked).await.into_iter().flatten().next() {
            tracing::error!(
                "node {} belongs to the cluster {}, which 'raftmq recover' has made from this node's cluster. This node \
                 serves no more. Stop it, start it with an empty data directory, then: raftmq ctl join {} {}",
                reply.node_id,
                reply.cluster_id,
                link.local.node_id,
                shell_word(&link.local.address),
            );
            return link.local.set_removed();
        }
        tokio::time::sleep(until_tick(INTERVAL)).await;
        // Without a leader, no node is declared down.
        up = match link.local.is_up() {
            true => lives.up().into_iter().map(|(node, _)| node).collect(),
            false => Vec::new(),
        };
    }
}

/// The member's answer, if it comes from another cluster that has removed this node.
async fn ask(link: &LeaderLink, id: u64, member: &Member) -> Option<proto::HelloReply> {
    let mut client = link.pool.client_of(member, Purpose::Raft).ok()?;
    let request = proto::HelloRequest {
        header: Some(link.local.header(id, "")),
        peers_hash: link.local.peers_hash,
    };
    let reply = tokio::time::timeout(INTERVAL, client.hello(request)).await;
    let reply = reply.ok()?.ok()?.into_inner();
    let is_foreign = Some(reply.cluster_id.as_str()) != link.local.cluster_id();
    (reply.removed && is_foreign).then_some(reply)
}
