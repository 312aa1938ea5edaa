//! The transports below MQTT: TCP, Unix sockets, TLS, WebSocket, and WebSocket over TLS.
//!
//! A shard reads, writes and polls one type, whatever the transport. Plain sockets are separate variants, so they have
//! no overhead. TLS and WebSocket are layers over TCP (`layered`), driven by the connection's task, with no task or
//! buffer of their own. The engine has a thread for QUIC, which passes each stream on as a Unix socket.
//!
//! | module | concern |
//! | --- | --- |
//! | `layered` | a TCP socket with TLS, WebSocket, or both |
//! | [`tls`] | certificates, their reload, the handshake, the identity in a client's certificate |
//! | `websocket` | opening handshake and frames, pure |
//! | `short_read` | a read that also learns that no more bytes wait |
//! | `keepalive` | TCP keep-alive, which detects vanished clients |

mod keepalive;
mod layered;
mod short_read;
pub mod tls;
mod websocket;

use bytes::BufMut;
use layered::{Layered, Layers};
use raftmq_platform::{net::Socket, os};
use rustix::{io::Errno, net::send};
use short_read::ShortRead;
use std::{
    io::{self, ErrorKind, IoSlice},
    net::Shutdown,
    task::{Context, Poll},
    time::Duration,
};
use tokio::net::{TcpStream, UnixStream};

pub use websocket::upgrade;

/// A client's stream of MQTT bytes, in both directions.
pub enum Transport {
    /// Plain TCP.
    Tcp(TcpStream),
    /// A Unix socket, or a QUIC stream that arrives through one.
    Unix(UnixStream),
    /// TCP with TLS, WebSocket, or both.
    Layered(Box<Layered>),
    /// A connection in a simulation.
    Memory(Box<dyn Socket>),
}

/// Like [`Transport::limit_unsent`], for a Unix socket. Its reader is on this machine, so a quarter is enough.
pub fn limit_unsent_locally(socket: &UnixStream, bytes: u32) {
    // The kernel doubles the value.
    let _ = socket2::SockRef::from(socket).set_send_buffer_size(bytes as usize / 8);
}

/// A [`Transport`] on its way to another thread.
pub enum Detached {
    /// Plain TCP.
    Tcp(std::net::TcpStream),
    /// A Unix socket.
    Unix(std::os::unix::net::UnixStream),
    /// TCP, and the state of its layers.
    Layered(std::net::TcpStream, Box<Layers>),
    /// A transport that stays registered, because both threads use one runtime.
    Registered(Transport),
    /// A connection in a simulation.
    Memory(Box<dyn Socket>),
}

/// The size of the read buffer while waiting for CONNECT.
const CONNECT_READ_BYTES: usize = 1024;

impl Transport {
    /// TLS over a socket, after its handshake.
    pub fn tls(socket: TcpStream, shaken: tls::Shaken) -> Transport {
        Transport::Layered(Box::new(Layered::new(socket, Layers::tls(shaken))))
    }

    /// Adds WebSocket framing to the stream. `bytes` are the frames already received; their MQTT bytes are returned,
    /// too.
    ///
    /// # Errors
    /// The transport does not support WebSocket, or the client sent an invalid frame.
    pub fn into_websocket(self, bytes: Vec<u8>) -> io::Result<(Transport, Vec<u8>)> {
        let layered = match self {
            Transport::Tcp(socket) => Layered::new(socket, Layers::plain()),
            Transport::Layered(layered) => *layered,
            Transport::Unix(_) | Transport::Memory(_) => return Err(ErrorKind::Unsupported.into()),
        };
        let layered = layered.with_websocket();
        let bytes = layered.unframe(bytes)?;
        Ok((Transport::Layered(Box::new(layered)), bytes))
    }

