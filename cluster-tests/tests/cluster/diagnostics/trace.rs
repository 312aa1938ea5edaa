//! `/trace` follows a client or a topic on all nodes.

use raftmq_cluster_tests::{Cluster, SOON, Setup, Tail};
use serde_json::Value;

use crate::accounts::{add_role, add_user};
use crate::streams::add_stream;

async fn trace(cluster: &Cluster, query: &str) -> Tail {
    let path = format!("/trace?{query}");
    let mut trace = Tail::of(cluster.node(1).http_address(), &path, None).await;
    for _ in cluster.ids() {
        let is_listening = |event: &Value| event["event"] == "listening";
        trace.until("a node", SOON, is_listening).await;
    }
    trace
}

/// Reads until each `(step, client, part of the detail)` has come, in any order. Returns all events.
async fn steps(trace: &mut Tail, expected: &[(&str, &str, &str)]) -> Vec<Value> {
    let (mut missing, mut all) = (expected.to_vec(), Vec::new());
    while !missing.is_empty() {
        let what = format!("{missing:?} after {all:?}");
        let event = trace.until(&what, SOON, |_| true).await;
        let detail = event["detail"].as_str().unwrap_or_default();
        missing.retain(|(step, client, part)| {
            event["step"] != *step || event["clientid"] != *client || !detail.contains(part)
        });
        all.push(event);
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_has_the_fate_of_each_message_and_follows_its_client_to_another_node() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "history", "a/#").await;
    add_role(&cluster, "device", "a/#").await;
    let user = add_user(&cluster, "ann", &["device"]).await;
    let reader = cluster.connect(3, "reader").persistent().open().await;
    reader.subscribed("a/+", 1).await;
    let member = cluster.connect(1, "member").open().await;
    member.subscribed("$share/g/a/1", 1).await;
    let mut sensor = user.connect(&cluster, 2, "sensor").open().await;
    let mut of_client = trace(&cluster, "clientid=sensor").await;
    let mut of_topic = trace(&cluster, "topic=a/%23").await;
    let fate = [
        ("received", "sensor", "allowed"),
        ("routed", "sensor", "reader; groups g; streams history"),
        ("acknowledged", "reader", "QoS 1"),
        ("acknowledged", "member", "QoS 1"),
    ];
    for node in [2, 3] {
        assert_eq!(sensor.publish("a/1", 1, "21.5").await, Ok(0));
        steps(&mut of_topic, &fate).await;
        let events = steps(&mut of_client, &fate).await;
        let is_packet = |it: &&Value| it["step"] == "received" && it["topic"] == "a/1";
        let packet = events.iter().find(is_packet).expect("a PUBLISH");
        assert_eq!(packet["node_id"], node);
        assert_eq!(packet["payload"], "21.5");
        assert_eq!(sensor.publish("b", 1, "").await, Ok(0x87));
        steps(&mut of_client, &[("received", "sensor", "denied")]).await;
        sensor = user.connect(&cluster, 3, "sensor").open().await;
        let events = steps(&mut of_client, &[("sent", "sensor", "CONNACK")]).await;
        assert!(!format!("{events:?}").contains(&user.password));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_needs_a_full_token_and_ends_by_itself() {
    let setup = Setup::nodes(1)
        .set("RAFTMQ_HTTP_BEARER_TOKEN", "full")
        .set("RAFTMQ_HTTP_READ_ONLY_TOKEN", "reading");
    let cluster = setup.start().await;
    let (node, path) = (cluster.node(1), "/trace?clientid=a&seconds=1");
    let reading = node.http().clone().with_token("reading");
    assert_eq!(reading.get(&format!("/api/v1{path}")).await.status, 403);
    let mut trace = Tail::of(node.http_address(), path, Some("full")).await;
    let is_end = |event: &Value| event["event"] == "ended";
    trace.until("the end", SOON, is_end).await;
    assert_eq!(trace.next(SOON).await, None);
}
