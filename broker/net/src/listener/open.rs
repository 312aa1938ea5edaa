//! Opens the listening sockets. Each shard has its own socket for each address (SO_REUSEPORT), so the kernel spreads
//! new connections over the shards without a lock. Unix sockets lack this option, so the shards share one. Outside
//! Linux they also share one TCP socket.

use raftmq_config::{ListenerConfig, TransportKind};
use raftmq_platform::os;
use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    os::unix::{fs::FileTypeExt, net::UnixListener, net::UnixStream},
    path::Path,
};
use tokio::net::TcpSocket;

/// Length of the kernel's accept queue.
const BACKLOG: u32 = 4096;

/// A listening socket of one shard.
pub enum ListenSocket {
    /// A TCP socket.
    Tcp(std::net::TcpListener),
    /// A Unix socket.
    Unix(UnixListener),
}

/// Opens one listener of an address that several shards share.
///
/// # Errors
/// The error of the operating system, such as an address in use.
pub fn listen(addr: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = socket_for(addr)?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    // Accepted sockets inherit TCP_NODELAY.
    socket.set_nodelay(true)?;
    socket.bind(addr)?;
    socket.listen(BACKLOG)?.into_std()
}

/// Opens the first listener of an address. Unlike [`listen`], it fails if another program uses the address.
///
/// # Errors
/// The error of the operating system, such as an address in use.
pub fn listen_alone(addr: SocketAddr) -> io::Result<std::net::TcpListener> {
    // Probe without SO_REUSEPORT, which would silently share the port with its current user.
    let probe = socket_for(addr)?;
    probe.set_reuseaddr(true)?;
    probe.bind(addr)?;
    let addr = probe.local_addr()?;
    drop(probe);
    listen(addr)
}

fn socket_for(addr: SocketAddr) -> io::Result<TcpSocket> {
    if addr.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }
}

/// Opens one listening socket per shard.
///
/// # Errors
/// As [`listen_alone`].
pub fn tcp(addr: SocketAddr, shards: usize) -> io::Result<Vec<ListenSocket>> {
    let first = listen_alone(addr)?;
    let mut listen_sockets = Vec::with_capacity(shards);
    for _ in 1..shards {
        listen_sockets.push(ListenSocket::Tcp(os::share_listener(&first, listen)?));
    }
    listen_sockets.insert(0, ListenSocket::Tcp(first));
    Ok(listen_sockets)
}

/// Opens a Unix socket, with one handle per shard. Replaces a stale socket file of a process that has exited.
///
/// # Errors
/// The error of the operating system, or another process listens on the socket.
pub fn unix(path: &Path, shards: usize) -> io::Result<Vec<ListenSocket>> {
    remove_leftover(path)?;
    let first = UnixListener::bind(path)?;
    first.set_nonblocking(true)?;
    let mut listen_sockets = Vec::with_capacity(shards);
    for _ in 1..shards {
        listen_sockets.push(ListenSocket::Unix(first.try_clone()?));
    }
    listen_sockets.push(ListenSocket::Unix(first));
    Ok(listen_sockets)
}

/// The open sockets of a configured listener.
pub enum Opened {
    /// One listening socket per shard.
    ListenSockets(Vec<ListenSocket>),
    /// One UDP socket.
    Quic(std::net::UdpSocket),
}

/// Opens the sockets of a listener for all shards.
///
/// # Errors
/// As [`tcp`] and [`unix`].
pub fn any(listener: &ListenerConfig, shards: usize) -> io::Result<Opened> {
    let addr = listener.addr.ok_or(ErrorKind::AddrNotAvailable);
    let path = listener
        .socket
        .as_deref()
        .ok_or(ErrorKind::AddrNotAvailable);
    Ok(match listener.transport {
        TransportKind::Unix => Opened::ListenSockets(unix(path?, shards)?),
        TransportKind::Quic => Opened::Quic(std::net::UdpSocket::bind(addr?)?),
        TransportKind::Tcp
        | TransportKind::Tls
        | TransportKind::WebSocket
        | TransportKind::SecureWebSocket => Opened::ListenSockets(tcp(addr?, shards)?),
    })
}

/// The address of the first socket, if it is a TCP socket.
pub fn address_of(listen_sockets: &[ListenSocket]) -> Option<SocketAddr> {
    match listen_sockets.first() {
        Some(ListenSocket::Tcp(listener)) => listener.local_addr().ok(),
        _ => None,
    }
}

fn remove_leftover(path: &Path) -> io::Result<()> {
    let is_socket =
        std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if !is_socket {
        return Ok(());
    }
    match UnixStream::connect(path) {
        Ok(_) => Err(ErrorKind::AddrInUse.into()),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => std::fs::remove_file(path),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_unix_socket_is_replaced_and_one_in_use_is_not() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("mqtt.sock");
        let listen_sockets = unix(&path, 3).expect("opened");
        assert_eq!(listen_sockets.len(), 3);
        let again = unix(&path, 1).map(|listen_sockets| listen_sockets.len());
        assert_eq!(
            again.map_err(|error| error.kind()),
            Err(ErrorKind::AddrInUse)
        );
        drop(listen_sockets);
        assert_eq!(unix(&path, 1).expect("replaced").len(), 1);
    }

    #[tokio::test]
    async fn accepted_sockets_have_tcp_nodelay() -> io::Result<()> {
        let listener = listen(([127, 0, 0, 1], 0).into())?;
        listener.set_nonblocking(false)?;
        let _client = std::net::TcpStream::connect(listener.local_addr()?)?;
        assert!(listener.accept()?.0.nodelay()?);
        Ok(())
    }

    #[test]
    fn a_file_that_is_not_a_socket_is_left_alone() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        assert!(unix(file.path(), 1).is_err());
        assert!(file.path().exists());
    }
}
