//! The properties that nodes and bridges add give way to a limit on the size of packets.

use raftmq_cluster_tests::{RawClient, SOON, START, Setup, eventually, kind, packet};

use super::{Bridged, EGRESS, INGRESS, subscribed};

/// The payload that fills a PUBLISH of 1 KiB with QoS 1 on the topic `up`.
const FULL_BYTES: usize = 1_014;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_fits_as_it_was_published_reaches_the_other_broker_and_its_devices() {
    let other = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "1KiB")
        .start()
        .await;
    let mut far = subscribed(other.connect(1, "far"), "up").await;
    let mut device = RawClient::open(other.node(1).mqtt()).await;
    // A Maximum Packet Size of 128.
    let header = vec![5, 2, 0, 0, 5, 0x27, 0, 0, 0, 128];
    let connect = [packet::string("MQTT"), header, packet::string("device")].concat();
    device.send(&packet::framed(0x10, &connect)).await;
    device.send(&packet::subscribe(5, 1, "up", 1)).await;
    for expected in [kind::CONNACK, kind::SUBACK] {
        assert_eq!(
            device.next_frame(SOON).await.expect("an answer").kind(),
            expected
        );
    }
    let mut bridged = Bridged::build(1, EGRESS);
    bridged
        .cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_ADD_PUBLISHER_PROPERTIES", "true");
    bridged.write(
        EGRESS,
        other.node(1).mqtt(),
        "mqtt_ver = 'v5'",
        &[("up", "up")],
    );
    bridged.run().await;
    bridged.runner(EGRESS, &[1]).await;
    let publisher = bridged.cluster.connect(1, "publisher").open().await;
    let all = ["raftmq-client-id", "raftmq-arrival", "raftmq-via"];
    for (bytes, expected) in [
        (119, &all[..]),
        (FULL_BYTES - 70, &all[2..]),
        (FULL_BYTES, &[]),
    ] {
        assert_eq!(publisher.publish("up", 1, vec![7; bytes]).await, Ok(0));
        let message = far.next_message(SOON).await;
        let names = Vec::from_iter(
            message
                .user_properties
                .iter()
                .map(|(name, _)| name.as_str()),
        );
        assert_eq!((message.payload.len(), &names[..]), (bytes, expected));
    }
    let small = device.next_frame(SOON).await.expect("the first message");
    assert!(small.body.ends_with(&[7; 119]));
}

/// Two nodes that send `up` to each other, with these limits on packets.
async fn ring(of_nodes: &str, of_bridges: &str) -> [Bridged; 2] {
    let mut ring = [(); 2].map(|()| Bridged::build(1, EGRESS));
    let servers = [1, 0].map(|at: usize| ring[at].cluster.node(1).mqtt());
    let keys = format!("mqtt_ver = 'v5'\nv5.maximum_packet_size = '{of_bridges}'");
    for (site, server) in ring.iter_mut().zip(servers) {
        site.cluster
            .node_mut(1)
            .set("RAFTMQ_MQTT_MAX_PACKET_SIZE", of_nodes);
        site.write(EGRESS, server, &keys, &[("up", "up")]);
        site.run().await;
    }
    for site in &ring {
        site.runner(EGRESS, &[1]).await;
    }
    ring
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_without_room_for_its_marks_leaves_a_ring() {
    let ring = ring("1KiB", "1M").await;
    let mut far = ring[1].client(1, "far", "up").await;
    let publisher = ring[0].cluster.connect(1, "publisher").open().await;
    assert_eq!(
        publisher.publish("up", 1, vec![7; FULL_BYTES - 10]).await,
        Ok(0)
    );
    far.next_message(SOON).await;
    eventually("the end of the loop", START, async || {
        let entry = ring[0].entry(1, EGRESS).await?;
        (entry["dropped"]["too_large"] == 1)
            .then_some(())
            .ok_or(entry.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_messages_at_the_limit_of_a_bridge_all_arrive_and_none_comes_back() {
    const COPIES: usize = 40;
    let ring = ring("1MiB", "1K").await;
    let mut near = ring[0].client(1, "near", "up").await;
    let mut far = ring[1].client(1, "far", "up").await;
    let payload = vec![7; FULL_BYTES - 10];
    for _ in 0..COPIES {
        assert_eq!(near.publish("up", 1, payload.clone()).await, Ok(0));
        assert_eq!(near.next_message(SOON).await.payload, payload);
        assert_eq!(far.next_message(SOON).await.payload, payload);
    }
    // It would follow any copy that came back.
    assert_eq!(far.publish("up", 1, "last").await, Ok(0));
    assert_eq!(near.next_message(SOON).await.payload, &b"last"[..]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_takes_the_largest_message_of_the_default_settings() {
    const BYTES: usize = 8_300_000;
    let other = Setup::nodes(1).start().await;
    let mut bridged = Bridged::build(1, INGRESS);
    bridged.write(
        INGRESS,
        other.node(1).mqtt(),
        "mqtt_ver = 'v5'",
        &[("down", "down")],
    );
    bridged.run().await;
    bridged.runner(INGRESS, &[1]).await;
    let mut near = bridged.client(1, "near", "down").await;
    let publisher = other.connect(1, "publisher").open().await;
    for _ in 0..2 {
        assert_eq!(publisher.publish("down", 1, vec![7; BYTES]).await, Ok(0));
    }
    for _ in 0..2 {
        assert_eq!(near.next_message(START).await.payload.len(), BYTES);
    }
}
