//! An MQTT 5 client that shows the properties of deliveries, and acknowledges only when the test says so.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf, Bytes};
use raftmq_cluster_tests::kind::{PINGRESP, PUBLISH, SUBACK};
use raftmq_cluster_tests::{Frame, Node, RawClient, SOON, packet};

/// The properties of CONNECT that make a session persistent.
pub(super) const PERSISTENT: [u8; 5] = [0x11, 0, 0, 0x0E, 0x10];

/// The property Receive Maximum.
pub(super) fn window(deliveries: u8) -> [u8; 3] {
    [0x21, 0, deliveries]
}

pub(super) fn user_property(name: &str, value: &str) -> Vec<u8> {
    [vec![0x26], packet::string(name), packet::string(value)].concat()
}

fn with_length(properties: &[u8]) -> Vec<u8> {
    [&packet::remaining_length(properties.len()), properties].concat()
}

/// A PUBLISH from the broker.
#[derive(Debug)]
pub(super) struct Delivered {
    pub first: u8,
    pub topic: String,
    pub packet_id: u16,
    pub user: BTreeMap<String, String>,
    pub subscription_id: Option<u8>,
    pub expiry_seconds: Option<u32>,
    pub payload: Bytes,
}

impl Delivered {
    fn parse(Frame { first, mut body }: Frame) -> Delivered {
        let text = |from: &mut Bytes| {
            let length = from.get_u16().into();
            String::from_utf8(from.split_to(length).to_vec()).expect("UTF-8")
        };
        let topic = text(&mut body);
        let packet_id = if first & 0b110 == 0 {
            0
        } else {
            body.get_u16()
        };
        let length = match usize::from(body.get_u8()) {
            low @ 128.. => low - 128 + 128 * usize::from(body.get_u8()),
            length => length,
        };
        let mut properties = body.split_to(length);
        let (mut user, mut subscription_id, mut expiry_seconds) = (BTreeMap::new(), None, None);
        while properties.has_remaining() {
            match properties.get_u8() {
                0x02 => expiry_seconds = Some(properties.get_u32()),
                0x0B => subscription_id = Some(properties.get_u8()),
                0x26 => assert_eq!(
                    user.insert(text(&mut properties), text(&mut properties)),
                    None
                ),
                other => panic!("property {other}"),
            }
        }
        Delivered {
            first,
            topic,
            packet_id,
            user,
            subscription_id,
            expiry_seconds,
            payload: body,
        }
    }

    pub fn sequence(&self) -> u64 {
        self.user["stream-sequence"].parse().expect("a number")
    }

    pub fn gap(&self) -> Option<&str> {
        self.user.get("stream-gap").map(String::as_str)
    }
}

pub(super) struct RawReader {
    pub raw: RawClient,
    early: VecDeque<Frame>,
}

impl RawReader {
    /// Connects without Clean Start, with these properties.
    pub async fn open(node: &Node, id: &str, properties: &[u8]) -> RawReader {
        let mut raw = RawClient::open(node.mqtt()).await;
        let head = [packet::string("MQTT"), vec![5, 0, 0, 0]].concat();
        let body = [head, with_length(properties), packet::string(id)].concat();
        raw.send(&packet::framed(0x10, &body)).await;
        assert_eq!(
            raw.next_frame(SOON).await.expect("CONNACK").connack_code(),
            0
        );
        RawReader {
            raw,
            early: VecDeque::new(),
        }
    }

    /// Waits for a packet of this kind, and keeps the deliveries before it.
    pub async fn answer(&mut self, kind: u8) -> Frame {
        loop {
            let frame = self.raw.next_frame(SOON).await.expect("a connection");
            if frame.kind() == kind {
                return frame;
            }
            assert_eq!(frame.kind(), PUBLISH, "{frame:?}");
            self.early.push_back(frame);
        }
    }

    /// Returns the reason code.
    pub async fn subscribe(&mut self, filter: &str, options: u8, properties: &[u8]) -> u8 {
        let body = [
            vec![0, 1],
            with_length(properties),
            packet::string(filter),
            vec![options],
        ];
        self.raw.send(&packet::framed(0x82, &body.concat())).await;
        *self
            .answer(SUBACK)
            .await
            .body
            .last()
            .expect("a reason code")
    }

    /// Publishes with QoS 1 and the first byte's RETAIN, and waits for PUBACK.
    pub async fn publish(&mut self, topic: &str, retain: u8, properties: &[u8], payload: &[u8]) {
        let body = [
            packet::string(topic),
            vec![0, 2],
            with_length(properties),
            payload.to_vec(),
        ];
        self.raw
            .send(&packet::framed(0x32 | retain, &body.concat()))
            .await;
        self.answer(4).await;
    }

    /// The next delivery, which is left unacknowledged.
    pub async fn next(&mut self) -> Delivered {
        Delivered::parse(match self.early.pop_front() {
            Some(frame) => frame,
            None => self.answer(PUBLISH).await,
        })
    }

    pub async fn acknowledge(&mut self, delivered: &Delivered) {
        if delivered.packet_id != 0 {
            self.raw
                .send(&packet::acknowledgement(0x40, delivered.packet_id))
                .await;
        }
    }

    /// The next delivery, acknowledged.
    pub async fn take(&mut self) -> Delivered {
        let delivered = self.next().await;
        self.acknowledge(&delivered).await;
        delivered
    }

    /// Takes exactly the deliveries with these sequence numbers, in this order.
    pub async fn expect(&mut self, sequences: impl IntoIterator<Item = u64>) {
        for sequence in sequences {
            assert_eq!(self.take().await.sequence(), sequence);
        }
    }

    /// Checks that the broker has handled all packets so far, and has sent no delivery that the test has not seen.
    pub async fn expect_nothing(&mut self) {
        // A reader's task sends one turn after the packet that has woken it.
        for _ in 0..3 {
            self.raw.send(&packet::PINGREQ).await;
            self.answer(PINGRESP).await;
        }
        assert_eq!(self.early.front(), None);
    }
}
