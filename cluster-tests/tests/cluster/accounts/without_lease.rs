//! A node without a lease delivers nothing, because it may lack a change of the accounts (G10).

use std::time::Duration;

use raftmq_cluster_tests::{LinkState, RawClient, SOON, START, Setup, kind, packet};

use super::{add_role, add_user, remove};
use crate::streams::add_stream;

/// Far more than the buffers of a connection and of its sockets hold.
const HISTORY_MESSAGES: usize = 400;
const MESSAGE_BYTES: usize = 64 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_thaws_delivers_nothing_to_a_user_that_was_removed_meanwhile() {
    let cluster = Setup::nodes(3)
        .allow_anonymous()
        .production_timing()
        .start()
        .await;
    add_role(&cluster, "all", "#").await;
    let user = add_user(&cluster, "ann", &["all"]).await;
    let mut subscribers = Vec::new();
    for (id, qos) in [("direct", 0), ("queued", 1)] {
        let subscriber = user.connect(&cluster, 3, id).persistent().open().await;
        subscriber.subscribed("t", qos).await;
        subscribers.push(subscriber);
    }
    cluster.links_up().await;
    let publisher = cluster.connect(1, "publisher").open().await;
    cluster.node(3).sigstop().await;
    for _ in 0..10 {
        let sent = publisher.submit("t", 1, false, "secret").await;
        sent.expect("a connection");
    }
    assert_eq!(publisher.publish("t", 1, "secret").await, Ok(0));
    remove(&cluster, "/users/ann").await;
    cluster.node(3).sigcont();
    for subscriber in &mut subscribers {
        subscriber.wait_closed(START).await;
        assert_eq!(subscriber.arrived(), []);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_cut_off_stops_the_history_of_a_reader() {
    let cluster = Setup::nodes(3).production_timing().linked().start().await;
    add_stream(&cluster, "s", "t").await;
    let publisher = cluster.connect(3, "publisher").open().await;
    for _ in 0..HISTORY_MESSAGES {
        assert_eq!(
            publisher.publish("t", 1, vec![0; MESSAGE_BYTES]).await,
            Ok(0)
        );
    }
    let (mut reader, _) = RawClient::connect(cluster.node(3).mqtt(), 4, "reader", true).await;
    reader
        .send(&packet::subscribe(4, 1, "$stream/s@earliest", 0))
        .await;
    assert!(reader.next_frame(SOON).await.is_some(), "a SUBACK");
    cluster.set_links_of(3, LinkState::BlackHole);
    cluster.not_ready(3, START).await;
    let mut buffered = 0;
    while let Some(frame) = reader.frame_within(Duration::from_secs(1)).await {
        buffered += usize::from(frame.kind() == kind::PUBLISH);
    }
    assert!(buffered < HISTORY_MESSAGES / 2, "{buffered} messages");
}
