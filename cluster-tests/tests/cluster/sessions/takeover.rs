//! A session moves with all its state to the node where its client connects.

use std::time::Duration;

use raftmq_cluster_tests::{
    Client, Cluster, NumberedStream, RawClient, Receiver, SOON, START, Seed, Sender, Setup,
    Version, Will, kind, numbered, packet, rounds, within,
};

async fn publish_numbers(publisher: &Client, topic: &str, qos: u8, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let code = publisher
            .publish(topic, qos, numbered(number))
            .await
            .expect("acknowledged");
        assert!(code < 0x80, "acknowledged with {code:#04x}");
    }
}

async fn queue_moves(version: Version, qos: u8) {
    const QUEUED: u64 = 500;
    let cluster = Cluster::start(3).await;
    let publisher = cluster.connect(2, "publisher").open().await;
    for (from, to) in [(1, 3), (3, 2), (2, 2)] {
        let id = format!("moves-{from}-{to}");
        let connect = |node| cluster.connect(node, &id).version(version).persistent();
        let first = connect(from).open().await;
        assert!(!first.session_present());
        first.subscribed(&id, qos).await;
        first.disconnect().await;
        publish_numbers(&publisher, &id, qos, 0..QUEUED).await;
        let mut second = connect(to).open().await;
        assert!(second.session_present());
        let stream = NumberedStream::receive(&mut second, QUEUED - 1, SOON).await;
        stream.assert_exactly(QUEUED);
    }
}

