//! A byte-level client that waits for each response.

use super::packets::{Connect, Publish, Received, subscribe};
use raftmq_cluster_tests::{Cluster, Frame, RawClient, SOON, packet};

/// The protocol levels of MQTT 3.1.1 and 5, which share most rules.
pub const LEVELS: [u8; 2] = [4, 5];

/// An established connection.
pub struct Talk {
    client: RawClient,
    pub level: u8,
}

impl Talk {
    /// Opens a connection to a node, sends CONNECT, and returns the first packet received.
    pub async fn try_open(
        cluster: &Cluster,
        node: u64,
        level: u8,
        connect: Connect,
    ) -> (Talk, Frame) {
        let mut client = RawClient::open(cluster.node(node).mqtt()).await;
        client.send(&connect.bytes()).await;
        let first = client.next_frame(SOON).await.expect("an answer to CONNECT");
        (Talk { client, level }, first)
    }

    /// Like `try_open`, but expects a successful CONNACK.
    pub async fn open(cluster: &Cluster, node: u64, level: u8, connect: Connect) -> Talk {
        let (talk, connack) = Self::try_open(cluster, node, level, connect).await;
        assert_eq!(connack.connack_code(), 0, "{connack:?}");
        talk
    }

    /// A clean session.
    pub async fn clean(cluster: &Cluster, node: u64, level: u8, id: &str) -> Talk {
        Self::open(cluster, node, level, Connect::new(level, id)).await
    }

    pub async fn send(&mut self, bytes: &[u8]) {
        self.client.send(bytes).await;
    }

    /// The next packet, of any kind.
    pub async fn frame(&mut self) -> Frame {
        self.client
            .next_frame(SOON)
            .await
            .expect("the connection stays")
    }

    /// The next packet, which is a PUBLISH.
    pub async fn message(&mut self) -> Received {
        let frame = self.frame().await;
        Received::read(self.level, frame.first, &frame.body)
    }

    /// Expects an acknowledgement with this first byte and packet identifier.
    pub async fn acknowledged(&mut self, first: u8, packet_id: u16) {
        let frame = self.frame().await;
        let id = packet_id.to_be_bytes();
        assert_eq!(
            (frame.first, &frame.body[..2]),
            (first, &id[..]),
            "{frame:?}"
        );
        let code = frame.body.get(2).copied().unwrap_or(0);
        assert!(first == 0x90 || first == 0xB0 || code < 0x80, "{frame:?}");
    }

    /// SUBSCRIBE and its SUBACK.
    pub async fn subscribed(&mut self, filter: &str, options: u8) {
        self.send(&subscribe(self.level, 999, &[(filter, options)]))
            .await;
        self.acknowledged(0x90, 999).await;
    }

    /// PUBLISH with QoS 1 and its PUBACK.
    pub async fn published(&mut self, topic: &str, payload: &str) {
        let publish = Publish::new(self.level, topic, 1, 900, payload);
        self.sent(publish, 900).await;
    }

    /// A PUBLISH of QoS 1 and its PUBACK.
    pub async fn sent(&mut self, publish: Publish, packet_id: u16) {
        self.send(&publish.bytes()).await;
        self.acknowledged(0x40, packet_id).await;
    }

    /// Sends PUBACK. Does nothing for packet identifier 0, which stands for QoS 0.
    pub async fn puback(&mut self, packet_id: u16) {
        if packet_id == 0 {
            return;
        }
        self.send(&packet::acknowledgement(0x40, packet_id)).await;
    }

    /// Sends PINGREQ and checks that no packet arrives before PINGRESP.
    pub async fn silent(&mut self) {
        self.send(&packet::PINGREQ).await;
        let frame = self.frame().await;
        assert_eq!(frame.first, 0xD0, "nothing but PINGRESP: {frame:?}");
    }

    /// Checks that no message from `publisher` arrives before a marker on `fence`. This client must subscribe to that
    /// topic.
    pub async fn nothing_before_fence(&mut self, publisher: &mut Talk) {
        publisher.published("fence", "fence").await;
        let message = self.message().await;
        assert_eq!(message.topic, "fence", "{message:?}");
        self.puback(message.packet_id).await;
    }

    /// All packets until the broker closes the connection.
    pub async fn until_closed(&mut self) -> Vec<Frame> {
        self.client.frames_until_closed(SOON).await
    }

    /// Expects the broker to close the connection. Only MQTT 5 clients first get a DISCONNECT, with one of these codes.
    pub async fn closed_with(&mut self, codes: &[u8]) {
        let frames = self.until_closed().await;
        if self.level == 5 {
            assert_eq!(
                frames.len(),
                1,
                "one DISCONNECT and nothing behind it: {frames:?}"
            );
            assert!(codes.contains(&frames[0].disconnect_code()), "{frames:?}");
        } else {
            assert_eq!(frames, []);
        }
    }

    /// DISCONNECT, and the end of the connection.
    pub async fn disconnect(mut self) {
        self.send(&packet::DISCONNECT).await;
        assert_eq!(self.until_closed().await, []);
    }
}