    /// Polls for read readiness.
    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Transport::Tcp(socket) => socket.poll_read_ready(cx),
            Transport::Unix(socket) => socket.poll_read_ready(cx),
            Transport::Layered(layered) => layered.poll_read_ready(cx),
            Transport::Memory(socket) => socket.poll_readable(cx).map(Ok),
        }
    }

    /// Polls for write readiness.
    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Transport::Tcp(socket) => socket.poll_write_ready(cx),
            Transport::Unix(socket) => socket.poll_write_ready(cx),
            Transport::Layered(layered) => layered.socket().poll_write_ready(cx),
            Transport::Memory(socket) => socket.poll_writable(cx).map(Ok),
        }
    }

    /// Waits for [`poll_read_ready`](Self::poll_read_ready).
    pub async fn readable(&self) -> io::Result<()> {
        std::future::poll_fn(|cx| self.poll_read_ready(cx)).await
    }

    /// Waits for [`poll_write_ready`](Self::poll_write_ready).
    pub async fn writable(&self) -> io::Result<()> {
        std::future::poll_fn(|cx| self.poll_write_ready(cx)).await
    }

    /// Reads the available bytes. `buffer` must have at least [`read_room`](Self::read_room) bytes. A short read clears
    /// the readiness, which saves a system call that would only return `WouldBlock`.
    ///
    /// # Errors
    /// `WouldBlock` if no data is available. Otherwise the socket failed, or the client violated a layer's protocol.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Transport::Tcp(socket) => socket.read_and_clear(buffer),
            Transport::Unix(socket) => socket.read_and_clear(buffer),
            Transport::Layered(layered) => layered.try_read(buffer),
            Transport::Memory(socket) => socket.try_read(buffer),
        }
    }

    /// Like [`try_read`](Self::try_read), but appends up to `bytes_max`, for which `buffer` has the capacity. Returns
    /// `None` if the transport's layers need a buffer of their own.
    pub fn try_append(&self, buffer: &mut Vec<u8>, bytes_max: usize) -> Option<io::Result<usize>> {
        let mut space = buffer.limit(bytes_max);
        match self {
            Transport::Tcp(socket) => Some(socket.try_read_buf(&mut space)),
            Transport::Unix(socket) => Some(socket.try_read_buf(&mut space)),
            Transport::Layered(_) | Transport::Memory(_) => None,
        }
    }

    /// The minimum buffer size for [`try_read`](Self::try_read).
    pub fn read_room(&self) -> usize {
        match self {
            Transport::Tcp(_) | Transport::Unix(_) | Transport::Memory(_) => CONNECT_READ_BYTES,
            Transport::Layered(_) => layered::READ_ROOM_BYTES,
        }
    }

    /// Writes as many bytes as possible without blocking. A layer may still buffer accepted bytes: see
    /// [`is_flushed`](Self::is_flushed).
    ///
    /// # Errors
    /// `WouldBlock` if no bytes can be accepted now. Otherwise the socket failed.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            // The runtime's record of the socket would be a cache miss. It needs to hear only of a full socket.
            Transport::Tcp(socket) => match send(socket, bytes, os::SEND_FLAGS) {
                Err(Errno::AGAIN) => socket.try_write(bytes),
                sent => Ok(sent?),
            },
            Transport::Unix(socket) => socket.try_write(bytes),
            Transport::Layered(layered) => layered.try_write(bytes),
            Transport::Memory(socket) => socket.try_write(bytes),
        }
    }

    /// Writes as much of two buffers as a plain socket takes at once. Returns 0 after an error, and for layers, which
    /// copy all bytes anyway.
    pub fn write_in_place(&self, buffers: [&[u8]; 2]) -> usize {
        let buffers = buffers.map(IoSlice::new);
        let written = match self {
            Transport::Tcp(socket) => socket.try_write_vectored(&buffers),
            Transport::Unix(socket) => socket.try_write_vectored(&buffers),
            Transport::Layered(_) | Transport::Memory(_) => Ok(0),
        };
        written.unwrap_or(0)
    }

    /// Whether all accepted bytes have reached the socket. [`try_write`](Self::try_write) continues flushing, even with
    /// an empty slice.
    pub fn is_flushed(&self) -> bool {
        match self {
            Transport::Tcp(_) | Transport::Unix(_) | Transport::Memory(_) => true,
            Transport::Layered(layered) => layered.is_flushed(),
        }
    }

    /// Writes and flushes all of `bytes`.
    ///
    /// # Errors
    /// The socket failed.
    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() || !self.is_flushed() {
            self.writable().await?;
            match self.try_write(bytes) {
                Ok(n) => bytes = &bytes[n..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends each layer's closing message, and shuts down the write side.
    ///
    /// # Errors
    /// The socket failed and is unusable.
    pub async fn close_writing(&self) -> io::Result<()> {
        match self {
            Transport::Tcp(socket) => socket2::SockRef::from(socket).shutdown(Shutdown::Write),
            Transport::Memory(socket) => {
                socket.close_writing();
                Ok(())
            }
            Transport::Unix(socket) => socket2::SockRef::from(socket).shutdown(Shutdown::Write),
            Transport::Layered(layered) => {
                layered.say_closed();
                self.write_all(&[]).await?;
                socket2::SockRef::from(layered.socket()).shutdown(Shutdown::Write)
            }
        }
    }

    /// Sends each layer's closing message if the socket takes it at once. For a client that has closed its side.
    pub fn answer_close(&self) {
        if let Transport::Layered(layered) = self {
            layered.say_closed();
            let _ = layered.try_write(&[]);
        }
    }

    /// Whether the listener's present files refuse the certificate of the client. Only a change of the files causes a
    /// check, which uses up `time_left`. Without any, a later call has to do the work.
    pub fn is_revoked(&self, in_force: &tls::InForce, time_left: &mut Duration) -> bool {
        match self {
            Transport::Tcp(_) | Transport::Unix(_) | Transport::Memory(_) => false,
            Transport::Layered(layered) => layered.is_revoked(in_force, time_left),
        }
    }

    /// A name in the client's certificate. A QUIC connection has none here, because its TLS ends on another thread.
    pub fn certificate_name(&self, from: raftmq_config::CertificateName) -> tls::Named {
        match self {
            Transport::Layered(layered) => layered.certificate_name(from),
            _ => tls::Named::Nobody,
        }
    }

    /// Reads raw bytes from the socket without decoding them.
    ///
    /// # Errors
    /// As [`try_read`](Self::try_read).
    pub fn try_discard(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Transport::Layered(layered) => layered.socket().try_read(buffer),
            plain => plain.try_read(buffer),
        }
    }

    /// Waits until [`try_discard`](Self::try_discard) may find something.
    pub async fn discardable(&self) -> io::Result<()> {
        match self {
            Transport::Layered(layered) => layered.socket().readable().await,
            plain => plain.readable().await,
        }
    }

    /// The local address, or `None` for a Unix socket.
    pub fn local_addr(&self) -> Option<std::net::SocketAddr> {
        match self {
            Transport::Tcp(socket) => socket.local_addr().ok(),
            Transport::Unix(_) | Transport::Memory(_) => None,
            Transport::Layered(layered) => layered.socket().local_addr().ok(),
        }
    }

    /// Enables TCP keep-alive. The kernel probes the client after `silence`, and closes the connection after the same
    /// time again without an answer. Does nothing on a Unix socket.
    ///
    /// # Errors
    /// The socket failed.
    pub fn ask_after(&self, silence: Duration) -> io::Result<()> {
        match self {
            Transport::Tcp(socket) => keepalive::ask_after(socket, silence),
            Transport::Unix(_) | Transport::Memory(_) => Ok(()),
            Transport::Layered(layered) => keepalive::ask_after(layered.socket(), silence),
        }
    }

    /// Lets the kernel take only `bytes` that it cannot send yet. Bytes in flight are not limited, so throughput stays.
    pub fn limit_unsent(&self, bytes: u32) {
        let socket = match self {
            Transport::Tcp(socket) => socket,
            Transport::Unix(socket) => return limit_unsent_locally(socket, bytes),
            Transport::Memory(_) => return,
            Transport::Layered(layered) => layered.socket(),
        };
        // A socket that has failed also fails its next read.
        let _ = os::limit_unsent(socket, bytes);
    }

    /// Deregisters the socket from this thread's runtime.
    ///
    /// # Errors
    /// The socket failed.
    pub fn detach(self) -> io::Result<Detached> {
        Ok(match self {
            Transport::Tcp(socket) => Detached::Tcp(socket.into_std()?),
            Transport::Unix(socket) => Detached::Unix(socket.into_std()?),
            Transport::Memory(socket) => Detached::Memory(socket),
            Transport::Layered(layered) => {
                let (socket, layers) = layered.into_parts();
                Detached::Layered(socket.into_std()?, Box::new(layers))
            }
        })
    }
}

impl Detached {
    /// Registers the socket with the calling thread's runtime.
    ///
    /// # Errors
    /// The socket failed.
    pub fn attach(self) -> io::Result<Transport> {
        Ok(match self {
            Detached::Tcp(socket) => Transport::Tcp(TcpStream::from_std(socket)?),
            Detached::Unix(socket) => Transport::Unix(UnixStream::from_std(socket)?),
            Detached::Memory(socket) => Transport::Memory(socket),
            Detached::Registered(transport) => transport,
            Detached::Layered(socket, layers) => {
                let socket = TcpStream::from_std(socket)?;
                Transport::Layered(Box::new(Layered::new(socket, *layers)))
            }
        })
    }
}
