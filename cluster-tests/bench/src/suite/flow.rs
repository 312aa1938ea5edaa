//! One publisher with a window of unacknowledged messages, and one reader that checks each message.
//!
//! A payload begins with its number, from 0. Both speak MQTT or NATS, so both brokers get the same load.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::nats;
use crate::packet::{self, FIRST_ERROR, Packet, Publish, Version, kind};
use crate::suite::Failure;

const SILENCE_MAX: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 256 << 10;

/// The size of the messages, and how many are in transit at most.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub(super) payload_bytes: usize,
    pub(super) window: u64,
}

/// A connection with its buffers.
pub(super) struct Wire {
    stream: TcpStream,
    pub(super) input: Vec<u8>,
    pub(super) output: Vec<u8>,
}

impl Wire {
    pub(super) async fn open(node: SocketAddr) -> Result<Self, Failure> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            input: Vec::new(),
            output: Vec::new(),
        })
    }

    /// The same socket for another thread. A write to it fails instead of waiting.
    pub(super) fn writer(&self) -> Result<std::net::TcpStream, Failure> {
        Ok(self.stream.as_fd().try_clone_to_owned()?.into())
    }

    pub(super) async fn flush(&mut self) -> Result<(), Failure> {
        self.stream.write_all(&self.output).await?;
        self.output.clear();
        Ok(())
    }

    /// Waits for more input. Cancelling it loses nothing.
    pub(super) async fn fill(&mut self) -> Result<(), Failure> {
        let filled = tokio::time::timeout(SILENCE_MAX, self.fill_without_deadline()).await;
        filled.map_err(|_| "messages or answers are missing")?
    }

    pub(super) async fn fill_without_deadline(&mut self) -> Result<(), Failure> {
        self.input.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err("the broker closed a connection".into()),
            _ => Ok(()),
        }
    }

    /// Passes each complete MQTT packet of the input to `handle`, with the output.
    pub(super) fn packets(
        &mut self,
        mut handle: impl FnMut(Packet<'_>, &mut Vec<u8>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut used = 0;
        while let Some((packet, length)) =
            Packet::split(&self.input[used..]).map_err(|_| "a malformed packet")?
        {
            handle(packet, &mut self.output)?;
            used += length;
        }
        self.input.drain(..used);
        Ok(())
    }

    /// Removes the acknowledgements from the input, and returns their number. A refusal is an error.
    pub(super) fn take_acknowledgements(&mut self, protocol: Protocol) -> Result<u64, Failure> {
        let mut acknowledged = 0;
        match protocol {
            Protocol::Nats => nats::replies(self, |reply| {
                acknowledged += 1;
                nats::check_acknowledgement(reply)
            }),
            Protocol::Mqtt => self.packets(|packet, _| {
                acknowledged += 1;
                let is_accepted = packet.kind() == kind::PUBACK && packet.reason() < FIRST_ERROR;
                is_accepted.then_some(()).ok_or_else(|| unexpected(packet))
            }),
        }?;
        Ok(acknowledged)
    }

    pub(super) async fn connect(node: SocketAddr, connect: Vec<u8>) -> Result<Self, Failure> {
        let mut wire = Self::open(node).await?;
        wire.output = connect;
        wire.flush().await?;
        let mut is_accepted = false;
        while !is_accepted {
            wire.fill().await?;
            wire.packets(|packet, _| {
                is_accepted = packet.kind() == kind::CONNACK && packet.body.get(1) == Some(&0);
                is_accepted.then_some(()).ok_or_else(|| unexpected(packet))
            })?;
        }
        Ok(wire)
    }
}

pub(super) fn unexpected(packet: Packet<'_>) -> Failure {
    let begin = &packet.body[..packet.body.len().min(200)];
    let (kind, begin) = (packet.kind(), begin.escape_ascii());
    format!("a refusal, or a packet out of order: type {kind}, {begin}").into()
}

