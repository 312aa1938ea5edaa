//! A healthy majority gets a leader and serves, whatever the other nodes do. No second cluster forms.

use std::time::Duration;

use hyper_util::rt::TokioIo;
use raftmq_proto::v1::{
    AppendRequest, HelloRequest, ProbeRequest, RaftHeader, RaftLogEntry, RaftLogId, RaftVoterSet,
    raft_client::RaftClient, raft_log_entry::Payload,
};
use raftmq_store::{Dialer, Mode, Timing};
use tokio::net::TcpStream;
use tonic::transport::Uri;

use crate::harness::{Cluster, Condition, TestResult, note, propose_until_done, until};
use crate::membership::says;
use crate::queue_members::join;
use crate::queues::{all_hold, applied, enqueue, propose};

/// The leader, then the followers.
async fn roles(cluster: &Cluster) -> Result<[u64; 3], Box<dyn std::error::Error>> {
    let leader = cluster.leader().await?;
    Ok([leader, 1 + leader % 3, 1 + (leader + 1) % 3])
}

/// Waits until these nodes serve under a leader among them.
async fn take_over(cluster: &Cluster, ids: [u64; 2]) -> TestResult {
    until("the majority serves", || async {
        let serves = |id: &u64| {
            let store = cluster.store(*id);
            store.health().state.is_current()
                && store
                    .status()
                    .leader
                    .is_some_and(|leader| ids.contains(&leader))
        };
        ids.iter().all(serves).then_some(())
    })
    .await
}

async fn wipe(cluster: &mut Cluster, id: u64) -> TestResult {
    cluster.kill(id).await?;
    Ok(std::fs::remove_dir_all(cluster.data_dir(id))?)
}

/// Its hopeless candidacies would compete with the only node that can win.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_count_on_the_vote_of_an_empty_directory() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let [leader, behind, lost] = roles(&cluster).await?;
    cluster.kill(behind).await?;
    propose_until_done(cluster.store(leader), &note("a", "1")).await?;
    wipe(&mut cluster, lost).await?;
    cluster.kill(leader).await?;
    cluster.start(lost).await?;
    cluster.start(behind).await?;
    // The status has the term 0 until Raft has published its first metrics.
    let stored_term = || async { Some(cluster.store(behind).status().term).filter(|it| *it > 0) };
    let term = until("the stored term", stored_term).await?;
    says(&cluster, behind, "with its old data directory").await?;
    // Waits for a candidacy that must not happen.
    tokio::time::sleep(2 * cluster.timing.election_max).await;
    assert_eq!(cluster.store(behind).status().term, term);
    cluster.start(leader).await?;
    take_over(&cluster, [leader, behind]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaving_node_with_the_only_complete_log_takes_over_from_a_dead_leader() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let [leader, behind, leaving] = roles(&cluster).await?;
    cluster.kill(behind).await?;
    propose_until_done(cluster.store(leader), &note("a", "1")).await?;
    let header = Some(cluster.header(leader, leaving)?);
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(leaving))).await?;
    client
        .leave(raftmq_proto::v1::LeaveRequest { header })
        .await?;
    cluster.kill(leader).await?;
    cluster.start(behind).await?;
    assert!(cluster.timing.recall > crate::harness::PATIENCE);
    take_over(&cluster, [behind, leaving]).await?;
    enqueue(cluster.store(leaving), 0..5).await?;
    all_hold(&cluster, 5).await
}

