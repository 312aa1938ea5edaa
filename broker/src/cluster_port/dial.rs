//! Opens TLS connections to other nodes.

use super::{
    HANDSHAKE_TIMEOUT, NODE_NAME,
    connection::Connection,
    credentials::{Credentials, tls_error},
};
use raftmq_api::node::{DialError, TcpTarget, layered_dialer};
use raftmq_store::Dialer;
use rustls::pki_types::ServerName;
use std::{
    io::{self, ErrorKind},
    sync::Arc,
};
use tokio::{io::AsyncBufReadExt, net::TcpStream, time::timeout};

pub(super) fn dialer(tls: Arc<Credentials>) -> Dialer {
    layered_dialer(move |target| dial(target, tls.clone()))
}

async fn dial(target: TcpTarget, tls: Arc<Credentials>) -> Result<Connection, DialError> {
    let socket = target.connect().await?;
    let error = match timeout(HANDSHAKE_TIMEOUT, handshake(socket, &tls)).await {
        Ok(Ok(connection)) => return Ok(connection),
        Ok(Err(error)) => error,
        Err(_) => return Err(io::Error::from(ErrorKind::TimedOut).into()),
    };
    match tls_error(&error) {
        // A node without TLS answers in HTTP/2, or closes the connection. Wrong certificates stay errors, so that the
        // operator sees them before TLS is required.
        None | Some(rustls::Error::InvalidMessage(_)) if !tls.is_required => {}
        // The store concludes from the kind of error whether the peer's process has ended.
        None => return Err(error.into()),
        Some(_) => return Err(io::Error::other(format!("TLS: {}", tls.explain(&error))).into()),
    }
    Ok(Connection::new(target.connect().await?))
}

async fn handshake(socket: TcpStream, tls: &Credentials) -> io::Result<Connection> {
    let name = ServerName::try_from(NODE_NAME).map_err(io::Error::other)?;
    let mut stream = tls.connector().connect(name, socket).await?;
    // In TLS 1.3 the server judges our certificate after our handshake has ended. Its next bytes are the verdict: an
    // alert, or the settings of HTTP/2.
    stream.fill_buf().await?;
    Ok(Connection::new(stream))
}
