//! QoS 2 messages that expire between their PUBLISH to a persistent session and its next connection.

use raftmq_cluster_tests::{Cluster, Frame, RawClient, SOON, packet};

use super::wire::{Published, asked, connect_with, id, open, publish, subscribed, time_passes};

const LIFETIME_SECONDS: u32 = 2;

/// Creates or resumes a persistent session with Receive Maximum 1.
async fn narrow(cluster: &Cluster, node: u64, client_id: &str) -> RawClient {
    let properties = [(0x11, 3_600_u32.to_be_bytes().to_vec()), (0x21, vec![0, 1])];
    let mut client = RawClient::open(cluster.node(node).mqtt()).await;
    let connack = asked(&mut client, &connect_with(client_id, 0, &properties), 2).await;
    assert_eq!(connack.connack_code(), 0);
    client
}

async fn next(client: &mut RawClient) -> Frame {
    client.next_frame(SOON).await.expect("a packet")
}

/// Expects PUBREL, and then the message without an expiry.
async fn completes_and_gets_the_fresh_message(client: &mut RawClient, packet_id: u16) {
    let pubrel = next(client).await;
    assert_eq!(
        (pubrel.first, &pubrel.body[..2]),
        (0x62, &packet_id.to_be_bytes()[..])
    );
    client.send(&packet::acknowledgement(0x70, packet_id)).await;
    assert_eq!(Published::read(&next(client).await).payload, b"fresh");
}

/// A message that was sent is repeated [MQTT-4.3.3-7], and one that was not is dropped [MQTT-3.3.2-5]. If only a dead
/// node knew which of the two holds, the identifier waits for PUBREC outside the window [MQTT-4.3.3-4].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_qos_2_message_is_repeated_only_if_it_is_known_to_have_been_sent() {
    let mut cluster = Cluster::start(3).await;
    let mut leaves = narrow(&cluster, 3, "leaves").await;
    let mut stranded = narrow(&cluster, 3, "stranded").await;
    subscribed(&mut leaves, "e", 2).await;
    subscribed(&mut stranded, "e", 2).await;
    let (mut publisher, _) = open(&cluster, 1, "publisher", &[]).await;
    let lifetime = [(id::EXPIRY, LIFETIME_SECONDS.to_be_bytes().to_vec())];
    asked(&mut publisher, &publish("e", 2, 1, &lifetime, b"sent"), 5).await;
    asked(&mut publisher, &publish("e", 2, 2, &lifetime, b"unsent"), 5).await;
    asked(&mut publisher, &publish("e", 2, 3, &[], b"fresh"), 5).await;
    let sent = Published::read(&next(&mut leaves).await);
    let in_doubt = Published::read(&next(&mut stranded).await);
    drop(leaves);
    time_passes(&cluster, LIFETIME_SECONDS).await;
    cluster.node_mut(3).kill9();

    let mut back = narrow(&cluster, 2, "leaves").await;
    let frame = next(&mut back).await;
    let again = Published::read(&frame);
    assert_eq!((frame.first, again.packet_id), (0x3C, sent.packet_id));
    assert_eq!(again.payload, b"sent");
    back.send(&packet::acknowledgement(0x50, sent.packet_id))
        .await;
    completes_and_gets_the_fresh_message(&mut back, sent.packet_id).await;

    let mut back = narrow(&cluster, 2, "stranded").await;
    assert_eq!(Published::read(&next(&mut back).await).payload, b"fresh");
    let pubrel = asked(
        &mut back,
        &packet::acknowledgement(0x50, in_doubt.packet_id),
        6,
    )
    .await;
    assert_eq!(pubrel.body[..], in_doubt.packet_id.to_be_bytes());
}
