//! A bridge gets past a missing answer, a refused subscription and a message that cannot cross, and says what it does.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use raftmq_cluster_tests::{Connect, Mosquitto, NumberedStream, SOON, START, eventually, numbered};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{Bridged, EGRESS, INGRESS, subscribed};

const PUBACK: u8 = 0x40;
const SUBACK: u8 = 0x90;

/// Starts a proxy that lets `change` edit each packet of the broker, all of which are shorter than 128 bytes.
async fn proxy(
    address: SocketAddr,
    broker: SocketAddr,
    change: impl Fn(&mut Vec<u8>) + Send + Sync + 'static,
) {
    let listener = TcpListener::bind(address).await.expect("a port");
    let change = Arc::new(change);
    tokio::spawn(async move {
        while let Ok((mut bridge, _)) = listener.accept().await {
            let change = change.clone();
            tokio::spawn(async move {
                let mut broker = TcpStream::connect(broker).await.expect("the broker");
                let ((mut from_bridge, mut to_bridge), (from_broker, mut to_broker)) =
                    (bridge.split(), broker.split());
                let answers = async {
                    let mut from_broker = BufReader::new(from_broker);
                    let mut header = [0; 2];
                    while from_broker.read_exact(&mut header).await.is_ok() {
                        let mut packet = header.to_vec();
                        packet.resize(2 + usize::from(header[1]), 0);
                        from_broker.read_exact(&mut packet[2..]).await?;
                        change(&mut packet);
                        to_bridge.write_all(&packet).await?;
                    }
                    std::io::Result::Ok(())
                };
                tokio::select! {
                    _ = tokio::io::copy(&mut from_bridge, &mut to_broker) => {}
                    _ = answers => {}
                }
            });
        }
    });
}

impl Bridged {
    /// Waits until the answer at `path` contains `text`.
    pub(super) async fn says(&self, path: &str, text: &str) {
        eventually(text, START, async || {
            let body = self.cluster.node(1).http().get(path).await.body;
            body.contains(text).then_some(()).ok_or(body)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_puback_is_reported_and_the_bridge_goes_on() {
    let mut bridged = Bridged::build(1, EGRESS);
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    let (address, count) = (bridged.cluster.address().port(25_001), AtomicUsize::new(0));
    proxy(address, mosquitto.address(), move |packet| {
        if packet[0] == PUBACK && count.fetch_add(1, Relaxed) == 2 {
            packet.clear();
        }
    })
    .await;
    bridged.write(EGRESS, address, "mqtt_ver = 'v4'", &[("up", "up")]);
    bridged.run().await;
    bridged.runner(EGRESS, &[1]).await;
    let mut far = subscribed(Connect::new(mosquitto.address(), "far"), "up").await;
    let publisher = bridged.cluster.connect(1, "publisher").open().await;
    for number in 0..120 {
        assert_eq!(publisher.publish("up", 1, numbered(number)).await, Ok(0));
    }
    bridged
        .says("/api/v1/cluster/doctor", "bridge b makes no progress")
        .await;
    let arrived = NumberedStream::receive(&mut far, 119, START).await;
    arrived.first_copies().assert_exactly(120);
    let log = bridged.cluster.node(1).log_text();
    assert!(log.contains("no acknowledgement within"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_at_which_the_other_broker_closes_is_dropped_and_named() {
    let mut bridged = Bridged::build(1, EGRESS);
    let Some(mosquitto) = Mosquitto::start_with(bridged.remote(), "max_packet_size 131072").await
    else {
        return;
    };
    let entries = [("up/#", "${local.topic}")];
    bridged.write(EGRESS, mosquitto.address(), "mqtt_ver = 'v4'", &entries);
    bridged.run().await;
    bridged.runner(EGRESS, &[1]).await;
    let mut far = subscribed(Connect::new(mosquitto.address(), "far"), "up/#").await;
    let publisher = bridged.cluster.connect(1, "publisher").open().await;
    assert_eq!(
        publisher.publish("up/photo", 1, vec![0; 140_000]).await,
        Ok(0)
    );
    for number in 0..10 {
        assert_eq!(publisher.publish("up/a", 1, numbered(number)).await, Ok(0));
    }
    NumberedStream::receive(&mut far, 9, START)
        .await
        .assert_exactly(10);
    let entry = bridged.entry(1, EGRESS).await.expect("it");
    assert_eq!(entry["dropped"]["refused"], 1, "{entry}");
    let log = bridged.cluster.node(1).log_text();
    assert!(
        log.contains("up/photo") && log.contains("140000 bytes"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_is_repeated_until_it_is_granted() {
    let mut bridged = Bridged::build(1, INGRESS);
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    let (address, count) = (
        bridged.cluster.address().port(25_001),
        Arc::new(AtomicUsize::new(0)),
    );
    let subacks = count.clone();
    proxy(address, mosquitto.address(), move |packet| {
        if packet[0] == SUBACK && subacks.fetch_add(1, Relaxed) < 2 {
            packet[4] = 0x80;
        }
    })
    .await;
    bridged.write(INGRESS, address, "mqtt_ver = 'v4'", &[("down", "down")]);
    bridged.run().await;
    bridged.runner(INGRESS, &[1]).await;
    assert_eq!(count.load(Relaxed), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incoming_message_that_this_cluster_cannot_take_does_not_hold_up_the_next() {
    let mut bridged = Bridged::build(1, INGRESS);
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    bridged
        .cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_MAX_TOPIC_LEVELS", "3");
    let keys = "mqtt_ver = 'v4'\nv5.maximum_packet_size = '64K'";
    bridged.write(
        INGRESS,
        mosquitto.address(),
        keys,
        &[("down/#", "${remote.topic}")],
    );
    bridged.run().await;
    bridged.runner(INGRESS, &[1]).await;
    let mut near = bridged.client(1, "near", "down/#").await;
    let publisher = Connect::new(mosquitto.address(), "publisher").open().await;
    for (topic, bytes) in [("down/photo", 140_000), ("down/a/b/c", 1), ("down/end", 1)] {
        assert_eq!(publisher.publish(topic, 1, vec![0; bytes]).await, Ok(0));
    }
    assert_eq!(near.next_message(SOON).await.topic, "down/end");
    let status = format!("/api/v1/plugins/1/{INGRESS}");
    for count in ["\"too_large\":1", "\"refused\":1"] {
        bridged.says(&status, count).await;
    }
}
