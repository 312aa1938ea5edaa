//! A message with a control character blocks no subscriber that closes its connection on it, as libmosquitto does.

use raftmq_cluster_tests::{Cluster, RawClient, SOON, Setup, kind, packet};

use crate::diagnostics::prints;
use crate::streams::add_stream;

const BAD: &str = "dev/a\n";
const GOOD: &str = "dev/b";

/// Connects to one node after the other, and closes each connection that gets the bad topic. Returns the number of those
/// before the good one came.
async fn ends(cluster: &Cluster, id: &str, filter: &str) -> u64 {
    let is_clean = !id.starts_with("persistent");
    for ended in 0..10 {
        let node = cluster.node(ended % 3 + 1).mqtt();
        let (mut client, _) = RawClient::connect(node, 4, id, is_clean).await;
        client.send(&packet::subscribe(4, 1, filter, 1)).await;
        let mut frame = client.next_frame(SOON).await.expect("a packet");
        while frame.kind() != kind::PUBLISH {
            frame = client.next_frame(SOON).await.expect("a packet");
        }
        if frame.topic() == GOOD {
            return ended;
        }
        assert_eq!(frame.topic(), BAD);
        drop(client);
        // The pause of a client before it connects again.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    panic!("{id} is blocked");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_message_is_set_aside_after_three_ends_and_counts_as_lost() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "dev/#").await;
    for id in ["persistent", "persistent-tolerant"] {
        let client = cluster.connect(1, id).v4().persistent().open().await;
        client.subscribed("dev/#", 1).await;
        client.disconnect().await;
    }
    let publisher = cluster.connect(2, "firmware").open().await;
    for topic in [BAD, GOOD] {
        assert_eq!(publisher.publish_retained(topic, 1, "x").await, Ok(0));
    }
    for (id, filter) in [
        ("persistent", "other"),
        ("persistent-reader", "$stream/s@earliest"),
        ("reader", "$stream/s@earliest"),
        ("worker", "$share/g/$stream/s@earliest"),
        ("retained", "dev/#"),
        ("", "dev/#"),
    ] {
        // A node can learn of the third end after the next connection has begun.
        let ended = ends(&cluster, id, filter).await;
        assert!((3..=5).contains(&ended), "{id}: {ended}");
    }
    let tolerant = cluster.connect(3, "persistent-tolerant").v4().persistent();
    assert_eq!(tolerant.open().await.next_message(SOON).await.topic, BAD);
    let metrics = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert_eq!(metrics["messages.dropped.set_aside"], 6, "{metrics}");
    prints(&cluster, "doctor", &["persistent", "control character"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setting_refuses_such_messages() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_REFUSE_CONTROL_CHARACTERS", "true");
    let cluster = setup.start().await;
    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed("#", 1).await;
    for topic in ["a\nb", "a\u{7f}", "a\u{9f}", "a\u{fdd0}", "a\u{1ffff}"] {
        let publisher = cluster.connect(1, "firmware").open().await;
        assert_ne!(publisher.publish(topic, 1, "x").await, Ok(0), "{topic:?}");
        let body = serde_json::json!({"topic": topic, "payload": "x"});
        let answer = cluster.node(1).http().post("/api/v1/mqtt/publish", &body);
        assert_eq!(answer.await.status, 400, "{topic:?}");
    }
    let publisher = cluster.connect(1, "firmware").open().await;
    reader.expect_no_more(&publisher, "größe/温度").await;
}
