//! A listening socket that hands out its connections in batches while many clients connect at once.
//!
//! A single connection wakes its shard up to four times, and pays for a large part of a commit. So during a burst the
//! acceptor rests whenever the kernel's queue is empty. The connections that arrive meanwhile share their wake-ups and
//! their log entry, and their CONNECT packets are already there.

use crate::{
    node::{fatal, metrics::gauges::Gauges},
    scheduler,
};
use futures::FutureExt;
use raftmq_net::{
    client_address::canonical,
    listener::{
        open::ListenSocket,
        ports::{Ports, Replacements},
    },
    transport::Transport,
};
use raftmq_telemetry::counters::Stat;
use std::{io, net::SocketAddr, os::fd::AsFd, time::Duration};
use tokio::{
    net::{TcpListener, UnixListener},
    task::coop,
};

/// With this many clients between accept and CONNACK, the node is in a burst.
pub(crate) const HANDSHAKES_OF_BURST: u64 = 16;
/// The delay that a burst can add to a connection.
const REST: Duration = Duration::from_millis(3);

/// The address that access rules and bans see for a client of a Unix socket.
const LOCALHOST: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

/// An [`Acceptor`] that closes and opens with the node's [`Ports`].
pub(crate) struct ClosableAcceptor {
    open: Option<Acceptor>,
    replacements: Replacements,
}

impl ClosableAcceptor {
    pub fn new(listen_socket: ListenSocket, ports: &Ports) -> io::Result<ClosableAcceptor> {
        Ok(ClosableAcceptor {
            replacements: ports.register(&listen_socket)?,
            open: Some(Acceptor::new(listen_socket)?),
        })
    }

    /// Waits for a connection, also while the port is closed.
    pub async fn next(&mut self, gauges: &Gauges) -> io::Result<(Transport, SocketAddr)> {
        loop {
            let accepting = async {
                match &mut self.open {
                    Some(acceptor) => acceptor.next(gauges).await,
                    None => std::future::pending().await,
                }
            };
            let replacement = tokio::select! {
                biased;
                Some(replacement) = self.replacements.recv() => replacement,
                accepted = accepting => return accepted,
            };
            match replacement.map(Acceptor::new).transpose() {
                Ok(open) => self.open = open,
                Err(error) => fatal::end(&format!(
                    "a reopened port cannot accept connections: {error}"
                )),
            }
        }
    }
}

/// See the module's documentation.
enum Acceptor {
    Tcp(TcpListener),
    /// Not registered with the runtime, so new connections do not wake the thread.
    RestingTcp(std::net::TcpListener),
    Unix(UnixListener),
}

impl Acceptor {
    pub fn new(listen_socket: ListenSocket) -> io::Result<Acceptor> {
        Ok(match listen_socket {
            ListenSocket::Tcp(listener) => Acceptor::Tcp(TcpListener::from_std(listener)?),
            ListenSocket::Unix(listener) => Acceptor::Unix(UnixListener::from_std(listener)?),
        })
    }

    /// Waits for a connection. The acceptor stays usable after an error.
    pub async fn next(&mut self, gauges: &Gauges) -> io::Result<(Transport, SocketAddr)> {
        if let Some(accepted) = self.accept().now_or_never() {
            return accepted;
        }
        // A task without budget gets no connection from tokio, even if some are queued.
        if coop::has_budget_remaining() {
            // New handshakes count once their tasks have run.
            scheduler::yield_now().await;
            if gauges.get(Stat::Handshakings) >= HANDSHAKES_OF_BURST {
                self.rest().await;
            }
        }
        self.accept().await
    }

    async fn rest(&mut self) {
        if let Acceptor::Tcp(listener) = self
            && let Ok(copy) = listener.as_fd().try_clone_to_owned()
        {
            *self = Acceptor::RestingTcp(copy.into());
            tokio::time::sleep(REST).await;
        }
    }

    async fn accept(&mut self) -> io::Result<(Transport, SocketAddr)> {
        loop {
            match self {
                Acceptor::Tcp(listener) => {
                    let (socket, peer) = listener.accept().await?;
                    return Ok((Transport::Tcp(socket), canonical(peer)));
                }
                // A failed registration closes its handle, so it gets a copy.
                Acceptor::RestingTcp(listener) => {
                    *self = Acceptor::Tcp(TcpListener::from_std(listener.try_clone()?)?);
                }
                Acceptor::Unix(listener) => {
                    let (socket, _) = listener.accept().await?;
                    return Ok((Transport::Unix(socket), LOCALHOST));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An acceptor that has found its queue empty while this many handshakes were open.
    async fn with_empty_queue(handshakes: u64) -> io::Result<(Acceptor, SocketAddr, Gauges)> {
        let listener = raftmq_net::listener::open::listen(LOCALHOST)?;
        let address = listener.local_addr()?;
        let mut acceptor = Acceptor::new(ListenSocket::Tcp(listener))?;
        let gauges = Gauges::default();
        gauges.set(Stat::Handshakings, handshakes);
        {
            let mut next = std::pin::pin!(acceptor.next(&gauges));
            for _ in 0..2 {
                assert!(futures::poll!(&mut next).is_pending());
            }
        }
        Ok((acceptor, address, gauges))
    }

    #[tokio::test]
    async fn a_few_clients_are_not_delayed() -> io::Result<()> {
        let (acceptor, ..) = with_empty_queue(HANDSHAKES_OF_BURST - 1).await?;
        assert!(matches!(acceptor, Acceptor::Tcp(_)));
        Ok(())
    }

    #[tokio::test]
    async fn connections_that_arrive_during_a_rest_are_accepted() -> io::Result<()> {
        let (mut acceptor, address, gauges) = with_empty_queue(HANDSHAKES_OF_BURST).await?;
        assert!(matches!(acceptor, Acceptor::RestingTcp(_)));
        for client in [(); 3].map(|()| std::net::TcpStream::connect(address)) {
            assert_eq!(acceptor.next(&gauges).await?.1, client?.local_addr()?);
        }
        Ok(())
    }
}
