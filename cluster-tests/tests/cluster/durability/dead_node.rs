//! The node of a session dies and stays away. The client finds its whole queue on any other node.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Client, Cluster, NumberedStream, RawClient, SOON, Setup, eventually, packet,
};

use super::{is_offline, publish_all, resumes_with, subscribe_and_leave};

const COUNT: u64 = 50;
/// The promised time from the death of a node to the CONNACK on another.
const CONNACK_MAX: Duration = Duration::from_secs(2);

/// Kills node 3, and waits until it is declared down. Returns a publisher on node 1.
async fn lose_node_three(cluster: &mut Cluster) -> Client {
    let publisher = cluster.connect(1, "survivor").open().await;
    let mortal = cluster.connect(3, "mortal").open().await;
    cluster.node_mut(3).kill9();
    is_offline(cluster, 1, mortal.id()).await;
    publisher
}

/// Connects a persistent client that acknowledges nothing, and publishes to it on its own node.
async fn with_messages_in_flight(cluster: &Cluster, node: u64, id: &str) -> RawClient {
    let (mut client, _) = RawClient::connect(cluster.node(node).mqtt(), 4, id, false).await;
    client.send(&packet::subscribe(4, 1, id, 2)).await;
    client.next_frame(SOON).await.expect("a SUBACK");
    let publisher = cluster.connect(node, "publisher").open().await;
    publish_all(&publisher, id, 2, 0..COUNT).await;
    client
}

