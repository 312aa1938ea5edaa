//! The steps before the first MQTT byte, in order: PROXY protocol header, TLS handshake, WebSocket handshake. Each runs
//! only if the listener uses it. The time limit for CONNECT covers all of them.

use super::{handshake::receive, wrong_port::Protocol};
use raftmq_config::{ProxyProtocol, SocketKind, TransportKind};
use raftmq_net::{
    client_address::{behind_proxies, canonical},
    listener::Listener,
    proxy_protocol,
    transport::{
        Transport,
        tls::{self, Admission, Named},
        upgrade::{self, Answer},
    },
};
use raftmq_plugin_api::is_local;
use std::{
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
    time::Instant,
};

/// A stream that is ready for MQTT.
pub(crate) struct Opened {
    pub transport: Transport,
    /// MQTT bytes that were already read.
    pub bytes: Vec<u8>,
    /// The client's address, from the socket or from a trusted proxy.
    pub peer: SocketAddr,
    /// Whether the socket's peer is on this machine, and no header names a client elsewhere.
    pub is_local: bool,
    /// The name from the client's certificate.
    pub named: Named,
}

/// Why the prelude failed. The caller sends nothing more to the client.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Closed {
    /// The client closed the connection, as health checks do.
    Gone,
    /// The client does not use the protocol that the listener expects.
    Refused(String),
    /// The client speaks the protocol of another kind of listener.
    WrongPort(String),
    /// The client was refused, and the refusal has its own log line.
    Logged(String),
}

impl From<io::Error> for Closed {
    fn from(error: io::Error) -> Closed {
        match error.kind() {
            ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::NotConnected => Closed::Gone,
            _ => Closed::Refused(error.to_string()),
        }
    }
}

/// Runs the steps that the listener requires. `known` holds the client's address, and is updated from a PROXY header.
/// `called` is the address of this node on the connection.
pub(crate) async fn open(
    transport: Transport,
    known: &mut SocketAddr,
    called: IpAddr,
    listener: &Listener,
    admission: Admission<'_>,
) -> Result<Opened, Closed> {
    let peer = *known;
    let mut opened = Opened {
        transport,
        bytes: Vec::new(),
        peer,
        is_local: is_local(peer.ip(), called),
        named: Named::Nobody,
    };
    let believed = match listener.transport.socket() {
        SocketKind::Tcp => listener.settings.believed_proxy(Some(peer.ip())),
        SocketKind::Unix => listener.settings.believed_proxy(None),
        SocketKind::Udp => ProxyProtocol::Off,
    };
    if believed != ProxyProtocol::Off {
        receive_proxy_header(&mut opened, believed, listener).await?;
        *known = opened.peer;
        opened.is_local &= is_local(opened.peer.ip(), called);
    } else if listener.transport.socket() == SocketKind::Tcp
        && listener.settings.distrusts_proxy(peer.ip())
    {
        refuse_proxy_header(&mut opened, listener).await?;
    }
    match listener.transport {
        // The QUIC thread has already done the TLS handshake of a QUIC connection.
        TransportKind::Tcp | TransportKind::Unix | TransportKind::Quic => Ok(opened),
        TransportKind::Tls => Box::pin(over_tls(opened, listener, admission)).await,
        TransportKind::WebSocket => Box::pin(over_websocket(opened, called, listener)).await,
        TransportKind::SecureWebSocket => {
            opened = Box::pin(over_tls(opened, listener, admission)).await?;
            Box::pin(over_websocket(opened, called, listener)).await
        }
    }
}

/// Reads the PROXY header. If a specific version is configured, the header is mandatory: a receiver must not guess
/// whether it is present (PROXY protocol §2).
async fn receive_proxy_header(
    opened: &mut Opened,
    versions: ProxyProtocol,
    listener: &Listener,
) -> Result<(), Closed> {
    let Opened {
        transport, bytes, ..
    } = opened;
    loop {
        if bytes.is_empty() {
            receive(transport, bytes).await.ok_or(Closed::Gone)?;
            continue;
        }
        if !proxy_protocol::may_begin(bytes, versions) {
            if versions == ProxyProtocol::Any {
                return Ok(());
            }
            if let Some(left_out) = listener.headerless.admit(Instant::now()) {
                tracing::warn!(address = %opened.peer, listener = &*listener.name, left_out, "a connection was refused: it has no PROXY protocol header of the version in proxy_protocol, although proxy_trusted names its address; list only load balancers there, or set proxy_protocol to \"any\"");
            }
            return Err(Closed::Logged(
                "there is no PROXY protocol header".to_owned(),
            ));
        }
        match proxy_protocol::parse(bytes) {
            Ok(Some(header)) => {
                bytes.drain(..header.len);
                opened.peer = header.source.map_or(opened.peer, canonical);
                return Ok(());
            }
            Ok(None) => receive(transport, bytes).await.ok_or(Closed::Gone)?,
            Err(error) => return Err(Closed::Refused(error.to_string())),
        }
    }
}

