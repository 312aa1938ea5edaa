//! Packet I/O for one connection: a read buffer, a write buffer and the keep alive. Reads and writes are cancel safe.

use super::Broken;
use bytes::{Buf, BytesMut};
use raftmq_mqtt::codec::{self, Disconnect, Packet, PacketId, QoS, ReasonCode, Version, pingreq};
use std::{
    io,
    time::{Duration, Instant},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// Buffer space reserved for each read.
const READ_BYTES: usize = 16 << 10;
/// A packet of this size takes seconds on a slow line.
const LARGE_BYTES: usize = 4 << 10;
/// Timeout for sending DISCONNECT and closing.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A byte stream over any transport.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// When the session ends after DISCONNECT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SessionEnd {
    /// With the connection. It needs MQTT 5.
    Now,
    /// After its expiry interval.
    AtExpiry,
}

/// One connection.
pub struct Wire {
    /// The packets from the broker.
    pub incoming: Incoming,
    /// The packets for the broker.
    pub outgoing: Outgoing,
    version: Version,
    /// Zero: off.
    keep_alive: Duration,
    asked_at: Instant,
}

/// The read half.
pub struct Incoming {
    stream: ReadHalf<Box<dyn Stream>>,
    bytes: BytesMut,
    packet_bytes_max: u32,
    received_at: Instant,
    /// Whether a read has continued a packet.
    has_moved: bool,
    skips_unreadable: bool,
    /// A PUBLISH that was skipped. No further packet is read until the caller has taken it.
    unreadable: Option<Unreadable>,
    /// The bytes of that packet that are still to be discarded.
    skipped_bytes: usize,
}

/// The header of a PUBLISH that is too large or malformed.
#[derive(Debug)]
pub struct Unreadable {
    /// The topic name, with invalid bytes replaced.
    pub topic: String,
    /// The QoS.
    pub qos: QoS,
    /// `None` with QoS 0.
    pub packet_id: Option<PacketId>,
    /// The size of the whole packet.
    pub bytes: usize,
}

impl Unreadable {
    /// Reads the beginning of a PUBLISH. `None`: more bytes are needed.
    fn read(frame: &codec::Frame<'_>, qos: QoS) -> Option<Unreadable> {
        let (length, rest) = frame.body.split_first_chunk::<2>()?;
        let (topic, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        Some(Unreadable {
            topic: String::from_utf8_lossy(topic).into_owned(),
            qos,
            packet_id: match qos {
                QoS::AtMostOnce => None,
                _ => PacketId::new(u16::from_be_bytes(*rest.first_chunk::<2>()?)),
            },
            bytes: frame.total_len,
        })
    }
}

/// The write half.
pub struct Outgoing {
    stream: WriteHalf<Box<dyn Stream>>,
    bytes: BytesMut,
    is_flushed: bool,
    /// Whether the socket has taken a part of the waiting bytes.
    has_moved: bool,
}

impl Wire {
    /// `packet_bytes_max`: larger packets are not read.
    pub fn new(stream: Box<dyn Stream>, version: Version, packet_bytes_max: u32) -> Wire {
        let (reading, writing) = tokio::io::split(stream);
        let now = Instant::now();
        Wire {
            incoming: Incoming {
                stream: reading,
                bytes: BytesMut::new(),
                packet_bytes_max,
                received_at: now,
                has_moved: false,
                skips_unreadable: false,
                unreadable: None,
                skipped_bytes: 0,
            },
            outgoing: Outgoing {
                stream: writing,
                bytes: BytesMut::new(),
                is_flushed: true,
                has_moved: false,
            },
            version,
            keep_alive: Duration::ZERO,
            asked_at: now,
        }
    }

    /// The protocol version of the connection.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Sets the keep-alive interval; 0 turns it off.
    pub fn set_keep_alive(&mut self, seconds: u16) {
        self.keep_alive = Duration::from_secs(seconds.into());
    }

    /// For how long the peer has been silent.
    pub fn silence(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.incoming.received_at)
    }

    /// Whether a transfer that is larger than the socket's buffer has advanced since the last call, in either direction. An
    /// answer can wait behind it.
    pub fn take_progress(&mut self) -> bool {
        std::mem::take(&mut self.incoming.has_moved) | std::mem::take(&mut self.outgoing.has_moved)
    }

    /// Makes [`packets`](Self::packets) stop at an unreadable PUBLISH instead of failing.
    pub fn skip_unreadable_messages(&mut self) {
        self.incoming.skips_unreadable = true;
    }

    /// Takes the PUBLISH at which [`packets`](Self::packets) has stopped.
    pub fn take_unreadable(&mut self) -> Option<Unreadable> {
        self.incoming.unreadable.take()
    }

