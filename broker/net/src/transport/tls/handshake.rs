//! The server's side of the handshake over TCP.

use super::{
    TlsSource, Voucher, hello,
    records::{PARTIAL_BYTES_MAX, Records},
};
use crate::{
    connection_memory::ConnectionMemory,
    listener::gate::{Gate, Turn},
    time_limit::TimeLimit,
    transport::short_read::ShortRead,
};
use rustls::{HandshakeKind, pki_types::CertificateDer};
use std::{
    io::{self, ErrorKind},
    sync::Arc,
};
use tokio::net::TcpStream;

/// The size of one read during the handshake.
const HANDSHAKE_READ_BYTES: usize = 4 * 1024;

/// The result of a handshake.
pub struct Shaken {
    pub(in crate::transport) tls: Box<Records>,
    /// Present if the client has a certificate.
    pub(in crate::transport) voucher: Option<Voucher>,
}

impl Shaken {
    /// The client's certificate and its chain, if it has one.
    pub fn certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.tls.state().peer_certificates()
    }
}

/// The limits under which a handshake runs.
#[derive(Clone, Copy)]
pub struct Admission<'a> {
    /// Decides when the handshake begins.
    pub gate: &'a Gate,
    /// Stands still while the client waits at the gate.
    pub time_limit: &'a TimeLimit,
    /// The room for unusually long handshakes.
    pub memory: &'a ConnectionMemory,
}

impl<'a> Admission<'a> {
    /// Waits for a turn, unless the client hangs up first. Appends the bytes that arrive meanwhile.
    async fn turn(self, socket: &TcpStream, bytes: &mut Vec<u8>) -> io::Result<Turn<'a>> {
        let _stopped = self.time_limit.stop();
        let mut turn = std::pin::pin!(self.gate.turn());
        loop {
            tokio::select! {
                biased;
                received = receive(socket, bytes), if bytes.len() <= USUAL_HANDSHAKE_BYTES => received?,
                turn = &mut turn => return Ok(turn),
            }
        }
    }
}

/// Runs the handshake, starting with the `bytes` already received. Also returns any plaintext that followed it.
///
/// # Errors
/// The socket or the TLS negotiation failed.
pub async fn handshake(
    socket: &TcpStream,
    source: &TlsSource,
    mut bytes: Vec<u8>,
    admission: Admission<'_>,
) -> io::Result<(Shaken, Vec<u8>)> {
    let limit = loop {
        match hello::record_limit(&bytes) {
            hello::Limit::Unknown if bytes.len() <= USUAL_HANDSHAKE_BYTES => {}
            hello::Limit::Bytes(limit) => break Some(limit),
            hello::Limit::Unknown | hello::Limit::None => break None,
        }
        receive(socket, &mut bytes).await?;
    };
    // Refusing another protocol costs nothing.
    let mut turn = match bytes.first() {
        Some(&hello::HANDSHAKE_RECORD) => Some(admission.turn(socket, &mut bytes).await?),
        _ => None,
    };
    let in_force = source.current();
    let mut config = in_force.config.clone();
    if let Some(size) = limit.map(super::fragment_size)
        && config.max_fragment_size.is_none_or(|own| size < own)
    {
        Arc::make_mut(&mut config).max_fragment_size = Some(size);
    }
    let mut tls = Box::new(Records::new(config.clone())?);
    let mut plaintext = Vec::new();
    let (mut received_bytes, mut reserved, mut is_checked) = (0, None, false);
    loop {
        let is_first = received_bytes == 0;
        received_bytes += bytes.len();
        if received_bytes > USUAL_HANDSHAKE_BYTES && reserved.is_none() {
            // The room may be long in coming.
            drop(turn.take());
            let reserving = admission.memory.reserve(PARTIAL_BYTES_MAX);
            reserved = reserving.await.map_err(io::Error::other)?;
        }
        let mut out = Vec::new();
        let mut fed = tls.feed(&bytes, &mut plaintext, &mut out);
        // rustls takes the certificate of a resumed session from the ticket, and does not check it.
        if fed.is_ok()
            && !is_checked
            && tls.state().handshake_kind() == Some(HandshakeKind::Resumed)
        {
            is_checked = true;
            match in_force.verify(tls.state().peer_certificates()) {
                Ok(()) => {}
                // Nothing is sent yet, so a full handshake can take over. The client may have a renewed certificate.
                Err(_) if is_first => {
                    super::refuse_resumption(Arc::make_mut(&mut config));
                    *tls = Records::new(config.clone())?;
                    out.clear();
                    fed = tls.feed(&bytes, &mut plaintext, &mut out);
                }
                Err(error) => return Err(io::Error::new(ErrorKind::InvalidData, error)),
            }
        }
        drop(turn.take());
        // Flush before checking the result, so that an alert reaches the client.
        send(socket, out).await?;
        fed?;
        if !tls.state().is_handshaking() {
            let voucher = tls
                .state()
                .peer_certificates()
                .and_then(|_| in_force.voucher());
            return Ok((Shaken { tls, voucher }, plaintext));
        }
        if tls.has_peer_closed() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        bytes = Vec::new();
        receive(socket, &mut bytes).await?;
    }
}

/// A client that sends more than this in its handshake needs a reservation of memory.
const USUAL_HANDSHAKE_BYTES: usize = 8 << 10;

async fn send(socket: &TcpStream, bytes: Vec<u8>) -> io::Result<()> {
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        match socket.try_write(rest) {
            Ok(n) => rest = &rest[n..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => socket.writable().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Waits for bytes, and appends them. A connection that waits holds no buffer for the read.
async fn receive(socket: &TcpStream, bytes: &mut Vec<u8>) -> io::Result<()> {
    loop {
        socket.readable().await?;
        let mut read = [0; HANDSHAKE_READ_BYTES];
        match socket.read_and_clear(&mut read) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                bytes.extend_from_slice(&read[..n]);
                return Ok(());
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}
