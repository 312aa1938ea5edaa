//! A node names a leader only while that leader has a majority.

use std::time::Duration;

use raftmq_store::Role;

use crate::harness::{Cluster, TestResult, until};

async fn no_node_names_a_leader(cluster: &Cluster) -> TestResult {
    until("no node names a leader", || async {
        let mut states = cluster
            .running()
            .into_iter()
            .map(|id| cluster.store(id).status());
        states
            .all(|status| status.leader.is_none() && status.role != Role::Leader)
            .then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_survives_alone_names_no_leader() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    cluster.kill(1 + leader % 3).await?;
    cluster.kill(leader).await?;
    no_node_names_a_leader(&cluster).await
}

/// The follower still gets the leader's heartbeats.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_and_a_follower_of_five_name_no_leader_until_a_third_node_returns() -> TestResult {
    let mut cluster = Cluster::serving(5).await?;
    let leader = cluster.leader().await?;
    let [follower, dead @ ..] = [0, 1, 2, 3].map(|n| 1 + (leader + n) % 5);
    for id in dead {
        cluster.kill(id).await?;
    }
    no_node_names_a_leader(&cluster).await?;
    cluster.kill(follower).await?;
    cluster.start(follower).await?;
    // A node that has just started names no leader anyway. Give it the time to hear one.
    tokio::time::sleep(Duration::from_secs(1)).await;
    no_node_names_a_leader(&cluster).await?;
    cluster.start(dead[0]).await?;
    cluster.leader().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_serving_node_of_an_idle_cluster_names_its_leader() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    cluster.leader().await?;
    let term = cluster.store(1).status().term;
    for _ in 0..200 {
        for store in [1, 2, 3].map(|id| cluster.store(id)) {
            // A stall of the machine can cost a lease, or cause an election.
            let (served, status) = (store.lease().is_held(), store.status());
            assert!(
                status.leader.is_some() || !served || status.term != term,
                "{status:?}"
            );
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
