//! The group of the queues has the members of the table.

use raftmq_store::Mode;

use crate::harness::{Cluster, TestResult, until};
use crate::queues::{all_hold, enqueue};

/// Starts a node with an empty directory, and admits it.
pub async fn join(cluster: &mut Cluster, asked: u64, id: u64) -> TestResult {
    cluster.start(id).await?;
    let (store, address) = (cluster.store(asked), cluster.address_for_others(id));
    until("the node joins", || async {
        store.admit(id, &address, Mode::Do).await.map(drop).ok()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_grows_to_three_and_shrinks_to_another_one() -> TestResult {
    let mut cluster = Cluster::new(3).await?;
    cluster.founders = 1;
    cluster.start(1).await?;
    cluster.all_serve().await?;
    enqueue(cluster.store(1), 0..10).await?;
    for id in [2, 3] {
        join(&mut cluster, 1, id).await?;
        assert_eq!(
            cluster.store(1).queues().status().voters,
            Vec::from_iter(1..=id)
        );
    }
    all_hold(&cluster, 10).await?;
    for id in [1, 2] {
        until("the node is removed", || async {
            cluster.store(3).remove(id, Mode::Do).await.ok()
        })
        .await?;
        cluster.kill(id).await?;
    }
    assert_eq!(cluster.store(3).queues().status().voters, [3]);
    enqueue(cluster.store(3), 10..20).await?;
    all_hold(&cluster, 20).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_queues_survive_the_loss_of_each_disk_in_turn() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    for id in 1..=3 {
        enqueue(cluster.store(id), (id - 1) * 10..id * 10).await?;
        cluster.kill(id).await?;
        std::fs::remove_dir_all(cluster.data_dir(id))?;
        join(&mut cluster, 1 + id % 3, id).await?;
    }
    all_hold(&cluster, 30).await
}

/// The table still shows the dead node as up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_just_after_the_death_of_another_node_leaves_the_quorum() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let (dead, other) = (1 + leader % 3, 1 + (leader + 1) % 3);
    cluster.kill(dead).await?;
    assert!(cluster.store(leader).remove(other, Mode::Do).await.is_err());
    enqueue(cluster.store(other), 0..10).await?;
    all_hold(&cluster, 10).await
}
