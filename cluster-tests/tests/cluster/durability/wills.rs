//! Wills reach persistent subscribers once, also when nodes die, and before later messages of the same client.

use raftmq_cluster_tests::{Client, Cluster, Connect, SOON, START, Setup, Will};

fn watcher(cluster: &Cluster, node: u64) -> Connect {
    let id = format!("watcher-{node}");
    cluster.connect(node, &id).persistent()
}

async fn watches_and_leaves(cluster: &Cluster, node: u64) {
    let watcher = watcher(cluster, node).open().await;
    watcher.subscribed("will/#", 1).await;
    watcher.subscribed(watcher.id(), 1).await;
    watcher.disconnect().await;
}

/// Expects exactly these wills, in any order.
async fn gets(watcher: &mut Client, topics: &[&str]) {
    let mut came = Vec::new();
    while came.len() < topics.len() {
        came.push(watcher.next_message(START).await.topic);
    }
    came.sort();
    assert_eq!(came, topics);
    // Any duplicate would arrive before this marker.
    let own = watcher.publish(watcher.id(), 1, "x").await;
    assert!(own.is_ok_and(|code| code < 0x80));
    assert_eq!(watcher.next_message(SOON).await.topic, watcher.id());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wills_of_a_killed_node_wait_for_the_sessions_of_that_node() {
    let mut cluster = Cluster::start(1).await;
    watches_and_leaves(&cluster, 1).await;
    let will = |topic, delay_seconds| Will {
        delay_seconds,
        ..Will::new(topic, "x")
    };
    let at_once = cluster.connect(1, "at-once").will(will("will/at-once", 0));
    let _at_once = at_once.open().await;
    let late = cluster.connect(1, "late").persistent();
    let _late = late.will(will("will/late", 2)).open().await;
    // Its session ends long before its will's delay.
    let short = cluster.connect(1, "short").expiry_seconds(1);
    let _short = short.will(will("will/short", 600)).open().await;
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    let mut back = watcher(&cluster, 1).open().await;
    gets(&mut back, &["will/at-once", "will/late", "will/short"]).await;
}

/// A device reports its state by a will and by a message after each CONNACK. The last word must be "online".
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_will_does_not_overtake_the_first_message_of_the_next_connection() {
    const ROUNDS: u64 = 30;
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let roles = cluster.roles().await;
    let nodes = [roles.followers[0], roles.followers[1], roles.leader];
    let mut watcher = watcher(&cluster, nodes[1]).open().await;
    watcher.subscribed("state", 1).await;
    let device = cluster
        .connect(1, "device")
        .will(Will::new("state", "offline"));
    let mut connections = vec![device.clone().open().await];
    for (round, node) in (0..=ROUNDS).zip(nodes.into_iter().cycle()) {
        // The earlier connection loses its node, breaks, or is taken over.
        if round == ROUNDS {
            cluster.node_mut(roles.leader).kill9();
        } else if round.is_multiple_of(2) {
            connections.clear();
        }
        let connect = device.clone().at(cluster.node(node).mqtt());
        let connect = if round % 8 < 4 {
            connect.persistent()
        } else {
            connect
        };
        let client = connect.open().await;
        assert_eq!(client.publish("state", 1, "online").await, Ok(0));
        for expected in ["offline", "online"] {
            assert_eq!(
                watcher.next_message(SOON).await.payload,
                expected,
                "round {round}"
            );
        }
        connections.push(client);
    }
}