    /// Passes the buffered packets to `read` in order, while `goes_on` returns true.
    ///
    /// # Errors
    /// A packet is malformed, or `read` fails.
    pub fn packets<T>(
        &mut self,
        to: &mut T,
        goes_on: impl Fn(&T) -> bool,
        mut read: impl FnMut(&mut T, &Packet<'_>) -> Result<(), Broken>,
    ) -> Result<(), Broken> {
        let incoming = &mut self.incoming;
        while goes_on(to) && incoming.unreadable.is_none() {
            let skipped = incoming.skipped_bytes.min(incoming.bytes.len());
            incoming.bytes.advance(skipped);
            incoming.skipped_bytes -= skipped;
            let frame = match codec::frame(&incoming.bytes, incoming.packet_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(error) => return incoming.skip(&error),
            };
            let len = frame.total_len;
            match codec::decode(self.version, &frame) {
                Ok(packet) => read(to, &packet)?,
                Err(error) => return incoming.skip(&error),
            }
            incoming.bytes.advance(len);
        }
        Ok(())
    }

    /// Sends PINGREQ when it is due. `is_read` is false while reading is paused, which suspends the timeout.
    ///
    /// # Errors
    /// The peer has been silent for 1.5 times the keep alive.
    pub fn tick(&mut self, now: Instant, is_read: bool) -> Result<(), Broken> {
        if self.keep_alive.is_zero() {
            return Ok(());
        }
        if !is_read {
            self.incoming.received_at = now;
        }
        if now.saturating_duration_since(self.incoming.received_at) > self.keep_alive * 3 / 2 {
            return Err(Broken("it does not answer within the keep alive".into()));
        }
        if now.saturating_duration_since(self.asked_at) >= self.keep_alive / 2 {
            self.asked_at = now;
            let mut ping = Vec::new();
            pingreq(&mut ping);
            self.outgoing.put(&mut ping);
        }
        Ok(())
    }

    /// Sends DISCONNECT and closes.
    pub async fn disconnect(mut self, session: SessionEnd) {
        let disconnect = Disconnect {
            session_expiry_interval: (session == SessionEnd::Now).then_some(0),
            ..Disconnect::new(ReasonCode::Success)
        };
        let mut bytes = Vec::new();
        if disconnect
            .encode(self.version, u32::MAX, &mut bytes)
            .is_ok()
        {
            self.outgoing.put(&mut bytes);
        }
        let ending = async {
            while self.outgoing.has_more() {
                self.outgoing.send().await?;
            }
            self.outgoing.stream.shutdown().await
        };
        let _ = tokio::time::timeout(DISCONNECT_TIMEOUT, ending).await;
    }
}

impl Incoming {
    /// Begins to skip the first packet, which has this error, if it is a PUBLISH with a readable header.
    fn skip(&mut self, error: &codec::DecodeError) -> Result<(), Broken> {
        const PUBLISH: u8 = 3;
        let wrong = || Broken(format!("no MQTT: {error}"));
        let frame = codec::begun(&self.bytes);
        let frame = frame.filter(|frame| self.skips_unreadable && frame.first_byte >> 4 == PUBLISH);
        let frame = frame.ok_or_else(wrong)?;
        let qos = QoS::from_number((frame.first_byte >> 1) & 3).ok_or_else(wrong)?;
        self.unreadable = Unreadable::read(&frame, qos);
        match self.unreadable {
            Some(_) => self.skipped_bytes = frame.total_len,
            None if self.bytes.len() >= frame.total_len => return Err(wrong()),
            None => {}
        }
        Ok(())
    }

    /// Waits for bytes.
    ///
    /// # Errors
    /// The connection is lost.
    pub async fn receive(&mut self) -> io::Result<()> {
        let is_amid_large_packet = self.bytes.len() >= LARGE_BYTES || self.skipped_bytes > 0;
        self.bytes.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.bytes).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => {
                self.received_at = Instant::now();
                self.has_moved |= is_amid_large_packet;
                Ok(())
            }
        }
    }
}

impl Outgoing {
    /// Moves `bytes` into the write buffer.
    pub fn put(&mut self, bytes: &mut Vec<u8>) {
        self.bytes.extend_from_slice(bytes);
        bytes.clear();
    }

    /// The bytes that wait to be written.
    pub fn unsent_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether bytes wait to be written or flushed.
    pub fn has_more(&self) -> bool {
        !self.bytes.is_empty() || !self.is_flushed
    }

    /// Writes part of the buffer, or flushes the stream if the buffer is empty.
    ///
    /// # Errors
    /// The connection is lost.
    pub async fn send(&mut self) -> io::Result<()> {
        if self.bytes.is_empty() {
            self.stream.flush().await?;
            self.is_flushed = true;
            return Ok(());
        }
        let sent = self.stream.write(&self.bytes).await?;
        if sent == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.bytes.advance(sent);
        self.has_moved |= !self.bytes.is_empty();
        self.is_flushed = false;
        Ok(())
    }
}