fn new_client_id() -> String {
    static CLIENTS: AtomicU64 = AtomicU64::new(0);
    format!("client-{}", CLIENTS.fetch_add(1, Ordering::Relaxed))
}

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Mqtt,
    Nats,
}

/// Publishes with QoS 1, or with the acknowledgements of JetStream.
pub(super) struct Publisher {
    wire: Wire,
    protocol: Protocol,
    topic: String,
    payload: Vec<u8>,
    window: u64,
    sent: u64,
    acknowledged: u64,
}

impl Publisher {
    pub(super) async fn mqtt(node: SocketAddr, topic: &str, load: Load) -> Result<Self, Failure> {
        let connect = packet::connect(Version::V5, &new_client_id(), false);
        let wire = Wire::connect(node, connect).await?;
        Ok(Self::new(wire, Protocol::Mqtt, topic, load))
    }

    pub(super) async fn nats(node: SocketAddr, topic: &str, load: Load) -> Result<Self, Failure> {
        let wire = nats::connect(node, nats::INBOX).await?;
        Ok(Self::new(wire, Protocol::Nats, topic, load))
    }

    fn new(wire: Wire, protocol: Protocol, topic: &str, load: Load) -> Self {
        Self {
            wire,
            protocol,
            topic: topic.into(),
            payload: vec![b'x'; load.payload_bytes],
            window: load.window,
            sent: 0,
            acknowledged: 0,
        }
    }

    /// Continues after the `count` messages of an earlier publisher.
    pub(super) fn starting_at(mut self, count: u64) -> Self {
        self.sent = count;
        self.acknowledged = count;
        self
    }

    /// Returns when `count` messages are acknowledged.
    pub(super) async fn publish(&mut self, count: u64) -> Result<(), Failure> {
        while self.acknowledged < count {
            self.send_to(count.min(self.acknowledged + self.window))
                .await?;
            self.wire.fill().await?;
            self.acknowledged += self.wire.take_acknowledgements(self.protocol)?;
        }
        Ok(())
    }

    /// Keeps the window full for this time. Returns the number of messages when all are acknowledged.
    pub(super) async fn publish_for(&mut self, duration: Duration) -> Result<u64, Failure> {
        let begun = Instant::now();
        while begun.elapsed() < duration {
            self.send_to(self.acknowledged + self.window).await?;
            self.publish(self.acknowledged + 1).await?;
        }
        self.publish(self.sent).await?;
        Ok(self.sent)
    }

    /// Returns when `count` messages are acknowledged and received. A message is in transit until both have happened.
    pub(super) async fn deliver(&mut self, count: u64, reader: &mut Reader) -> Result<(), Failure> {
        loop {
            let finished = self.acknowledged.min(reader.next);
            if finished >= count {
                return Ok(());
            }
            self.send_to(count.min(finished + self.window)).await?;
            tokio::select! {
                filled = self.wire.fill() => filled?,
                filled = reader.wire.fill() => filled?,
            }
            self.acknowledged += self.wire.take_acknowledgements(self.protocol)?;
            reader.take_messages().await?;
        }
    }

    async fn send_to(&mut self, end: u64) -> Result<(), Failure> {
        while self.sent < end {
            self.payload[..8].copy_from_slice(&self.sent.to_be_bytes());
            let output = &mut self.wire.output;
            match self.protocol {
                Protocol::Nats => nats::publish(&self.topic, nats::INBOX, &self.payload, output),
                Protocol::Mqtt => Publish {
                    topic: self.topic.as_bytes(),
                    qos: 1,
                    is_retained: false,
                    id: (self.sent % u64::from(u16::MAX)) as u16 + 1,
                    payload: &self.payload,
                }
                .write(Version::V5, output),
            }
            self.sent += 1;
        }
        self.wire.flush().await
    }
}

/// Subscribes with QoS 1, and fails at a gap or a repeat.
pub(super) struct Reader {
    wire: Wire,
    protocol: Protocol,
    is_subscribed: bool,
    /// The number of the next message.
    next: u64,
}

