//! The handlers for Raft's requests, on a whole store. The test takes the place of the other nodes.

use futures::{FutureExt, TryStreamExt};
use raftmq_proto::v1::append_reply::Result as Reply;
use raftmq_proto::v1::raft_client::RaftClient;
use tempfile::TempDir;

use super::*;
use crate::config::{Peer, StoreConfig, Timing};
use crate::fixtures::group::{LEADER, TERM, id, patient_timing, request};
use crate::fixtures::waiting::{TestResult, soon, until};
use crate::fixtures::{self, NoObserver};
use crate::raft::client::REQUESTS_IN_FLIGHT_MAX;
use crate::storage::log::hold_writer;
use crate::storage::segments::fail_point::Hold;
use crate::store::Store;
use crate::types::{QUEUES_GROUP, Vote};

/// A store that waits to join a cluster. Its log names no members, so it never stands for election.
struct Node {
    store: Store,
    dir: TempDir,
}

impl Node {
    async fn start(timing: Timing) -> TestResult<Self> {
        let dir = tempfile::tempdir()?;
        let mut peers = Vec::new();
        for id in [1, 2] {
            let address = fixtures::peer::Peer::start()
                .await?
                .member()
                .address
                .clone();
            peers.push(Peer { id, address });
        }
        let config = StoreConfig {
            rpc_address: peers[0].address.clone(),
            peers,
            joins: true,
            timing,
            ..fixtures::config(dir.path())
        };
        let store = Store::open(config, NoObserver).await?;
        Ok(Self { store, dir })
    }

    fn parts(&self) -> &ServiceParts {
        &self.store.inner.service
    }

    fn hold_writer(&self) -> Hold {
        hold_writer(&fixtures::config(self.dir.path()).data_dir)
    }

    fn header(&self, group_id: u32) -> Option<proto::RaftHeader> {
        let local = &self.parts().local;
        let mut header = local.header(local.raft_id, &local.disk_id);
        header.cluster_id = "cluster".into();
        header.group_id = group_id;
        header.from = LEADER;
        header.speaker.as_mut()?.node_id = 2;
        Some(header)
    }

    fn request(&self, group: u32, indexes: std::ops::Range<u64>) -> proto::AppendRequest {
        let request = request(indexes);
        proto::AppendRequest {
            header: self.header(group),
            vote: Some(request.vote.to_wire()),
            previous: request.prev_log_id.map(ToWire::to_wire),
            entries: request.entries.into_iter().map(ToWire::to_wire).collect(),
            ..Default::default()
        }
    }

    async fn append(&self, group: u32, indexes: std::ops::Range<u64>) -> TestResult<Reply> {
        let reply = soon(self.parts().append(self.request(group, indexes))).await??;
        Ok(reply.result.ok_or("an empty reply")?)
    }

    /// Asks for a vote for a later term than the leader's, with a longer log.
    async fn grants_vote(&self, group: u32) -> TestResult<bool> {
        let request = proto::VoteRequest {
            header: self.header(group),
            vote: Some(Vote::new(TERM + 1, 3).to_wire()),
            last_log_id: Some(id(100).to_wire()),
        };
        Ok(soon(self.parts().vote(request)).await??.granted)
    }
}

#[tokio::test]
async fn after_a_request_of_its_leader_only_the_table_refuses_a_candidate() -> TestResult {
    let node = Node::start(patient_timing()).await?;
    for group in [TABLE_GROUP, QUEUES_GROUP] {
        node.append(group, 0..1).await?;
    }
    assert!(!node.grants_vote(TABLE_GROUP).await?);
    assert!(node.grants_vote(QUEUES_GROUP).await?);
    Ok(())
}

/// The leader would base a lease on a success, and the vote would break it.
#[tokio::test]
async fn no_request_of_a_leader_overtakes_a_candidate_that_has_passed_the_check() -> TestResult {
    let node = Node::start(patient_timing()).await?;
    let mut voting = Box::pin(node.grants_vote(TABLE_GROUP));
    assert!(voting.as_mut().now_or_never().is_none());
    let mut heartbeat = Box::pin(node.append(TABLE_GROUP, 0..0));
    assert!(heartbeat.as_mut().now_or_never().is_none());
    let (is_granted, reply) = tokio::try_join!(voting, heartbeat)?;
    assert!(matches!(reply, Reply::HigherVote(_)), "{reply:?}");
    assert!(is_granted);
    Ok(())
}

#[tokio::test]
async fn a_conflict_names_the_end_of_the_log() -> TestResult {
    let node = Node::start(patient_timing()).await?;
    node.append(TABLE_GROUP, 0..3).await?;
    let Reply::Conflict(conflict) = node.append(TABLE_GROUP, 9..10).await? else {
        return Err("no conflict".into());
    };
    let hint = conflict.hint.ok_or("no hint")?;
    assert_eq!(hint.log_ids.last(), Some(&id(2).to_wire()));
    Ok(())
}

#[tokio::test]
async fn the_requests_of_a_stream_enter_the_log_in_order_during_a_flush() -> TestResult {
    const COUNT: u64 = 40;
    let node = Node::start(patient_timing()).await?;
    node.append(TABLE_GROUP, 0..1).await?;
    let hold = node.hold_writer();
    let requests = (1..=COUNT).map(|index| node.request(TABLE_GROUP, index..index + 1));
    let requests = futures::stream::iter(Vec::from_iter(requests));
    let mut client = RaftClient::new(node.store.service());
    let replies = client.append_entries(requests).await?.into_inner();
    let replies = tokio::spawn(replies.try_collect::<Vec<_>>());
    let table = &node.store.inner.leader;
    until(|| table.log_end() >= Some(id(REQUESTS_IN_FLIGHT_MAX as u64))).await?;
    drop(hold);
    for reply in soon(replies).await??? {
        assert!(matches!(reply.result, Some(Reply::Success(_))), "{reply:?}");
    }
    assert!(node.parts().log.has_flushed(id(COUNT)));
    Ok(())
}

#[tokio::test]
async fn a_node_with_a_stalled_flush_refuses_a_probe_of_the_queues() -> TestResult {
    let timing = Timing {
        heartbeat: Duration::from_millis(2),
        election_min: Duration::from_millis(6),
        election_max: Duration::from_millis(10),
        ..Timing::default()
    };
    let node = Node::start(timing).await?;
    let header = node.header(QUEUES_GROUP);
    let probe = || {
        let header = header.clone();
        node.parts().probe(proto::ProbeRequest { header })
    };
    node.append(QUEUES_GROUP, 0..1).await?;
    let hold = node.hold_writer();
    let mut appending = Box::pin(node.append(QUEUES_GROUP, 1..2));
    assert!(appending.as_mut().now_or_never().is_none());
    let unflushed = node.store.queues().group.log.unflushed();
    until(|| unflushed.stalled_for() > node.parts().vote_timeout).await?;
    assert!(probe().await.is_err());
    drop(hold);
    appending.await?;
    probe().await?;
    Ok(())
}
