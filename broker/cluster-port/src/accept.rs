//! Accepts connections, and passes each to the gRPC server, or on as a raw stream. With TLS, the handshake comes first.

use super::{
    HANDSHAKE_TIMEOUT,
    connection::Connection,
    credentials::Credentials,
    link_stream::{LINK_PREFACE, LINK_PROTOCOL, LinkStream},
};
use raftmq_platform::descriptors::Holder;
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    collections::VecDeque,
    io::{self, ErrorKind},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};

/// Limit on unfinished handshakes. A new connection displaces the oldest, so that idle strangers lock no node out.
pub(super) const HANDSHAKES_MAX: usize = 128;
/// The limit on a node that is short of file descriptors. A restarted peer opens about half as many connections at once.
const HANDSHAKES_ALWAYS: usize = 16;
/// The first byte of a TLS handshake (RFC 8446 §5.1). HTTP/2 begins with `P`.
const HANDSHAKE_RECORD: u8 = 22;
/// Pause after a failed accept, which usually means that the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Runs until the future is dropped.
pub(super) async fn run(
    listener: TcpListener,
    tls: Option<Arc<Credentials>>,
    admitted: mpsc::Sender<io::Result<Connection>>,
    links: impl Fn(LinkStream) + Clone + Send + 'static,
) {
    let refusals = Arc::new(LogLimit::new(1));
    let mut handshakes: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let Ok((socket, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        handshakes.retain(|task| !task.is_finished());
        let is_crowded = handshakes.len() >= HANDSHAKES_MAX
            || handshakes.len() >= HANDSHAKES_ALWAYS && !Holder::Service.may_keep(&socket);
        if is_crowded && let Some(oldest) = handshakes.pop_front() {
            oldest.abort();
        }
        let (tls, admitted, refusals) = (tls.clone(), admitted.clone(), refusals.clone());
        let links = links.clone();
        handshakes.push_back(tokio::spawn(async move {
            let result = match &tls {
                Some(tls) => timeout(HANDSHAKE_TIMEOUT, admit(socket, tls)).await,
                None => Ok(admit_plain(socket).await),
            };
            match (result, tls) {
                (Ok(Ok(Admitted::Grpc(connection))), _) => _ = admitted.send(Ok(connection)).await,
                (Ok(Ok(Admitted::Link(stream))), _) => links(stream),
                (Ok(Err(error)), Some(tls)) if error.kind() == ErrorKind::InvalidData => {
                    if let Some(left_out) = refusals.admit(Instant::now()) {
                        let why = tls.explain(&error);
                        tracing::warn!(%from, why, left_out, "a connection to the port for nodes was refused");
                    }
                }
                // Port checks connect and send nothing.
                _ => {}
            }
        }));
    }
}

enum Admitted {
    Grpc(Connection),
    Link(LinkStream),
}

async fn admit(socket: TcpStream, tls: &Credentials) -> io::Result<Admitted> {
    if first_byte(&socket).await? != HANDSHAKE_RECORD && !tls.is_required {
        return admit_plain(socket).await;
    }
    socket.set_nodelay(true)?;
    let stream = tls.acceptor().accept(socket).await?;
    Ok(match stream.get_ref().1.alpn_protocol() {
        Some(LINK_PROTOCOL) => Admitted::Link(LinkStream::split(stream)),
        _ => Admitted::Grpc(Connection::new(stream)),
    })
}

/// A link writes at once. A channel whose request was cancelled stays silent until its next request.
async fn admit_plain(socket: TcpStream) -> io::Result<Admitted> {
    socket.set_nodelay(true)?;
    let first = timeout(HANDSHAKE_TIMEOUT, first_byte(&socket)).await;
    Ok(match first.ok().transpose()? == Some(LINK_PREFACE[0]) {
        true => Admitted::Link(LinkStream::plain(socket)),
        false => Admitted::Grpc(Connection::new(socket)),
    })
}

async fn first_byte(socket: &TcpStream) -> io::Result<u8> {
    let mut first = [0];
    match socket.peek(&mut first).await? {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(first[0]),
    }
}
