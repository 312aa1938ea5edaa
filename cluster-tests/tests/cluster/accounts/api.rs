//! The HTTP API of the accounts on real nodes.

use std::net::SocketAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_cluster_tests::{SOON, Setup, eventually};
use serde_json::{Value, json};

const ACCOUNTS: &str = "/api/v1/accounts";
const USERS: &str = "/api/v1/accounts/users";
const BACKUP: &str = "/api/v1/backup";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_the_accounts() {
    let setup = Setup::nodes(3).allow_anonymous();
    let cluster = setup.start().await;
    let http = cluster.node(1).http().clone();
    assert_eq!(http.json(USERS).await, json!([]));
    let created = http.post(USERS, &json!({"name": "plant/7 ü"})).await;
    assert_eq!(created.status, 200, "{created:?}");
    let created = created.json();
    let login = cluster.connect(2, "device").username("plant/7 ü");
    let _device = login
        .password(created["password"].as_str().expect("a password"))
        .open()
        .await;
    let mut stranger = cluster.connect(3, "stranger").username("eve").open().await;
    for node in cluster.nodes() {
        let user = node
            .http()
            .json(&format!("{USERS}/plant%2F7%20%C3%BC"))
            .await;
        assert_eq!(user["connections"], 1, "node {}", node.id());
    }
    let forecast = http.json(&format!("{ACCOUNTS}/forecast")).await;
    let client = &forecast["clients"][0];
    assert_eq!(
        json!([forecast["count"], client["clientid"], client["node_id"]]),
        json!([1, "stranger", 3])
    );

    let required = cluster
        .node(2)
        .http()
        .patch(ACCOUNTS, &json!({"require_login": true}))
        .await;
    assert_eq!(required.status, 200, "{required:?}");
    stranger.wait_closed(SOON).await;
    let metrics = cluster.node(3).http().get("/metrics").await.body;
    for series in ["raftmq_accounts_users", "raftmq_accounts_login_required"] {
        assert!(
            metrics.contains(&format!("{series}{{node=\"3\"}} 1\n")),
            "{series}"
        );
    }
    let audit = cluster
        .node(3)
        .http()
        .json(&format!("{ACCOUNTS}/audit"))
        .await;
    assert_eq!(
        audit[0]["action"],
        "changed the policy: require_login = true"
    );
    eventually("the line in the log", SOON, async || {
        let log = cluster.node(2).log_text();
        log.contains("require_login = true")
            .then_some(())
            .ok_or(log)
    })
    .await;
}

/// The body that imports the node's present content.
async fn backup(address: SocketAddr) -> Value {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .build()
        .expect("a client");
    let answer = client
        .get(format!("http://{address}{BACKUP}"))
        .send()
        .await
        .expect("an answer");
    assert_eq!(answer.status(), 200);
    json!({"file": BASE64_STANDARD.encode(answer.bytes().await.expect("a file"))})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_api_neither_changes_accounts_for_another_machine_nor_hands_them_out() {
    let setup = Setup::nodes(1).set("RAFTMQ_HTTP_ALLOW_WITHOUT_TOKEN", "true");
    let cluster = setup.start().await;
    let node = cluster.node(1);
    let plain = backup(node.http_address()).await;
    assert_eq!(
        node.http().post(USERS, &json!({"name": "u"})).await.status,
        200
    );
    let mut with_accounts = backup(node.http_address()).await;
    with_accounts["revive_removed"] = true.into();
    assert_eq!(node.http().delete(&format!("{USERS}/u")).await.status, 200);
    assert_eq!(node.http().post(BACKUP, &with_accounts).await.status, 200);
    let audit = node.http().json(&format!("{ACCOUNTS}/audit")).await;
    assert!(
        audit[0]["action"].to_string().contains("from a backup"),
        "{audit}"
    );

    let http = node.http().as_other_machine();
    for refused in [
        http.post(USERS, &json!({"name": "v"})).await,
        http.post(&format!("{ACCOUNTS}/tokens"), &json!({"name": "t"}))
            .await,
        http.get(BACKUP).await,
        http.post(BACKUP, &with_accounts).await,
    ] {
        assert!(
            refused.status == 403 && refused.body.contains("http.bearer_token"),
            "{refused:?}"
        );
    }
    assert_eq!(http.post(BACKUP, &plain).await.status, 200);
}
