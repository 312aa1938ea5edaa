//! The connection of one client, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};

use super::files::SERVER_NAME;
use super::password;
use crate::Failure;
use crate::packet::{self, FIRST_ERROR, Packet, Version, kind};

/// The longest silence of a broker that owes an answer.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(120);
/// The Session Expiry Interval of persistent sessions: a year, which most brokers shorten.
pub(super) const EXPIRY_SECONDS: u32 = 365 * 86_400;
/// Clients of a broker on this machine come from 127.0.1.1 and the following addresses. Each has 28,232 ports.
const SOURCES: u64 = 250;

/// How clients reach the brokers.
#[derive(Debug, Clone)]
pub struct Dialer {
    /// Clients take these in turn.
    pub(super) brokers: Vec<SocketAddr>,
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) has_logins: bool,
    pub(super) is_persistent: bool,
}

/// The state of TLS, if the connection has TLS. A new one holds its ClientHello.
pub(super) type Tls = Option<Box<ClientConnection>>;

impl Dialer {
    /// For persistent sessions over TCP, without logins.
    #[must_use]
    pub fn plain(brokers: Vec<SocketAddr>) -> Self {
        Self {
            brokers,
            tls: None,
            has_logins: false,
            is_persistent: true,
        }
    }

    /// Whether the first broker answers the login of a user without a password entry with a refusal.
    ///
    /// # Errors
    /// When the broker does not answer.
    pub async fn refuses_strangers(&self) -> Result<bool, Failure> {
        let dialer = Self {
            has_logins: true,
            is_persistent: false,
            ..self.clone()
        };
        let mut client = dialer.send_connect(0, "stranger", dialer.hello()?).await?;
        let answer = client.receive().await?;
        Ok(matches!(answer, Received::Connack { reason, .. } if reason >= FIRST_ERROR))
    }

    pub(super) fn hello(&self) -> Result<Tls, Failure> {
        let Some(config) = &self.tls else {
            return Ok(None);
        };
        let mut tls = ClientConnection::new(config.clone(), SERVER_NAME.try_into()?)?;
        tls.set_buffer_limit(None);
        Ok(Some(Box::new(tls)))
    }

    /// Connects, and waits for CONNACK. `turn` selects the broker and the source address.
    pub(super) async fn connect(&self, turn: u64, id: &str, hello: Tls) -> Result<Client, Failure> {
        let mut client = self.send_connect(turn, id, hello).await?;
        match client.receive().await? {
            Received::Connack {
                reason: 0,
                has_session,
            } => Ok(Client {
                has_session,
                ..client
            }),
            Received::Connack { reason, .. } => Err(format!("CONNACK {reason:#04x}").into()),
            other => Err(format!("{other:?} in the place of CONNACK").into()),
        }
    }

    async fn send_connect(&self, turn: u64, id: &str, tls: Tls) -> Result<Client, Failure> {
        let broker = self.brokers[turn as usize % self.brokers.len()];
        let socket = match broker {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if broker.is_ipv4() && broker.ip().is_loopback() {
            let source = Ipv4Addr::new(127, 0, 1, (turn % SOURCES) as u8 + 1);
            socket.bind((source, 0).into())?;
        }
        socket.set_nodelay(true)?;
        let mut client = Client {
            socket: socket.connect(broker).await?,
            tls,
            received: Vec::new(),
            used_bytes: 0,
            has_session: false,
        };
        client.send(&self.connect_packet(id)).await?;
        Ok(client)
    }

    fn connect_packet(&self, id: &str) -> Vec<u8> {
        const CLEAN_START: u8 = 0x02;
        const NAME_AND_PASSWORD: u8 = 0xC0;
        const SESSION_EXPIRY: u8 = 0x11;
        let (clean, expiry_seconds) = match self.is_persistent {
            true => (0, EXPIRY_SECONDS),
            false => (CLEAN_START, 0),
        };
        let flags = clean
            | if self.has_logins {
                NAME_AND_PASSWORD
            } else {
                0
            };
        let mut body = Vec::new();
        packet::string(&mut body, b"MQTT");
        // No keep alive, and five bytes of properties.
        body.extend([5, flags, 0, 0, 5, SESSION_EXPIRY]);
        body.extend(expiry_seconds.to_be_bytes());
        packet::string(&mut body, id.as_bytes());
        if self.has_logins {
            packet::string(&mut body, id.as_bytes());
            packet::string(&mut body, password(id).as_bytes());
        }
        packet::packet(kind::CONNECT << 4, &body)
    }
}

/// A packet from the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Received {
    Connack {
        reason: u8,
        has_session: bool,
    },
    Suback,
    Puback,
    /// A PUBLISH, which has been acknowledged, with the first bytes of its payload.
    Message(Option<[u8; 8]>),
}