/// Sends node `to` the entry with which the dead `leader` would have changed the voters of the queues.
async fn change_queue_voters(
    cluster: &Cluster,
    leader: u64,
    to: u64,
    sets: Vec<Vec<u64>>,
) -> TestResult {
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(to))).await?;
    let header = Some(RaftHeader {
        group_id: 1,
        ..cluster.header(leader, to)?
    });
    let hello = HelloRequest {
        header: header.clone(),
        peers_hash: 0,
    };
    let mut members = client
        .hello(hello)
        .await?
        .into_inner()
        .membership
        .ok_or("no members")?;
    let set = |nodes: &Vec<u64>| {
        let voters = members
            .members
            .iter()
            .filter(|it| nodes.contains(&it.node_id));
        RaftVoterSet {
            raft_ids: voters.map(|it| it.raft_id).collect(),
        }
    };
    members.configs = sets.iter().map(set).collect();
    let probe = ProbeRequest {
        header: header.clone(),
    };
    let log = client.probe(probe).await?.into_inner();
    let entry = RaftLogEntry {
        log_id: log.last_log_id.map(|id| RaftLogId {
            index: id.index + 1,
            ..id
        }),
        payload: Some(Payload::Membership(members)),
    };
    let request = AppendRequest {
        header,
        vote: log.vote,
        previous: log.last_log_id,
        entries: vec![entry],
        ..AppendRequest::default()
    };
    Ok(client.append(request).await.map(drop)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_queues_get_their_voters_back_if_the_leader_dies_in_a_removal() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    for (round, loses_disk) in [(0, false), (1, true)] {
        let [leader, other, leaving] = roles(&cluster).await?;
        cluster.kill(leaving).await?;
        enqueue(cluster.store(other), 10 * round..10 * round + 5).await?;
        cluster.kill(leader).await?;
        change_queue_voters(
            &cluster,
            leader,
            other,
            vec![vec![1, 2, 3], vec![leader, other]],
        )
        .await?;
        if loses_disk {
            until("the joint voters", || async {
                let status = cluster.store(other).queues().status();
                (status.last_log_index > status.applied_index).then_some(())
            })
            .await?;
            change_queue_voters(&cluster, leader, other, vec![vec![leader, other]]).await?;
        }
        cluster.start(leaving).await?;
        take_over(&cluster, [other, leaving]).await?;
        enqueue(cluster.store(leaving), 10 * round + 5..10 * round + 10).await?;
        match loses_disk {
            true => {
                wipe(&mut cluster, leader).await?;
                join(&mut cluster, other, leader).await?;
            }
            false => cluster.start(leader).await?,
        }
        all_hold(&cluster, 10 * round + 10).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_gets_no_requests_gives_way() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let [leader, one, other] = roles(&cluster).await?;
    cluster.set_all(|(_, to)| to == leader, Condition::Cut);
    take_over(&cluster, [one, other]).await?;
    enqueue(cluster.store(one), 0..5).await?;
    cluster.heal_all();
    all_hold(&cluster, 5).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_passes_no_large_packets_gives_way() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let [leader, one, other] = roles(&cluster).await?;
    cluster.set_all(
        |(from, to)| from == leader || to == leader,
        Condition::Choked,
    );
    // The leader's own message blocks the log, and stays uncommitted.
    let blocked = crate::queues::log_bytes(cluster.store(leader), 100_000);
    tokio::select! {
        served = take_over(&cluster, [one, other]) => served?,
        _ = async { let _ = blocked.await; std::future::pending::<()>().await } => {}
    }
    applied(propose(cluster.store(one), 0..5, 100_000)).await?;
    cluster.heal_all();
    all_hold(&cluster, 5).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_batches_get_no_commit_is_not_ready_and_deposes_no_leader() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let [leader, choked, _] = roles(&cluster).await?;
    cluster.set_all(|ends| ends == (choked, leader), Condition::Choked);
    let proposals = propose(cluster.store(choked), 0..1, 100_000);
    says(&cluster, choked, "the queues commit nothing").await?;
    assert_eq!(cluster.leader().await?, leader);
    cluster.heal_all();
    applied(proposals).await?;
    all_hold(&cluster, 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_that_a_lonely_leader_has_begun_can_be_repeated() -> TestResult {
    let cluster = Cluster::with_newcomer(4).await?;
    let leader = cluster.leader_of(&[1, 2, 3]).await?;
    let (others, address) = (
        [1 + leader % 3, 1 + (leader + 1) % 3],
        cluster.address_for_others(4),
    );
    cluster.set_all(
        |(from, to)| from.max(to) < 4 && (from == leader || to == leader),
        Condition::Cut,
    );
    assert!(
        cluster
            .store(leader)
            .admit(4, &address, Mode::Do)
            .await
            .is_err()
    );
    assert!(cluster.store(4).identity().cluster_id.is_some());
    take_over(&cluster, others).await?;
    cluster.heal_all();
    cluster
        .store(others[0])
        .admit(4, &address, Mode::Do)
        .await?;
    enqueue(cluster.store(others[0]), 0..5).await?;
    all_hold(&cluster, 5).await
}

/// Node 1 lists only itself, and has lost its disk.
async fn grown_from_one() -> Result<Cluster, Box<dyn std::error::Error>> {
    let mut cluster = Cluster::new(3).await?;
    cluster.founders = 1;
    cluster.start(1).await?;
    cluster.all_serve().await?;
    for id in [2, 3] {
        join(&mut cluster, 1, id).await?;
    }
    enqueue(cluster.store(1), 0..5).await?;
    wipe(&mut cluster, 1).await?;
    take_over(&cluster, [2, 3]).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_first_node_waits_for_the_nodes_that_have_joined_it() -> TestResult {
    let mut cluster = grown_from_one().await?;
    // The node listens for this long, which outlasts a stall of the test.
    cluster.timing.election_max = Duration::from_secs(3);
    cluster.timing.lease = Duration::from_secs(4);
    cluster.start(1).await?;
    says(&cluster, 1, "To take the place of the lost one").await?;
    cluster
        .store(2)
        .admit(1, cluster.address(1), Mode::Do)
        .await?;
    all_hold(&cluster, 5).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_first_node_that_was_cut_off_stops_serving_when_the_others_reach_it() -> TestResult
{
    let mut cluster = grown_from_one().await?;
    cluster.set_all(|(_, to)| to == 1, Condition::Cut);
    cluster.start(1).await?;
    cluster.all_serve().await?;
    cluster.heal_all();
    says(&cluster, 1, "has formed a cluster of its own").await?;
    take_over(&cluster, [2, 3]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn longer_timers_allow_a_longer_handshake() -> TestResult {
    let mut cluster = Cluster::new(3).await?;
    cluster.timing = Timing {
        heartbeat: Duration::from_millis(300),
        election_min: Duration::from_millis(900),
        election_max: Duration::from_millis(1_800),
        lease: Duration::from_millis(2_400),
        ..Timing::default()
    };
    cluster.dialer = Dialer::new(|endpoint| {
        endpoint.connect_with_connector_lazy(tower::service_fn(|uri: Uri| async move {
            tokio::time::sleep(Duration::from_millis(400)).await;
            let address = uri.authority().map(ToString::to_string).unwrap_or_default();
            TcpStream::connect(address).await.map(TokioIo::new)
        }))
    });
    for id in 1..=3 {
        cluster.start(id).await?;
    }
    all_hold(&cluster, 0).await
}
