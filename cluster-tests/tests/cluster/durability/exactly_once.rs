//! A node dies during a QoS 2 exchange, and its client resumes on another node.

use raftmq_cluster_tests::{
    Cluster, NumberedStream, RawClient, Receiver, SOON, START, Setup, kind, number_of, numbered,
    packet,
};

const DUP: u8 = 0b1000;

/// Creates or resumes a persistent MQTT 3.1.1 session.
async fn connect(cluster: &Cluster, node: u64, id: &str) -> RawClient {
    let (client, connack) = RawClient::connect(cluster.node(node).mqtt(), 4, id, false).await;
    assert_eq!(connack.connack_code(), 0);
    client
}

async fn subscriber(cluster: &Cluster, node: u64, id: &str) -> RawClient {
    subscribed(cluster, node, id, "once").await
}

async fn subscribed(cluster: &Cluster, node: u64, id: &str, filter: &str) -> RawClient {
    let mut client = connect(cluster, node, id).await;
    client.send(&packet::subscribe(4, 1, filter, 2)).await;
    let suback = client.next_frame(SOON).await.expect("a SUBACK");
    assert_eq!(suback.kind(), kind::SUBACK);
    client
}

fn publish(flags: u8, packet_id: u16, number: u64) -> Vec<u8> {
    let payload = number.to_string();
    let mut publish = packet::publish(4, "once", 2, packet_id, payload.as_bytes());
    publish[0] |= flags;
    publish
}

/// The next packet is this acknowledgement.
async fn acknowledged(client: &mut RawClient, first: u8, packet_id: u16) {
    let frame = client.next_frame(START).await.expect("an acknowledgement");
    let expected = packet_id.to_be_bytes();
    assert_eq!((frame.first, &frame.body[..]), (first, &expected[..]));
}

/// Runs a QoS 2 exchange from PUBLISH to PUBCOMP.
async fn publish_whole(client: &mut RawClient, flags: u8, packet_id: u16, number: u64) {
    client.send(&publish(flags, packet_id, number)).await;
    acknowledged(client, 0x50, packet_id).await;
    client.send(&packet::acknowledgement(0x62, packet_id)).await;
    acknowledged(client, 0x70, packet_id).await;
}

/// Receives and acknowledges until message `last` is delivered.
async fn receive(client: &mut RawClient, receiver: &mut Receiver, last: u64) {
    while receiver.given().numbers().last() != Some(&last) {
        let frame = client.next_frame(START).await.expect("the next packet");
        let answer = receiver.take(&frame);
        client.send(&answer).await;
    }
}

/// The publisher's node dies before the client has read PUBREC. The client resends the message to another node, and
/// each subscriber gets it once [MQTT-4.3.3-10]. After PUBCOMP the identifier is free again, even for a message whose
/// first copy was lost [MQTT-4.3.3-12].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_whose_node_dies_before_pubrec_reaches_each_subscriber_once() {
    const ID: u16 = 7;
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let roles = cluster.roles().await;
    let (dies, one, other) = (roles.leader, roles.followers[0], roles.followers[1]);
    let mut connected = Vec::new();
    for (connect, filter, qos) in [
        (cluster.connect(one, "ordinary"), "once", 2),
        (
            cluster.connect(other, "ordinary-member"),
            "$share/a/once",
            2,
        ),
        (
            cluster.connect(one, "member").persistent(),
            "$share/b/once",
            2,
        ),
        (cluster.connect(other, "persistent").persistent(), "once", 2),
        (cluster.connect(other, "qos-0").persistent(), "once", 0),
    ] {
        let client = connect.open().await;
        client.subscribed(filter, qos).await;
        connected.push(client);
    }
    drop(subscriber(&cluster, dies, "waits").await);
    let mut publisher = connect(&cluster, dies, "publisher").await;
    publisher.send(&publish(0, ID, 0)).await;
    let mut stream = NumberedStream::receive(&mut connected[0], 0, SOON).await;
    cluster.node_mut(dies).kill9();
    let mut publisher = connect(&cluster, one, "publisher").await;
    publish_whole(&mut publisher, DUP, ID, 0).await;
    publish_whole(&mut publisher, 0, ID, 1).await;
    publish_whole(&mut publisher, DUP, ID, 2).await;
    connected.push(cluster.connect(other, "waits").persistent().open().await);
    for client in &mut connected {
        stream.extend(&NumberedStream::receive(client, 2, SOON).await);
        assert_eq!(
            std::mem::take(&mut stream).numbers(),
            [0, 1, 2],
            "{}",
            client.id()
        );
    }
}