/// An open connection.
pub(super) struct Client {
    socket: TcpStream,
    tls: Tls,
    /// Bytes of MQTT, of which the first `used_bytes` have been handled.
    received: Vec<u8>,
    used_bytes: usize,
    /// Session Present of the CONNACK.
    pub(super) has_session: bool,
}

impl Client {
    /// Sends packets. During the handshake of TLS they wait for its end.
    pub(super) async fn send(&mut self, packets: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else {
            return self.socket.write_all(packets).await;
        };
        tls.writer().write_all(packets)?;
        let mut records = Vec::new();
        while tls.wants_write() {
            tls.write_tls(&mut records)?;
        }
        self.socket.write_all(&records).await
    }

    /// Subscribes with QoS 1.
    pub(super) async fn subscribe(&mut self, filters: &[String]) -> Result<(), Failure> {
        self.send(&packet::subscribe(Version::V5, 1, filters, 1))
            .await?;
        while self.receive().await? != Received::Suback {}
        Ok(())
    }

    /// Lets the broker close first, so that the port of this side is free at once.
    pub(super) async fn leave(mut self) -> io::Result<()> {
        self.send(&[kind::DISCONNECT << 4, 0]).await?;
        while self.fill().await.is_ok() {}
        Ok(())
    }

    /// Why the connection has ended, if it has.
    pub(super) fn end(&mut self) -> Option<String> {
        let error = loop {
            if let Err(error) = self.read_now() {
                break error;
            }
        };
        let last = Packet::split(&self.received[self.used_bytes..])
            .ok()
            .flatten();
        let told = last.and_then(|(packet, _)| decode(packet, &mut Vec::new()).err());
        (error.kind() != ErrorKind::WouldBlock).then(|| told.unwrap_or(error.into()).to_string())
    }

    /// The next packet. DISCONNECT is an error, and so is a refusal in SUBACK or PUBACK.
    pub(super) async fn receive(&mut self) -> Result<Received, Failure> {
        loop {
            let split = Packet::split(&self.received[self.used_bytes..]);
            let Some((packet, length)) = split.map_err(|_| "a malformed packet")? else {
                self.fill().await?;
                continue;
            };
            let mut answer = Vec::new();
            let received = decode(packet, &mut answer)?;
            self.used_bytes += length;
            if !answer.is_empty() {
                self.send(&answer).await?;
            }
            return Ok(received);
        }
    }

    /// Whether a whole packet waits in the buffer.
    pub(super) fn has_packet(&self) -> bool {
        matches!(
            Packet::split(&self.received[self.used_bytes..]),
            Ok(Some(_))
        )
    }

    async fn fill(&mut self) -> io::Result<()> {
        self.received.drain(..self.used_bytes);
        self.used_bytes = 0;
        loop {
            tokio::time::timeout(ANSWER_MAX, self.socket.readable()).await??;
            match self.read_now() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
                // TLS may have to answer.
                Ok(()) => return self.send(&[]).await,
            }
        }
    }

    fn read_now(&mut self) -> io::Result<()> {
        let mut buffer = [0; 16 << 10];
        let length = self.socket.try_read(&mut buffer)?;
        let mut bytes = &buffer[..length];
        if bytes.is_empty() {
            return Err(io::Error::other("the broker closed the connection"));
        }
        let Some(tls) = &mut self.tls else {
            self.received.extend_from_slice(bytes);
            return Ok(());
        };
        while !bytes.is_empty() && tls.read_tls(&mut bytes)? > 0 {
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let begin = self.received.len();
            self.received
                .resize(begin + state.plaintext_bytes_to_read(), 0);
            tls.reader().read_exact(&mut self.received[begin..])?;
        }
        Ok(())
    }
}

/// Appends the acknowledgement of a message to `answer`.
fn decode(packet: Packet<'_>, answer: &mut Vec<u8>) -> Result<Received, Failure> {
    let is_granted = |codes: &[u8]| codes.iter().all(|&code| code == 1);
    match (packet.kind(), packet.body) {
        (kind::CONNACK, &[flags, reason, ..]) => Ok(Received::Connack {
            reason,
            has_session: flags & 1 == 1,
        }),
        (kind::SUBACK, _) if packet.granted(Version::V5).is_some_and(is_granted) => {
            Ok(Received::Suback)
        }
        (kind::PUBACK, _) if packet.reason() < FIRST_ERROR => Ok(Received::Puback),
        (kind::PUBACK, _) => Err(format!("PUBACK {:#04x}", packet.reason()).into()),
        (kind::PUBLISH, _) => {
            let message = packet.publish(Version::V5).ok_or("a malformed PUBLISH")?;
            if message.qos > 0 {
                packet::acknowledge(kind::PUBACK, message.id.to_be_bytes(), answer);
            }
            Ok(Received::Message(message.payload.first_chunk().copied()))
        }
        (kind::DISCONNECT, &[reason, ..]) => Err(format!("DISCONNECT {reason:#04x}").into()),
        _ => Err(format!("the broker sent {packet:02x?}").into()),
    }
}
