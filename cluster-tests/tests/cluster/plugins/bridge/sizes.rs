//! The properties that nodes and bridges add give way to a limit on the size of packets.

use raftmq_cluster_tests::{RawClient, SOON, START, Setup, eventually, kind, packet};

use super::{Bridged, EGRESS, subscribed};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_without_room_for_its_marks_leaves_a_ring() {
    // The bridge leaves out the marks for its target, or the node does for the bridge.
    for (of_nodes, of_bridges) in [("1KiB", "1M"), ("1MiB", "1K")] {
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
}
