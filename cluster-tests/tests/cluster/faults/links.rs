//! Bad links between nodes that are alive.

use std::time::Duration;

use raftmq_cluster_tests::{
    Client, Cluster, LinkState, NumberedStream, SOON, START, Setup, eventually, numbered, rounds,
    within,
};

async fn stream_over(cluster: &Cluster, from: u64, to: u64, qos: u8) {
    const MESSAGES: u64 = 300;
    let name = format!("stream-{from}-{to}-{qos}");
    let mut subscriber = cluster.connect(to, &format!("s-{name}")).open().await;
    subscriber.subscribed(&name, qos).await;
    let publisher = cluster
        .connect(from, &format!("p-{name}"))
        .inflight(100)
        .open()
        .await;
    publish_all(&publisher, &name, qos, MESSAGES).await;
    let stream = NumberedStream::receive(&mut subscriber, MESSAGES - 1, START).await;
    stream.assert_exactly(MESSAGES);
}

async fn publish_all(publisher: &Client, topic: &str, qos: u8, count: u64) {
    let mut acknowledgements = Vec::new();
    for number in 0..count {
        acknowledgements.push(
            publisher
                .submit(topic, qos, false, numbered(number))
                .await
                .unwrap(),
        );
    }
    for acknowledgement in acknowledgements {
        assert!(acknowledgement.wait().await.expect("the connection stays") < 0x80);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_link_delays_and_changes_nothing_else() {
    // The heartbeat must exceed the round trip of 400 ms, and the dependent timeouts grow with it.
    let cluster = Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_CLUSTER_HEARTBEAT", "600ms")
        .set("RAFTMQ_CLUSTER_ELECTION_MIN", "1800ms")
        .set("RAFTMQ_CLUSTER_ELECTION_MAX", "3s")
        .set("RAFTMQ_CLUSTER_LEASE", "6s")
        .start()
        .await;
    let slow = cluster.roles().await.followers[0];
    cluster.set_links_of(slow, LinkState::Delayed(Duration::from_millis(200)));
    cluster.all_ready().await;
    let near = cluster.others(slow);
    for qos in 0..=2 {
        stream_over(&cluster, near[0], slow, qos).await;
        stream_over(&cluster, slow, near[1], qos).await;
    }
    fence_holds(&cluster, slow, near[0]).await;
    fence_holds(&cluster, near[0], slow).await;
    cluster.same_routes(&cluster.ids(), SOON).await;
}

async fn fence_holds(cluster: &Cluster, at: u64, from: u64) {
    let mut subscriber = cluster.connect(at, &format!("fence-{at}")).open().await;
    let publisher = cluster
        .connect(from, &format!("fence-from-{from}"))
        .open()
        .await;
    for round in 0..rounds(10) {
        let topic = format!("fence/{at}/{from}/{round}");
        subscriber.subscribed(&topic, 0).await;
        publisher.publish(&topic, 0, "x").await.unwrap();
        assert_eq!(subscriber.next_message(SOON).await.topic, topic);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_goes_on_in_order_over_links_that_break_again_and_again() {
    const MESSAGES: u64 = 3_000;
    let cluster = Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_CLUSTER_LEASE", "5s")
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "20000")
        .start()
        .await;
    let mut subscriber = cluster.connect(3, "subscriber").open().await;
    subscriber.subscribed("breaks", 1).await;
    let publisher = cluster.connect(1, "publisher").inflight(50).open().await;
    let publishing = async {
        publish_all(&publisher, "breaks", 1, MESSAGES).await;
        NumberedStream::receive(&mut subscriber, MESSAGES - 1, START).await
    };
    let breaking = async {
        loop {
            cluster.link(1, 3).set(LinkState::Cut);
            tokio::time::sleep(Duration::from_millis(30)).await;
            cluster.link(1, 3).set(LinkState::Open);
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    };
    let stream = tokio::select! {
        stream = publishing => stream,
        () = breaking => unreachable!("it never ends"),
    };
    stream.assert_exactly(MESSAGES);
}

async fn is_full(cluster: &Cluster, from: u64, to: u64) {
    // Each answer waits some seconds for the node that cannot be reached.
    eventually("the link is full", START, async || {
        let overview = cluster
            .node(from)
            .http()
            .try_json("/api/v1/cluster")
            .await?;
        let nodes = overview["nodes"].as_array().into_iter().flatten();
        let links = nodes.filter(|node| node["node_id"] == from);
        let mut links = links.flat_map(|node| node["links"].as_array().into_iter().flatten());
        let link = links.find(|link| link["peer"] == to);
        let bytes = |name: &str| link.and_then(|link| link[name].as_u64()).unwrap_or(0);
        match bytes("queued_bytes") + bytes("in_flight_bytes") > bytes("window_bytes") {
            true => Ok(()),
            false => Err(overview.to_string()),
        }
    })
    .await;
}

/// Two followers cannot reach each other. Both still reach the leader, so no node is declared down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_link_blocks_only_publishers_whose_messages_need_it() {
    const MESSAGES: usize = 40;
    let cluster = Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_CLUSTER_LINK_WINDOW", "1MiB")
        .start()
        .await;
    let followers = cluster.roles().await.followers;
    let (near, far) = (followers[0], followers[1]);
    let mut far_subscriber = cluster.connect(far, "far").open().await;
    far_subscriber.subscribed("far", 1).await;
    let mut near_subscriber = cluster.connect(near, "near").open().await;
    near_subscriber.subscribed("near", 1).await;
    let flood = cluster.connect(near, "flood").inflight(100).open().await;
    let other = cluster.connect(near, "other").open().await;
    cluster.links_up().await;
    cluster.link(near, far).set(LinkState::BlackHole);
    cluster.link(far, near).set(LinkState::BlackHole);
    let mut waiting = Vec::new();
    for _ in 0..MESSAGES {
        let sent = flood.submit("far", 1, false, vec![0_u8; 100 << 10]).await;
        waiting.push(sent.expect("connected"));
    }
    is_full(&cluster, near, far).await;
    // The full link drops QoS 0 messages instead of blocking their publisher.
    for (topic, qos) in [("near", 1), ("far", 0), ("near", 0), ("near", 1)] {
        let published = other.publish(topic, qos, "x");
        assert_eq!(within("the local way", SOON, published).await, Ok(0));
    }
    for _ in 0..3 {
        assert_eq!(near_subscriber.next_message(SOON).await.topic, "near");
    }
    cluster.heal();
    for acknowledged in waiting {
        let code = within("PUBACK", START, acknowledged.wait()).await;
        assert_eq!(code, Ok(0));
    }
    for _ in 0..MESSAGES {
        let message = far_subscriber.next_message(SOON).await;
        assert_eq!(message.payload.len(), 100 << 10);
    }
    let lost = cluster.reported_loss("messages.dropped.link_full", "other");
    assert_eq!(lost.await, 1);
}
