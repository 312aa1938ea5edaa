//! A protection never vanishes by accident: a node that has lost one serves nobody, and says why.

use super::mistakes::ANN;
use crate::membership::changes::join;
use raftmq_cluster_tests::{Cluster, Http, START, Setup, eventually, run_program};
use serde_json::json;
use std::fs;

const LOGIN: &str = "RAFTMQ_MQTT_REQUIRE_LOGIN";
const ANONYMOUS: &str = "RAFTMQ_MQTT_ALLOW_ANONYMOUS";
const TOKEN: &str = "RAFTMQ_HTTP_BEARER_TOKEN";
const DIR: &str = "RAFTMQ_PLUGINS_DIR";
const PASSWORDS: &str = "rmqtt-auth-file";

/// Waits until the node is locked with these words, and checks that it admits no client.
async fn assert_locked(cluster: &Cluster, id: u64, words: &str) {
    eventually(words, START, async || {
        let why = cluster.not_ready(id, START).await;
        why.contains(words).then_some(()).ok_or(why)
    })
    .await;
    assert!(cluster.connect(id, "stranger").try_open().await.is_err());
    let log = cluster.node(id).log_text();
    assert!(log.contains("this node takes no clients: "), "{log}");
}

async fn ctl(cluster: &Cluster, arguments: &[&str]) {
    let url = format!("http://{}", cluster.node(1).http_address());
    let ran = run_program(&[&["ctl", "--url", &url], arguments].concat(), &[]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

async fn has_passwords(cluster: &Cluster, id: u64) -> bool {
    let path = format!("/api/v1/plugins/{id}/{PASSWORDS}");
    cluster.node(id).http().json(&path).await["active"] == true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_its_variables_serves_no_local_caller_until_they_are_given_up() {
    let setup = Setup::nodes(1).set(LOGIN, "true").set(TOKEN, "right");
    let mut cluster = setup.start().await;
    for _ in 0..2 {
        let node = cluster.node_mut(1);
        node.set(LOGIN, "");
        node.set(TOKEN, "");
        node.restart();
        assert_locked(&cluster, 1, "mqtt.require_login = false").await;
        let http = Http::new(cluster.node(1).http_address());
        let refusal = http.get("/api/v1/backup").await;
        assert_eq!(refusal.status, 403);
        assert!(refusal.body.contains("http.allow_without_token = true"));
    }
    let node = cluster.node_mut(1);
    node.set(LOGIN, "false");
    node.set("RAFTMQ_HTTP_ALLOW_WITHOUT_TOKEN", "true");
    node.restart();
    cluster.all_ready().await;
    cluster.connect(1, "stranger").open().await;
    cluster.node(1).http().json("/api/v1/clients").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_policy_of_the_accounts_replaces_a_lost_setting() {
    let mut cluster = Setup::nodes(1).set(ANONYMOUS, "false").start().await;
    cluster.node_mut(1).set(ANONYMOUS, "");
    cluster.node_mut(1).restart();
    assert_locked(&cluster, 1, "mqtt.allow_anonymous = false").await;
    let http = cluster.node(1).http();
    for is_required in [true, false] {
        http.patch("/api/v1/accounts", &json!({"require_login": is_required}))
            .await;
        cluster.all_ready().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_rules_is_locked_if_the_others_have_them_or_it_had_them_and_still_votes() {
    let [with_rules, empty] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let rules = [("rmqtt-acl", "rules = [['deny', 'all', 'pubsub', ['x']]]")];
    let setup = Setup::nodes(3).plugins(with_rules.path(), "rmqtt-retainer", &rules);
    let mut cluster = setup.build();
    let empty_dir = empty.path().display().to_string();
    cluster.node_mut(3).set(DIR, &empty_dir);
    cluster.start_all();
    cluster.ready(&[1, 2]).await;
    assert_locked(&cluster, 3, "most other nodes run with rmqtt-acl").await;

    // Only one node has the rules now. The second restart shows that the memory of them lasts.
    cluster.node_mut(2).set(DIR, &empty_dir);
    for _ in 0..2 {
        cluster.node_mut(2).restart();
        assert_locked(&cluster, 2, "it last ran with rmqtt-acl").await;
    }
    eventually("the doctor's words", START, async || {
        let doctor = cluster.node(1).http().get("/api/v1/cluster/doctor").await;
        let has_finding = doctor
            .body
            .contains("Node 2 takes no clients: it has no access rules");
        has_finding.then_some(()).ok_or(doctor.body)
    })
    .await;
    cluster.ready(&[1]).await;
    cluster.connect(1, "device").open().await;
    let whole = cluster.node(1).http().get("/api/v1/health/check").await;
    assert_eq!(whole.status, 200, "{whole:?}");

    let node = cluster.node_mut(2);
    node.set("RAFTMQ_PLUGINS_DISABLED_DEFAULT_STARTUPS", "rmqtt-acl");
    node.restart();
    cluster.all_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loaded_login_plugin_survives_a_replaced_disk_and_a_restore() {
    let folder = tempfile::tempdir().expect("a folder");
    let passwords = folder.path().join("passwords");
    fs::write(&passwords, ANN).expect("a file");
    let settings = format!("password_file = {passwords:?}");
    let setup = |nodes| {
        Setup::nodes(nodes).plugins(folder.path(), "rmqtt-retainer", &[(PASSWORDS, &settings)])
    };
    let mut cluster = setup(3).start().await;
    ctl(&cluster, &["plugin", "load", PASSWORDS]).await;
    let backup = folder.path().join("backup").display().to_string();
    ctl(&cluster, &["export", &backup]).await;

    // The new machine lacks the password file at first.
    fs::remove_file(&passwords).expect("the file");
    cluster.node_mut(3).kill9();
    cluster.node_mut(3).wipe();
    cluster.node_mut(3).start();
    join(&cluster, 1, 3).await;
    assert_locked(&cluster, 3, "rmqtt-auth-file was loaded over the HTTP API").await;
    fs::write(&passwords, ANN).expect("a file");
    cluster.all_ready().await;
    assert!(has_passwords(&cluster, 3).await);

    // An unload is meant, although the others keep the plugin.
    ctl(&cluster, &["plugin", "unload", PASSWORDS, "--node", "3"]).await;
    cluster.node_mut(3).restart();
    cluster.all_ready().await;
    assert!(!has_passwords(&cluster, 3).await);
    drop(cluster);

    let restored = setup(1).start().await;
    ctl(&restored, &["import", &backup]).await;
    eventually("the restored plugin", START, async || {
        let is_active = has_passwords(&restored, 1).await;
        is_active.then_some(()).ok_or("inactive".to_owned())
    })
    .await;
}
