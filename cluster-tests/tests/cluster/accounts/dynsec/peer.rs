//! An MQTT 5 client that shows the reason code of each answer, and that both brokers serve alike.

use std::assert_matches;
use std::collections::VecDeque;
use std::net::SocketAddr;

use raftmq_cluster_tests::kind::{PINGRESP, PUBACK, PUBLISH, SUBACK, UNSUBACK};
use raftmq_cluster_tests::{Frame, RawClient, START, packet};
use serde_json::{Value, json};

pub const TOPIC: &str = "$CONTROL/dynamic-security/v1";
pub const RESPONSE_TOPIC: &str = "$CONTROL/dynamic-security/v1/response";

pub struct Peer {
    pub raw: RawClient,
    /// The messages that came while the client waited for another packet.
    messages: VecDeque<Frame>,
}

impl Peer {
    /// Connects with a user name and password, or anonymously. `None`: the broker has refused.
    pub async fn connect(
        address: SocketAddr,
        id: &str,
        login: Option<(&str, &str)>,
    ) -> Option<Peer> {
        let mut body = packet::string("MQTT");
        // Clean Start, no keep alive, no properties.
        body.extend([5, if login.is_some() { 0xC2 } else { 0x02 }, 0, 0, 0]);
        body.extend(packet::string(id));
        if let Some((user, password)) = login {
            body.extend([packet::string(user), packet::string(password)].concat());
        }
        let mut raw = RawClient::open(address).await;
        raw.send(&packet::framed(0x10, &body)).await;
        let code = raw
            .next_frame(START)
            .await
            .expect("a CONNACK")
            .connack_code();
        assert_matches!(code, 0 | 0x86 | 0x87, "{id}: CONNACK {code:#x}");
        let messages = VecDeque::new();
        (code == 0).then_some(Peer { raw, messages })
    }

    /// Connects, and subscribes to the answers.
    pub async fn administrator(address: SocketAddr, id: &str, login: (&str, &str)) -> Peer {
        let mut peer = Peer::connect(address, id, Some(login))
            .await
            .expect("admitted");
        assert_eq!(peer.subscribe(RESPONSE_TOPIC).await, 0);
        peer
    }

    async fn until(&mut self, kind: u8) -> Frame {
        loop {
            let frame = self
                .raw
                .next_frame(START)
                .await
                .expect("the connection stays");
            if frame.kind() == kind {
                return frame;
            }
            assert_eq!(frame.kind(), PUBLISH, "{frame:?}");
            self.messages.push_back(frame);
        }
    }

    /// The reason code of the next PUBACK.
    pub async fn puback(&mut self) -> u8 {
        self.until(PUBACK).await.body.get(2).copied().unwrap_or(0)
    }

    pub async fn publish(&mut self, topic: &str, payload: &str) -> u8 {
        self.raw
            .send(&packet::publish(5, topic, 1, 1, payload.as_bytes()))
            .await;
        self.puback().await
    }

    pub async fn subscribe(&mut self, filter: &str) -> u8 {
        self.raw.send(&packet::subscribe(5, 2, filter, 0)).await;
        *self.until(SUBACK).await.body.last().expect("a reason code")
    }

    pub async fn unsubscribe(&mut self, filter: &str) -> u8 {
        let body = [vec![0, 3, 0], packet::string(filter)].concat();
        self.raw.send(&packet::framed(0xA2, &body)).await;
        *self
            .until(UNSUBACK)
            .await
            .body
            .last()
            .expect("a reason code")
    }

    /// The topics of the messages that come before the answer to a PINGREQ.
    pub async fn received(&mut self) -> Vec<String> {
        self.raw.send(&packet::PINGREQ).await;
        self.until(PINGRESP).await;
        self.messages
            .drain(..)
            .map(|message| message.topic().to_owned())
            .collect()
    }

    /// The `responses` of the next message, which must be an answer with QoS 0.
    pub async fn responses(&mut self) -> Value {
        let message = match self.messages.pop_front() {
            Some(message) => message,
            None => self.until(PUBLISH).await,
        };
        assert_eq!((message.first, message.topic()), (0x30, RESPONSE_TOPIC));
        // The length of the topic takes two bytes, and that of the empty properties one.
        let answer = serde_json::from_slice::<Value>(&message.body[RESPONSE_TOPIC.len() + 3..]);
        answer.expect("JSON")["responses"].take()
    }

    pub async fn ask(&mut self, payload: &str) -> Value {
        assert_eq!(self.publish(TOPIC, payload).await, 0, "{payload}");
        self.responses().await
    }

    pub async fn disconnect(mut self) {
        self.raw.send(&packet::DISCONNECT).await;
        self.raw.frames_until_closed(START).await;
    }
}

pub fn request(commands: impl Into<Value>) -> String {
    json!({"commands": commands.into()}).to_string()
}