/// [MQTT-3.2.2-3]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_queue_of_qos_1_moves_in_order() {
    queue_moves(Version::V5, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_queue_of_qos_2_moves_in_order() {
    queue_moves(Version::V4, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_hops_between_nodes_under_load_loses_nothing() {
    const MESSAGES: u64 = 1_500;
    // The queue must hold all messages while the client is between two nodes.
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "2000")
        .start()
        .await;
    let publisher = cluster.connect(2, "publisher").open().await;
    let first = cluster.connect(1, "hops").persistent().open().await;
    first.subscribed("hops", 1).await;
    let publishing = publish_numbers(&publisher, "hops", 1, 0..MESSAGES);
    // The last message may reach the old connection while the next one opens. Once acknowledged there, it is not
    // resent.
    let has_last = |stream: &NumberedStream| stream.numbers().contains(&(MESSAGES - 1));
    let hopping = async {
        let mut streams = Vec::new();
        let mut client = first;
        for node in [3, 2, 1, 3].into_iter().cycle() {
            let mut stream = NumberedStream::default();
            while stream.numbers().len() < 200 && !has_last(&stream) {
                stream.push(&client.next_message(SOON).await);
            }
            if has_last(&stream) {
                streams.push(stream);
                break;
            }
            let next = cluster.connect(node, "hops").persistent().open().await;
            assert!(next.session_present(), "the session moved to node {node}");
            client.wait_closed(SOON).await;
            client
                .arrived()
                .iter()
                .for_each(|message| stream.push(message));
            let was_last = has_last(&stream);
            streams.push(stream);
            client = next;
            if was_last {
                break;
            }
        }
        streams
    };
    let (streams, ()) = tokio::join!(hopping, publishing);
    let mut all = NumberedStream::default();
    for stream in &streams {
        stream.assert_ascending();
        all.extend(stream);
    }
    all.assert_contains(&(0..MESSAGES).collect::<Vec<_>>());
}

/// The client uses QoS 2 and also moves in the middle of an exchange.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_hops_between_nodes_gets_each_message_once_and_in_order() {
    const MESSAGES: u64 = 600;
    let cluster = Cluster::start(3).await;
    let publisher = cluster.connect(2, "publisher").open().await;
    let connect = |node| RawClient::connect(cluster.node(node).mqtt(), 4, "hops", false);
    let (mut client, _) = connect(1).await;
    client.send(&packet::subscribe(4, 1, "once", 2)).await;
    assert_eq!(
        client.next_frame(SOON).await.expect("SUBACK").kind(),
        kind::SUBACK
    );
    let hopping = async {
        let mut receiver = Receiver::default();
        for node in [1, 3, 3, 2, 1].into_iter().cycle() {
            // An odd number of packets leaves some messages without their PUBREC, and others without PUBCOMP.
            for _ in 0..101 {
                let frame = client.next_frame(SOON).await.expect("the connection stays");
                let answer = receiver.take(&frame);
                client.send(&answer).await;
                if receiver.given().numbers().last() == Some(&(MESSAGES - 1)) {
                    return receiver;
                }
            }
            client = connect(node).await.0;
        }
        unreachable!("the nodes go round")
    };
    let publishing = publish_numbers(&publisher, "once", 2, 0..MESSAGES);
    let (receiver, ()) = tokio::join!(hopping, publishing);
    receiver.given().assert_exactly(MESSAGES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_start_discards_the_session_on_every_node() {
    let cluster = Cluster::start(3).await;
    let first = cluster.connect(1, "clean").persistent().open().await;
    first.subscribed("clean/topic", 1).await;
    first.disconnect().await;
    let publisher = cluster.connect(2, "publisher").open().await;
    publisher.publish("clean/topic", 1, "queued").await.unwrap();
    let mut second = cluster.connect(3, "clean").open().await;
    assert!(!second.session_present(), "[MQTT-3.1.2-4]");
    cluster.routes_become(&cluster.ids(), &[], SOON).await;
    second.subscribed("fence", 1).await;
    second.expect_no_more(&publisher, "fence").await;
}

/// The reconnect behaviour of a client that roams between nodes.
#[derive(Clone, Copy)]
enum Manner {
    Patient,
    /// Abandons CONNECTs before they are answered.
    Hasty,
}

/// Resumes the session of a roaming client on a random node.
async fn connect_anywhere(
    cluster: &Cluster,
    seed: &mut Seed,
    id: &str,
    manner: Manner,
) -> RawClient {
    let anywhere = |seed: &mut Seed| cluster.node(cluster.ids()[seed.below(3)]).mqtt();
    loop {
        if matches!(manner, Manner::Hasty) && seed.below(2) == 0 {
            let mut given_up = RawClient::open(anywhere(seed)).await;
            given_up.send(&packet::connect(4, id, false, 30)).await;
            let patience = Duration::from_micros(seed.below(4_000) as u64);
            given_up.frame_within(patience).await;
            continue;
        }
        // An abandoned CONNECT may take effect later and take this connection over.
        let connected = RawClient::try_connect(anywhere(seed), 4, id, false).await;
        match connected {
            Some((client, connack)) if connack.connack_code() == 0 => return client,
            _ => assert!(matches!(manner, Manner::Hasty), "no CONNACK"),
        }
    }
}

async fn publish_from_everywhere(cluster: &Cluster, mut seed: Seed, count: u64, manner: Manner) {
    let mut sender = Sender::new("roams", 3);
    while sender.begun() < count || !sender.is_done() {
        let mut client = connect_anywhere(cluster, &mut seed, "publisher", manner).await;
        client.send(&sender.resume()).await;
        for _ in 0..seed.below(12) {
            if sender.begun() < count {
                client.send(&sender.begin()).await;
            }
            if sender.is_done() {
                break;
            }
            let Some(frame) = client.next_frame(SOON).await else {
                assert!(matches!(manner, Manner::Hasty), "the connection is gone");
                break;
            };
            client.send(&sender.take(&frame)).await;
        }
    }
}

async fn receive_everywhere(
    cluster: &Cluster,
    mut seed: Seed,
    count: u64,
    manner: Manner,
) -> Receiver {
    const IDLE: Duration = Duration::from_millis(20);
    let mut receiver = Receiver::default();
    while (receiver.given().numbers().len() as u64) < count {
        let mut client = connect_anywhere(cluster, &mut seed, "subscriber", manner).await;
        for _ in 0..seed.below(12) {
            let Some(frame) = client.frame_within(IDLE).await else {
                break;
            };
            client.send(&receiver.take(&frame)).await;
        }
    }
    receiver
}

/// The publisher's and the subscriber's sessions move constantly, in the middle of exchanges.
async fn both_change_nodes(manner: Manner, messages: u64) {
    let mut seed = Seed::new();
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "100000")
        .start()
        .await;
    // An abandoned CONNECT on another node could take the session over before the SUBACK.
    let mut subscriber = connect_anywhere(&cluster, &mut seed, "subscriber", Manner::Patient).await;
    let subscribe = packet::subscribe(4, 1, "roams", 2);
    subscriber.send(&subscribe).await;
    subscriber.next_frame(SOON).await.expect("a SUBACK");
    drop(subscriber);
    // Every node gets every message, including the session's old and new node.
    let mut others = Vec::new();
    for node in cluster.ids() {
        let other = cluster.connect(node, &format!("stays-{node}")).open().await;
        other.subscribed("roams", 0).await;
        others.push(other);
    }
    let publishing = publish_from_everywhere(&cluster, seed.fork(), messages, manner);
    let receiving = receive_everywhere(&cluster, seed.fork(), messages, manner);
    let both = async { tokio::join!(publishing, receiving) };
    let ((), receiver) = within("everything", START * 5, both).await;
    receiver.given().assert_exactly(messages);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publisher_and_subscriber_change_nodes_and_everything_comes_once_and_in_order() {
    both_change_nodes(Manner::Patient, rounds(1_000)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_do_not_wait_for_connack_miss_nothing_and_get_nothing_twice() {
    both_change_nodes(Manner::Hasty, rounds(400)).await;
}

/// Each will goes to the node that owns the subscriber's session at the log entry that publishes the will.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_that_changes_nodes_gets_each_will_once() {
    const WILLS: u64 = 200;
    let mut seed = Seed::new();
    let cluster = Cluster::start(3).await;
    let mut subscriber = connect_anywhere(&cluster, &mut seed, "subscriber", Manner::Patient).await;
    let subscribe = packet::subscribe(4, 1, "roams", 2);
    subscriber.send(&subscribe).await;
    subscriber.next_frame(SOON).await.expect("a SUBACK");
    drop(subscriber);
    let dying = async {
        for number in 0..WILLS {
            let will = Will {
                payload: numbered(number),
                qos: 2,
                ..Will::new("roams", "")
            };
            let client = cluster.connect(1 + number % 3, &format!("mortal-{number}"));
            client.will(will).open().await.abort();
        }
    };
    let receiving = receive_everywhere(&cluster, seed.fork(), WILLS, Manner::Patient);
    let both = async { tokio::join!(dying, receiving) };
    let ((), receiver) = within("all wills", START * 3, both).await;
    assert!(
        receiver.given().repeated().is_empty(),
        "{:?}",
        receiver.given()
    );
    receiver
        .given()
        .assert_contains(&(0..WILLS).collect::<Vec<_>>());
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_session_ends_when_its_expiry_interval_has_passed() {
        let cluster = Cluster::start(3).await;
        let connect = |node| {
            cluster
                .connect(node, "expires")
                .persistent()
                .expiry_seconds(2)
        };
        let first = connect(1).open().await;
        first.subscribed("expires", 1).await;
        first.disconnect().await;
        let ids = cluster.ids();
        cluster
            .routes_become(&ids, &[("expires", 1)], Duration::from_secs(2))
            .await;
        cluster.routes_become(&ids, &[], SOON).await;
        assert!(
            !connect(2).open().await.session_present(),
            "[MQTT-3.1.2-23]"
        );
    }
}
