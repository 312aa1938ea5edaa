//! A request with an `Idempotency-Key` publishes once. The simulation adds the faults.

use raftmq_cluster_tests::{Cluster, Setup};
use serde_json::json;

use super::{expect, publish, verdict};
use crate::diagnostics::{printed, prints};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_publishes_once_on_any_node_with_any_qos_and_outlasts_a_restart() {
    let mut cluster = Cluster::start(3).await;
    prints(
        &cluster,
        "publish first x --key settled",
        &["earlier request"],
    )
    .await;
    let mut clean = cluster.connect(2, "clean").open().await;
    let mut kept = cluster.connect(3, "kept").persistent().open().await;
    clean.subscribed("lock/+", 2).await;
    kept.subscribed("lock/+", 2).await;
    let body = |qos: u8| json!({"topics": "lock/1,lock/2", "payload": qos.to_string(), "qos": qos});
    for qos in 0..=2 {
        for (node, expected) in [(1, "200 new"), (2, "200 repeated"), (3, "200 repeated")] {
            let http = cluster.node(node).http().with_key(&format!("order-{qos}"));
            assert_eq!(verdict(&publish(&http, &body(qos)).await), expected);
        }
        for device in [&mut clean, &mut kept] {
            expect(
                device,
                &[&format!("lock/1 {qos}"), &format!("lock/2 {qos}")],
            )
            .await;
        }
    }
    let http = cluster.node(2).http().with_key("order-1");
    assert_eq!(verdict(&publish(&http, &body(2)).await), "422 key_reused");
    let fence = json!({"topic": "lock/3", "payload": "last", "qos": 2});
    assert_eq!(
        verdict(&publish(cluster.node(1).http(), &fence).await),
        "200 -"
    );
    expect(&mut kept, &["lock/3 last"]).await;
    let counted = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert!(
        counted["messages.publish.admin"].as_u64() < Some(18),
        "{counted}"
    );

    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    assert_eq!(verdict(&publish(&http, &body(1)).await), "200 repeated");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_repeat_replaces_no_newer_retained_message_and_limits_are_named() {
    let cluster = Cluster::start(1).await;
    prints(
        &cluster,
        "publish state old --retain --key a",
        &["earlier request"],
    )
    .await;
    assert_eq!(
        printed(&cluster, "publish state new --retain --key b").await,
        "ok"
    );
    prints(
        &cluster,
        "publish state old --retain --key a",
        &["earlier request"],
    )
    .await;
    let mut device = cluster.connect(1, "device").open().await;
    device.subscribed("state", 1).await;
    expect(&mut device, &["state new"]).await;

    let http = cluster.node(1).http().with_key("c");
    let topics = Vec::from_iter((0..50).map(|number| number.to_string())).join(",");
    for (body, expected) in [
        (
            json!({"topic": "$delayed/5/a", "payload": ""}),
            "400 refused",
        ),
        (
            json!({"topics": topics, "payload": "x".repeat(100_000)}),
            "413 message_too_large",
        ),
        (json!({"topics": topics, "payload": "x"}), "200 new"),
    ] {
        assert_eq!(verdict(&publish(&http, &body).await), expected);
    }
    let long = publish(
        &http.with_key(&"k".repeat(256)),
        &json!({"topic": "a", "payload": ""}),
    )
    .await;
    assert_eq!(verdict(&long), "400 invalid_parameter");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_protocol_18_the_answer_says_that_the_key_is_ignored() {
    let held = Setup::nodes(1).set("RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION", "18");
    let cluster = held.start().await;
    let mut device = cluster.connect(1, "device").open().await;
    device.subscribed("a", 1).await;
    let http = cluster.node(1).http().with_key("k");
    for _ in 0..2 {
        let answer = publish(&http, &json!({"topic": "a", "payload": "x", "qos": 1})).await;
        assert_eq!(verdict(&answer), "200 ignored");
    }
    expect(&mut device, &["a x", "a x"]).await;
    let refused = printed(&cluster, "role add shop --publishes-over-http true").await;
    assert!(refused.contains("publishes_over_http"), "{refused}");
}
