//! Accepts connections on a port with TLS. The gRPC server gets a connection only after its handshake.

use super::{HANDSHAKE_TIMEOUT, connection::Connection, credentials::Credentials};
use crate::listener::log_throttle::LogThrottle;
use std::{
    collections::VecDeque,
    io::{self, ErrorKind},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};

/// Limit on unfinished handshakes. A new connection displaces the oldest, so that idle strangers lock no node out.
pub(super) const HANDSHAKES_MAX: usize = 128;
/// The first byte of a TLS handshake (RFC 8446 §5.1). HTTP/2 begins with `P`.
const HANDSHAKE_RECORD: u8 = 22;
/// Pause after a failed accept, which usually means that the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Runs until the future is dropped.
pub(super) async fn run(
    listener: TcpListener,
    tls: Arc<Credentials>,
    admitted: mpsc::Sender<io::Result<Connection>>,
) {
    let refusals = Arc::new(LogThrottle::default());
    let mut handshakes: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let Ok((socket, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        handshakes.retain(|task| !task.is_finished());
        if handshakes.len() >= HANDSHAKES_MAX
            && let Some(oldest) = handshakes.pop_front()
        {
            oldest.abort();
        }
        let (tls, admitted, refusals) = (tls.clone(), admitted.clone(), refusals.clone());
        handshakes.push_back(tokio::spawn(async move {
            let result = timeout(HANDSHAKE_TIMEOUT, admit(socket, &tls)).await;
            match result {
                Ok(Ok(connection)) => {
                    let _ = admitted.send(Ok(connection)).await;
                }
                Ok(Err(error)) if error.kind() == ErrorKind::InvalidData => {
                    if let Some(left_out) = refusals.turn() {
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

async fn admit(socket: TcpStream, tls: &Credentials) -> io::Result<Connection> {
    socket.set_nodelay(true)?;
    let mut first = [0];
    if socket.peek(&mut first).await? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    if first != [HANDSHAKE_RECORD] && !tls.is_required {
        return Ok(Connection::new(socket));
    }
    Ok(Connection::new(tls.acceptor().accept(socket).await?))
}