/// Refuses a PROXY header from an untrusted sender, and logs the line that trusts it.
async fn refuse_proxy_header(opened: &mut Opened, listener: &Listener) -> Result<(), Closed> {
    let received = receive(&opened.transport, &mut opened.bytes).await;
    received.ok_or(Closed::Gone)?;
    if !proxy_protocol::may_begin(&opened.bytes, ProxyProtocol::Any) {
        return Ok(());
    }
    let why =
        "it begins with a PROXY protocol header, and mqtt.proxy_trusted does not name its sender";
    if let Some(left_out) = listener.untrusted_headers.admit(Instant::now()) {
        let left_out = Some(left_out).filter(|count| *count > 0);
        let line = listener.settings.line_to_trust(opened.peer.ip());
        tracing::warn!(address = %opened.peer, listener = &*listener.name, left_out, "a connection was refused: {why}. If that is your load balancer, set {line}");
    }
    Err(Closed::Logged(why.to_owned()))
}

/// Reads the first bytes of TLS or WebSocket, and refuses a client that speaks another protocol.
async fn expect_protocol(opened: &mut Opened, expected: Protocol) -> Result<(), Closed> {
    if opened.bytes.is_empty() {
        let received = receive(&opened.transport, &mut opened.bytes).await;
        received.ok_or(Closed::Gone)?;
    }
    expected
        .mismatch(&opened.bytes)
        .map_or(Ok(()), |why| Err(Closed::WrongPort(why)))
}

async fn over_tls(
    mut opened: Opened,
    listener: &Listener,
    admission: Admission<'_>,
) -> Result<Opened, Closed> {
    expect_protocol(&mut opened, Protocol::Tls).await?;
    let (Transport::Tcp(socket), Some(source)) = (opened.transport, &listener.tls) else {
        let why = "the listener has no certificate".to_owned();
        return Err(Closed::Refused(why));
    };
    let shaken = tls::handshake(&socket, source, opened.bytes, admission).await;
    let (shaken, bytes) = shaken.map_err(|error| match tls::refused_certificate(&error) {
        Some(why) => {
            listener.log_refused_certificate(opened.peer, &why);
            Closed::Logged(format!("its certificate: {why}"))
        }
        None => not_tls(error),
    })?;
    let named = tls::named(shaken.certificates(), listener.certificate_name);
    Ok(Opened {
        transport: Transport::tls(socket, shaken),
        bytes,
        named,
        ..opened
    })
}

async fn over_websocket(
    mut opened: Opened,
    called: IpAddr,
    listener: &Listener,
) -> Result<Opened, Closed> {
    expect_protocol(&mut opened, Protocol::Http).await?;
    let Opened {
        transport,
        mut bytes,
        ..
    } = opened;
    loop {
        match upgrade::answer(&bytes, &listener.http_paths, &listener.allowed_origins) {
            Answer::Incomplete => receive(&transport, &mut bytes).await.ok_or(Closed::Gone)?,
            Answer::Accepted {
                request_bytes,
                forwarded_for,
                named_clients,
                response,
            } => {
                transport.write_all(response.as_bytes()).await?;
                let rest = bytes.split_off(request_bytes);
                let stream = transport.into_websocket(rest);
                let broken = |error| Closed::Refused(format!("WebSocket: {error}"));
                let (transport, bytes) = stream.map_err(broken)?;
                let values = forwarded_for.iter().map(Vec::as_slice);
                let mut clients = named_clients.iter();
                let names_only_local =
                    clients.all(|client| client.is_some_and(|ip| is_local(ip, called)));
                return Ok(Opened {
                    is_local: opened.is_local && names_only_local,
                    peer: behind_proxies(opened.peer, values, &listener.http_proxy_trusted),
                    transport,
                    bytes,
                    ..opened
                });
            }
            Answer::Refused { why, response } => {
                let _ = transport.write_all(response.as_bytes()).await;
                crate::shard::disconnect::end::linger(&transport).await;
                return Err(Closed::Refused(format!("WebSocket: {why}")));
            }
        }
    }
}

fn not_tls(error: io::Error) -> Closed {
    if let Some(why) = tls::refused_own_certificate(&error) {
        return Closed::Refused(format!("TLS: {why}"));
    }
    match Closed::from(error) {
        Closed::Refused(why) => Closed::Refused(format!("TLS: {why}")),
        other => other,
    }
}
