//! Connectors move between nodes: after a death, a freeze, a stop and a drain, and to spread the load.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, HookServer, START, Setup, eventually};
use serde_json::json;

use super::{
    CONNECTORS, add_connector, connector_when, http_target,
    runner::{connected, gets_once},
    runner_of,
};
use crate::streams::publish_numbers;

/// Leaves the numbers 101 to 200 waiting for a target that hangs. Returns the node that runs the connector.
async fn with_backlog() -> (Cluster, HookServer, u64) {
    let cluster = Setup::nodes(3).production_timing().start().await;
    let server = connected(&cluster, json!({})).await;
    let publisher = cluster.connect(1, "device").open().await;
    publish_numbers(&publisher, "t/1", 1..=100).await;
    connector_when(&cluster, 1, "out", "all sent", |row| row["sent"] == 100).await;
    server.be_silent();
    let before = server.requests();
    publish_numbers(&publisher, "t/1", 101..=200).await;
    let hangs = async || {
        (server.requests() > before)
            .then_some(())
            .ok_or("no request".to_owned())
    };
    eventually("a request that hangs", START, hangs).await;
    server.answer(200);
    let owner = runner_of(&cluster, 1, "out").await;
    (cluster, server, owner)
}

/// The time until another node has sent the backlog.
async fn takeover(server: &HookServer) -> Duration {
    let began = Instant::now();
    gets_once(server, 200).await;
    began.elapsed()
}

/// Waits until the nodes 1 to 3 run these numbers of connectors, in any order.
async fn spread_becomes(cluster: &Cluster, wanted: [usize; 3]) {
    eventually("the spread of the connectors", START, async || {
        let list = cluster.node(1).http().try_json(CONNECTORS).await?;
        let rows = list["items"].as_array().ok_or("no list")?;
        let count = |node: u64| {
            rows.iter()
                .filter(|row| row["node"] == node && row["state"] == "running")
                .count()
        };
        let mut counts = [1, 2, 3].map(count);
        counts.sort_unstable();
        (counts == wanted)
            .then_some(())
            .ok_or(format!("{counts:?}"))
    })
    .await;
}

#[tokio::test]
async fn connectors_spread_over_the_nodes_and_return_to_a_restarted_one() {
    let mut cluster = Cluster::start(3).await;
    let (server, url) = http_target(&cluster).await;
    for number in 0..6 {
        let topics = [format!("t/{number}")];
        add_connector(
            &cluster,
            json!({"name": format!("c{number}"), "url": url, "topics": topics}),
        )
        .await;
    }
    spread_becomes(&cluster, [2, 2, 2]).await;
    cluster.node_mut(3).kill9();
    spread_becomes(&cluster, [0, 3, 3]).await;
    cluster.node_mut(3).start();
    spread_becomes(&cluster, [2, 2, 2]).await;
    let publisher = cluster.connect(1, "device").open().await;
    for number in 0..6 {
        publish_numbers(&publisher, &format!("t/{number}"), number..=number).await;
    }
    server
        .taken_when("one for each connector", START, |taken| taken.len() == 6)
        .await;
}

#[tokio::test]
async fn a_node_without_connectors_has_no_threads_for_them() {
    let cluster = Cluster::start(1).await;
    let has_threads = || {
        let threads =
            std::fs::read_dir(format!("/proc/{}/task", cluster.node(1).pid())).expect("a process");
        let mut names = threads
            .flatten()
            .filter_map(|it| std::fs::read_to_string(it.path().join("comm")).ok());
        names.any(|name| name.trim() == "connectors")
    };
    assert!(!has_threads());
    let _server = connected(&cluster, json!({})).await;
    assert!(has_threads());
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    const TAKEOVER_MAX: Duration = Duration::from_secs(3);

    #[tokio::test]
    async fn another_node_takes_over_from_a_killed_one() {
        let (mut cluster, server, owner) = with_backlog().await;
        cluster.node_mut(owner).kill9();
        let time = takeover(&server).await;
        println!("takeover after a kill: {time:?}");
        assert!(time < bound(TAKEOVER_MAX), "{time:?}");
    }

    #[tokio::test]
    async fn another_node_takes_over_from_a_frozen_one_which_then_sends_nothing() {
        let (cluster, server, owner) = with_backlog().await;
        cluster.node(owner).sigstop().await;
        let time = takeover(&server).await;
        println!("takeover after a freeze: {time:?}");
        cluster.node(owner).sigcont();
        cluster.all_ready().await;
        assert_ne!(runner_of(&cluster, owner, "out").await, owner);
        let publisher = cluster.connect(owner, "later").open().await;
        publish_numbers(&publisher, "t/1", 201..=300).await;
        gets_once(&server, 300).await;
        assert!(time < bound(TAKEOVER_MAX), "{time:?}");
    }

    #[tokio::test]
    async fn a_stopping_node_does_not_wait_for_a_target_that_hangs() {
        let (mut cluster, server, owner) = with_backlog().await;
        cluster.node(owner).sigterm();
        let time = takeover(&server).await;
        assert!(time < bound(TAKEOVER_MAX), "{time:?}");
        cluster.node_mut(owner).wait_exit(bound(TAKEOVER_MAX)).await;
    }
}

mod long {
    use super::*;

    /// A lease that a busy machine loses would repeat messages.
    #[tokio::test]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_drain_and_a_stop_hand_over_without_a_repeat() {
        let mut cluster = Cluster::start(3).await;
        let server = connected(&cluster, json!({"batch_messages": 5})).await;
        let drained = runner_of(&cluster, 1, "out").await;
        let publisher = cluster
            .connect(cluster.others(drained)[0], "device")
            .open()
            .await;
        publish_numbers(&publisher, "t/1", 1..=300).await;
        let path = format!("/api/v1/nodes/{drained}/drain");
        assert_eq!(cluster.node(drained).http().put(&path).await.status, 200);
        let has_moved = |row: &serde_json::Value| row["node"].is_u64() && row["node"] != drained;
        connector_when(&cluster, drained, "out", "on another node", has_moved).await;
        publish_numbers(&publisher, "t/1", 301..=600).await;
        let stopped = runner_of(&cluster, drained, "out").await;
        cluster.node_mut(stopped).sigterm_and_wait(START).await;
        let last = 6 - drained - stopped;
        assert_eq!(runner_of(&cluster, drained, "out").await, last);
        publish_numbers(
            &cluster.connect(last, "later").open().await,
            "t/1",
            601..=610,
        )
        .await;
        gets_once(&server, 610).await;
    }
}
