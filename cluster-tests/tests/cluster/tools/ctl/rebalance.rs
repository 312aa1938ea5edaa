//! `rebalance` and `disconnect` close connections, and keep sessions.

use super::{ctl, json, shown};
use raftmq_cluster_tests::{Client, Cluster, SOON, START, eventually};
use std::time::{Duration, Instant};

const PATH: &str = "/api/v1/cluster/rebalance";

async fn ordinary_clients(cluster: &Cluster, node: u64, count: usize) -> Vec<Client> {
    let mut clients = Vec::new();
    for number in 0..count {
        clients.push(
            cluster
                .connect(node, &format!("ordinary-{node}-{number}"))
                .open()
                .await,
        );
    }
    clients
}

async fn has_ended(cluster: &Cluster) {
    eventually("the end of the rebalance", START, async || {
        let balance = cluster.node(1).http().try_json(PATH).await?;
        (balance["running"] == false)
            .then_some(())
            .ok_or(balance.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_surplus_moves_at_the_pace_and_persistent_sessions_go_first() {
    let cluster = Cluster::start(3).await;
    let mut staying = ordinary_clients(&cluster, 1, 5).await;
    staying.extend(ordinary_clients(&cluster, 2, 4).await);
    let mut moving = Vec::new();
    for (node, id) in [(1, "a"), (1, "b"), (2, "c"), (2, "d")] {
        moving.push(cluster.connect(node, id).persistent().open().await);
    }
    assert_eq!(
        json(&cluster, 3, &["rebalance", "--dry-run"]).await["surplus"],
        4
    );
    assert_eq!(
        cluster
            .node(3)
            .http()
            .put(&format!("{PATH}?dryrun=true"))
            .await
            .status,
        400
    );
    let balance = cluster.node(3).http().json(PATH).await;
    assert!(
        balance["running"] == false && balance["surplus"] == 4,
        "{balance}"
    );

    let began = Instant::now();
    let reconnecting = async {
        for client in &mut moving {
            assert_eq!(client.wait_closed(START).await.code, Some(0x9c));
            *client = cluster.connect(3, client.id()).persistent().open().await;
            assert!(client.session_present());
        }
        assert!(began.elapsed() >= Duration::from_secs(2));
    };
    let text = tokio::join!(
        shown(&cluster, 3, &["rebalance", "--clients-per-second", "2"]),
        reconnecting
    )
    .0;
    assert!(
        text.contains("5 on node 1, 4 on node 2, 4 on node 3"),
        "{text}"
    );
    assert!(
        shown(&cluster, 1, &["rebalance"])
            .await
            .contains("No client needs to move")
    );
    assert!(staying.iter().all(|client| client.closed().is_none()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_steering_node_accepts_clients_and_stops_on_request_or_when_a_taker_dies() {
    let mut cluster = Cluster::start(3).await;
    let clients = ordinary_clients(&cluster, 1, 6).await;
    let ready =
        async |cluster: &Cluster, node| cluster.node(node).http().get("/ready").await.status;
    let steer = async || {
        cluster
            .node(2)
            .http()
            .put(&format!("{PATH}?steer_seconds=300"))
            .await;
        assert_eq!(
            [ready(&cluster, 1).await, ready(&cluster, 3).await],
            [503, 200]
        );
    };
    steer().await;
    cluster.connect(1, "late").open().await;
    shown(&cluster, 3, &["rebalance", "--stop"]).await;
    assert_eq!(ready(&cluster, 1).await, 200);

    steer().await;
    cluster.node_mut(3).kill9();
    has_ended(&cluster).await;
    cluster.ready(&[1, 2]).await;
    assert_eq!(
        cluster.node(1).http().json(PATH).await["left_out"],
        serde_json::json!([3])
    );
    assert!(clients.iter().all(|client| client.closed().is_none()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_client_keeps_its_subscriptions_and_gets_its_messages() {
    const ID: &str = "a/b?c&d";
    let cluster = Cluster::start(3).await;
    let mut client = cluster.connect(2, ID).persistent().open().await;
    client.subscribed("orders", 1).await;
    shown(&cluster, 1, &["disconnect", ID]).await;
    assert_eq!(client.wait_closed(SOON).await.code, Some(0x98));
    let again = ctl(&cluster, 1, &["disconnect", ID]).await;
    assert!(
        again.code == Some(1) && again.stderr.contains("not connected"),
        "{again:?}"
    );
    shown(&cluster, 1, &["publish", "--qos", "1", "orders", "kept"]).await;
    let mut client = cluster.connect(3, ID).persistent().open().await;
    assert_eq!(client.next_message(SOON).await.topic, "orders");
}
