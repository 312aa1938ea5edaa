//! A TCP socket with TLS, WebSocket, or WebSocket over TLS, driven directly by the caller.
//!
//! All decoding happens in the caller's buffer: ciphertext is read into its upper part, plaintext is written to its
//! start, and frames are decoded in place. No decoded data stays in a layer between two reads (rustls holds at most
//! part of a record). So the socket's readiness is the stream's readiness, and an idle connection holds no buffer of
//! ours (rustls keeps 4 KiB for the next record).
//!
//! A write accepts at most [`WRITE_BYTES_MAX`], and nothing while earlier bytes are unsent. This bounds the memory that
//! a layer uses for a slow reader.

use super::{
    short_read::ShortRead,
    websocket::{
        Control, Decoder,
        frame::{self, NORMAL_CLOSURE},
    },
};
use parking_lot::Mutex;
use rustls::ServerConnection;
use std::{
    io::{self, ErrorKind, IoSlice, Read, Write},
    task::{Context, Poll},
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
    tls: Option<Box<ServerConnection>>,
    websocket: Option<Decoder>,
    /// Frames not yet written to the socket. Used only without TLS.
    out: Vec<u8>,
    /// The stream has been closed with a TLS close_notify or a WebSocket Close frame.
    is_over: bool,
}

impl Layers {
    pub fn plain() -> Layers {
        Layers {
            tls: None,
            websocket: None,
            out: Vec::new(),
            is_over: false,
        }
    }

    pub fn tls(tls: ServerConnection) -> Layers {
        Layers {
            tls: Some(Box::new(tls)),
            ..Layers::plain()
        }
    }

    /// Decodes the raw bytes in `buffer[from..to]`. Returns the number of MQTT bytes, which are at the start of
    /// `buffer`.
    fn take_in(&mut self, buffer: &mut [u8], from: usize, to: usize) -> io::Result<usize> {
        let n = match &mut self.tls {
            Some(tls) => {
                let (n, is_over) = decrypt(tls, buffer, from, to)?;
                self.is_over |= is_over;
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
                self.push(&frame::close(error.status()));
                Err(io::Error::new(ErrorKind::InvalidData, error))
            }
        }
    }

    fn obey(&mut self, control: Control) {
        match control {
            // Ignore pings while output is pending, so a client that does not read cannot pile up pongs. RFC 6455
            // §5.5.3 allows answering only the latest ping.
            Control::Ping(_) if !self.is_flushed() => {}
            Control::Ping(payload) => self.push(&frame::pong(&payload)),
            Control::Close => self.say_closed(),
        }
    }

    /// Queues the closing message of each layer, once.
    fn say_closed(&mut self) {
        if std::mem::replace(&mut self.is_over, true) {
            return;
        }
        if self.websocket.is_some() {
            self.push(&frame::close(NORMAL_CLOSURE));
        }
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
        }
    }

    /// Queues bytes without adding WebSocket framing.
    fn push(&mut self, bytes: &[u8]) {
        match &mut self.tls {
            // rustls has no buffer limit here and accepts everything. `try_write` enforces the bound.
            Some(tls) => drop(tls.writer().write(bytes)),
            None => self.out.extend_from_slice(bytes),
        }
    }

    fn push_mqtt(&mut self, bytes: &[u8]) {
        if self.websocket.is_none() {
            return self.push(bytes);
        }
        let header = frame::binary_header(bytes.len());
        match &mut self.tls {
            // Write header and payload together, so that they share a TLS record.
            Some(tls) => {
                let parts = [IoSlice::new(header.as_slice()), IoSlice::new(bytes)];
                drop(tls.writer().write_vectored(&parts));
            }
            None => {
                self.out
                    .reserve_exact(header.as_slice().len() + bytes.len());
                self.out.extend_from_slice(header.as_slice());
                self.out.extend_from_slice(bytes);
            }
        }
    }

    fn is_flushed(&self) -> bool {
        self.out.is_empty() && self.tls.as_ref().is_none_or(|tls| !tls.wants_write())
    }

    fn flush(&mut self, socket: &TcpStream) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            return flush_tls(tls, socket);
        }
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

/// Writes the pending TLS data to the socket.
///
/// # Errors
/// `WouldBlock` if data remains. Any other error means that the socket failed.
pub(super) fn flush_tls(tls: &mut ServerConnection, socket: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        tls.write_tls(&mut Outlet(socket))?;
    }
    Ok(())
}

/// Adapts a socket to the `Write` trait for rustls.
struct Outlet<'s>(&'s TcpStream);

impl Write for Outlet<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decrypts `buffer[at..end]` to the start of `buffer`. The ciphertext must be preceded by [`RECORD_BYTES_MAX`] free
/// bytes: the plaintext never exceeds the consumed ciphertext plus one buffered record. Returns the length of the
/// plaintext, and whether the client has sent close_notify.
fn decrypt(
    tls: &mut ServerConnection,
    buffer: &mut [u8],
    mut at: usize,
    end: usize,
) -> io::Result<(usize, bool)> {
    let mut out = 0;
    let mut is_over = false;
    while at < end && !is_over {
        at += tls.read_tls(&mut &buffer[at..end])?;
        let state = tls
            .process_new_packets()
            .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        is_over = state.peer_has_closed();
        let mut left = state.plaintext_bytes_to_read();
        while left > 0 {
            let n = tls.reader().read(&mut buffer[out..at])?;
            out += n;
            left = left.saturating_sub(n.max(1));
        }
    }
    Ok((out, is_over))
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
        let n = bytes.len().min(WRITE_BYTES_MAX);
        if n == 0 {
            return Ok(0);
        }
        layers.push_mqtt(&bytes[..n]);
        match layers.flush(&self.socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(n),
        }
    }

    pub fn is_flushed(&self) -> bool {
        self.layers.lock().is_flushed()
    }

    pub fn say_closed(&self) {
        self.layers.lock().say_closed();
    }
}