/// [MQTT-4.6.0-6]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_from_before_during_and_after_the_death_come_once_and_in_order() {
    let mut cluster = Setup::nodes(3)
        .production_timing()
        .set("RAFTMQ_MQTT_SHARDS", "2")
        .start()
        .await;
    let ids = ["a", "b", "c", "d", "e", "f"];
    for id in ids.into_iter().chain(["waits"]) {
        subscribe_and_leave(cluster.connect(3, id), "stream").await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    let mortal = cluster.connect(3, "mortal").open().await;
    publish_all(&mortal, "stream", 1, 0..COUNT).await;
    cluster.node_mut(3).kill9();
    publish_all(&publisher, "stream", 1, COUNT..2 * COUNT).await;
    is_offline(&cluster, 1, mortal.id()).await;
    publish_all(&publisher, "stream", 1, 2 * COUNT..3 * COUNT).await;
    for (id, node) in ids.into_iter().zip([1, 2].into_iter().cycle()) {
        resumes_with(cluster.connect(node, id), 3 * COUNT).await;
    }
    // The publisher's node is not needed either.
    cluster.node_mut(1).kill9();
    cluster.node_mut(3).start();
    cluster.ready(&[3, 2]).await;
    resumes_with(cluster.connect(3, "waits"), 3 * COUNT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_session_gets_nothing_of_the_old_one_on_a_dead_node() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let _old = with_messages_in_flight(&cluster, 3, "ends").await;
    let publisher = lose_node_three(&mut cluster).await;
    publish_all(&publisher, "ends", 1, 0..COUNT).await;
    let mut anew = cluster
        .connect(2, "ends")
        .expiry_seconds(3_600)
        .open()
        .await;
    assert!(!anew.session_present(), "[MQTT-3.1.2-4]");
    anew.subscribed("#", 1).await;
    cluster.node_mut(3).start();
    cluster.all_ready().await;
    let returned = cluster.connect(3, "returned").open().await;
    anew.expect_no_more(&returned, "fence").await;
}

/// No member is reachable when the messages are published. Then one member ends, and the other gets its part, too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_group_whose_node_is_dead_gets_each_message_once() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    for id in ["ends", "stays"] {
        subscribe_and_leave(cluster.connect(3, id), "$share/group/shared").await;
    }
    let publisher = lose_node_three(&mut cluster).await;
    publish_all(&publisher, "shared", 2, 0..COUNT).await;
    cluster.connect(1, "ends").open().await.disconnect().await;
    let mut stays = cluster.connect(2, "stays").persistent().open().await;
    let mut stream = NumberedStream::default();
    for _ in 0..COUNT {
        stream.push(&stays.next_message(SOON).await);
    }
    stream.assert_contains(&(0..COUNT).collect::<Vec<_>>());
    stays.subscribed("fence", 1).await;
    stays.expect_no_more(&publisher, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_qos_0_messages_survive_the_node_and_come_once() {
    let mut cluster = Setup::nodes(3)
        .production_timing()
        .set("RAFTMQ_MQTT_QUEUE_QOS0", "true")
        .start()
        .await;
    subscribe_and_leave(cluster.connect(3, "away"), "#").await;
    is_offline(&cluster, 1, "away").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_all(&publisher, "stream", 0, 0..COUNT).await;
    eventually("all are queued", SOON, async || {
        let row = cluster
            .node(1)
            .http()
            .try_json("/api/v1/clients/away")
            .await?;
        (row["mqueue_len"] == COUNT)
            .then_some(())
            .ok_or(row.to_string())
    })
    .await;
    lose_node_three(&mut cluster).await;
    resumes_with(cluster.connect(2, "away"), COUNT)
        .await
        .abort();
    let mut again = cluster.connect(1, "away").persistent().open().await;
    again.expect_no_more(&publisher, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_has_moved_twice_is_whole_without_its_last_node() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let mut connections = vec![with_messages_in_flight(&cluster, 1, "moves").await];
    for node in [2, 3] {
        let (client, connack) =
            RawClient::connect(cluster.node(node).mqtt(), 4, "moves", false).await;
        assert_eq!(connack.body[..], [1, 0], "session present, accepted");
        connections.push(client);
    }
    cluster.kill_all();
    for node in [1, 2] {
        cluster.node_mut(node).start();
    }
    cluster.ready(&[1, 2]).await;
    resumes_with(cluster.connect(1, "moves"), COUNT).await;
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    /// The first CONNECT is accepted. Returns the time from `since` to its CONNACK.
    async fn time_to_resume(cluster: &Cluster, node: u64, id: &str, since: Instant) -> Duration {
        let mut client = cluster.connect(node, id).persistent().open().await;
        let took = since.elapsed();
        println!("{id}: CONNACK after {took:?}");
        assert!(client.session_present());
        NumberedStream::receive(&mut client, COUNT - 1, SOON)
            .await
            .assert_exactly(COUNT);
        took
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn connack_comes_within_two_seconds_of_the_death_of_a_follower_or_the_leader() {
        let mut cluster = Setup::nodes(3).production_timing().start().await;
        for id in ["follower", "leader"] {
            cluster.start_all();
            cluster.all_ready().await;
            let roles = cluster.roles().await;
            let dies = if id == "leader" {
                roles.leader
            } else {
                roles.followers[0]
            };
            let _client = with_messages_in_flight(&cluster, dies, id).await;
            cluster.node_mut(dies).kill9();
            let took = time_to_resume(&cluster, roles.followers[1], id, Instant::now()).await;
            assert!(took < bound(CONNACK_MAX), "{id}: {took:?}");
        }
    }

    /// A lost host refuses no connection. CONNACK waits for `cluster.down_after`, and for no request to that host.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn connack_comes_within_two_seconds_after_a_follower_or_the_leader_falls_silent() {
        for id in ["follower", "leader"] {
            let cluster = Setup::nodes(3).production_timing().start().await;
            let roles = cluster.roles().await;
            let silent = match id {
                "leader" => roles.leader,
                _ => roles.followers[0],
            };
            let _client = with_messages_in_flight(&cluster, silent, id).await;
            cluster.node(silent).sigstop().await;
            let took = time_to_resume(&cluster, roles.followers[1], id, Instant::now()).await;
            assert!(took < bound(CONNACK_MAX), "{id}: {took:?}");
        }
    }
}
