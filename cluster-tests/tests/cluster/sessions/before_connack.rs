//! Pending messages of a session whose client waits for CONNACK. Other nodes delay the CONNACK, and meanwhile the
//! client retries, the node stops, or messages are still in flight.

use std::time::Duration;

use raftmq_cluster_tests::{
    Cluster, LinkState, NumberedStream, RawClient, SOON, START, Setup, eventually, kind, numbered,
    packet,
};

const QUEUED: u64 = 300;

/// A persistent session on the node `at` with messages in its queue.
async fn offline_with_queue(cluster: &Cluster, at: u64, id: &str) {
    let client = cluster.connect(at, id).persistent().open().await;
    client.subscribed(id, 1).await;
    client.disconnect().await;
    let publisher = cluster.connect(at, "publisher").open().await;
    for number in 0..QUEUED {
        publisher.publish(id, 1, numbered(number)).await.unwrap();
    }
    publisher.disconnect().await;
}

/// The number of claims of resumed sessions that the node has applied. The counter grows before CONNACK is sent.
async fn resumed(cluster: &Cluster, node: u64) -> u64 {
    let path = format!("/api/v1/metrics/{node}");
    let answer = cluster.node(node).http().json(&path).await;
    let count = answer["metrics"]["session.resumed"].as_u64();
    count.expect("a counter")
}

/// The node whose claims will be delayed, and the follower that the test suspends to delay them.
async fn held_up(cluster: &Cluster) -> (u64, u64) {
    let roles = cluster.roles().await;
    (roles.leader, roles.followers[0])
}

/// Sends CONNECT and waits until the node's table has the claim, which is not answered yet.
async fn unanswered(cluster: &Cluster, node: u64, id: &str) -> RawClient {
    let before = resumed(cluster, node).await;
    let mut client = RawClient::open(cluster.node(node).mqtt()).await;
    client.send(&packet::connect(5, id, false, 30)).await;
    eventually("the claim is applied", SOON, async || {
        let now = resumed(cluster, node).await;
        let is_applied = now > before;
        is_applied.then_some(()).ok_or(format!("{now} resumed"))
    })
    .await;
    client
}

/// The numbers of the next `count` messages.
async fn numbers(client: &mut RawClient, count: u64) -> Vec<u64> {
    let mut numbers = Vec::new();
    while (numbers.len() as u64) < count {
        let frame = client.next_frame(SOON).await.expect("a PUBLISH");
        assert_eq!(frame.kind(), kind::PUBLISH, "{frame:?}");
        let digits = frame.body.iter().rev().take_while(|b| b.is_ascii_digit());
        let text: Vec<u8> = digits
            .copied()
            .collect::<Vec<_>>()
            .into_iter()
            .rev()
            .collect();
        let text = String::from_utf8(text).expect("digits");
        numbers.push(text.parse().expect("a number"));
    }
    numbers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_connects_again_before_it_was_answered_gets_its_queue_at_once() {
    let cluster = Cluster::start(3).await;
    let (node, stopped) = held_up(&cluster).await;
    offline_with_queue(&cluster, node, "impatient/").await;

    cluster.node(stopped).sigstop().await;
    let mut first = unanswered(&cluster, node, "impatient/").await;
    let mut second = unanswered(&cluster, node, "impatient/").await;
    let connack = second.next_frame(SOON).await.expect("a CONNACK");
    assert_eq!((connack.connack_code(), connack.body[0]), (0, 1), "resumed");
    let expected: Vec<_> = (0..QUEUED).collect();
    assert_eq!(numbers(&mut second, QUEUED).await, expected);
    first.frames_until_closed(SOON).await;
    cluster.node(stopped).sigcont();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_before_it_has_answered_keeps_the_queue() {
    let mut cluster = Cluster::start(3).await;
    let (node, stopped) = held_up(&cluster).await;
    offline_with_queue(&cluster, node, "kept/").await;

    cluster.node(stopped).sigstop().await;
    let _unanswered = unanswered(&cluster, node, "kept/").await;
    cluster.node(node).sigterm();
    cluster.node_mut(node).wait_exit(START).await;
    cluster.node(stopped).sigcont();
    cluster.node_mut(node).start();
    cluster.all_ready().await;

    let mut client = cluster.connect(node, "kept/").persistent().open().await;
    assert!(client.session_present());
    let stream = NumberedStream::receive(&mut client, QUEUED - 1, SOON).await;
    stream.assert_exactly(QUEUED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_in_flight_to_another_node_is_not_duplicated_for_a_client_that_reconnects() {
    let cluster = Setup::nodes(3).linked().start().await;
    let roles = cluster.roles().await;
    let (leader, from, to) = (roles.leader, roles.followers[0], roles.followers[1]);
    let connect = || cluster.connect(leader, "returns").persistent();
    let mut first = connect().open().await;
    first.subscribed("both", 1).await;
    let mut other = cluster.connect(to, "stays").open().await;
    other.subscribed("both", 1).await;
    let publisher = cluster.connect(from, "publisher").open().await;
    publisher.publish("both", 1, "before").await.unwrap();
    assert_eq!(other.next_message(SOON).await.payload, "before");
    assert_eq!(first.next_message(SOON).await.payload, "before");

    // The other node learns of the reconnect before it gets the message.
    let delay = LinkState::Delayed(Duration::from_millis(700));
    cluster.link(from, to).set(delay);
    let published = publisher.submit("both", 1, false, "once").await.unwrap();
    assert_eq!(first.next_message(SOON).await.payload, "once");
    let mut second = connect().open().await;
    assert_eq!(other.next_message(SOON).await.payload, "once");
    published.wait().await.unwrap();
    cluster.heal();
    publisher.publish("both", 1, "last").await.unwrap();
    loop {
        let message = second.next_message(SOON).await;
        if message.payload == "last" {
            break;
        }
        assert!(message.dup, "a second copy: {message:?}");
    }
}