/// The table has both messages when PUBREC is sent, and their repeats on another node change nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retained_and_a_delayed_message_count_once_when_they_are_repeated_elsewhere() {
    const RETAIN: u8 = 1;
    let delayed = |flags: u8, packet_id: u16, number: u64| {
        let mut publish = packet::publish(4, "$delayed/1/once", 2, packet_id, &numbered(number));
        publish[0] |= flags;
        publish
    };
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let mut client = subscriber(&cluster, 2, "subscriber").await;
    for (node, flags) in [(3, 0), (1, DUP)] {
        let mut publisher = connect(&cluster, node, "publisher").await;
        // The plain message needs no commit of the table, and must not overtake the retained one.
        publisher
            .send(
                &[
                    publish(flags | RETAIN, 1, 0),
                    publish(flags, 2, 1),
                    delayed(flags, 3, 2),
                ]
                .concat(),
            )
            .await;
        for packet_id in 1..=3 {
            acknowledged(&mut publisher, 0x50, packet_id).await;
        }
        cluster.node_mut(3).kill9();
    }
    let mut publisher = connect(&cluster, 1, "publisher").await;
    publisher.send(&delayed(0, 4, 3)).await;
    let mut receiver = Receiver::default();
    receive(&mut client, &mut receiver, 3).await;
    receiver.given().assert_exactly(4);
    let mut late = cluster.connect(2, "late").persistent().open().await;
    late.subscribed("once", 1).await;
    assert_eq!(number_of(&late.next_message(SOON).await), 0);
}

/// This holds even if ordinary subscribers on all shards of the member's node got the first copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_group_misses_nothing_that_was_sent_again() {
    let mut cluster = Cluster::start(1).await;
    for id in 0..8 {
        drop(subscriber(&cluster, 1, &format!("ordinary-{id}")).await);
    }
    drop(subscribed(&cluster, 1, "member", "$share/group/once").await);
    drop(connect(&cluster, 1, "publisher").await);
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    cluster.all_ready().await;
    let mut publisher = connect(&cluster, 1, "publisher").await;
    publish_whole(&mut publisher, DUP, 1, 0).await;
    let mut member = connect(&cluster, 1, "member").await;
    let mut receiver = Receiver::default();
    receive(&mut member, &mut receiver, 0).await;
}

/// The node dies while one delivery awaits PUBREC and the client has not processed the PUBREL of another. The client
/// resumes elsewhere, and both exchanges complete with their original identifiers
/// [MQTT-4.3.3-10], [MQTT-4.4.0-1].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_messages_of_a_dead_node_are_not_sent_as_new_elsewhere() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let mut receiver = Receiver::default();
    let mut client = subscriber(&cluster, 3, "subscriber").await;
    let mut publisher = connect(&cluster, 1, "publisher").await;
    publish_whole(&mut publisher, 0, 1, 0).await;
    publish_whole(&mut publisher, 0, 2, 1).await;
    for _ in 0..2 {
        let frame = client.next_frame(SOON).await.expect("a PUBLISH");
        let pubrec = receiver.take(&frame);
        if receiver.given().numbers() == [0] {
            client.send(&pubrec).await;
        }
    }
    acknowledged(&mut client, 0x62, 1).await;
    cluster.node_mut(3).kill9();
    let mut client = connect(&cluster, 2, "subscriber").await;
    for (first, reply) in [
        (0x62, packet::acknowledgement(0x70, 1)),
        (0x34 | DUP, packet::acknowledgement(0x50, 2)),
    ] {
        let frame = client.next_frame(SOON).await.expect("a repeat");
        assert_eq!((frame.first, &receiver.take(&frame)), (first, &reply));
        client.send(&reply).await;
    }
    publish_whole(&mut publisher, 0, 3, 2).await;
    publish_whole(&mut publisher, 0, 4, 3).await;
    receive(&mut client, &mut receiver, 3).await;
    while !receiver.has_released_all() {
        let pubrel = client.next_frame(SOON).await.expect("a PUBREL");
        client.send(&receiver.take(&pubrel)).await;
    }
    receiver.given().assert_exactly(4);
}
