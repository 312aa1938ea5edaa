//! Listeners with `sessions = "memory"`. Their queues are replicated, too, but no packet waits for that.

use std::net::SocketAddr;
use std::time::Duration;

use raftmq_cluster_tests::{Cluster, Connect, RawClient, SOON, Setup, kind, packet};

use super::{publish_all, resumes_with, subscribe_and_leave};

const COUNT: u64 = 50;
/// Long enough for a wrong packet to arrive.
const MOMENT: Duration = Duration::from_millis(200);

/// Nodes with a second listener for sessions in memory.
async fn start(setup: Setup) -> Cluster {
    let mut cluster = setup.build();
    for id in cluster.ids() {
        let addr = in_memory(&cluster, id).to_string();
        let node = cluster.node_mut(id);
        node.set("RAFTMQ_LISTENER_FAST_ADDR", &addr);
        node.set("RAFTMQ_LISTENER_FAST_SESSIONS", "memory");
    }
    cluster.start_all();
    cluster.all_ready().await;
    cluster
}

fn in_memory(cluster: &Cluster, node: u64) -> SocketAddr {
    cluster
        .address()
        .port(25_400 + u16::try_from(node).expect("few nodes"))
}

fn fast(cluster: &Cluster, node: u64, id: &str) -> Connect {
    Connect::new(in_memory(cluster, node), id)
}

/// The latest CONNECT of a session decides.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puback_waits_for_a_second_node_unless_the_subscriber_is_in_memory() {
    // The lease outlasts the suspension of the followers.
    let cluster = start(
        Setup::nodes(3)
            .production_timing()
            .set("RAFTMQ_CLUSTER_LEASE", "5s"),
    )
    .await;
    let roles = cluster.roles().await;
    let node = roles.leader;
    for (connect, topic) in [
        (cluster.connect(node, "memory"), "memory"),
        (fast(&cluster, node, "memory"), "memory"),
        (fast(&cluster, node, "durable"), "durable"),
        (cluster.connect(node, "durable"), "durable"),
    ] {
        subscribe_and_leave(connect, topic).await;
    }
    let (mut publisher, _) =
        RawClient::connect(cluster.node(node).mqtt(), 4, "publisher", true).await;
    for follower in &roles.followers {
        cluster.node(*follower).sigstop().await;
    }
    publisher
        .send(&packet::publish(4, "memory", 1, 1, b"0"))
        .await;
    assert_eq!(
        publisher.next_frame(SOON).await.expect("a PUBACK").kind(),
        kind::PUBACK
    );
    publisher
        .send(&packet::publish(4, "durable", 1, 2, b"0"))
        .await;
    assert_eq!(publisher.frame_within(MOMENT).await, None);
    cluster.node(roles.followers[0]).sigcont();
    assert_eq!(
        publisher.next_frame(SOON).await.expect("a PUBACK").kind(),
        kind::PUBACK
    );
    cluster.node(roles.followers[1]).sigcont();
    for id in ["memory", "durable"] {
        resumes_with(cluster.connect(node, id), 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_of_a_dead_node_resumes_with_its_queue_on_either_kind_of_listener() {
    let mut cluster = start(Setup::nodes(3).production_timing()).await;
    for id in ["stays-fast", "becomes-durable"] {
        subscribe_and_leave(fast(&cluster, 3, id), "memory").await;
    }
    subscribe_and_leave(cluster.connect(3, "becomes-fast"), "durable").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for numbers in [0..COUNT, COUNT..2 * COUNT] {
        publish_all(&publisher, "memory", 2, numbers.clone()).await;
        publish_all(&publisher, "durable", 2, numbers).await;
        cluster.node_mut(3).kill9();
    }
    resumes_with(fast(&cluster, 2, "stays-fast"), 2 * COUNT).await;
    resumes_with(fast(&cluster, 1, "becomes-fast"), 2 * COUNT).await;
    resumes_with(cluster.connect(2, "becomes-durable"), 2 * COUNT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_in_flight_keeps_its_identifier_across_listeners_and_a_kill() {
    let mut cluster = start(Setup::nodes(1)).await;
    let (mut client, _) = RawClient::connect(in_memory(&cluster, 1), 4, "grows", false).await;
    client.send(&packet::subscribe(4, 1, "grows", 2)).await;
    assert_eq!(
        client.next_frame(SOON).await.expect("SUBACK").kind(),
        kind::SUBACK
    );
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_all(&publisher, "grows", 2, 0..1).await;
    let sent = client.next_frame(SOON).await.expect("a PUBLISH");
    assert_eq!(sent.first, 0x34);
    drop(client);
    for address in [cluster.node(1).mqtt(), in_memory(&cluster, 1)] {
        cluster.start_all();
        cluster.all_ready().await;
        let (mut client, connack) = RawClient::connect(address, 4, "grows", false).await;
        assert_eq!(connack.body[0], 1, "[MQTT-3.2.2-3]");
        let again = client.next_frame(SOON).await.expect("a PUBLISH");
        assert_eq!(again.first, 0x3C, "DUP [MQTT-3.3.1-1]");
        assert_eq!(again.body, sent.body, "[MQTT-4.4.0-1]");
        cluster.kill_all();
    }
}
