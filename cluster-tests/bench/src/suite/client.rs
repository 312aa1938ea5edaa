//! A single MQTT client, to time answers.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Failure;
use crate::packet::{FIRST_ERROR, Packet, Publish, Version, acknowledge, connect, kind, subscribe};

const ANSWER_MAX: Duration = Duration::from_secs(30);

/// A connection, over which one request is sent at a time.
pub(super) struct Client {
    stream: TcpStream,
}

impl Client {
    pub(super) async fn open(node: SocketAddr) -> Result<Self, Failure> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream })
    }

    /// Time from CONNECT to CONNACK.
    pub(super) async fn connect(&mut self, id: &str) -> Result<Duration, Failure> {
        let request = connect(Version::V3, id, false);
        self.request(&request, kind::CONNACK).await
    }

    /// Like [`Client::connect`], for a persistent session.
    pub(super) async fn connect_persistent(&mut self, id: &str) -> Result<Duration, Failure> {
        let request = connect(Version::V3, id, true);
        self.request(&request, kind::CONNACK).await
    }

    /// Time from SUBSCRIBE to SUBACK.
    pub(super) async fn subscribe(&mut self, filter: &str) -> Result<Duration, Failure> {
        self.subscribe_with_qos(filter, 1).await
    }

    pub(super) async fn subscribe_with_qos(
        &mut self,
        filter: &str,
        qos: u8,
    ) -> Result<Duration, Failure> {
        let request = subscribe(Version::V3, 1, &[filter.into()], qos);
        self.request(&request, kind::SUBACK).await
    }

    /// A retained PUBLISH with QoS 1, for [`Client::publish`].
    pub(super) fn retained(topic: &str, payload: &[u8]) -> Vec<u8> {
        const RETAIN: u8 = 1;
        let mut packet = Self::message(topic, payload);
        packet[0] |= RETAIN;
        packet
    }

    /// A PUBLISH with QoS 1, for [`Client::publish`].
    pub(super) fn message(topic: &str, payload: &[u8]) -> Vec<u8> {
        let publish = Publish {
            topic: topic.as_bytes(),
            qos: 1,
            is_retained: false,
            id: 1,
            payload,
        };
        let mut packet = Vec::new();
        publish.write(Version::V3, &mut packet);
        packet
    }

    /// Time from PUBLISH to PUBACK.
    pub(super) async fn publish(&mut self, packet: &[u8]) -> Result<Duration, Failure> {
        self.request(packet, kind::PUBACK).await
    }

    /// Acknowledges each message, and calls `handle` with its payload, until the connection ends.
    pub(super) async fn receive(mut self, handle: impl Fn(&[u8])) -> Option<()> {
        let (mut received, mut answers) = (Vec::with_capacity(4_096), Vec::new());
        while self.stream.read_buf(&mut received).await.ok()? > 0 {
            let mut used = 0;
            while let Some((packet, bytes)) = Packet::split(&received[used..]).ok()? {
                let message = packet.publish(Version::V3)?;
                if message.qos > 0 {
                    acknowledge(kind::PUBACK, message.id.to_be_bytes(), &mut answers);
                }
                used += bytes;
                handle(message.payload);
            }
            received.drain(..used);
            self.stream.write_all(&answers).await.ok()?;
            answers.clear();
        }
        None
    }

    async fn request(&mut self, request: &[u8], kind: u8) -> Result<Duration, Failure> {
        let sent = Instant::now();
        self.stream.write_all(request).await?;
        tokio::time::timeout(ANSWER_MAX, self.answer(kind)).await??;
        Ok(sent.elapsed())
    }

    async fn answer(&mut self, kind: u8) -> Result<(), Failure> {
        let mut received = Vec::new();
        loop {
            if self.stream.read_buf(&mut received).await? == 0 {
                return Err("the node closed a connection".into());
            }
            let split = Packet::split(&received).map_err(|_| "a malformed packet")?;
            let Some((packet, _)) = split else { continue };
            let is_accepted = match (kind, packet.body.last()) {
                (kind::CONNACK, code) => code == Some(&0),
                (kind::SUBACK, code) => code.is_some_and(|&code| code < FIRST_ERROR),
                _ => true,
            };
            return match packet.kind() == kind && is_accepted {
                true => Ok(()),
                false => Err(format!("a node refused a request: {packet:?}").into()),
            };
        }
    }
}