impl Reader {
    pub(super) async fn ordinary(node: SocketAddr, filter: &str) -> Result<Self, Failure> {
        let connect = packet::connect(Version::V5, &new_client_id(), false);
        Self::subscribe(Wire::connect(node, connect).await?, filter, 0).await
    }

    pub(super) async fn persistent(node: SocketAddr, filter: &str) -> Result<Self, Failure> {
        let connect = packet::connect(Version::V5, &new_client_id(), true);
        Self::subscribe(Wire::connect(node, connect).await?, filter, 0).await
    }

    /// Resumes a persistent session that has its subscription, and has received nothing yet.
    pub(super) async fn resume(node: SocketAddr, id: &str) -> Result<Self, Failure> {
        let mut wire = Wire::open(node).await?;
        wire.output = packet::connect(Version::V5, id, true);
        Self::await_subscription(wire, 0).await
    }

    /// Reads a consumer of JetStream from its first message.
    pub(super) async fn of_consumer(server: SocketAddr, name: &str) -> Result<Self, Failure> {
        Ok(Self {
            wire: nats::connect(server, name).await?,
            protocol: Protocol::Nats,
            is_subscribed: true,
            next: 0,
        })
    }

    /// Reads from the message with the number `first`. The stream's own numbers begin at 1.
    pub(super) async fn of_stream(
        node: SocketAddr,
        name: &str,
        first: u64,
    ) -> Result<Self, Failure> {
        let connect = packet::connect(Version::V5, &new_client_id(), false);
        let filter = format!("$stream/{name}@{}", first + 1);
        Self::subscribe(Wire::connect(node, connect).await?, &filter, first).await
    }

    async fn subscribe(mut wire: Wire, filter: &str, next: u64) -> Result<Self, Failure> {
        wire.output = packet::subscribe(Version::V5, 1, &[filter.into()], 1);
        Self::await_subscription(wire, next).await
    }

    async fn await_subscription(mut wire: Wire, next: u64) -> Result<Self, Failure> {
        wire.flush().await?;
        let mut reader = Self {
            wire,
            protocol: Protocol::Mqtt,
            is_subscribed: false,
            next,
        };
        while !reader.is_subscribed {
            reader.wire.fill().await?;
            reader.take_messages().await?;
        }
        Ok(reader)
    }

    /// Returns when all messages below the number `end` have arrived.
    pub(super) async fn read_to(&mut self, end: u64) -> Result<(), Failure> {
        while self.next < end {
            self.wire.fill().await?;
            self.take_messages().await?;
        }
        Ok(())
    }

    async fn take_messages(&mut self) -> Result<(), Failure> {
        match self.protocol {
            Protocol::Mqtt => self.take_packets()?,
            Protocol::Nats => nats::deliveries(&mut self.wire, |payload| {
                if !payload.starts_with(&self.next.to_be_bytes()) {
                    return Err(format!("JetStream did not deliver message {}", self.next).into());
                }
                self.next += 1;
                Ok(())
            })?,
        }
        self.wire.flush().await
    }

    fn take_packets(&mut self) -> Result<(), Failure> {
        /// The start of a CONNACK with Session Present and the reason code 0.
        const RESUMED: [u8; 2] = [1, 0];
        let (next, is_subscribed) = (&mut self.next, &mut self.is_subscribed);
        self.wire.packets(|packet, output| {
            let is_granted =
                packet.kind() == kind::SUBACK && packet.granted(Version::V5) == Some(&[1][..]);
            if is_granted || (packet.kind() == kind::CONNACK && packet.body.starts_with(&RESUMED)) {
                *is_subscribed = true;
                return Ok(());
            }
            let message = packet.publish(Version::V5).filter(|message| {
                packet.kind() == kind::PUBLISH && message.payload.starts_with(&next.to_be_bytes())
            });
            let message = message.ok_or_else(|| unexpected(packet))?;
            packet::acknowledge(kind::PUBACK, message.id.to_be_bytes(), output);
            *next += 1;
            Ok(())
        })
    }
}
