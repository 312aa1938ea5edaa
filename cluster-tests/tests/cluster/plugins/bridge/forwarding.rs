//! Messages published anywhere on one side of a bridge arrive on the other side once and in order.

use raftmq_cluster_tests::{Connect, Mosquitto, NumberedStream, SOON, Setup, eventually, numbered};

use super::{Bridged, EGRESS, INGRESS, subscribed};

const COUNT: u64 = 100;

async fn goes_out_once(keys: &str) {
    let mut bridged = Bridged::build(3, EGRESS);
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    bridged.write(
        EGRESS,
        mosquitto.address(),
        keys,
        &[("up/#", "site/${local.topic}")],
    );
    bridged.run().await;
    bridged.runner(EGRESS, &[1, 2, 3]).await;
    let far = Connect::new(mosquitto.address(), "far");
    let mut far = subscribed(far, "site/#").await;
    for node in [1, 2, 3] {
        let publisher = bridged.cluster.connect(node, "publisher").open().await;
        let qos = u8::try_from(node % 3).expect("small");
        for number in 0..COUNT {
            let topic = format!("up/{node}");
            let done = publisher.publish(&topic, qos, numbered(number)).await;
            assert!(done.is_ok(), "{done:?}");
        }
        let arrived = NumberedStream::receive(&mut far, COUNT - 1, SOON).await;
        arrived.assert_exactly(COUNT);
        publisher.disconnect().await;
    }
    assert_eq!(far.arrived(), [], "nothing comes twice");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_of_any_node_goes_out_once() {
    goes_out_once("mqtt_ver = 'v5'").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_goes_out_once_in_mqtt_3_1_1() {
    goes_out_once("mqtt_ver = 'v4'").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_too_large_for_the_other_broker_is_reported_and_the_next_one_goes_out() {
    let other = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "16KiB");
    let other = other.start().await;
    let mut far = subscribed(other.connect(1, "far"), "up").await;
    let mut bridged = Bridged::build(1, EGRESS);
    bridged.write(
        EGRESS,
        other.node(1).mqtt(),
        "mqtt_ver = 'v5'",
        &[("up", "up")],
    );
    bridged.run().await;
    bridged.runner(EGRESS, &[1]).await;
    let publisher = bridged.cluster.connect(1, "publisher").open().await;
    for bytes in [20_000, 10] {
        assert_eq!(publisher.publish("up", 1, vec![0; bytes]).await, Ok(0));
    }
    assert_eq!(far.next_message(SOON).await.payload.len(), 10);
    // The identifier ends with the CRC-32 of the filter.
    let bridge = "$bridge:egress:b:4394ee70";
    let lost = bridged
        .cluster
        .reported_loss("messages.dropped.not_bridged", bridge);
    assert_eq!(lost.await, 1);
}

async fn comes_in_once(keys: &str) {
    let mut bridged = Bridged::build(3, INGRESS);
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    bridged.write(
        INGRESS,
        mosquitto.address(),
        keys,
        &[("down/#", "in/${remote.topic}")],
    );
    bridged.run().await;
    bridged.runner(INGRESS, &[1, 2, 3]).await;
    let publisher = Connect::new(mosquitto.address(), "publisher").open().await;
    let early = publisher.publish("down/early", 1, "nobody is there").await;
    assert!(early.is_ok(), "{early:?}");
    counted(&bridged, &[("messages.nonsubscribed.bridge", 1)]).await;
    let mut near = Vec::new();
    for node in [1, 2, 3] {
        near.push(
            bridged
                .client(node, &format!("near-{node}"), "in/down/#")
                .await,
        );
    }
    for qos in [0, 1, 2] {
        for number in 0..COUNT {
            let done = publisher.publish("down/a", qos, numbered(number)).await;
            assert!(done.is_ok(), "{done:?}");
        }
        for subscriber in &mut near {
            let arrived = NumberedStream::receive(subscriber, COUNT - 1, SOON).await;
            arrived.assert_exactly(COUNT);
        }
    }
    // There are three subscribers. QoS 0 deliveries are not acknowledged.
    let expected = [
        ("messages.publish.bridge", 3 * COUNT + 1),
        ("messages.nonsubscribed.bridge", 1),
        ("messages.delivered.bridge", 3 * 3 * COUNT),
        ("messages.acked.bridge", 3 * 2 * COUNT),
    ];
    counted(&bridged, &expected).await;
}

/// Waits until the nodes' counters have these sums.
async fn counted(bridged: &Bridged, expected: &[(&str, u64)]) {
    eventually("the counters", SOON, async || {
        let http = bridged.cluster.node(1).http();
        let sum = http.try_json("/api/v1/metrics/sum").await?;
        let wrong = expected.iter().find(|(name, count)| sum[*name] != *count);
        wrong.map_or(Ok(()), |(name, count)| {
            Err(format!("{name}: {}, not {count}", sum[*name]))
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_of_the_other_broker_comes_in_once_and_reaches_every_node() {
    comes_in_once("mqtt_ver = 'v5'").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_comes_in_once_in_mqtt_3_1_1() {
    comes_in_once("mqtt_ver = 'v4'").await;
}
