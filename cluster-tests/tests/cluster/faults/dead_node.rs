//! The surviving nodes clean up the state of a dead node exactly once.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_cluster_tests::{Client, Cluster, SOON, Setup, Will, eventually, within};
use tokio::sync::watch;

const CLIENTS: u64 = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_subscriptions_and_routes_of_a_killed_node_vanish_and_its_wills_come_once() {
    for killed in [1, 2, 3] {
        dies(killed).await;
    }
}

async fn dies(killed: u64) {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let others = cluster.others(killed);
    let mut watchers = Vec::new();
    for &id in &others {
        let watcher = cluster.connect(id, &format!("watcher-{id}")).open().await;
        watcher.subscribed("will/#", 1).await;
        watcher.subscribed("fence", 1).await;
        watchers.push(watcher);
    }
    let mut mortals = Vec::new();
    for number in 0..CLIENTS {
        let will = Will::new(&format!("will/{number}"), "x");
        let client = cluster
            .connect(killed, &format!("mortal-{number}"))
            .will(will)
            .open()
            .await;
        client.subscribed(&format!("mortal/{number}"), 1).await;
        mortals.push(client);
    }
    let kept = cluster.connect(killed, "kept").persistent().open().await;
    kept.subscribed("kept/topic", 1).await;

    cluster.node_mut(killed).kill9();
    vanish(&cluster, killed, &others).await;
    for watcher in &mut watchers {
        let mut came = BTreeMap::new();
        while came.len() < CLIENTS as usize {
            *came
                .entry(watcher.next_message(SOON).await.topic)
                .or_insert(0) += 1;
        }
        assert!(came.values().all(|&count| count == 1), "{came:?}");
    }
    cluster.node_mut(killed).start();
    cluster.all_ready().await;
    let publisher = cluster.connect(others[0], "publisher").open().await;
    for watcher in &mut watchers {
        watcher.expect_no_more(&publisher, "fence").await;
    }
}

/// Waits until only the killed node's persistent session remains, offline.
async fn vanish(cluster: &Cluster, killed: u64, others: &[u64]) {
    for &asked in others {
        eventually("the dead node's clients are gone", SOON, async || {
            let rows = cluster.clients_like(asked, "mortal").await?;
            if !rows.is_empty() {
                return Err(format!(
                    "node {asked}: {} rows, first {}",
                    rows.len(),
                    rows[0]
                ));
            }
            let routes = cluster.routes(asked).await?;
            let left: Vec<_> = routes.iter().filter(|(_, node)| *node == killed).collect();
            if left.iter().any(|(filter, _)| filter != "kept/topic") {
                return Err(format!("node {asked}: {left:?}"));
            }
            let path = "/api/v1/subscriptions?_match_topic=mortal%2f1";
            let rows = cluster.node(asked).http().try_json(path).await?;
            if rows == serde_json::json!([]) {
                Ok(())
            } else {
                Err(rows.to_string())
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_will_of_a_dead_node_is_published_by_the_rest_after_its_delay() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let mut watcher = cluster.connect(1, "watcher").open().await;
    watcher.subscribed("will/late", 1).await;
    let will = Will {
        delay_seconds: 3,
        ..Will::new("will/late", "x")
    };
    let _late = cluster
        .connect(2, "late")
        .persistent()
        .will(will)
        .open()
        .await;
    cluster.node_mut(2).kill9();
    let killed = std::time::Instant::now();
    assert_eq!(watcher.next_message(SOON).await.topic, "will/late");
    assert!(
        killed.elapsed() >= Duration::from_secs(3),
        "after {:?}",
        killed.elapsed()
    );
}

/// Publishes continuously, with a window that does not fill before a dead node is detected. Checks that all messages
/// are acknowledged, and returns their number.
async fn publishes_until(end: watch::Receiver<bool>, publisher: Client, topic: &str) -> usize {
    let mut pace = tokio::time::interval(Duration::from_millis(4));
    let mut waiting = Vec::new();
    while !*end.borrow() {
        pace.tick().await;
        let sent = publisher.submit(topic, 1, false, "x").await;
        waiting.push(sent.expect("connected"));
    }
    let count = waiting.len();
    for acknowledged in waiting {
        let code = within("PUBACK", SOON, acknowledged.wait()).await;
        assert!(code.is_ok_and(|code| code < 0x80));
    }
    count
}

mod timed {
    use raftmq_cluster_tests::{FAILOVER, bound};

    use super::*;

    /// This includes messages that are being routed at the moment when the node is declared down.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn publishers_are_answered_though_the_node_of_a_subscriber_dies_and_stays_dead() {
        let mut cluster = Setup::nodes(3).production_timing().start().await;
        let kept = cluster.connect(3, "kept").persistent().open().await;
        kept.subscribed("stream", 1).await;
        let mortal = cluster.connect(3, "mortal").open().await;
        mortal.subscribed("stream", 1).await;
        let (end, ended) = watch::channel(false);
        let mut publishing = Vec::new();
        for number in 0..8 {
            let publisher = cluster.connect(1 + number % 2, &format!("publisher-{number}"));
            let publisher = publisher.inflight(1_000).open().await;
            let ended = ended.clone();
            publishing.push(tokio::spawn(async move {
                publishes_until(ended, publisher, "stream").await
            }));
        }
        cluster.node_mut(3).kill9();
        eventually(
            "node 3 is given up",
            bound(FAILOVER * 2),
            async || match cluster.clients_like(1, "mortal").await?.len() {
                0 => Ok(()),
                left => Err(format!("{left} left")),
            },
        )
        .await;
        end.send_replace(true);
        for publisher in publishing {
            assert!(publisher.await.expect("all are acknowledged") > 0);
        }
    }
}
