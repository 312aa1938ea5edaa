//! `/routes/explain` reports the verdict of the access rules and the deciding rule.

use raftmq_cluster_tests::{Cluster, HookServer, SOON, Setup, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

const RULES: &str = r#"
rules = [
    ["allow", { user = "root" }],
    ["deny", "all", "publish", ["locked/#"]],
    ["deny", "all", "subscribe", ["private/#"]],
    ["allow", "all"],
]
"#;

async fn start() -> (Cluster, TempDir) {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("rmqtt-acl.toml"), RULES).expect("a file");
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string())
        .set("RAFTMQ_PLUGINS_DISABLED_DEFAULT_STARTUPS", "rmqtt-acl")
        .start()
        .await;
    cluster.links_up().await;
    (cluster, folder)
}

async fn load(cluster: &Cluster) {
    for id in cluster.ids() {
        let path = format!("/api/v1/plugins/{id}/rmqtt-acl/load");
        let answer = cluster.node(1).http().put(&path).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
}

async fn explain(cluster: &Cluster, asked: u64, query: &str) -> Value {
    let http = cluster.node(asked).http();
    http.json(&format!("/api/v1/routes/explain?{query}")).await
}

fn acl(row: &Value) -> (&str, Option<u64>) {
    let verdict = row["acl"].as_str().unwrap_or_default();
    (verdict, row["acl_rule"].as_u64())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_is_checked_by_its_connection_or_by_the_query_parameters() {
    let (cluster, _folder) = start().await;
    let root = cluster.connect(2, "chief").username("root").open().await;
    let open = explain(&cluster, 1, "topic=locked%2Fdoor").await;
    assert_eq!(acl(&open), ("allowed", None));
    load(&cluster).await;
    for asked in cluster.ids() {
        let nobody = explain(&cluster, asked, "topic=locked%2Fdoor").await;
        assert_eq!(acl(&nobody), ("denied", Some(2)), "{nobody}");
        assert_eq!(nobody["acl_source"], "rmqtt-acl");
        let named = explain(&cluster, asked, "topic=locked%2Fdoor&username=root").await;
        assert_eq!(acl(&named), ("allowed", Some(1)), "{named}");
        // The client's node knows its user name.
        let connected = explain(&cluster, asked, "topic=locked%2Fdoor&clientid=chief").await;
        assert_eq!(acl(&connected), ("allowed", Some(1)), "{connected}");
        let other = explain(&cluster, asked, "topic=open&ip=10.0.0.1").await;
        assert_eq!(acl(&other), ("allowed", Some(4)), "{other}");
    }
    let wrong = cluster
        .node(1)
        .http()
        .get("/api/v1/routes/explain?topic=a&ip=here");
    assert_eq!(wrong.await.status, 400);
    drop(root);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_is_reported_with_its_rule_unless_new_rules_have_ended_its_subscription() {
    let (cluster, _folder) = start().await;
    let early = cluster.connect(3, "early").open().await;
    early.subscribed("private/#", 1).await;
    let root = cluster.connect(3, "chief").username("root").open().await;
    root.subscribed("private/#", 1).await;
    load(&cluster).await;
    let answer = eventually("one subscriber is left", SOON, async || {
        let answer = explain(&cluster, 1, "topic=private%2Fdiary&qos=1").await;
        match answer["subscribers"].as_array().map(Vec::len) {
            Some(1) => Ok(answer),
            _ => Err(answer.to_string()),
        }
    })
    .await;
    let row = &answer["subscribers"][0];
    assert_eq!(acl(row), ("allowed", Some(1)), "{answer}");
    assert!(
        row["acl_why"]
            .as_str()
            .is_some_and(|why| why.contains("private/#")),
        "{row}"
    );
    assert_eq!(row["outcome"], "sent", "{row}");
    drop(early);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_publish_would_reach_no_subscriber() {
    let (cluster, _folder) = start().await;
    let keeper = cluster.connect(2, "keeper").open().await;
    keeper.subscribed("locked/#", 1).await;
    load(&cluster).await;
    let denied = explain(&cluster, 1, "topic=locked%2Fdoor&qos=1").await;
    let row = &denied["subscribers"][0];
    assert_eq!(row["reason"], "publish_denied", "{denied}");
    assert_eq!(row["outcome"], "not_delivered");
    drop(keeper);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_auth_server_is_not_asked_about_a_publisher_that_is_not_connected() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut cluster = Setup::nodes(1)
        .allow_anonymous()
        .set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string())
        .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", "rmqtt-auth-http")
        .build();
    let address = cluster.address().port(25_000);
    let server = HookServer::start(address).await;
    server.answer(500);
    let text = format!(
        "deny_if_error = false\n[http_auth_req]\nurl = 'http://{address}/'\nmethod = 'post'\nheaders.content-type = 'application/json'"
    );
    std::fs::write(folder.path().join("rmqtt-auth-http.toml"), text).expect("a file");
    cluster.start_all();
    cluster.all_ready().await;
    let answer = explain(&cluster, 1, "topic=a&clientid=absent").await;
    assert_eq!(acl(&answer), ("not_checked", None), "{answer}");
    let why = answer["acl_why"].as_str().unwrap_or_default();
    assert!(why.contains("a dry run does not ask it"), "{why}");
    assert_eq!(server.requests(), 0);
    let client = cluster.connect(1, "present").open().await;
    assert_eq!(server.requests(), 1, "the CONNECT");
    eventually("its own verdict", SOON, async || {
        let answer = explain(&cluster, 1, "topic=a&clientid=present").await;
        if answer["acl"] == json!("allowed") {
            Ok(())
        } else {
            Err(answer.to_string())
        }
    })
    .await;
    drop(client);
}
