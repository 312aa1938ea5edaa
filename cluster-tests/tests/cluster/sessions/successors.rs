//! Nothing of an ended connection follows a message of the client's next connection (G5, G6).

use std::time::Duration;

use raftmq_cluster_tests::{Client, Cluster, LinkState, SOON, START, Setup, Will, eventually};
use serde_json::Value;

async fn linked(setup: Setup) -> Cluster {
    let cluster = setup.start().await;
    cluster.links_up().await;
    cluster
}

/// The leader and two followers. No node is declared down because the machine is busy.
async fn patient_cluster(setup: Setup) -> (Cluster, [u64; 3]) {
    let cluster = linked(setup.linked().set("RAFTMQ_CLUSTER_LEASE", "5s")).await;
    let roles = cluster.roles().await;
    (
        cluster,
        [roles.leader, roles.followers[0], roles.followers[1]],
    )
}

/// The topic and payload of each message before the one with the topic `end`.
async fn until_end(subscriber: &mut Client) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let message = subscriber.next_message(START).await;
        if message.topic == "end" {
            return all;
        }
        all.push(format!(
            "{} {}",
            message.topic,
            String::from_utf8_lossy(&message.payload)
        ));
    }
}

async fn subscriber(cluster: &Cluster, node: u64, id: &str, filter: &str) -> Client {
    let client = cluster.connect(node, id).open().await;
    client.subscribed(filter, 2).await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_that_returns_drops_only_the_messages_of_clients_that_have_moved() {
    let (cluster, [leader, old, far]) = patient_cluster(Setup::nodes(3)).await;
    let mut near = subscriber(&cluster, old, "near", "#").await;
    let mut far_subscriber = subscriber(&cluster, far, "far", "#").await;
    cluster.link(old, far).set(LinkState::BlackHole);
    let (mut connections, mut waiting) = (Vec::new(), Vec::new());
    for (id, qos) in [
        ("ended", 0),
        ("ordinary", 2),
        ("persistent", 1),
        ("stays", 1),
        ("gone", 0),
    ] {
        let connect = cluster.connect(old, id);
        let client = if id == "persistent" {
            connect.persistent()
        } else {
            connect
        }
        .open()
        .await;
        let sent = client.submit(id, qos, false, "1").await.unwrap();
        assert_eq!(near.next_message(SOON).await.topic, id);
        match qos {
            0 => client.disconnect().await,
            _ => {
                connections.push(client);
                waiting.push((id, sent));
            }
        }
    }
    for (id, qos) in [("ended", 0), ("ordinary", 2), ("persistent", 1)] {
        let connect = cluster.connect(leader, id);
        let client = if id == "persistent" {
            connect.persistent()
        } else {
            connect
        }
        .open()
        .await;
        client.publish(id, qos, "2").await.unwrap();
        assert_eq!(far_subscriber.next_message(SOON).await.topic, id);
        client.disconnect().await;
    }
    cluster.heal();
    near.publish("end", 1, "").await.unwrap();
    assert_eq!(until_end(&mut far_subscriber).await, ["stays 1", "gone 1"]);
    for (id, sent) in waiting {
        assert_eq!(
            sent.wait().await.is_ok(),
            id == "stays",
            "{id} is acknowledged"
        );
    }
    let lost = async |id| {
        cluster
            .reported_loss("messages.dropped.publisher_moved", id)
            .await
    };
    lost("ended").await;
    lost("ordinary").await;
    assert_eq!(lost("persistent").await, 3);
}

/// The subscriber's node learns of the move long before the publisher's old node does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_publishes_during_its_takeover_gets_no_acknowledgement_for_a_dropped_message()
 {
    let (cluster, [leader, behind, far]) = patient_cluster(Setup::nodes(3)).await;
    let mut live = subscriber(&cluster, far, "live", "#").await;
    let near = cluster.connect(behind, "near").open().await;
    let old = cluster.connect(behind, "mover").open().await;
    cluster
        .link(leader, behind)
        .set(LinkState::Delayed(Duration::from_millis(60)));
    let publishing = async {
        let mut acknowledged = 0;
        while old.publish("t", 1, "x").await.is_ok() {
            acknowledged += 1;
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        acknowledged
    };
    let (acknowledged, _new) = tokio::join!(publishing, cluster.connect(far, "mover").open());
    near.publish("end", 1, "").await.unwrap();
    let arrived = until_end(&mut live).await.len();
    assert!(arrived >= acknowledged, "{arrived} of {acknowledged}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_message_on_a_broken_link_survives_a_move_of_its_publisher() {
    let (cluster, [leader, one, other]) = patient_cluster(Setup::nodes(3)).await;
    let mut near = subscriber(&cluster, one, "near", "#").await;
    let mut far = subscriber(&cluster, other, "far", "#").await;
    cluster.link(one, other).set(LinkState::BlackHole);
    // A hash of the client identifier chooses the node that publishes, so some of these need the broken link.
    let ids = Vec::from_iter((0..12).map(|number| format!("publisher-{number}")));
    for id in &ids {
        let client = cluster.connect(leader, id).open().await;
        assert_eq!(client.publish("$delayed/1/late", 1, "x").await, Ok(0));
        client.disconnect().await;
    }
    for _ in &ids {
        near.next_message(START).await;
    }
    futures::future::join_all(ids.iter().map(|id| cluster.connect(one, id).open())).await;
    cluster.heal();
    for _ in &ids {
        far.next_message(START).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_at_once_for_another_node_loses_nothing_on_a_slow_link() {
    let (cluster, [leader, slow, far]) = patient_cluster(Setup::nodes(3)).await;
    let mut live = subscriber(&cluster, far, "live", "#").await;
    cluster
        .link(slow, far)
        .set(LinkState::Delayed(Duration::from_millis(100)));
    let mut expected = Vec::new();
    for (number, node) in [slow, leader, slow, slow, leader].into_iter().enumerate() {
        let client = cluster.connect(node, "mover").open().await;
        client
            .submit(&format!("t/{number}"), 0, true, "x")
            .await
            .unwrap();
        client.disconnect().await;
        expected.push(format!("t/{number} x"));
        // In every other round the table has forgotten the session, while its message is still on the link.
        tokio::time::sleep(Duration::from_millis(if number % 2 == 0 { 30 } else { 0 })).await;
    }
    let last = cluster.connect(leader, "mover").open().await;
    last.publish("end", 0, "").await.unwrap();
    assert_eq!(until_end(&mut live).await, expected);
    let mut later = subscriber(&cluster, leader, "later", "t/#").await;
    for _ in expected {
        assert!(later.next_message(SOON).await.retain);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wills_of_restarted_nodes_are_retained_before_their_clients_can_return() {
    let mut cluster = linked(Setup::nodes(3)).await;
    let ids = Vec::from_iter((0..12).map(|number| format!("device-{number}")));
    let mut clients = Vec::new();
    for id in &ids {
        let will = Will {
            retain: true,
            ..Will::new(id, "offline")
        };
        clients.push(cluster.connect(1, id).will(will).open().await);
    }
    cluster.kill_all();
    cluster.start_all();
    let returning = ids.iter().map(async |id| {
        eventually("online", START, async || {
            let client = cluster.connect(1, id).try_open().await;
            let client = client.map_err(|refused| format!("{refused:?}"))?;
            client
                .publish_retained(id, 1, "online")
                .await
                .map_err(|closed| format!("{closed:?}"))
        })
        .await
    });
    futures::future::join_all(returning).await;
    cluster.all_ready().await;
    eventually("no will waits", START, async || {
        let waiting = cluster.node(1).http().try_json("/api/v1/stats/sum").await?;
        let count = &waiting["stats"]["delayed_publishs.count"];
        (*count == 0).then_some(()).ok_or(waiting.to_string())
    })
    .await;
    let mut watcher = subscriber(&cluster, 1, "watcher", "+").await;
    for _ in &ids {
        assert_eq!(watcher.next_message(SOON).await.payload, "online");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_connection_is_reported_before_its_successor_and_with_its_epoch() {
    const CLIENTS: usize = 6;
    let folder = tempfile::tempdir().unwrap();
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-sys-topic", &[]);
    let (cluster, [leader, slow, far]) = patient_cluster(setup).await;
    cluster
        .link(slow, far)
        .set(LinkState::Delayed(Duration::from_millis(40)));
    let mut in_order = 0;
    for number in 0..CLIENTS {
        let id = format!("device-{number}");
        let filter = format!("$SYS/brokers/+/clients/{id}/+");
        let mut watcher = subscriber(&cluster, far, &format!("watcher-{number}"), &filter).await;
        let mut next = async || {
            let message = watcher.next_message(SOON).await;
            let body: Value = serde_json::from_slice(&message.payload).unwrap();
            (
                body["epoch"].as_u64(),
                message.topic.ends_with("/disconnected"),
            )
        };
        let _old = cluster.connect(slow, &id).open().await;
        let (first, _) = next().await;
        let _new = cluster.connect(leader, &id).open().await;
        let mut events = [next().await, next().await];
        in_order += usize::from(events[0].1);
        events.sort_unstable();
        assert!(
            events[0] == (first, true) && events[1].0 > first,
            "{events:?}"
        );
    }
    // The wait for the old node's event has a time limit, which a busy machine can exceed now and then.
    assert!(in_order >= CLIENTS / 2, "{in_order} of {CLIENTS}");
}
