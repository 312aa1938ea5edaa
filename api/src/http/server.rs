//! The HTTP/1.1 server: bounded connections and handshakes, request timeouts, graceful stop.

use std::future::Future;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use raftmq_api_types::Code;
use raftmq_mqtt::budget::Part;
use raftmq_tls::Tls;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_rustls::server::TlsStream;

use super::connection::{self, Accepted};
use super::foreign_pages::Port;
use super::locality::Hops;
use super::places::Places;
use super::priority::Priority;
use super::proxy_header;
use crate::error::ApiError;
use crate::{api::Api, config::ApiConfig};

/// Wait after an accept that failed for want of file descriptors or memory.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How often a server with many connections checks whether the node's clients need their file descriptors.
const SURPLUS_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum connections accepted from a listener before it is closed. Exceeds the size of the system's accept queue.
const LAST_CONNECTIONS_MAX: usize = 8_192;
/// TLS handshakes at a time: each costs a signature.
const HANDSHAKES_MAX: usize = 64;
/// The unsent bytes that a socket takes. The kernel would take megabytes of an unread answer, which the budget does not
/// see, but a control group counts.
const UNSENT_BYTES_MAX: u32 = 16 << 10;

/// Answer to a request that is not encrypted.
const PLAIN_REFUSED: &str = concat!(
    "HTTP/1.1 400 Bad Request\r\n",
    "content-type: application/json; charset=utf-8\r\n",
    "connection: close\r\n\r\n",
    r#"{"code":"refused","message":"This port speaks TLS: ask with https://."}"#,
    "\n"
);

/// See [`serve`](crate::serve).
pub(crate) async fn serve(
    mut listener: TcpListener,
    mut later: mpsc::Receiver<TcpListener>,
    tls: Option<Arc<Tls>>,
    config: Arc<ApiConfig>,
    router: Router,
    queries: Handle,
    shutdown: impl Future<Output = ()>,
) {
    let limit = u32::try_from(config.max_connections.clamp(1, 1_000_000)).unwrap_or(u32::MAX);
    let places = Places::new(limit, config.budget.of(Part::Http));
    let (stop, stopped) = watch::channel(false);
    let server = Arc::new(Server {
        handshakes: Semaphore::new(HANDSHAKES_MAX),
        tls,
        router,
        config: config.clone(),
    });
    let start = |(stream, from): (TcpStream, SocketAddr),
                 port: Port,
                 room: Option<OwnedSemaphorePermit>| {
        let (server, mut stopped) = (server.clone(), stopped.clone());
        let place = places.clone().enter(from);
        let queries = queries.clone();
        tokio::spawn(async move {
            let place = tokio::select! {
                biased;
                place = place => place,
                _ = stopped.wait_for(|stopped| *stopped) => return,
            };
            drop(room);
            let priority = Priority::normal();
            let called = stream.local_addr().map(|own| own.ip());
            let hops = Hops {
                peer: from.ip(),
                called: called.unwrap_or(Ipv4Addr::LOCALHOST.into()),
                proxied: None,
            };
            let accepted = Accepted {
                from,
                hops,
                port,
                place,
                priority: priority.clone(),
            };
            let connection = async move { server.run(stream, accepted, stopped).await };
            priority.run(connection, queries).await;
        });
    };
    let mut shutdown = pin!(shutdown);
    let mut port = server.port(&listener);
    loop {
        let borrows_descriptors = places.borrows_descriptors();
        let next_connection = async {
            places.shrink_to(|| config.sockets_max()).await;
            let room = places.room_to_wait().await;
            (accept(&listener).await, room)
        };
        let next = tokio::select! {
            () = &mut shutdown => break,
            Some(next) = later.recv() => next,
            () = tokio::time::sleep(SURPLUS_INTERVAL), if borrows_descriptors => continue,
            (accepted, room) = next_connection => {
                start(accepted, port, room);
                continue;
            }
        };
        tracing::info!(address = ?next.local_addr().ok(), "the HTTP API has moved");
        for accepted in close(std::mem::replace(&mut listener, next)) {
            start(accepted, port, None);
        }
        port = server.port(&listener);
    }
    drop(listener);
    let _ = stop.send(true);
    let _ = tokio::time::timeout(config.drain_timeout, places.emptied()).await;
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(%error, "HTTP: accept failed");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// Closes a listener and returns the connections in its accept queue, which would otherwise be reset.
fn close(listener: TcpListener) -> Vec<(TcpStream, SocketAddr)> {
    let mut waiting = Vec::new();
    // Ask the operating system directly: tokio's readiness state may not include the latest connection.
    let Ok(listener) = listener.into_std() else {
        return waiting;
    };
    while waiting.len() < LAST_CONNECTIONS_MAX {
        let accepted = listener.accept().and_then(|(stream, from)| {
            stream.set_nonblocking(true)?;
            Ok((TcpStream::from_std(stream)?, from))
        });
        match accepted {
            Ok(accepted) => waiting.push(accepted),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            // The client has already disconnected.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "HTTP: connections that waited at the old address are lost");
                break;
            }
        }
    }
    waiting
}

