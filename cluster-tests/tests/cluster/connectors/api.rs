//! The HTTP API of connectors: who may use it, its secrets, and the state that it reports.

use std::net::SocketAddr;

use raftmq_cluster_tests::{Cluster, Http, START, Setup, eventually, within};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{
    CONNECTORS, add_connector, connector_when, dead_letters, http_target, numbers_taken, runner_of,
};
use crate::streams::publish_numbers;

const HOOK: &str = "/api/v1/connectors/hook";
const BACKUP: &str = "/api/v1/backup";
const DOCTOR: &str = "/api/v1/cluster/doctor";

fn hook(url: &str) -> Value {
    json!({"name": "hook", "url": url, "topics": ["a/#"]})
}

/// Waits until the text at `path` has a line with all `parts`.
async fn shows(http: &Http, path: &str, parts: &[&str]) {
    eventually(&format!("{parts:?} in {path}"), START, async || {
        let body = http.try_get(path).await?.body;
        let is_there = body
            .lines()
            .any(|line| parts.iter().all(|part| line.contains(part)));
        let own = body.lines().filter(|line| line.contains("connector"));
        is_there
            .then_some(())
            .ok_or_else(|| own.collect::<Vec<_>>().join("\n"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lag_and_last_error_reach_every_node_the_doctor_and_prometheus() {
    let mut cluster = Cluster::start(3).await;
    let (server, url) = http_target(&cluster).await;
    add_connector(&cluster, hook(&url)).await;
    let runner = runner_of(&cluster, 1, "hook").await;
    let other = cluster.others(runner)[0];
    server.answer(403);
    let publisher = cluster.connect(other, "writer").open().await;
    publish_numbers(&publisher, "a/x", 1..=5).await;
    for node in cluster.ids() {
        let row = connector_when(&cluster, node, "hook", "an old lag", |row| {
            row["state"] == "misconfigured" && row["lag"] == 5 && row["lag_seconds"] != 0
        })
        .await;
        assert!(row["last_error"].to_string().contains("403"), "{row}");
    }
    let http = cluster.node(other).http().clone();
    shows(
        &http,
        DOCTOR,
        &["connector_misconfigured", "403", "Waiting messages: 5"],
    )
    .await;
    shows(
        &http,
        "/metrics",
        &["raftmq_connector_lag_messages{", "\"hook\"} 5"],
    )
    .await;
    shows(
        &http,
        "/api/v1/metrics/prometheus",
        &["raftmq_connector_error_info{", "403"],
    )
    .await;
    shows(
        cluster.node(runner).http(),
        "/metrics",
        &["raftmq_connector_state{", "\"misconfigured\"} 1"],
    )
    .await;

    server.answer(200);
    numbers_taken(&server, 5).await;
    let has_sent = |row: &Value| row["state"] == "running" && row["sent"] == 5 && row["lag"] == 0;
    connector_when(&cluster, other, "hook", "all sent", has_sent).await;
    assert!(!http.get(DOCTOR).await.body.contains("connector_"));
    cluster.node_mut(runner).kill9();
    connector_when(
        &cluster,
        other,
        "hook",
        "its count on another node",
        |row| has_sent(row) && row["node"] != runner,
    )
    .await;
    assert_eq!(
        http.get(CONNECTORS).await.header("x-unreachable-nodes"),
        Some(&*runner.to_string())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_reach_only_their_server_and_changes_are_audited() {
    let cluster = Setup::nodes(1)
        .set("HOOK_KEY", "s3cret-variable")
        .set("RAFTMQ_LOG_FILTER", "trace")
        .start()
        .await;
    let (server, url) = http_target(&cluster).await;
    let (http, folder) = (
        cluster.node(1).http(),
        tempfile::tempdir().expect("a folder"),
    );
    let file = folder.path().join("key");
    std::fs::write(&file, "\u{feff}s3cret-file\r\n").expect("a file");
    let mut definition = hook(&format!("{url}/private-path"));
    definition["secrets"] = json!({
        "token": {"value": "s3cret-value"},
        "header.X-File": {"file": file},
        "header.X-Variable": {"variable": "HOOK_KEY"},
    });
    let mut answers = vec![add_connector(&cluster, definition).await.to_string()];
    let changed = http
        .patch(HOOK, &json!({"settings": {"payload": "base64"}}))
        .await;
    assert_eq!(changed.status, 200, "{changed:?}");
    let request = server.log().pop().expect("the test of the change");
    assert_eq!(
        ["authorization", "x-file", "x-variable"].map(|name| request.header(name)),
        [
            Some("Bearer s3cret-value"),
            Some("s3cret-file"),
            Some("s3cret-variable")
        ]
    );

    let elsewhere = format!("http://{}/in", cluster.address().port(25_081));
    let moved = http.patch(HOOK, &json!({"url": elsewhere})).await;
    assert!(
        moved.status == 400 && moved.body.contains("again"),
        "{moved:?}"
    );
    let with_password = json!({"name": "other", "topics": ["b"], "url": elsewhere.replace("//", "//ann:s3cret-url@")});
    let unreachable = http.post(CONNECTORS, &with_password).await;
    assert!(
        unreachable.status == 409 && unreachable.body.contains("target_failed"),
        "{unreachable:?}"
    );
    assert_eq!(
        http.post(&format!("{CONNECTORS}?test=false"), &with_password)
            .await
            .status,
        200
    );
    server.answer(401);
    let publisher = cluster.connect(1, "writer").open().await;
    publish_numbers(&publisher, "a/x", 1..=1).await;
    connector_when(&cluster, 1, "hook", "refused", |row| {
        row["state"] == "misconfigured"
    })
    .await;
    let sample =
        json!({"name": "hook", "connect": false, "message": {"topic": "a/x", "payload": "1"}});
    answers.extend(
        [
            changed,
            moved,
            unreachable,
            http.post("/api/v1/connector-test", &sample).await,
        ]
        .map(|it| it.body),
    );
    answers.extend([
        http.get(CONNECTORS).await.body,
        http.get(BACKUP).await.body,
        cluster.node(1).log_text(),
    ]);
    assert_eq!(
        http.delete(&format!("{CONNECTORS}/other")).await.status,
        200
    );
    // The read-only token gets these, so they lack the path, too.
    for path in ["/api/v1/accounts/audit", DOCTOR, "/metrics"] {
        let body = http.get(path).await.body;
        assert!(
            body.contains("hook") && !body.contains("private-path"),
            "{body}"
        );
        answers.push(body);
    }
    for answer in answers {
        assert!(!answer.contains("s3cret"), "{answer}");
    }
    let mut audit = http.json("/api/v1/accounts/audit").await;
    let is_change = |it: &Value| {
        !["tested", "exported"]
            .iter()
            .any(|deed| it["action"].to_string().contains(deed))
    };
    audit.as_array_mut().expect("a list").retain(is_change);
    let actions = [
        "removed connector \"other\"",
        "created connector \"other\"",
        ": settings.payload",
        "topic \"a/#\"",
    ];
    for (index, action) in actions.into_iter().enumerate() {
        assert!(
            audit[index]["action"]
                .as_str()
                .is_some_and(|it| it.contains(action)),
            "{action}: {audit}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_full_token_reaches_connectors_and_their_messages() {
    let cluster = Cluster::start(1).await;
    let (server, url) = http_target(&cluster).await;
    add_connector(&cluster, hook(&url)).await;
    server.reject(&["private"]);
    let publisher = cluster.connect(1, "writer").open().await;
    for payload in ["private", "public"] {
        publisher
            .publish("a/x", 1, payload)
            .await
            .expect("a PUBACK");
    }
    dead_letters(&cluster, 1, "hook", 1).await;
    let token = async |http: &Http, scope: &str| {
        let made = http
            .post(
                "/api/v1/accounts/tokens",
                &json!({"name": scope, "scope": scope}),
            )
            .await
            .json();
        Http::new(cluster.node(1).http_address())
            .with_token(made["token"].as_str().expect("a token"))
    };
    let full = token(cluster.node(1).http(), "full").await;
    let letters = format!("{HOOK}/dead-letters");
    assert!(full.get(&letters).await.body.contains("private"));
    for (http, status) in [
        (token(&full, "read_only").await, 403),
        (token(&full, "accounts").await, 403),
        (cluster.node(1).http().clone(), 401),
    ] {
        for path in [CONNECTORS, HOOK, &letters] {
            assert_eq!(http.get(path).await.status, status, "{path}");
        }
        for path in [
            CONNECTORS,
            &format!("{HOOK}/pause"),
            &format!("{HOOK}/test"),
            "/api/v1/connector-test",
        ] {
            assert_eq!(http.post(path, &hook(&url)).await.status, status, "{path}");
        }
    }
}

/// The status of a request to pause the connector, with these lines in its header.
async fn status_with(address: SocketAddr, lines: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    let request = format!(
        "POST {HOOK}/pause HTTP/1.1\r\n{lines}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    stream
        .write_all(request.as_bytes())
        .await
        .expect("a request");
    let mut answer = String::new();
    within("an answer", START, stream.read_to_string(&mut answer))
        .await
        .expect("text");
    answer.split(' ').nth(1).unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_token_only_programs_of_this_machine_reach_connectors() {
    let setup = Setup::nodes(1).set("RAFTMQ_HTTP_ALLOW_WITHOUT_TOKEN", "true");
    let cluster = setup.start().await;
    let (_server, url) = http_target(&cluster).await;
    add_connector(&cluster, hook(&url)).await;
    let node = cluster.node(1);
    let own = node.http_address();
    for (lines, status) in [
        (
            format!("Host: {own}\r\nOrigin: https://other.example"),
            "403",
        ),
        (
            "Host: other.example\r\nOrigin: http://other.example".to_owned(),
            "403",
        ),
        (format!("Host: {own}\r\nOrigin: http://{own}"), "200"),
    ] {
        assert_eq!(status_with(own, &lines).await, status, "{lines}");
    }

    let http = node.http().as_other_machine();
    for refused in [
        http.get(CONNECTORS).await,
        http.post(CONNECTORS, &hook(&url)).await,
        http.post("/api/v1/connector-test", &json!({"definition": hook(&url)}))
            .await,
        http.get(&format!("{HOOK}/dead-letters")).await,
        http.delete(HOOK).await,
        http.get(BACKUP).await,
    ] {
        assert!(
            refused.status == 403 && refused.body.contains("http.bearer_token"),
            "{refused:?}"
        );
    }
}
