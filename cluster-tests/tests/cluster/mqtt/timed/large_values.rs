//! Large replicated values. They travel to all nodes in parts, which clients must not notice.

use std::time::Duration;

use raftmq_cluster_tests::{Cluster, Filter, LinkState, SOON, START, Setup, Will, eventually};

/// Just below the largest value that the replicated table accepts.
const LARGE_BYTES: usize = 15 << 20;
const PACKET_BYTES: &str = "16MiB";

fn large(seed: usize) -> Vec<u8> {
    (0..LARGE_BYTES)
        .map(|at| (at * 31 + at / 255 + seed) as u8)
        .collect()
}

async fn cluster() -> Cluster {
    let setup = Setup::nodes(3).set("RAFTMQ_MQTT_MAX_PACKET_SIZE", PACKET_BYTES);
    setup.start().await
}

async fn expect(cluster: &Cluster, node: u64, topic: &str, payload: &[u8]) {
    let mut subscriber = cluster.connect(node, &format!("s{node}")).open().await;
    subscriber.subscribed(topic, 1).await;
    let message = subscriber.next_message(START).await;
    assert!(
        message.payload[..] == *payload,
        "node {node}: another payload"
    );
}

/// A large message, such as a camera image, is on every node, even after all nodes were killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_retained_message_outlives_all_nodes() {
    let mut cluster = cluster().await;
    let publisher = cluster.connect(2, "camera").open().await;
    let picture = large(1);
    let code = publisher
        .publish_retained("picture", 1, picture.clone())
        .await;
    assert!(code.is_ok_and(|code| code < 0x80));
    for node in cluster.ids() {
        expect(&cluster, node, "picture", &picture).await;
    }
    drop(publisher);
    for node in cluster.ids() {
        cluster.node_mut(node).kill9();
    }
    cluster.start_all();
    cluster.all_ready().await;
    for node in cluster.ids() {
        expect(&cluster, node, "picture", &picture).await;
    }
}

/// The small message fits into the first batch. The large one needs about 200 batches.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_retained_message_is_not_overtaken_by_the_next_one_on_its_topic() {
    let cluster = cluster().await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let other = cluster.connect(1, "other").open().await;
    let first = publisher.submit("latest", 1, true, large(2)).await;
    let second = publisher.submit("latest", 1, true, "small").await;
    let (first, second) = (first.expect("connected"), second.expect("connected"));
    // Other clients do not wait.
    other.subscribed("something/else", 1).await;
    assert!(first.wait().await.is_ok_and(|code| code < 0x80));
    assert!(second.wait().await.is_ok_and(|code| code < 0x80));
    for node in cluster.ids() {
        expect(&cluster, node, "latest", b"small").await;
    }
}

/// 30,000 topic filters in one packet have more than a mebibyte.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_subscribe_is_granted_as_a_whole() {
    let cluster = cluster().await;
    let subscriber = cluster.connect(1, "subscriber").open().await;
    let filters: Vec<String> = (0..30_000)
        .map(|number| format!("a/fairly/long/topic/filter/with/the/number/{number}"))
        .collect();
    let filters: Vec<_> = filters
        .iter()
        .map(|filter| Filter::new(filter, 1))
        .collect();
    let codes = subscriber.subscribe(&filters).await.expect("answered");
    assert_eq!(codes.len(), filters.len());
    assert!(codes.iter().all(|code| *code == 1));
    eventually("all routes on another node", SOON, async || {
        let stats = cluster.node(3).http().try_json("/api/v1/stats/3").await?;
        let routes = &stats["stats"]["routes.count"];
        (routes == 30_000).then_some(()).ok_or(routes.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_will_and_a_large_delayed_message_outlive_their_node() {
    let mut cluster = cluster().await;
    let mut subscriber = cluster.connect(1, "subscriber").open().await;
    subscriber.subscribed("large/#", 1).await;
    // MQTT allows no longer will. With its CONNECT it takes two parts.
    let payload = vec![b'w'; 65_535];
    let will = Will {
        payload: payload.clone().into(),
        ..Will::new("large/will", "")
    };
    let publisher = cluster.connect(2, "publisher").will(will).open().await;
    let delayed = large(3)[..3 << 20].to_vec();
    let code = publisher
        .publish("$delayed/3/large/delayed", 1, delayed.clone())
        .await;
    assert_eq!(code, Ok(0));
    cluster.node_mut(2).kill9();
    let mut missing = vec![("large/will", payload), ("large/delayed", delayed)];
    while !missing.is_empty() {
        let message = subscriber.next_message(START).await;
        missing.retain(|(topic, payload)| message.topic != *topic || message.payload != *payload);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_beyond_16_mib_are_refused_and_logged() {
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "20MiB")
        .start()
        .await;
    let client = cluster.connect(1, "client").open().await;
    let payload = vec![b'x'; 17 << 20];
    assert_eq!(
        client
            .publish_retained("huge/picture", 1, payload.clone())
            .await,
        Ok(0x97)
    );
    assert_eq!(client.publish("$delayed/9/a", 1, payload).await, Ok(0x97));
    let filter = |number| Filter::new(&format!("{number}/{}", "x".repeat(60_000)), 1);
    let filters: Vec<_> = (0..290).map(filter).collect();
    assert_eq!(client.subscribe(&filters).await, Ok(vec![0x97; 290]));
    for words in [
        "huge/picture",
        "could not store a delayed message",
        "SUBSCRIBE that is too large",
    ] {
        eventually(words, SOON, async || {
            let log = cluster.node(1).log_text();
            log.contains(words).then_some(()).ok_or(log)
        })
        .await;
    }
}

/// Each part of the picture takes a round trip, so it reaches the table some seconds after its first subscribers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_own_subscribers_wait_for_a_large_retained_message() {
    const SUBSCRIBES_MIN: usize = 10;
    let setup = Setup::nodes(3).set("RAFTMQ_MQTT_MAX_PACKET_SIZE", PACKET_BYTES);
    let cluster = setup.linked().start().await;
    let leader = cluster.roles().await.leader;
    let camera = cluster.connect(leader, "camera").open().await;
    let mut early = cluster.connect(leader, "early").open().await;
    let other = cluster.connect(leader, "other").open().await;
    let mut late = cluster
        .connect(cluster.others(leader)[0], "late")
        .open()
        .await;
    early.subscribed("status", 0).await;
    cluster.set_links_of(leader, LinkState::Delayed(Duration::from_millis(15)));

    let picture = large(4)[..4 << 20].to_vec();
    let first = camera.submit("picture", 1, true, picture.clone()).await;
    let second = camera.submit("status", 1, true, "sent").await;
    early.next_message(START).await;
    let mut answered = 0;
    let others = async {
        loop {
            other.subscribed("something/else", 1).await;
            answered += 1;
        }
    };
    let own = async {
        late.subscribed("picture", 1).await;
        late.next_message(START).await
    };
    let message = tokio::select! { message = own => message, never = others => never };
    assert!(message.retain && message.payload == picture);
    assert!(answered >= SUBSCRIBES_MIN, "{answered} SUBACKs meanwhile");
    for sent in [first, second] {
        assert!(
            sent.expect("connected")
                .wait()
                .await
                .is_ok_and(|code| code < 0x80)
        );
    }
}
