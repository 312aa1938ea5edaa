//! A request gets the answer that it has asked for, or a refusal.

use raftmq_cluster_tests::{Cluster, Filter, Setup};
use serde_json::{Value, json};

use crate::diagnostics::{printed, prints};

async fn subscribe_to_many(cluster: &Cluster, count: usize) -> raftmq_cluster_tests::Client {
    let client = cluster.connect(1, "many").open().await;
    let filters =
        Vec::from_iter((0..count).map(|number| Filter::new(&format!("t/{number:05}"), 0)));
    for part in filters.chunks(3_000) {
        client.subscribe(part).await.expect("a SUBACK");
    }
    client
}

fn topics(rows: &Value) -> Vec<String> {
    let rows = rows.as_array().expect("a list").iter();
    rows.map(|row| row["topic"].as_str().expect("a topic").to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_explicit_limit_is_served_in_full_unless_the_operator_has_set_one() {
    let cluster = Cluster::start(1).await;
    let _client = subscribe_to_many(&cluster, 21_000).await;
    let http = cluster.node(1).http();
    assert_eq!(topics(&http.json("/api/v1/routes").await).len(), 10_000);
    let most = http.get("/api/v1/routes?_limit=20500&_total=true").await;
    assert_eq!(most.header("x-total-count"), Some("21000"));
    let cursor = most.header("x-next-cursor").expect("a cursor");
    let rest = http
        .get(&format!("/api/v1/routes?_limit=20500&_cursor={cursor}"))
        .await;
    assert_eq!(rest.header("x-next-cursor"), None);
    let expected = Vec::from_iter((0..21_000).map(|number| format!("t/{number:05}")));
    assert_eq!(topics(&most.json()), expected[..20_500]);
    assert_eq!(topics(&rest.json()), expected[20_500..]);

    let capped = Setup::nodes(1)
        .set("RAFTMQ_HTTP_MAX_ROW_LIMIT", "10000")
        .start()
        .await;
    let _client = subscribe_to_many(&capped, 10_001).await;
    let page = capped
        .node(1)
        .http()
        .get("/api/v1/routes?_limit=20000")
        .await;
    assert_eq!(topics(&page.json()).len(), 10_000);
    assert!(page.header("x-next-cursor").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misnamed_input_is_refused_and_surplus_input_is_not() {
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let refused = http.get("/api/v1/clients?client_id=backend").await;
    assert!(
        refused.status == 400 && refused.body.contains("'clientid'"),
        "{refused:?}"
    );
    for query in ["client_id=a&clientid=a", "colour=red"] {
        assert_eq!(
            http.get(&format!("/api/v1/clients?{query}")).await.status,
            200
        );
    }
    for (field, status) in [
        ("QoS", 400),
        ("retained", 400),
        ("payload_encoding", 400),
        ("colour", 200),
    ] {
        let body = json!({"topic": "m", "payload": "x", field: 1});
        assert_eq!(
            http.post("/api/v1/mqtt/publish", &body).await.status,
            status,
            "{field}"
        );
    }
    let nested = json!({"topic": "m", "payload": "x", "properties": {"contentType": "a"}});
    assert_eq!(http.post("/api/v1/mqtt/publish", &nested).await.status, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_filter_lists_all_and_deletes_nothing() {
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    for (list, topic) in [
        ("retains", "kept"),
        ("delayed_publishs", "$delayed/600/kept"),
    ] {
        let body = json!({"topic": topic, "payload": "x", "qos": 1, "retain": true});
        assert_eq!(http.post("/api/v1/mqtt/publish", &body).await.status, 200);
        let deleted = http
            .delete(&format!("/api/v1/{list}/matching?topic_filter="))
            .await;
        assert_eq!(deleted.status, 400);
        let listed = http.get(&format!("/api/v1/{list}?topic_filter=")).await;
        assert!(
            listed.status == 200 && listed.body.contains("kept"),
            "{listed:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_sessions_end_by_their_backlog_on_disk_and_in_streams() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "256KiB");
    let cluster = setup.start().await;
    printed(&cluster, "stream add s --topic t/#").await;
    let sessions = [
        ("empty", "none"),
        ("on-disk", "t/a"),
        ("reader", "$stream/s"),
        ("narrow", "$stream/s/t/b"),
    ];
    for (client_id, filter) in sessions {
        let client = cluster.connect(1, client_id).persistent().open().await;
        client.subscribed(filter, 1).await;
        client.disconnect().await;
    }
    prints(
        &cluster,
        "clients --connected false",
        &["empty", "on-disk", "reader", "narrow"],
    )
    .await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..200 {
        assert_eq!(publisher.publish("t/a", 1, vec![0; 4_000]).await, Ok(0));
    }
    let http = cluster.node(1).http();
    for (query, count) in [
        ("_gte_mqueue_len=201", 0),
        ("_lte_mqueue_len=0", 1),
        ("_gte_mqueue_len=200", 2),
    ] {
        let answer = http
            .delete(&format!("/api/v1/clients/offlines?{query}"))
            .await;
        assert_eq!(answer.json()["count"], count, "{query}");
    }
    let left = http.json("/api/v1/clients/offlines").await;
    assert_eq!(
        (left[0]["clientid"].as_str(), left.get(1)),
        (Some("narrow"), None)
    );
}
