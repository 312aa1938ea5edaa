//! The output of `raftmq ctl` while nodes are down.

use super::{assert_narrow, ctl, json, rows, shown, with_subscriber};
use raftmq_cluster_tests::{Cluster, START, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_names_a_node_that_is_gone_and_what_to_do() {
    let mut cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let well = json(&cluster, 1, &["doctor"]).await;
    assert_eq!(well["critical"], 0, "{well}");
    cluster.node_mut(3).kill9();
    let ill = ctl(&cluster, 1, &["doctor"]).await;
    assert_eq!(ill.code, Some(1), "{ill:?}");
    assert!(ill.stderr.contains("critical finding"), "{ill:?}");
    assert!(ill.stdout.starts_with("CRITICAL  "), "{}", ill.stdout);
    assert!(ill.stdout.contains("\n          → "), "{}", ill.stdout);
    assert!(
        ill.stdout.contains("systemctl start raftmq"),
        "{}",
        ill.stdout
    );
    assert_narrow(&ill.stdout);
    let ill = ctl(&cluster, 1, &["doctor", "--json"]).await;
    assert_eq!(ill.code, Some(1), "{ill:?}");
    let parsed: serde_json::Value = serde_json::from_str(&ill.stdout).expect("JSON");
    assert_ne!(parsed["critical"], 0, "{parsed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_missing_in_an_answer_is_a_warning() {
    let (mut cluster, _client) = with_subscriber().await;
    cluster.node_mut(3).kill9();
    let nodes = ctl(&cluster, 1, &["nodes"]).await;
    assert_eq!(
        (nodes.code, rows(&nodes.stdout).len()),
        (Some(0), 3),
        "{nodes:?}"
    );
    assert!(nodes.stdout.contains("No answer"), "{nodes:?}");
    assert!(
        nodes.stderr.contains("warning: node 3 does not answer"),
        "{nodes:?}"
    );
    let clients = ctl(&cluster, 1, &["clients"]).await;
    assert_eq!(clients.code, Some(0), "{clients:?}");
    assert!(
        clients.stderr.contains("warning: node 3 does not answer"),
        "{clients:?}"
    );
    let top = ctl(&cluster, 1, &["top", "--once", "--interval", "1"]).await;
    assert_eq!(top.code, Some(0), "{top:?}");
    assert!(top.stdout.contains("node 3 does not answer"), "{top:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_reports_an_outage_first_and_shows_no_unknown_state_as_healthy() {
    let (mut cluster, client) = with_subscriber().await;
    let away = cluster.connect(3, "away").persistent().open().await;
    away.subscribed("x", 1).await;
    away.disconnect().await;
    drop(client);
    shown(&cluster, 1, &["publish", "x", "kept", "--qos", "1"]).await;
    cluster.node_mut(2).kill9();
    cluster.node_mut(3).kill9();
    eventually("the outage", START, async || {
        let ran = ctl(&cluster, 1, &["nodes"]).await;
        match ran.stderr.starts_with("raftmq: Out of service: ") {
            true => Ok(()),
            false => Err(format!("{ran:?}")),
        }
    })
    .await;
    for arguments in [
        &["clients"][..],
        &["subs"],
        &["plugins"],
        &["publish", "x", "y"],
        &["kick", "away"],
        &["doctor", "--json"],
        &["tail", "--event", "exploded"],
    ] {
        let ran = ctl(&cluster, 1, arguments).await;
        let first = ran.stderr.lines().next().unwrap_or_default();
        assert!(
            first.starts_with("raftmq: Out of service: "),
            "{arguments:?}: {ran:?}"
        );
        assert!(first.contains("systemctl start raftmq"), "{first}");
    }
    for arguments in [
        &["cluster"][..],
        &["doctor"],
        &["top", "--once", "--interval", "1"],
    ] {
        let ran = ctl(&cluster, 1, arguments).await;
        assert!(
            ran.stdout.contains("Out of service: "),
            "{arguments:?}: {ran:?}"
        );
        assert!(
            !ran.stderr.contains("Out of service: "),
            "{arguments:?}: {ran:?}"
        );
    }
    let clients = ctl(&cluster, 1, &["clients", "away"]).await.stdout;
    let row = &rows(&clients)[0];
    assert_eq!(row[..3], ["away", "3", "unknown"], "{clients}");
    assert_ne!(row.last(), Some(&"unknown"), "{clients}");
    cluster.node_mut(2).start();
    cluster.ready(&[1, 2]).await;
    let ran = ctl(&cluster, 1, &["subs"]).await;
    assert!(!ran.stderr.contains("Out of service"), "{ran:?}");
}