/// State shared by all connections.
struct Server {
    handshakes: Semaphore,
    tls: Option<Arc<Tls>>,
    router: Router,
    /// The configuration at startup. The settings that connections use never change.
    config: Arc<ApiConfig>,
}

impl Server {
    fn port(&self, listener: &TcpListener) -> Port {
        match listener.local_addr() {
            _ if self.tls.is_some() => Port::Encrypted,
            Ok(address) if address.ip().is_loopback() => Port::Loopback,
            _ => Port::Network,
        }
    }

    async fn run(
        &self,
        mut stream: TcpStream,
        mut accepted: Accepted,
        stopped: watch::Receiver<bool>,
    ) {
        let _ = stream.set_nodelay(true);
        let _ = raftmq_platform::os::limit_unsent(&stream, UNSENT_BYTES_MAX);
        let router = self.router.clone();
        let config = &*self.config;
        let place = accepted.place.clone();
        let from = accepted.from;
        // A proxy may pass on any host name.
        accepted.port = match accepted.port {
            Port::Loopback if config.trusts_proxy(from.ip()) => Port::Network,
            port => port,
        };
        let serving = async {
            let Some(from) = self.client(&mut stream, from, stopped.clone()).await else {
                return;
            };
            if from != accepted.from {
                accepted.hops.proxied = Some(from.ip());
                accepted.from = from;
            }
            match &self.tls {
                None => connection::run(stream, accepted, router, config, stopped).await,
                Some(tls) => {
                    let encrypted = self.handshake(tls, stream, from, stopped.clone()).await;
                    if let Some(stream) = encrypted {
                        connection::run(stream, accepted, router, config, stopped).await;
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = place.needed() => {}
            () = serving => {}
        }
    }

    /// The client's address, which a trusted proxy may name in a PROXY header; `None` if that is invalid or late.
    async fn client(
        &self,
        stream: &mut TcpStream,
        from: SocketAddr,
        mut stopped: watch::Receiver<bool>,
    ) -> Option<SocketAddr> {
        if !self.config.trusts_proxy(from.ip()) {
            return Some(from);
        }
        let taken = tokio::select! {
            biased;
            taken = tokio::time::timeout(self.config.header_timeout, proxy_header::take(stream)) => taken.ok()?,
            _ = stopped.wait_for(|stopped| *stopped) => return None,
        };
        let named =
            taken.inspect_err(|error| tracing::debug!(%from, %error, "HTTP: PROXY header refused"));
        Some(named.ok()?.unwrap_or(from))
    }

    /// Runs the TLS handshake; `None` if it fails or times out. The timeout includes the wait for a permit.
    async fn handshake(
        &self,
        tls: &Tls,
        stream: TcpStream,
        from: SocketAddr,
        mut stopped: watch::Receiver<bool>,
    ) -> Option<TlsStream<TcpStream>> {
        let handshake = async {
            // Idle sockets must not hold a handshake permit.
            if !speaks_tls(&stream).await? {
                return Err(refuse_plain(stream).await);
            }
            let _turn = self.handshakes.acquire().await;
            tls.acceptor().accept(stream).await
        };
        let ended = tokio::select! {
            ended = tokio::time::timeout(self.config.handshake_timeout, handshake) => ended,
            _ = stopped.wait_for(|stopped| *stopped) => return None,
        };
        match ended {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(error)) => tracing::debug!(%from, %error, "HTTP: TLS handshake failed"),
            Err(_) => tracing::debug!(%from, "HTTP: TLS handshake took too long"),
        }
        None
    }
}

/// Waits for the first byte: a handshake begins with 22 (RFC 8446 §5.1), a request with a letter.
async fn speaks_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(!first[0].is_ascii_uppercase())
}

async fn refuse_plain(mut stream: TcpStream) -> io::Error {
    let told = stream.write_all(PLAIN_REFUSED.as_bytes()).await;
    let _ = stream.shutdown().await;
    told.err()
        .unwrap_or_else(|| io::Error::other("a request without TLS"))
}

/// Bounds the time of a whole request, so that none is held for ever.
pub(crate) async fn limit_time(State(api): State<Api>, request: Request, next: Next) -> Response {
    let limit = api.config().request_timeout + api.config().peer_timeout;
    match tokio::time::timeout(limit, next.run(request)).await {
        Ok(response) => response,
        Err(_) => ApiError::new(
            Code::AnswerTimeout,
            "The answer took too long. The request may still have been carried out.",
        )
        .into_response(),
    }
}
