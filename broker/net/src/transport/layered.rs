//! A TCP socket with TLS, WebSocket, or WebSocket over TLS, driven directly by the caller.
//!
//! All decoding happens in the caller's buffer: ciphertext is read into its upper part, plaintext is written to its
//! start, and frames are decoded in place. No decoded data stays in a layer between two reads (TLS holds at most
//! part of a record). So the socket's readiness is the stream's readiness, and an idle connection holds no buffer.
//!
//! A write accepts at most [`WRITE_BYTES_MAX`], and nothing while earlier bytes are unsent. This bounds the memory that
//! a layer uses for a slow reader.

use super::{
    short_read::ShortRead,
    tls::{InForce, Named, Records, Shaken, Voucher, named},
    websocket::{
        Control, Decoder,
        frame::{self, NORMAL_CLOSURE},
    },
};
use parking_lot::Mutex;
use raftmq_config::CertificateName;
use raftmq_mqtt::codec;
use std::{
    io::{self, ErrorKind},
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::net::TcpStream;

/// Maximum plaintext of one TLS record, plus a margin (RFC 8446 §5.1: 2^14 bytes).
const RECORD_BYTES_MAX: usize = 20 * 1024;
/// Minimum size of a read buffer.
pub(super) const READ_ROOM_BYTES: usize = 32 * 1024;
/// Maximum number of bytes that one write accepts.
const WRITE_BYTES_MAX: usize = 32 * 1024;

/// A socket with its layers. Only its shard uses it, so the lock is never contended.
pub struct Layered {
    socket: TcpStream,
    layers: Mutex<Layers>,
}

/// The layers without their socket.
pub struct Layers {
    tls: Option<Box<Records>>,
    voucher: Option<Voucher>,
    websocket: Option<Decoder>,
    /// The bytes that the last outgoing frame still lacks. No control frame may be sent before them.
    frame_bytes_left: usize,
    /// The payload of the latest ping that arrived while output was pending.
    ping: Option<Box<[u8]>>,
    /// Records or frames not yet written to the socket.
    out: Vec<u8>,
    /// One side has sent a TLS close_notify or a WebSocket Close frame, so nothing more is read.
    is_over: bool,
    /// This side has, so nothing more is sent (RFC 6455 §5.5.1).
    has_said_closed: bool,
}

impl Layers {
    pub fn plain() -> Layers {
        Layers {
            tls: None,
            voucher: None,
            websocket: None,
            frame_bytes_left: 0,
            ping: None,
            out: Vec::new(),
            is_over: false,
            has_said_closed: false,
        }
    }

    pub fn tls(shaken: Shaken) -> Layers {
        Layers {
            tls: Some(shaken.tls),
            voucher: shaken.voucher,
            ..Layers::plain()
        }
    }

    /// Decodes the raw bytes in `buffer[from..to]`. Returns the number of MQTT bytes, which are at the start of
    /// `buffer`.
    fn take_in(&mut self, buffer: &mut [u8], from: usize, to: usize) -> io::Result<usize> {
        let n = match &mut self.tls {
            Some(tls) => {
                let n = tls.decrypt(buffer, from, to, &mut self.out)?;
                self.is_over |= tls.has_peer_closed();
                n
            }
            None => to,
        };
        self.unframe(&mut buffer[..n])
    }

    /// Removes the WebSocket framing from plaintext, in place.
    fn unframe(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let Some(websocket) = &mut self.websocket else {
            return Ok(bytes.len());
        };
        let mut controls = Vec::new();
        let decoded = websocket.decode(bytes, |control| controls.push(control));
        match decoded {
            Ok(n) => {
                controls.into_iter().for_each(|control| self.obey(control));
                Ok(n)
            }
            Err(error) => {
                self.say_closed(error.status());
                Err(io::Error::new(ErrorKind::InvalidData, error))
            }
        }
    }

    fn obey(&mut self, control: Control) {
        match control {
            // Keep only the latest ping while output is pending (RFC 6455 §5.5.3), so that a client that does not read
            // cannot pile up pongs.
            Control::Ping(payload) if !self.is_flushed() || self.frame_bytes_left > 0 => {
                self.ping = Some(payload.into())
            }
            Control::Ping(payload) => self.push(&frame::pong(&payload)),
            // The caller first answers the packets before this frame, and then closes.
            Control::Close => self.is_over = true,
        }
    }

    /// Queues the closing message of each layer, once.
    fn say_closed(&mut self, status: u16) {
        self.is_over = true;
        if std::mem::replace(&mut self.has_said_closed, true) {
            return;
        }
        self.answer_ping();
        if self.websocket.is_some() && self.frame_bytes_left == 0 {
            self.push(&frame::close(status));
        }
        if let Some(tls) = &mut self.tls {
            tls.close(&mut self.out);
        }
    }

    fn answer_ping(&mut self) {
        if let Some(payload) = self.ping.take_if(|_| self.frame_bytes_left == 0) {
            self.push(&frame::pong(&payload));
        }
    }

    /// Queues bytes without adding WebSocket framing.
    fn push(&mut self, bytes: &[u8]) {
        match &mut self.tls {
            Some(tls) => tls.encrypt(bytes, &mut self.out),
            None => self.out.extend_from_slice(bytes),
        }
    }

    /// Queues the start of `bytes`, and returns its length.
    fn push_mqtt(&mut self, bytes: &[u8]) -> usize {
        if self.has_said_closed {
            return bytes.len();
        }
        if self.websocket.is_none() {
            let taken = bytes.len().min(WRITE_BYTES_MAX);
            self.push(&bytes[..taken]);
            return taken;
        }
        let Some(tls) = &mut self.tls else {
            return append_frames(bytes, &mut self.frame_bytes_left, &mut self.out);
        };
        // The frames share their TLS records.
        let mut frames = Vec::new();
        let taken = append_frames(bytes, &mut self.frame_bytes_left, &mut frames);
        tls.encrypt(&frames, &mut self.out);
        taken
    }

    fn is_flushed(&self) -> bool {
        self.out.is_empty()
    }

    /// Writes the pending output, and then the pong that has waited for it.
    fn flush(&mut self, socket: &TcpStream) -> io::Result<()> {
        self.write_out(socket)?;
        if self.ping.is_none() {
            return Ok(());
        }
        self.answer_ping();
        self.write_out(socket)
    }

    fn write_out(&mut self, socket: &TcpStream) -> io::Result<()> {
        let mut sent = 0;
        let result = loop {
            if sent == self.out.len() {
                break Ok(());
            }
            match socket.try_write(&self.out[sent..]) {
                Ok(n) => sent += n,
                Err(error) => break Err(error),
            }
        };
        self.out.drain(..sent);
        if self.out.is_empty() {
            self.out = Vec::new();
        }
        result
    }
}

/// Appends one frame for each packet, up to [`WRITE_BYTES_MAX`], and returns the number of bytes taken. The frame of a
/// larger packet spans several calls, and `bytes_left` has its rest.
///
/// MQTT allows several packets in a frame. But Paho C then takes one, and waits for new bytes on its socket.
fn append_frames(packets: &[u8], bytes_left: &mut usize, out: &mut Vec<u8>) -> usize {
    // A header is never longer than its packet.
    out.reserve_exact((2 * packets.len()).min(WRITE_BYTES_MAX));
    let end = out.len() + WRITE_BYTES_MAX;
    let mut rest = packets;
    while !rest.is_empty() && out.len() < end {
        if *bytes_left == 0 {
            let length = codec::packet_len(rest, u32::MAX).ok().flatten();
            debug_assert!(length.is_some(), "callers write whole packets");
            let length = length.unwrap_or(rest.len());
            let header = frame::binary_header(length);
            // A write ends between two frames if it can, so that a pong finds a place.
            if rest.len() < packets.len() && out.len() + header.as_slice().len() + length > end {
                break;
            }
            out.extend_from_slice(header.as_slice());
            *bytes_left = length;
        }
        let (piece, later) = rest.split_at(rest.len().min(*bytes_left).min(end - out.len()));
        out.extend_from_slice(piece);
        *bytes_left -= piece.len();
        rest = later;
    }
    packets.len() - rest.len()
}

impl Layered {
    pub fn new(socket: TcpStream, layers: Layers) -> Layered {
        Layered {
            socket,
            layers: Mutex::new(layers),
        }
    }

    pub fn with_websocket(self) -> Layered {
        self.layers.lock().websocket = Some(Decoder::new());
        self
    }

    pub fn into_parts(self) -> (TcpStream, Layers) {
        (self.socket, self.layers.into_inner())
    }

    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The socket may never become readable again, but the caller has to read to see the end of the stream.
        if self.layers.lock().is_over {
            return Poll::Ready(Ok(()));
        }
        self.socket.poll_read_ready(cx)
    }

    /// As [`Transport::try_read`](super::Transport::try_read).
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        debug_assert!(buffer.len() >= READ_ROOM_BYTES);
        let mut layers = self.layers.lock();
        if layers.is_over {
            return Ok(0);
        }
        let from = layers.tls.as_ref().map_or(0, |_| RECORD_BYTES_MAX);
        let n = self.socket.read_and_clear(&mut buffer[from..])?;
        if n == 0 {
            return Ok(0);
        }
        let taken = layers.take_in(buffer, from, from + n);
        // Send alerts, tickets and pongs. If the socket is full, the next write sends the rest.
        match layers.flush(&self.socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
        match taken? {
            0 if !layers.is_over => Err(ErrorKind::WouldBlock.into()),
            n => Ok(n),
        }
    }

    /// Decodes the frames that arrived together with the opening handshake, and returns their MQTT bytes.
    pub fn unframe(&self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let n = self.layers.lock().unframe(&mut bytes)?;
        bytes.truncate(n);
        Ok(bytes)
    }

    /// As [`Transport::try_write`](super::Transport::try_write).
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut layers = self.layers.lock();
        layers.flush(&self.socket)?;
        if bytes.is_empty() {
            return Ok(0);
        }
        let n = layers.push_mqtt(bytes);
        match layers.flush(&self.socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(n),
        }
    }

    pub fn is_flushed(&self) -> bool {
        self.layers.lock().is_flushed()
    }

    pub fn say_closed(&self) {
        self.layers.lock().say_closed(NORMAL_CLOSURE);
    }

    /// As [`Transport::is_revoked`](super::Transport::is_revoked).
    pub fn is_revoked(&self, in_force: &InForce, time_left: &mut Duration) -> bool {
        let layers = &mut *self.layers.lock();
        let (Some(tls), Some(voucher)) = (&layers.tls, &mut layers.voucher) else {
            return false;
        };
        if in_force.has_issued(voucher) || time_left.is_zero() {
            return false;
        }
        let began = Instant::now();
        let is_admitted =
            in_force.renew(voucher, tls.state().peer_certificates().unwrap_or_default());
        *time_left = time_left.saturating_sub(began.elapsed());
        !is_admitted
    }

    /// See [`Transport::certificate_name`](super::Transport::certificate_name).
    pub fn certificate_name(&self, from: CertificateName) -> Named {
        let layers = self.layers.lock();
        named(
            layers
                .tls
                .as_ref()
                .and_then(|tls| tls.state().peer_certificates()),
            from,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PINGRESP: [u8; 2] = [0xD0, 0];

    fn websocket() -> Layers {
        Layers {
            websocket: Some(Decoder::new()),
            ..Layers::plain()
        }
    }

    fn framed(packet: &[u8]) -> Vec<u8> {
        [frame::binary_header(packet.len()).as_slice(), packet].concat()
    }

    #[test]
    fn each_packet_has_a_frame_and_the_frames_share_a_write() {
        let mut layers = websocket();
        assert_eq!(layers.push_mqtt(&PINGRESP.repeat(100)), 200);
        assert_eq!(layers.out, framed(&PINGRESP).repeat(100));
    }

    #[test]
    fn a_large_packet_has_one_frame_which_no_pong_interrupts() {
        let large = [&[0x30, 0x80, 0x80, 0x05][..], &vec![7; 5 << 14]].concat();
        let mut layers = websocket();
        let mut rest = &large[..];
        let mut written = Vec::new();
        while !rest.is_empty() {
            rest = &rest[layers.push_mqtt(rest)..];
            assert!(layers.out.len() <= WRITE_BYTES_MAX);
            let is_first = written.is_empty();
            written.append(&mut layers.out);
            if is_first {
                layers.obey(Control::Ping(b"p".to_vec()));
            }
            layers.answer_ping();
        }
        written.append(&mut layers.out);
        assert!(written == [framed(&large), frame::pong(b"p")].concat());
    }
}
