//! Commands that change state. They show a preview, ask for confirmation at a terminal, and print the result.

use super::{ctl, json, rows, shown, terminal, with_subscriber};
use raftmq_cluster_tests::{Cluster, SOON, START, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_is_kicked_and_an_unknown_one_is_a_failure() {
    let (cluster, mut client) = with_subscriber().await;
    let kicked = shown(&cluster, 3, &["kick", "reader"]).await;
    let expected = "Client reader is disconnected and its session has ended (node 2, ";
    assert!(kicked.starts_with(expected), "{kicked}");
    client.wait_closed(SOON).await;
    let again = ctl(&cluster, 3, &["kick", "reader"]).await;
    assert_eq!((again.code, &*again.stdout), (Some(1), ""));
    assert!(
        again.stderr.contains("There is no client 'reader'"),
        "{again:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_drained_and_accepts_clients_again() {
    let (cluster, mut client) = with_subscriber().await;
    let forecast = shown(&cluster, 1, &["drain", "2", "--dry-run"]).await;
    assert!(
        forecast.starts_with("Node 2 disconnects its 1 client, "),
        "{forecast}"
    );
    assert_eq!(client.closed(), None, "a forecast does nothing");
    let ordered = shown(&cluster, 3, &["drain", "2"]).await;
    assert!(ordered.starts_with(&forecast), "{ordered}");
    client.wait_closed(SOON).await;
    eventually("node 2 is drained", START, async || {
        let progress = json(&cluster, 1, &["drain", "2", "--status"]).await;
        (progress["step"] == "drained")
            .then_some(())
            .ok_or(progress.to_string())
    })
    .await;
    let refused = cluster.connect(2, "late").try_open().await;
    assert!(refused.is_err(), "it takes nobody");
    let ended = json(&cluster, 1, &["undrain", "2"]).await;
    assert_eq!(ended["draining"], false, "{ended}");
    cluster.ready(&[2]).await;
    let back = cluster.connect(2, "late").open().await;
    back.subscribed("late", 1).await;
    let wrong = ctl(&cluster, 1, &["drain", "9"]).await;
    assert_eq!((wrong.code, &*wrong.stdout), (Some(1), ""), "{wrong:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_removed_and_another_one_joins_in_its_place() {
    let mut cluster = Cluster::start(3).await;
    let address = cluster.node(3).rpc().to_string();
    let forecast = shown(&cluster, 1, &["remove", "3", "--dry-run"]).await;
    assert!(
        forecast.starts_with("Node 3 is removed for good. "),
        "{forecast}"
    );
    assert_eq!(rows(&shown(&cluster, 1, &["nodes"]).await).len(), 3);
    let removed = shown(&cluster, 2, &["remove", "3"]).await;
    assert!(removed.contains("Node 3 is removed. "), "{removed}");
    eventually("two nodes are left", START, async || {
        let nodes = ctl(&cluster, 1, &["nodes"]).await;
        (rows(&nodes.stdout).len() == 2)
            .then_some(())
            .ok_or(nodes.stdout)
    })
    .await;
    cluster.node_mut(3).kill9();
    cluster.node_mut(3).wipe();
    cluster.node_mut(3).set("RAFTMQ_CLUSTER_JOIN", "true");
    cluster.node_mut(3).start();
    eventually("it is let in", START, async || {
        let joined = ctl(&cluster, 1, &["join", "3", &address]).await;
        (joined.code == Some(0))
            .then_some(())
            .ok_or(format!("{joined:?}"))
    })
    .await;
    cluster.ready(&[3]).await;
    assert_eq!(rows(&shown(&cluster, 3, &["nodes"]).await).len(), 3);
    let unknown = ctl(&cluster, 1, &["remove", "9"]).await;
    assert_eq!(unknown.code, Some(1), "{unknown:?}");
    assert!(unknown.stderr.contains("no node 9"), "{unknown:?}");
}

/// A typing mistake for `drain 3` must not cost a third of the cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_a_terminal_nothing_is_removed_drained_kicked_or_banned_without_consent() {
    let (cluster, client) = with_subscriber().await;
    for (arguments, told, question) in [
        (
            "remove 3",
            "the next failure stops the service",
            "Remove node 3 for good?",
        ),
        (
            "drain 2",
            "Node 2 disconnects its 1 client",
            "Drain node 2?",
        ),
        (
            "kick reader",
            "1 subscription and 0 queued messages are lost",
            "Disconnect reader",
        ),
        (
            "ban username ann",
            "1 connected client is disconnected",
            "Ban user ann?",
        ),
    ] {
        for answer in ["n", "", "3"] {
            let (status, seen) = terminal::ctl(&cluster, 1, arguments, answer).await;
            assert_eq!(status, 1, "{seen}");
            let told_at = seen.find(told).unwrap_or_else(|| panic!("{told}: {seen}"));
            let asked_at = seen
                .find(question)
                .unwrap_or_else(|| panic!("{question}: {seen}"));
            assert!(told_at < asked_at, "{seen}");
            assert!(seen.ends_with("raftmq: nothing was changed\n"), "{seen}");
        }
    }
    assert_eq!(client.closed(), None);
    assert_eq!(rows(&shown(&cluster, 1, &["nodes"]).await).len(), 3);
    assert_eq!(
        json(&cluster, 1, &["drain", "2", "--status"]).await["draining"],
        false
    );
    assert_eq!(json(&cluster, 1, &["bans"]).await, serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_consent_or_yes_the_change_is_made() {
    let (cluster, mut client) = with_subscriber().await;
    let (status, seen) = terminal::ctl(&cluster, 1, "kick reader", "y").await;
    assert_eq!(status, 0, "{seen}");
    client.wait_closed(SOON).await;
    let (status, seen) = terminal::ctl(&cluster, 1, "drain node 2 --yes", "").await;
    assert_eq!(status, 0, "{seen}");
    assert!(!seen.contains("[y/N]"), "{seen}");
    assert_eq!(
        json(&cluster, 1, &["drain", "2", "--status"]).await["draining"],
        true
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_is_switched_on_all_nodes_at_once() {
    let mut cluster = Cluster::start(3).await;
    let loaded = shown(&cluster, 1, &["plugin", "load", "sys-topic"]).await;
    assert_eq!(loaded, "node 1  loaded\nnode 2  loaded\nnode 3  loaded\n");
    let unloaded = shown(
        &cluster,
        1,
        &["plugin", "unload", "rmqtt-sys-topic", "--node", "2"],
    )
    .await;
    assert_eq!(unloaded, "node 2  unloaded\n");
    let plugins = shown(&cluster, 3, &["plugins"]).await;
    let row = plugins
        .lines()
        .find(|line| line.starts_with("rmqtt-sys-topic"));
    assert!(
        row.is_some_and(|row| row.contains("on nodes 1 and 3")),
        "{plugins}"
    );
    let settings = shown(&cluster, 3, &["plugin", "config", "sys-topic"]).await;
    assert!(settings.starts_with("nodes 1, 2 and 3:\n"), "{settings}");
    let unknown = ctl(&cluster, 1, &["plugin", "load", "sys-topik"]).await;
    assert!(
        unknown.stderr.contains("Did you mean rmqtt-sys-topic?"),
        "{unknown:?}"
    );
    cluster.node_mut(3).kill9();
    let partly = ctl(&cluster, 1, &["plugin", "reload", "sys-topic"]).await;
    assert_eq!(partly.code, Some(1), "{partly:?}");
    assert!(partly.stdout.contains("node 3  failed: "), "{partly:?}");
    assert_eq!(partly.stderr, "raftmq: failed on node 3\n", "{partly:?}");
}
