//! A rolling update that nobody has checked stops at the first node, if a changed default concerns the cluster.

use raftmq_cluster_tests::{START, Setup, eventually};
use serde_json::json;

use super::{finding, stop};
use crate::upgrade::program::Program;

const LINE: &str = "mqtt.allow_anonymous = true";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_node_that_would_refuse_more_than_its_older_peers_is_not_ready_without_the_line() {
    let mut cluster = Program::Released.start(Setup::nodes(3)).await;
    let user = json!({"name": "ann", "password": "right-password"});
    let http = cluster.node(1).http();
    let added = http.post("/api/v1/accounts/users", &user).await;
    assert!(added.status < 300, "{}", added.body);
    cluster.connect(1, "no-login").open().await;

    stop(&mut cluster, 1).await;
    Program::Present.install(cluster.node_mut(1));
    cluster.node_mut(1).start();
    eventually("the line in the answer of /ready", START, async || {
        let why = cluster.not_ready(1, START).await;
        why.contains(LINE).then_some(()).ok_or(why)
    })
    .await;
    assert!(cluster.node(1).log_text().contains(LINE));
    let found = finding(&cluster, "access_mistake").await;
    assert!(format!("{found:?}").contains(LINE), "{found:?}");
    cluster.connect(2, "no-login").open().await;

    stop(&mut cluster, 1).await;
    cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "true");
    cluster.node_mut(1).start();
    cluster.all_ready().await;
    cluster.connect(1, "no-login").open().await;
}
