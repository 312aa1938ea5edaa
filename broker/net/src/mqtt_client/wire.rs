//! Packet I/O for one connection: a read buffer, a write buffer and the keep alive. Reads and writes are cancel safe.

use super::Broken;
use bytes::{Buf, BytesMut};
use raftmq_mqtt::codec::{self, Disconnect, Packet, ReasonCode, Version, pingreq};
use std::{
    io,
    time::{Duration, Instant},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// Buffer space reserved for each read.
const READ_BYTES: usize = 16 << 10;
/// Timeout for sending DISCONNECT and closing.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(1);

/// A byte stream over any transport.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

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
    heard_at: Instant,
}

/// The write half.
pub struct Outgoing {
    stream: WriteHalf<Box<dyn Stream>>,
    bytes: BytesMut,
    is_flushed: bool,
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
                heard_at: now,
            },
            outgoing: Outgoing {
                stream: writing,
                bytes: BytesMut::new(),
                is_flushed: true,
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
        let wrong = |error: codec::DecodeError| Broken(format!("no MQTT: {error}"));
        while goes_on(to) {
            let bytes = &mut self.incoming.bytes;
            let found = codec::frame(bytes, self.incoming.packet_bytes_max).map_err(wrong)?;
            let Some(frame) = found else { return Ok(()) };
            let packet = codec::decode(self.version, &frame).map_err(wrong)?;
            read(to, &packet)?;
            let len = frame.total_len;
            bytes.advance(len);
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
            self.incoming.heard_at = now;
        }
        if now.saturating_duration_since(self.incoming.heard_at) > self.keep_alive * 3 / 2 {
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

    /// Sends DISCONNECT and closes. With `forgets`, the session ends too (MQTT 5).
    pub async fn goodbye(mut self, forgets: bool) {
        let disconnect = Disconnect {
            session_expiry_interval: forgets.then_some(0),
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
        let _ = tokio::time::timeout(GOODBYE_TIMEOUT, ending).await;
    }
}

impl Incoming {
    /// Waits for bytes.
    ///
    /// # Errors
    /// The connection is lost.
    pub async fn receive(&mut self) -> io::Result<()> {
        self.bytes.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.bytes).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => {
                self.heard_at = Instant::now();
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
        self.is_flushed = false;
        Ok(())
    }
}
