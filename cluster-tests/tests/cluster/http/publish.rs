//! `/mqtt/...` on any node reaches clients on every node: publishing, and subscribing on behalf of a client.

use raftmq_cluster_tests::{Answer, Cluster, SOON, Setup, eventually};
use serde_json::{Value, json};

async fn post(cluster: &Cluster, asked: u64, what: &str, body: &Value) -> Answer {
    let path = format!("/api/v1/mqtt/{what}");
    cluster.node(asked).http().post(&path, body).await
}

/// Status and code of an error.
fn error(answer: &Answer) -> (u16, String) {
    let code = answer.json()["code"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    (answer.status, code)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_posted_on_any_node_is_delivered_on_every_node() {
    let cluster = Cluster::start(3).await;
    let mut subscribers = Vec::new();
    for id in cluster.ids() {
        let subscriber = cluster
            .connect(id, &format!("subscriber-{id}"))
            .open()
            .await;
        subscriber.subscribed("post/#", 2).await;
        subscribers.push(subscriber);
    }
    for asked in cluster.ids() {
        for qos in 0..=2 {
            let topic = format!("post/{asked}/{qos}");
            let body =
                json!({"topic": topic, "payload": "hello", "qos": qos, "clientid": "poster"});
            let answer = cluster
                .node(asked)
                .http()
                .post("/api/v1/mqtt/publish", &body)
                .await;
            assert_eq!(
                (answer.status, answer.body.as_str()),
                (200, "ok"),
                "{answer:?}"
            );
            for subscriber in &mut subscribers {
                let message = subscriber.next_message(SOON).await;
                assert_eq!((message.topic, message.qos), (topic.clone(), qos));
                assert_eq!(&message.payload[..], b"hello");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topic_and_topics_are_merged_and_base64_is_decoded() {
    let cluster = Cluster::start(3).await;
    let mut subscriber = cluster.connect(3, "subscriber").open().await;
    subscriber.subscribed("several/+", 1).await;
    let body = json!({"topic": "several/a", "topics": " several/b , several/c ", "qos": 1,
        "payload": "SGVsbG8gV29ybGQ=", "encoding": "base64"});
    let answer = cluster
        .node(1)
        .http()
        .post("/api/v1/mqtt/publish", &body)
        .await;
    assert_eq!(
        (answer.status, answer.body.as_str()),
        (200, "ok"),
        "{answer:?}"
    );
    let mut topics = Vec::new();
    for _ in 0..3 {
        let message = subscriber.next_message(SOON).await;
        assert_eq!(&message.payload[..], b"Hello World");
        topics.push(message.topic);
    }
    topics.sort();
    assert_eq!(topics, ["several/a", "several/b", "several/c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retained_post_is_kept_by_every_node() {
    let cluster = Cluster::start(3).await;
    let body = json!({"topic": "post/kept", "payload": "value", "qos": 1, "retain": true});
    assert_eq!(
        cluster
            .node(2)
            .http()
            .post("/api/v1/mqtt/publish", &body)
            .await
            .status,
        200
    );
    for id in cluster.ids() {
        let mut subscriber = cluster
            .connect(id, &format!("subscriber-{id}"))
            .open()
            .await;
        subscriber.subscribed("post/kept", 1).await;
        assert!(subscriber.next_message(SOON).await.retain);
    }
    let metrics = cluster.node(1).http().json("/api/v1/metrics/2").await;
    assert_eq!(metrics["metrics"]["messages.publish.admin"], 1, "{metrics}");
}

const LARGE_BYTES: usize = 200 << 10;
/// A limit below the size of the large payload.
const RETAINER: (&str, &str) = ("rmqtt-retainer", "max_payload_size = \"100KB\"");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_too_large_to_retain_gets_status_413_and_is_not_delivered() {
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-retainer", &[RETAINER]);
    let cluster = setup.start().await;
    let mut subscriber = cluster.connect(3, "subscriber").open().await;
    subscriber.subscribed("large/#", 1).await;
    let payload = "x".repeat(LARGE_BYTES);
    for (asked, qos) in [(1, 0), (2, 1), (3, 2)] {
        let retained = json!({"topic": "large", "payload": payload, "qos": qos, "retain": true});
        let answer = post(&cluster, asked, "publish", &retained).await;
        let expected = (413, "message_too_large".to_owned());
        assert_eq!(error(&answer), expected, "QoS {qos}");
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    // Quota exceeded (MQTT 5 §3.4.2.1).
    let refused = publisher
        .publish_retained("large", 1, payload.clone())
        .await;
    assert_eq!(refused, Ok(0x97));
    subscriber.expect_no_more(&publisher, "large/fence").await;
    assert_eq!(publisher.publish("large", 1, payload).await, Ok(0));
    assert_eq!(
        subscriber.next_message(SOON).await.payload.len(),
        LARGE_BYTES
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unavailable_retain_gets_status_400_and_the_delayed_message_limit_gets_503() {
    let setup = Setup::nodes(1)
        .set("RAFTMQ_MQTT_RETAIN_AVAILABLE", "false")
        .set("RAFTMQ_MQTT_MAX_DELAYED_MESSAGES", "1");
    let cluster = setup.start().await;
    let retained = json!({"topic": "a", "payload": "x", "retain": true});
    let answer = post(&cluster, 1, "publish", &retained).await;
    assert_eq!(error(&answer), (400, "refused".to_owned()));
    let delayed = json!({"topic": "$delayed/3600/a", "payload": "x"});
    assert_eq!(post(&cluster, 1, "publish", &delayed).await.status, 200);
    let answer = post(&cluster, 1, "publish", &delayed).await;
    assert_eq!(error(&answer), (503, "not_kept".to_owned()));
}

const NO_SECRETS: &str = r#"rules = [["deny", "all", "subscribe", ["secret/#"]]]"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_subscribes_clients_of_the_others_as_if_they_had_asked_themselves() {
    let folder = tempfile::tempdir().expect("a folder");
    let files = [("rmqtt-acl", NO_SECRETS)];
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-retainer,rmqtt-acl", &files);
    let cluster = setup.start().await;
    cluster.links_up().await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let kept = publisher.publish_retained("ok/a", 1, "kept").await;
    assert!(kept.is_ok_and(|code| code < 0x80));
    for asked in cluster.ids() {
        let id = format!("client-{asked}");
        let mut client = cluster.connect(asked % 3 + 1, &id).open().await;
        let body = json!({"topics": "ok/a,secret/a", "qos": 1, "clientid": id});
        let answer = post(&cluster, asked, "subscribe", &body).await;
        assert_eq!(answer.json(), json!({"ok/a": true, "secret/a": false}));
        let message = client.next_message(SOON).await;
        assert_eq!((&*message.payload, message.retain), (&b"kept"[..], true));
        for existed in [true, false] {
            let body = json!({"topic": "ok/a", "clientid": id});
            let answer = post(&cluster, asked, "unsubscribe", &body).await;
            assert_eq!(answer.json(), existed, "node {asked}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribing_an_offline_or_unknown_client_is_refused() {
    let cluster = Cluster::start(3).await;
    let away = cluster.connect(2, "away").persistent().open().await;
    away.subscribed("a", 1).await;
    away.disconnect().await;
    for asked in cluster.ids() {
        let http = cluster.node(asked).http();
        eventually("it is offline", SOON, async || {
            let online = http.try_json("/api/v1/clients/away/online").await?;
            (online == false).then_some(()).ok_or("it is online".into())
        })
        .await;
        for what in ["subscribe", "unsubscribe"] {
            for (id, status, code) in [
                ("away", 503, "client_offline"),
                ("nobody", 404, "unknown_client"),
            ] {
                let body = json!({"topic": "a", "clientid": id});
                let answer = post(&cluster, asked, what, &body).await;
                assert_eq!(error(&answer), (status, code.to_owned()), "{what} {id}");
            }
        }
    }
}
