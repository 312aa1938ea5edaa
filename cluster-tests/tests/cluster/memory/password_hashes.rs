//! A password hash that needs more memory than the budget leaves.

use raftmq_cluster_tests::{Cluster, START, Setup, eventually};
use serde_json::json;

use crate::accounts::{create, refusal};

/// It takes 256 MiB.
const HASH: &str =
    "$argon2id$v=19$m=262144,t=1,p=1$c29tZXNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn such_a_hash_is_refused_and_a_stored_one_takes_no_memory() {
    let mut cluster = Cluster::start(1).await;
    cluster.node_mut(1).set("RAFTMQ_NODE_MAX_MEMORY", "4GB");
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    create(
        &cluster,
        "users",
        json!({"name": "old", "password_hash": HASH}),
    )
    .await;
    cluster.node_mut(1).set("RAFTMQ_NODE_MAX_MEMORY", "256MB");
    cluster.node_mut(1).set("RAFTMQ_NODE_MEMORY_PERCENT", "50");
    cluster.node_mut(1).restart();
    cluster.all_ready().await;

    let (node, user) = (
        cluster.node(1),
        json!({"name": "new", "password_hash": HASH}),
    );
    let answer = node.http().post("/api/v1/accounts/users", &user).await;
    assert!(
        answer.status == 400 && answer.body.contains("node.max_memory"),
        "{answer:?}"
    );
    let login = cluster
        .connect(1, "device")
        .username("old")
        .password("wrong");
    assert!(refusal(login).await.is_some());
    assert!(node.peak_resident_bytes() < 200 << 20);
    assert!(node.log_text().contains("its password cannot be checked"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_hash_logs_in_if_the_budget_or_the_machine_has_room() {
    /// The password `right`, with 128 MiB.
    const LARGE: &str = "$argon2id$v=19$m=131072,t=1,p=1$6sP03uJZY+kSLL1FHDUaiA$62OtCleLABQBZCTPWcGqeEO86UH0GmL/DzwpkUXql1U";
    for (budget, percent) in [("350MB", "50"), ("128MB", "100")] {
        let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", budget);
        let cluster = setup
            .set("RAFTMQ_NODE_MEMORY_PERCENT", percent)
            .start()
            .await;
        create(
            &cluster,
            "users",
            json!({"name": "ann", "password_hash": LARGE}),
        )
        .await;
        // On a busy machine the hash can outlast the client's wait for CONNACK.
        eventually("the login", START, async || {
            let login = cluster
                .connect(1, "device")
                .username("ann")
                .password("right");
            login.try_open().await.map_err(|refused| refused.reason)
        })
        .await;
    }
}
