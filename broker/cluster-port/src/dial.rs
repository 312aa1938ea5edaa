//! Opens the connections for gRPC and for links.

use super::{
    HANDSHAKE_TIMEOUT, NODE_NAME,
    address_book::AddressBook,
    connection::Connection,
    credentials::{Credentials, tls_error},
    link_stream::LinkStream,
};
use crate::layered_dialer::{DialError, TcpTarget, layered_dialer};
use raftmq_store::Dialer;
use rustls::pki_types::ServerName;
use std::{
    io::{self, ErrorKind},
    sync::Arc,
    time::Duration,
};
use tokio::{io::AsyncBufReadExt, net::TcpStream, time::timeout};

/// Time limit for the TCP handshake of a link.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn dialer(book: AddressBook, tls: Option<Arc<Credentials>>) -> Dialer {
    match tls {
        Some(tls) => layered_dialer(book, move |target| dial(target, tls.clone())),
        None => layered_dialer(book, |target| async move { target.connect().await }),
    }
}

async fn dial(target: TcpTarget, tls: Arc<Credentials>) -> Result<Connection, DialError> {
    let handshake = handshake(target.connect().await?, &tls);
    match secured(handshake, &tls).await? {
        Some(connection) => Ok(connection),
        None => Ok(Connection::new(target.connect().await?)),
    }
}

pub(super) async fn link(
    book: &AddressBook,
    address: &str,
    tls: Option<&Credentials>,
) -> Result<LinkStream, DialError> {
    let target = TcpTarget::new(book, address, CONNECT_TIMEOUT)?;
    if let Some(tls) = tls {
        let name = ServerName::try_from(NODE_NAME)?;
        // The server's verdict on our certificate arrives in place of its first reply.
        let handshake = tls.link_connector().connect(name, target.connect().await?);
        if let Some(stream) = secured(handshake, tls).await? {
            return Ok(LinkStream::split(stream));
        }
    }
    Ok(LinkStream::plain(target.connect().await?))
}

/// Runs a TLS handshake. Returns `None` if the caller should connect again without TLS.
async fn secured<S>(
    handshake: impl Future<Output = io::Result<S>>,
    tls: &Credentials,
) -> Result<Option<S>, DialError> {
    let error = match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(stream)) => return Ok(Some(stream)),
        Ok(Err(error)) => error,
        Err(_) => return Err(io::Error::from(ErrorKind::TimedOut).into()),
    };
    match tls_error(&error) {
        // A node without TLS answers in HTTP/2, or closes the connection. Wrong certificates stay errors, so that the
        // operator sees them before TLS is required.
        None | Some(rustls::Error::InvalidMessage(_)) if !tls.is_required => Ok(None),
        // The store concludes from the kind of error whether the peer's process has ended.
        None => Err(error.into()),
        Some(_) => Err(io::Error::other(raftmq_store::TlsFailure(tls.explain(&error))).into()),
    }
}

async fn handshake(socket: TcpStream, tls: &Credentials) -> io::Result<Connection> {
    let name = ServerName::try_from(NODE_NAME).map_err(io::Error::other)?;
    let mut stream = tls.connector().connect(name, socket).await?;
    // In TLS 1.3 the server judges our certificate after our handshake has ended. Its next bytes are the verdict: an
    // alert, or the settings of HTTP/2.
    stream.fill_buf().await?;
    Ok(Connection::new(stream))
}
