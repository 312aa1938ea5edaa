//! `--kill` on a real cluster, with the default limit of 2 s.

use raftmq_cluster_tests::Cluster;

use crate::tools::verify::{addresses, nothing_is_left, verify};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn the_failover_passes_when_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let leader = cluster.roles().await.leader;
    let others = cluster.others(leader);
    let nodes = addresses(&cluster, &[leader, others[0], others[1]]);
    let kill = format!("--kill=kill -9 {}", cluster.node(leader).pid());
    let run = verify(&nodes, &["--only=failover", &kill]).await;
    run.check("failover", "pass");
    assert_eq!(run.0.code, Some(0), "{run:?}");
    assert!(!cluster.node_mut(leader).is_running());
    nothing_is_left(&cluster, others[0]).await;

    // A second kill would take the majority.
    let nodes = addresses(&cluster, &[others[0], others[1], leader]);
    let kill = format!("--kill=kill -9 {}", cluster.node(others[0]).pid());
    let run = verify(&nodes, &["--only=failover", &kill]).await;
    run.fails_with("access", &addresses(&cluster, &[leader]));
    assert!(cluster.node_mut(others[0]).is_running());
}
