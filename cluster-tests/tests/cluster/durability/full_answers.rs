//! A publisher learns if nobody gets its message because the queues are full.

use raftmq_cluster_tests::{SOON, Setup, numbered, within};
use serde_json::json;

use super::{is_offline, publish_all, resumes_with, subscribe_and_leave};

const QUOTA_EXCEEDED: u8 = 0x97;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mqtt_5_and_http_are_told_unless_somebody_else_gets_the_message() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "1");
    let cluster = setup.start().await;
    subscribe_and_leave(cluster.connect(1, "away"), "m").await;
    let clean = cluster.connect(1, "clean").open().await;
    let lasting = cluster.connect(1, "lasting").persistent().open().await;
    let old = cluster.connect(1, "old").v4().open().await;
    publish_all(&clean, "m", 1, 0..1).await;
    let cases = [
        (&clean, 1, false, QUOTA_EXCEEDED),
        (&clean, 2, false, QUOTA_EXCEEDED),
        (&lasting, 2, false, QUOTA_EXCEEDED),
        (&old, 1, false, 0),
        (&clean, 1, true, 0),
    ];
    for (client, qos, retain, expected) in cases {
        let sent = client.submit("m", qos, retain, numbered(9)).await;
        let answer = within("an answer", SOON, sent.expect("connected").wait()).await;
        assert_eq!(answer, Ok(expected), "{} with QoS {qos}", client.id());
    }
    let body = json!({"topic": "m", "payload": "x", "qos": 1});
    let http = cluster.node(1).http();
    let answer = http.post("/api/v1/mqtt/publish", &body).await;
    assert_eq!(answer.status, 409, "{answer:?}");
    let several = json!({"topics": "a,m,z", "payload": "x", "qos": 1});
    let answer = http.post("/api/v1/mqtt/publish", &several).await;
    for words in [r#"for \"m\", because"#, "The other topics are published"] {
        assert!(answer.body.contains(words), "{answer:?}");
    }
    // An identifier that the queues still held would count once its session is offline.
    lasting.disconnect().await;
    is_offline(&cluster, 1, "lasting").await;
    let stats = http.json("/api/v1/stats/1").await;
    assert_eq!(stats["stats"]["in_inflights.count"], 0, "{stats}");
    let lasting = cluster.connect(1, "lasting").persistent().open().await;

    let present = cluster.connect(1, "present").open().await;
    present.subscribed("m", 0).await;
    publish_all(&clean, "m", 1, 9..10).await;
    publish_all(&lasting, "m", 2, 9..10).await;
    resumes_with(cluster.connect(1, "away"), 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_for_sessions_in_memory_is_acknowledged_only_as_far_as_it_fits() {
    let setup = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "5")
        .set("RAFTMQ_MQTT_SESSIONS", "memory");
    let cluster = setup.start().await;
    let publisher = cluster.connect(1, "publisher").persistent().open().await;
    for (topic, qos) in [("once", 1), ("exactly", 2)] {
        subscribe_and_leave(cluster.connect(1, topic), topic).await;
        is_offline(&cluster, 1, topic).await;
        let mut waiting = Vec::new();
        for number in 0..12 {
            let sent = publisher.submit(topic, qos, false, numbered(number)).await;
            waiting.push(sent.expect("connected"));
        }
        let mut kept = 0;
        for sent in waiting {
            match within("an answer", SOON, sent.wait()).await {
                Ok(0) => kept += 1,
                refusal => assert_eq!(refusal, Ok(QUOTA_EXCEEDED)),
            }
        }
        assert_eq!(kept, 5, "QoS {qos}");
        let body = json!({"topic": topic, "payload": "x", "qos": qos});
        let answer = cluster
            .node(1)
            .http()
            .post("/api/v1/mqtt/publish", &body)
            .await;
        assert_eq!(answer.status, 409, "{answer:?}");
        resumes_with(cluster.connect(1, topic), kept).await;
    }
}
