//! `GET /messages`: an operator watches the messages of all nodes, and no client notices.

use raftmq_cluster_tests::{
    Cluster, RawClient, SOON, START, Setup, Tail, Will, eventually, packet,
};
use serde_json::{Value, json};

/// Opens a watch at node 1, and waits until it listens to every node. `filter` is percent-encoded.
async fn watch(cluster: &Cluster, filter: &str, token: Option<&str>) -> Tail {
    let path = format!("/messages?topic={filter}");
    let mut watch = Tail::of(cluster.node(1).http_address(), &path, token).await;
    for _ in cluster.ids() {
        next(&mut watch, "listening").await;
    }
    watch
}

async fn next(watch: &mut Tail, name: &str) -> Value {
    watch
        .until(name, START, |event| event["event"] == name)
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_every_node_are_seen_without_a_subscription() {
    let mut cluster = Cluster::start(3).await;
    let mut watch = watch(&cluster, "house/%23", None).await;
    for node in cluster.ids() {
        let publisher = cluster.connect(node, "sensor").open().await;
        publisher.publish("garden", 1, "other").await.unwrap();
        // PUBACK 0x10 (No matching subscribers).
        assert_eq!(
            publisher.publish("house/door", 1, "open").await.unwrap(),
            0x10
        );
        let seen = next(&mut watch, "message").await;
        let fields =
            ["node_id", "topic", "clientid", "qos", "payload", "skipped"].map(|name| &seen[name]);
        assert_eq!(
            json!(fields),
            json!([node, "house/door", "sensor", 1, "open", 0])
        );
        publisher.disconnect().await;
    }
    assert_eq!(
        cluster.node(2).http().json("/api/v1/subscriptions").await,
        json!([])
    );

    let camera = cluster
        .connect(2, "camera")
        .will(Will::new("house/will", "gone"))
        .open()
        .await;
    camera
        .publish_retained("house/picture", 1, vec![0xff; 300_000])
        .await
        .unwrap();
    let seen = next(&mut watch, "message").await;
    let fields = ["retain", "encoding", "payload_len"].map(|name| &seen[name]);
    assert_eq!(json!(fields), json!([true, "base64", 300_000]));
    assert_eq!(
        seen["payload"].as_str().unwrap().len(),
        (256_usize << 10).div_ceil(3) * 4
    );
    camera.abort();
    assert_eq!(next(&mut watch, "message").await["payload"], "gone");

    cluster.node_mut(3).kill9();
    assert_eq!(next(&mut watch, "unreachable").await["node_id"], 3);
    cluster.node_mut(3).start();
    assert_eq!(next(&mut watch, "listening").await["node_id"], 3);
    cluster.node(1).sigterm();
    assert_eq!(next(&mut watch, "ended").await["code"], "draining");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_that_does_not_read_stops_no_publisher_and_learns_every_count() {
    const FLOOD: u64 = 40_000;
    let cluster = Cluster::start(3).await;
    let mut watch = watch(&cluster, "%23", None).await;
    let mut publisher = RawClient::open(cluster.node(2).mqtt())
        .await
        .connected(4, "flood")
        .await;
    // 40 MB are more than all buffers between the nodes and the watcher hold.
    let message = packet::publish(4, "flood", 0, 0, &[b'x'; 1_000]).repeat(100);
    for _ in 0..FLOOD / 100 {
        publisher.send(&message).await;
    }
    publisher
        .send(&packet::publish(4, "flood", 0, 0, b"last"))
        .await;
    publisher
        .send(&packet::publish(4, "rare", 1, 1, b"x"))
        .await;
    publisher.next_frame(START).await.expect("a PUBACK");

    let (mut shown, mut counted, mut last) = (0, 0, Value::Null);
    loop {
        let mut seen = next(&mut watch, "message").await;
        if seen["topic"] == "rare" {
            break;
        }
        shown += 1;
        counted += 1 + seen["skipped"].as_u64().unwrap();
        last = seen["payload"].take();
    }
    assert_eq!((counted, last), (FLOOD + 1, json!("last")));
    assert!(shown < FLOOD / 2, "{shown}");
    let metrics = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert_eq!(metrics["messages.dropped"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_are_limited_and_a_closed_one_frees_its_place() {
    let cluster = Cluster::start(1).await;
    let mut open = Vec::new();
    for _ in 0..16 {
        open.push(watch(&cluster, "a", None).await);
    }
    let mut late = Tail::of(cluster.node(1).http_address(), "/messages?topic=a", None).await;
    let refused = next(&mut late, "unreachable").await;
    assert!(
        refused["error"].as_str().unwrap().contains("close one"),
        "{refused}"
    );
    open.pop();
    next(&mut late, "listening").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_full_token_watches_and_its_removal_ends_the_watch() {
    let setup = Setup::nodes(1).set("RAFTMQ_HTTP_BEARER_TOKEN", "admin");
    let cluster = setup
        .set("RAFTMQ_HTTP_READ_ONLY_TOKEN", "reader")
        .start()
        .await;
    let with = |token| cluster.node(1).http().clone().with_token(token);
    let path = "/api/v1/messages?topic=a";
    assert_eq!(with("wrong").get(path).await.status, 401);
    assert_eq!(with("reader").get(path).await.status, 403);
    assert_eq!(
        with("admin")
            .get("/api/v1/messages?topic=$share/g/a")
            .await
            .status,
        400
    );
    let wish = json!({"name": "ann", "scope": "full"});
    let created = eventually("a token", SOON, async || {
        let answer = with("admin").post("/api/v1/accounts/tokens", &wish).await;
        (answer.status == 200)
            .then(|| answer.json())
            .ok_or(answer.body)
    })
    .await;
    let mut watch = watch(&cluster, "a", created["token"].as_str()).await;
    assert_eq!(
        with("admin")
            .delete("/api/v1/accounts/tokens/ann")
            .await
            .status,
        200
    );
    assert_eq!(watch.next(SOON).await, None);
}
