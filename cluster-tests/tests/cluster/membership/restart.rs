//! The documented restart of a member ends, also if it is drained or its list of peers has another length.

use raftmq_cluster_tests::{Cluster, START, eventually, run_program};

use super::drain::drain;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wait_of_a_restart_ends_for_a_drained_node_while_it_is_current() {
    let mut cluster = Cluster::start(3).await;
    let address = cluster.node(3).http_address().to_string();
    let ends_with = async |arguments: &[&str], code| {
        eventually("the status of raftmq health", START, async || {
            let ran = run_program(arguments, &[("RAFTMQ_HTTP_ADDR", &address)]).await;
            (ran.code == Some(code))
                .then_some(())
                .ok_or(format!("{ran:?}"))
        })
        .await;
    };
    drain(&cluster, 1, 3, "").await;
    cluster.node_mut(3).restart();
    ends_with(&["health", "--allow-drained"], 0).await;
    // Scripts steer clients by this command.
    ends_with(&["health"], 1).await;
    for id in [1, 2] {
        cluster.node_mut(id).kill9();
    }
    ends_with(&["health", "--allow-drained"], 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_length_of_the_list_matters_only_without_a_membership() {
    let mut cluster = Cluster::start(3).await;
    let three = cluster.node(1).peers().to_owned();
    let four = format!("{three},4@{}", cluster.address().port(25_104));
    let (two, _) = three.rsplit_once(',').expect("three peers");
    cluster.kill_all();
    for (id, peers) in [(1, two), (2, &four), (3, &four)] {
        cluster.node_mut(id).set_peers(peers);
    }
    cluster.start_all();
    cluster.all_ready().await;

    let node = cluster.node_mut(3);
    node.kill9();
    node.wipe();
    node.start();
    let log = node.wait_exit(START).await.log;
    assert!(
        log.contains("4 members are refused") && log.contains("set cluster.join = true"),
        "{log}"
    );
    node.set_peers(&format!("3@{}", node.rpc()));
    node.set("RAFTMQ_CLUSTER_JOIN", "true");
    node.start();
    let log = node.wait_exit(START).await.log;
    assert!(log.contains("at least one member"), "{log}");
}
