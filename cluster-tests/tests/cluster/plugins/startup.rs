//! The plugins loaded at startup depend on the configuration, their files, and earlier load and unload commands.

use super::{Plugged, connect_rules::refused, write};
use raftmq_cluster_tests::{SOON, eventually};

/// The startup plugins in RMQTT's own configuration.
const OF_RMQTT: &str = "rmqtt-retainer,rmqtt-shared-subscription,rmqtt-http-api";
const RULES: &str = r#"rules = [["allow", { user = "ops", password = "right" }], ["deny", "all"]]"#;

impl Plugged {
    async fn is_active(&self, plugin: &str) -> bool {
        self.told(1, 1, plugin).await["active"] == true
    }

    async fn restarted(&mut self) {
        self.cluster.node_mut(1).restart();
        self.cluster.all_ready().await;
    }

    fn log(&self) -> String {
        self.cluster.node(1).log_text()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_rules_are_in_force_from_the_start_when_their_file_is_there() {
    let files = [
        ("rmqtt-acl", RULES),
        ("rmqtt-web-hook", ""),
        ("rmqtt-bridge-egress-pulsar", "nonsense"),
        ("rmqtt-bridge-egress-reductstore", ""),
    ];
    let plugged = Plugged::start(1, OF_RMQTT, &files).await;
    let stranger = plugged.cluster.connect(1, "stranger");
    assert_eq!(refused(stranger).await, Some(0x87));
    let ops = plugged.cluster.connect(1, "ops").username("ops");
    ops.password("right").open().await;
    let log = plugged.log();
    for line in [
        "rmqtt-acl is active because it has settings in",
        "rmqtt-web-hook is inactive, so its file",
        "no such plugins: rmqtt-bridge-egress-pulsar.toml, rmqtt-bridge-egress-reductstore.toml",
    ] {
        assert_eq!(log.matches(line).count(), 1, "{line}: {log}");
    }
    let http = plugged.cluster.node(1).http();
    let doctor = http.json("/api/v1/cluster/doctor").await;
    let findings = doctor["findings"].as_array().expect("a list").iter();
    let inactive = findings.filter(|finding| finding["code"] == "plugin_inactive");
    let plugins: Vec<_> = inactive.map(|f| &f["evidence"]["plugin"]).collect();
    assert_eq!(plugins, ["rmqtt-web-hook"], "{doctor}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_and_unload_persist_when_the_node_is_killed_or_stopped() {
    let (loaded, unloaded) = ("rmqtt-sys-topic", "rmqtt-acl");
    let mut plugged = Plugged::start(1, OF_RMQTT, &[(unloaded, RULES)]).await;
    assert_eq!(plugged.command(1, 1, loaded, "load").await.0, 200);
    assert_eq!(plugged.command(1, 1, unloaded, "unload").await.0, 200);
    plugged.restarted().await;
    assert!(plugged.is_active(loaded).await && !plugged.is_active(unloaded).await);
    let log = plugged.log();
    assert!(
        log.contains("rmqtt-acl is inactive because it was unloaded"),
        "{log}"
    );
    assert_eq!(plugged.command(1, 1, unloaded, "load").await.0, 200);
    let node = plugged.cluster.node_mut(1);
    node.sigterm_and_wait(SOON).await;
    node.start();
    plugged.cluster.all_ready().await;
    assert!(plugged.is_active(loaded).await && plugged.is_active(unloaded).await);

    // From this change on, the configuration decides again.
    let startups = "RAFTMQ_PLUGINS_DEFAULT_STARTUPS";
    let node = plugged.cluster.node_mut(1);
    node.set(startups, &format!("{OF_RMQTT},{loaded}"));
    plugged.restarted().await;
    assert!(plugged.is_active(loaded).await);
    plugged.cluster.node_mut(1).set(startups, OF_RMQTT);
    plugged.restarted().await;
    assert!(!plugged.is_active(loaded).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_in_rmqtts_variable_guards_the_api() {
    let token = "RMQTT_PLUGIN_RMQTT_HTTP_API_HTTP_BEARER_TOKEN";
    let variables = [(token, "s3cr3t"), ("RMQTT_LOG_LEVEL", "info")];
    let plugged = Plugged::start_with(1, OF_RMQTT, &[], &variables).await;
    let http = plugged.cluster.node(1).http();
    assert_eq!(http.get("/api/v1/routes").await.status, 401);
    let http = http.clone().with_token("s3cr3t");
    assert_eq!(http.get("/api/v1/routes").await.status, 200);
    // Reading the file again does not take the token away.
    write(&plugged.folder, "rmqtt-http-api", "max_row_limit = 5");
    let path = "/api/v1/plugins/1/rmqtt-http-api/config/reload";
    assert_eq!(http.put(path).await.status, 200);
    assert_eq!(
        plugged
            .cluster
            .node(1)
            .http()
            .get("/api/v1/routes")
            .await
            .status,
        401
    );
    let shown = http.json("/api/v1/plugins/1/rmqtt-http-api").await;
    assert_eq!(shown["attrs"]["environment"], serde_json::json!([token]));
    let log = plugged.log();
    assert!(
        log.contains(&format!("{token} is a setting of rmqtt-http-api")),
        "{log}"
    );
    assert!(log.contains("RMQTT_LOG_LEVEL has no effect"), "{log}");
    assert!(!log.contains("s3cr3t"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_rules_end_the_subscriptions_of_a_resumed_session() {
    let plugged = Plugged::start(1, OF_RMQTT, &[]).await;
    let keeper = || plugged.cluster.connect(1, "keeper").persistent();
    let client = keeper().open().await;
    for filter in ["open/#", "secret/#"] {
        client.subscribed(filter, 1).await;
    }
    client.disconnect().await;
    let rules = r#"rules = [["deny", "all", "pubsub", ["secret/#"]], ["allow", "all"]]"#;
    write(&plugged.folder, "rmqtt-acl", rules);
    assert_eq!(plugged.command(1, 1, "rmqtt-acl", "load").await.0, 200);
    let client = keeper().open().await;
    assert!(client.session_present());
    eventually("one subscription is left", SOON, async || {
        let path = "/api/v1/subscriptions/keeper";
        let left = plugged.cluster.node(1).http().json(path).await;
        let left = left.as_array().ok_or("no list")?.iter();
        match left.map(|row| &row["topic"]).collect::<Vec<_>>()[..] {
            [topic] if topic == "open/#" => Ok(()),
            ref other => Err(format!("{other:?}")),
        }
    })
    .await;
}
