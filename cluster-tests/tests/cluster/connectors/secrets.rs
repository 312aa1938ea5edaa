//! A server that quotes the request, with its secrets, in an error.

use raftmq_cluster_tests::{Cluster, START, Setup, eventually};
use serde_json::json;

use super::{CONNECTORS, add_connector, connector_when, http_target};
use crate::diagnostics::printed;
use crate::streams::publish_numbers;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_servers_words_reach_only_a_full_token_and_never_with_a_secret() {
    let setup = Setup::nodes(1)
        .set("RAFTMQ_HTTP_BEARER_TOKEN", "full")
        .set("RAFTMQ_HTTP_READ_ONLY_TOKEN", "reading");
    let cluster = setup.start().await;
    let [full, reading] =
        ["full", "reading"].map(|it| cluster.node(1).http().clone().with_token(it));
    let (server, url) = http_target(&cluster).await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("token");
    std::fs::write(&file, "zq7-of-file \n").expect("a file");
    let definition = json!({
        "name": "hook",
        "url": format!("{url}?api_key=zq7-of-url"),
        "topics": ["a"],
        "secrets": {"token": {"file": file}},
    });
    eventually("a connector", START, async || {
        let answer = full.post(CONNECTORS, &definition).await;
        (answer.status < 300).then_some(()).ok_or(answer.body)
    })
    .await;
    server.answer(401);
    publish_numbers(&cluster.connect(1, "writer").open().await, "a", 1..=1).await;
    let doctor = eventually("a finding", START, async || {
        let doctor = full.get("/api/v1/cluster/doctor").await.body;
        doctor
            .contains("answered 401")
            .then(|| doctor.clone())
            .ok_or(doctor)
    })
    .await;

    let quoted = "HTTP/1.1";
    let row = full.get(&format!("{CONNECTORS}/hook")).await.body;
    for text in [doctor, row, cluster.node(1).log_text()] {
        assert!(text.contains(quoted) && !text.contains("zq7"), "{text}");
    }
    for (http, path) in [(&reading, "/api/v1/cluster/doctor"), (&full, "/metrics")] {
        let text = http.get(path).await.body;
        assert!(
            text.contains("answered 401") && !text.contains(quoted),
            "{text}"
        );
    }
    let backup = full.get("/api/v1/backup").await.body;
    assert!(backup.contains("api_key=(hidden)") && !backup.contains("zq7"));
    let tried = json!({"definition": definition});
    assert_eq!(
        full.post("/api/v1/connector-test", &tried).await.status,
        409
    );
    let audit = reading.json("/api/v1/accounts/audit").await;
    let target = url.trim_end_matches("/in");
    let tested = format!(
        "tested a connection to {target:?}, with the file {:?}",
        file.display().to_string()
    );
    assert_eq!(audit[0]["action"], tested);
    assert_eq!(audit[1]["action"], "exported a backup");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_connector_needs_the_key_of_its_url_again() {
    let (old, new) = tokio::join!(Cluster::start(1), Cluster::start(1));
    let url = http_target(&old).await;
    let whole = format!("{}?key=zq7", url.1);
    add_connector(&old, json!({"name": "hook", "url": whole, "topics": ["a"]})).await;
    let plain = format!("{}?sslkey=/etc/k.pem&Partition_Key=7", url.1);
    add_connector(
        &old,
        json!({"name": "plain", "url": plain, "topics": ["b"]}),
    )
    .await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    printed(&old, &format!("export {file}")).await;
    printed(&new, &format!("import {file}")).await;
    let refusal = printed(&new, "connector resume hook").await;
    assert!(refusal.contains("set the whole URL first"), "{refusal}");
    printed(&new, &format!("connector set hook --to {whole}")).await;
    printed(&new, "connector resume hook").await;
    publish_numbers(&new.connect(1, "writer").open().await, "a", 1..=1).await;
    connector_when(&new, 1, "hook", "one sent", |row| row["sent"] == 1).await;
    let request = url.0.log().pop().expect("a request");
    assert!(request.head.contains("?key=zq7 "), "{}", request.head);

    printed(&new, "connector resume plain").await;
    publish_numbers(&new.connect(1, "writer").open().await, "b", 1..=1).await;
    connector_when(&new, 1, "plain", "one sent", |row| row["sent"] == 1).await;
    let request = url.0.log().pop().expect("a request");
    assert!(
        request.head.contains("k.pem&Partition_Key=7 "),
        "{}",
        request.head
    );
}
