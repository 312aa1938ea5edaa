//! With `node.stop_wait`, a signal does not take the majority away.

use raftmq_cluster_tests::{Cluster, START, Setup, eventually};

use super::drain::{becomes, drain};
use super::verdicts;

async fn start(wait: &str) -> Cluster {
    Setup::nodes(3)
        .set("RAFTMQ_NODE_STOP_WAIT", wait)
        .start()
        .await
}

async fn waits(cluster: &Cluster, id: u64) {
    eventually("a node that waits", START, async || {
        let log = cluster.node(id).log_text();
        log.contains("no majority would remain")
            .then_some(())
            .ok_or(log)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_nodes_with_a_signal_the_second_stops_when_the_first_is_back() {
    let mut cluster = start("10m").await;
    cluster.node(2).sigterm();
    cluster.node(3).sigterm();
    let first = eventually("one stop", START, async || {
        let ended = [2, 3]
            .into_iter()
            .find(|id| !cluster.node_mut(*id).is_running());
        ended.ok_or("both run".to_owned())
    })
    .await;
    let second = 5 - first;
    waits(&cluster, second).await;
    cluster.ready(&[1, second]).await;
    let client = cluster.connect(second, "client").persistent().open().await;
    client.subscribed("served", 1).await;

    cluster.node_mut(first).wait_exit(START).await;
    cluster.node_mut(first).start();
    assert_eq!(
        cluster.node_mut(second).wait_exit(START).await.code,
        Some(0)
    );
    cluster.ready(&[1, first]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_signal_or_the_limit_ends_the_wait() {
    for wait in ["10m", "3s"] {
        let mut cluster = start(wait).await;
        cluster.node_mut(1).sigterm_and_wait(START).await;
        cluster.ready(&[2, 3]).await;
        cluster.node(2).sigterm();
        if wait == "10m" {
            waits(&cluster, 2).await;
            cluster.node(2).sigterm();
        }
        let exit = cluster.node_mut(2).wait_exit(START).await;
        assert_eq!(exit.code, Some(0), "{}", exit.log);
        assert_eq!(exit.log.contains("stop_wait has passed"), wait == "3s");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_waits_until_a_drained_node_has_caught_up() {
    let mut cluster = verdicts::start(
        Setup::nodes(3)
            .set("RAFTMQ_NODE_STOP_WAIT", "10m")
            .set("RAFTMQ_CLUSTER_DOWN_AFTER", "1m"),
    )
    .await;
    drain(&cluster, 1, 3, "clients_per_second=100").await;
    becomes(&cluster, 1, 3, "drained").await;
    verdicts::leave_behind(&cluster, 3).await;
    eventually("node 3 is up and behind", START, async || {
        let why = cluster.not_ready(3, START).await;
        why.contains("the queues").then_some(()).ok_or(why)
    })
    .await;
    cluster.node(2).sigterm();
    waits(&cluster, 2).await;
    cluster.heal();
    assert_eq!(cluster.node_mut(2).wait_exit(START).await.code, Some(0));
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_signal_for_all_nodes_stops_all() {
        let mut cluster = start("10m").await;
        cluster.nodes().iter().for_each(|node| node.sigterm());
        for id in cluster.ids() {
            let exit = cluster.node_mut(id).wait_exit(START).await;
            assert_eq!(exit.code, Some(0), "{}", exit.log);
        }
    }
}
