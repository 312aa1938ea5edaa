//! `/trace` follows a client or a topic on all nodes.

use raftmq_cluster_tests::{Cluster, Filter, RawClient, SOON, Setup, Tail, packet};
use serde_json::{Value, json};

use super::{printed, prints};
use crate::accounts::{add_role, add_user};
use crate::connectors::{add_connector, http_target};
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
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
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
async fn a_trace_takes_the_filter_of_a_worker_or_refuses_it() {
    let cluster = Cluster::start(1).await;
    let worker = cluster.connect(1, "worker").open().await;
    worker.subscribed("$share/g/jobs/#", 1).await;
    let planner = cluster.connect(1, "planner").open().await;
    for prefix in ["$share/g", "$queue", "$exclusive", "$limit/2"] {
        let mut trace = trace(&cluster, &format!("topic={prefix}/jobs/%23")).await;
        assert_eq!(planner.publish("jobs/1", 1, "job").await, Ok(0));
        steps(&mut trace, &[("acknowledged", "worker", "QoS 1")]).await;
    }
    for filter in ["$share/g", "$stream/s", "$share/g/$stream/s"] {
        let path = format!("/api/v1/trace?seconds=1&topic={filter}");
        assert_eq!(
            cluster.node(1).http().get(&path).await.status,
            400,
            "{filter}"
        );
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explain_and_trace_name_only_those_that_get_the_message() {
    let folder = tempfile::tempdir().expect("a folder");
    let rules =
        r#"rules = [["deny", { clientid = "blind" }, "subscribe", ["a/y"]], ["allow", "all"]]"#;
    let files = [
        ("rmqtt-p2p-messaging", "mode = \"prefix\""),
        ("rmqtt-acl", rules),
    ];
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-acl,rmqtt-p2p-messaging", &files);
    let cluster = setup.start().await;
    add_stream(&cluster, "s", "a/#").await;
    let (_server, url) = http_target(&cluster).await;
    let definition = json!({"name": "c", "url": url, "stream": "s", "topics": ["a/x"]});
    add_connector(&cluster, definition).await;
    let sensor = cluster.connect(2, "sensor").open().await;
    let own = ["a/#", "$stream/s"].map(|filter| Filter::new(filter, 1).no_local());
    assert_eq!(sensor.subscribe(&own).await, Ok(vec![1, 1]));
    let mut blind = cluster.connect(3, "blind").open().await;
    blind.subscribed("$stream/s", 1).await;
    let mut trace = trace(&cluster, "clientid=sensor").await;
    for (topic, routed, explained) in [
        ("a/y", "to streams s", ["no connector c", "no client blind"]),
        (
            "a/x",
            "to streams s; connectors c",
            ["yes connector c", "yes client blind"],
        ),
        (
            "p2p/blind/a/z",
            "to sessions blind",
            ["1 of 1", "yes blind"],
        ),
    ] {
        let line = format!("explain {topic} --client sensor");
        prints(&cluster, &line, &explained).await;
        assert!(!printed(&cluster, &line).await.contains("client sensor"));
        sensor.publish(topic, 1, "").await.expect("a PUBACK");
        let step = trace
            .until(topic, SOON, |event| event["step"] == "routed")
            .await;
        assert_eq!(step["detail"], routed);
        if topic != "a/y" {
            assert!(topic.ends_with(&blind.next_message(SOON).await.topic));
        }
    }
    prints(&cluster, "explain p2p/blind/a/y", &["no blind"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_resolves_topic_aliases_in_both_directions() {
    let setup = raftmq_cluster_tests::Setup::nodes(1).set("RAFTMQ_MQTT_FULL_TOPIC_ALIASES", "true");
    let cluster = setup.start().await;
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    // A Topic Alias Maximum of 5.
    let connect = [
        packet::string("MQTT"),
        vec![5, 2, 0, 0, 3, 0x22, 0, 5],
        packet::string("c"),
    ];
    for bytes in [
        packet::framed(0x10, &connect.concat()),
        packet::subscribe(5, 1, "#", 0),
    ] {
        client.send(&bytes).await;
        client.next_frame(SOON).await.expect("an answer");
    }
    let aliased = |topic: &str, payload: &str| {
        packet::framed(
            0x30,
            &[
                &packet::string(topic)[..],
                &[3, 0x23, 0, 1],
                payload.as_bytes(),
            ]
            .concat(),
        )
    };
    for topic in ["plant/first", "", ""] {
        client.send(&aliased(topic, "")).await;
        client.next_frame(SOON).await.expect("the message");
    }
    let mut of_client = trace(&cluster, "clientid=c").await;
    let mut of_topic = trace(&cluster, "topic=plant/second").await;
    client.send(&aliased("", "1")).await;
    assert_eq!(
        client.next_frame(SOON).await.expect("the message").topic(),
        ""
    );
    let events = steps(
        &mut of_client,
        &[("received", "c", "allowed"), ("sent", "c", "PUBLISH")],
    )
    .await;
    let is_resolved = |event: &&Value| event["topic"] == "plant/first" && event["payload"] == "1";
    assert_eq!(events.iter().filter(is_resolved).count(), 2, "{events:?}");
    // The first of these packets still has the former topic.
    client
        .send(
            &[
                aliased("", "2"),
                aliased("plant/second", "3"),
                aliased("", "4"),
            ]
            .concat(),
        )
        .await;
    for payload in ["3", "4"] {
        let step = of_topic
            .until(payload, SOON, |event| event["step"] == "received")
            .await;
        assert_eq!(step["payload"], payload);
    }
}
