//! `raftmq-sparkplug`: births are kept as certificates, which only the broker writes.

use raftmq_cluster_tests::{Client, SOON, Will};
use serde_json::json;

use super::{Plugged, subscriber, text};
use crate::accounts::{add_user, allowing, create};

const STARTUPS: &str = "rmqtt-retainer,raftmq-sparkplug";
const NODE_BIRTH: &str = "spBv1.0/g/NBIRTH/n";
const DEVICE_BIRTH: &str = "spBv1.0/g/DBIRTH/n/d";

fn certificate(birth: &str) -> String {
    format!("$sparkplug/certificates/{birth}")
}

/// Asserts the next message of a client. Returns its RETAIN.
async fn gets(client: &mut Client, birth: &str, payload: &str) -> bool {
    let message = client.next_message(SOON).await;
    assert_eq!(
        (&message.topic, text(&message).as_str()),
        (&certificate(birth), payload)
    );
    message.retain
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_latest_birth_is_kept_on_all_nodes_and_no_client_can_forge_it() {
    let mut plugged = Plugged::start(3, STARTUPS, &[]).await;
    let cluster = &mut plugged.cluster;
    let mut live = subscriber(cluster, 2, "live", "$sparkplug/#").await;
    let edge = cluster.connect(1, "edge").v4().open().await;
    for (topic, payload) in [
        (NODE_BIRTH, "1"),
        ("spBv1.0/g/NDATA/n", "x"),
        (NODE_BIRTH, "2"),
    ] {
        edge.publish(topic, 0, payload).await.expect("a connection");
    }
    assert!(!gets(&mut live, NODE_BIRTH, "1").await);
    gets(&mut live, NODE_BIRTH, "2").await;
    let (http, path) = (cluster.node(3).http(), "/api/v1/mqtt/publish");
    assert_eq!(
        http.post(path, &json!({"topic": DEVICE_BIRTH, "payload": "3"}))
            .await
            .status,
        200
    );
    gets(&mut live, DEVICE_BIRTH, "3").await;

    let (forger, name) = (
        cluster.connect(3, "forger").open().await,
        certificate(NODE_BIRTH),
    );
    for topic in [
        name.clone(),
        format!("$delayed/1/{name}"),
        format!("t/ann/{name}"),
    ] {
        assert_eq!(
            forger.publish_retained(&topic, 1, "forged").await,
            Ok(0x87),
            "{topic}"
        );
    }
    assert_eq!(forger.publish_retained(&name, 1, "").await, Ok(0x87));
    let dying = cluster.connect(3, "dying").will(Will::new(&name, "forged"));
    assert_eq!(
        dying.try_open().await.err().and_then(|it| it.code),
        Some(0x87)
    );
    assert_eq!(
        http.post(path, &json!({"topic": name, "payload": "forged"}))
            .await
            .status,
        400
    );

    let mut late = subscriber(cluster, 3, "late", &name).await;
    assert!(gets(&mut late, NODE_BIRTH, "2").await);
    cluster.node_mut(1).kill9();
    cluster.ready(&[2, 3]).await;
    for (birth, payload) in [(NODE_BIRTH, "2"), (DEVICE_BIRTH, "3")] {
        let mut late = subscriber(cluster, 2, payload, &certificate(birth)).await;
        assert!(gets(&mut late, birth, payload).await);
    }
    let retained = cluster
        .node(2)
        .http()
        .json("/api/v1/retains")
        .await
        .to_string();
    assert!(
        !retained.contains("\"spBv1.0"),
        "a birth itself is not retained: {retained}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_needs_the_rights_to_its_birth_and_stays_in_its_topic_prefix() {
    let plugged = Plugged::start(1, STARTUPS, &[]).await;
    let cluster = &plugged.cluster;
    let reading = json!({"action": "subscribe", "topic": "$sparkplug/#"});
    for (name, filter) in [("wide", "spBv1.0/#"), ("narrow", "spBv1.0/g/#")] {
        let mut rules = allowing(filter);
        rules.as_array_mut().expect("a list").push(reading.clone());
        let limits = json!({"topic_prefix": "north/"});
        create(
            cluster,
            "roles",
            json!({"name": name, "rules": rules, "limits": limits}),
        )
        .await;
    }
    let mut rules = allowing("spBv1.0/#");
    rules.as_array_mut().expect("a list").push(reading);
    let south = json!({"name": "south", "rules": rules, "limits": {"topic_prefix": "south/"}});
    create(cluster, "roles", south).await;
    let mut clients = Vec::new();
    for name in ["wide", "narrow", "south"] {
        let user = add_user(cluster, name, &[name]).await;
        clients.push(user.connect(cluster, 1, name).open().await);
    }
    let [wide, narrow, south] = &mut clients[..] else {
        unreachable!()
    };
    let (secret, denied) = ("spBv1.0/a/NBIRTH/n", "spBv1.0/b/NBIRTH/n");
    assert_eq!(narrow.publish(denied, 1, "denied").await, Ok(0x87));
    assert!(wide.publish(secret, 1, "secret").await.is_ok());
    for client in [&*wide, narrow, south] {
        client.subscribed("$sparkplug/certificates/#", 1).await;
    }
    assert!(gets(wide, secret, "secret").await);
    for (topic, payload) in [(secret, "live"), (NODE_BIRTH, "north")] {
        assert!(wide.publish(topic, 1, payload).await.is_ok());
        gets(wide, topic, payload).await;
    }
    gets(narrow, NODE_BIRTH, "north").await;
    assert!(south.publish(NODE_BIRTH, 1, "south").await.is_ok());
    gets(south, NODE_BIRTH, "south").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_birth_that_cannot_be_retained_removes_the_outdated_certificate() {
    let limit = [("rmqtt-retainer", "max_payload_size = '4'")];
    let plugged = Plugged::start(1, STARTUPS, &limit).await;
    let edge = plugged.cluster.connect(1, "edge").open().await;
    for (topic, payload) in [(NODE_BIRTH, "old"), (NODE_BIRTH, "too large")] {
        assert!(edge.publish(topic, 1, payload).await.is_ok());
    }
    let mut late = subscriber(&plugged.cluster, 1, "late", "$sparkplug/#").await;
    assert!(edge.publish(DEVICE_BIRTH, 1, "new").await.is_ok());
    gets(&mut late, DEVICE_BIRTH, "new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_certificates_need_the_rights_to_their_births_also_without_the_plugin() {
    let plugged = Plugged::start(1, STARTUPS, &[]).await;
    let cluster = &plugged.cluster;
    crate::streams::add_stream(cluster, "births", "$sparkplug/#").await;
    let mut rules = allowing("spBv1.0/%u/#");
    let reading = ["$sparkplug/#", "$stream/births/#"]
        .map(|topic| json!({"action": "subscribe", "topic": topic}));
    rules.as_array_mut().expect("a list").extend(reading);
    create(cluster, "roles", json!({"name": "edge", "rules": rules})).await;
    let edge = cluster.connect(1, "edge").open().await;
    let own = "spBv1.0/west/NBIRTH/n";
    for birth in ["spBv1.0/east/NBIRTH/n", own] {
        assert!(edge.publish(birth, 1, "birth").await.is_ok());
    }
    crate::streams::wait_for_last(cluster, 1, "births", 2).await;
    assert_eq!(
        plugged.command(1, 1, "raftmq-sparkplug", "unload").await.0,
        200
    );
    let west = add_user(cluster, "west", &["edge"]).await;
    for filter in ["$sparkplug/#", "$stream/births@1/$sparkplug/#"] {
        let mut reader = west.connect(cluster, 1, "west").open().await;
        reader.subscribed(filter, 1).await;
        gets(&mut reader, own, "birth").await;
    }
}
