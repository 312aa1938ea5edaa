//! The connector to an HTTP server.

use std::collections::BTreeMap;

use raftmq_cluster_tests::{Authority, Cluster, HookServer, START, eventually};
use serde_json::{Value, json};

use super::{
    HTTP_TARGET_PORT, add_connector, dead_letters, error_with, http_target, numbers_taken,
    refusal_of, runner_of,
};
use crate::streams::publish_numbers;

fn definition(url: &str) -> Value {
    json!({"name": "web", "url": url, "topics": ["t/#"]})
}

/// Waits for a request with this status whose body contains `text`.
async fn answered(server: &HookServer, status: u16, text: &str) {
    eventually(&format!("{status} for {text}"), START, async || {
        let log = server.log();
        let mut requests = log.iter();
        match requests.any(|request| request.status == status && request.body.contains(text)) {
            true => Ok(()),
            false => Err(format!("{:?}", log.last())),
        }
    })
    .await;
}

#[tokio::test]
async fn messages_arrive_in_order_and_a_repeat_is_recognisable() {
    let mut cluster = Cluster::start(3).await;
    let (server, url) = http_target(&cluster).await;
    let mut web = definition(&url);
    web["timeout_seconds"] = json!(2);
    add_connector(&cluster, web).await;
    let runner = runner_of(&cluster, 1, "web").await;
    let publisher = cluster.connect(cluster.others(runner)[0], "p").open().await;
    publish_numbers(&publisher, "t/1", 0..=99).await;
    numbers_taken(&server, 99).await;

    // The runner dies while the server has a batch, and has not answered.
    server.be_silent();
    publish_numbers(&publisher, "t/1", 100..=199).await;
    answered(&server, 0, r#""payload":"100""#).await;
    cluster.node_mut(runner).kill9();
    for status in [503, 429] {
        server.answer(status);
        answered(&server, status, r#""payload":"100""#).await;
    }
    server.answer(200);
    numbers_taken(&server, 199)
        .await
        .first_copies()
        .assert_exactly(200);

    let (mut bodies, mut keys, mut messages) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    let log = server.log();
    for request in &log {
        let key = request.header("idempotency-key").expect("a key");
        assert_eq!(*bodies.entry(key).or_insert(&request.body), &request.body);
        assert_eq!(*keys.entry(&request.body).or_insert(key), key);
        for message in request.events() {
            let first = messages.entry(message["id"].to_string());
            assert_eq!(*first.or_insert_with(|| message.clone()), message);
        }
    }
    assert_eq!(messages.len(), 200);
    assert!(keys.len() < log.len(), "no request was repeated");
}

#[tokio::test]
async fn a_refused_message_is_a_dead_letter_and_a_refused_request_holds_all() {
    let cluster = Cluster::start(1).await;
    let (server, url) = http_target(&cluster).await;
    let mut web = definition(&url);
    web["secrets"] = json!({"token": {"value": "s3cret"}, "query.code": {"value": "s3cret/2"}});
    add_connector(&cluster, web).await;
    server.reject(&[r#""payload":"7""#]);
    server.answer(401);
    let publisher = cluster.connect(1, "p").open().await;
    publish_numbers(&publisher, "t/1", 0..=19).await;
    for status in [401, 307] {
        server.answer(status);
        let row = error_with(&cluster, 1, "web", &format!("answered {status}")).await;
        assert_eq!(row["dead_letters"], 0);
        assert!(!row.to_string().contains("s3cret"), "{row}");
    }
    server.answer(200);
    let expected = Vec::from_iter((0..20).filter(|number| *number != 7));
    assert_eq!(numbers_taken(&server, 19).await.numbers(), expected);
    let letter = &dead_letters(&cluster, 1, "web", 1).await[0];
    assert_eq!(letter["payload"], "7");
    assert!(letter["reason"].to_string().contains("422"), "{letter}");
    for request in server.log() {
        assert!(
            request.head.starts_with("POST /in?code=s3cret%2F2 "),
            "{request:?}"
        );
        assert_eq!(request.header("authorization"), Some("Bearer s3cret"));
    }
    assert!(!cluster.node(1).log_text().contains("s3cret"));
}

#[tokio::test]
async fn a_message_reaches_a_server_with_a_private_authority_and_a_login() {
    let cluster = Cluster::start(1).await;
    let address = cluster.address().port(HTTP_TARGET_PORT);
    let (authority, stranger) = (Authority::new("ours"), Authority::new("another"));
    let own = authority.sign("server", "server", &[&address.ip().to_string()], 2);
    let read = |path| std::fs::read_to_string(path).expect("a file");
    let mut web = definition(&format!("https://ann:pass%20word@{address}/in"));
    web["secrets"] = json!({"header.X-Api-Key": {"value": "k"}});
    web["settings"] = json!({"format": "lines", "payload": "json", "tls_ca_file": stranger.ca()});
    assert!(refusal_of(&cluster, &web).await.contains("refused"));
    let server = HookServer::start_encrypted(address, &read(own.certificate), &read(own.key)).await;
    assert!(refusal_of(&cluster, &web).await.contains("TLS with"));
    web["settings"]["tls_ca_file"] = json!(authority.ca());
    server.answer(404);
    assert!(refusal_of(&cluster, &web).await.contains("404"));
    server.answer(200);
    add_connector(&cluster, web).await;
    assert!(server.log().iter().all(|probe| probe.body.is_empty()));

    let properties = json!({"content_type": "application/json", "user_properties": [["a", "1\r\n"], ["a", "2"]]});
    let message = json!({"topic": "t/1", "payload": "{\n\"v\": 1}", "qos": 1, "clientid": "c",
        "properties": properties});
    let published = cluster
        .node(1)
        .http()
        .post("/api/v1/mqtt/publish", &message)
        .await;
    assert_eq!(published.status, 200);
    let taken = server
        .taken_when("a message", START, |taken| !taken.is_empty())
        .await;
    let expected = json!({
        "id": taken[0]["id"], "time": taken[0]["time"], "sequence": 1, "topic": "t/1", "qos": 1, "retain": false,
        "client_id": "c", "encoding": "json", "payload": {"v": 1}, "properties": properties,
    });
    assert_eq!(taken, [expected]);
    let request = server.log().pop().expect("a request");
    assert_eq!(
        request.header("authorization"),
        Some("Basic YW5uOnBhc3Mgd29yZA==")
    );
    assert_eq!(request.header("x-api-key"), Some("k"));
    assert_eq!(request.header("content-type"), Some("application/x-ndjson"));
}
