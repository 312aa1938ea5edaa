//! From an accepted socket to a complete CONNECT, under one deadline.
//!
//! The shard that accepted the socket reads the CONNECT and hands the connection to the shard that
//! owns the client identifier; from then on it never moves.

use super::{
    establish,
    prelude::{self, Closed, Opened},
};
use crate::{
    connect_request::ConnectRequest,
    engine::Engine,
    events::RefusedClient,
    ids::shard_of,
    listener::{Listener, Tickets},
    metrics::{counters::ShardCounters, gauges::Counted},
    shard::{ShardRef, event_loop::mailbox::Mail, report::reasons},
    transport::{Detached, Transport, tls::Named},
};
use raftmq_api::counters::{Metric, Stat};
use raftmq_mqtt::codec::{
    self, ConnAck, DecodeError, Frame, Packet, PacketType, ReasonCode, Version,
};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// A socket that has just been accepted.
pub(crate) struct AcceptedSocket {
    pub transport: Transport,
    /// The remote address.
    pub peer: SocketAddr,
    pub listener: Arc<Listener>,
    pub tickets: Tickets,
    /// The name from the client's certificate, if the TLS handshake is already done.
    pub named: Named,
}

/// A connection whose CONNECT has been read.
pub(crate) struct Connecting<T> {
    pub transport: T,
    pub listener: Arc<Listener>,
    pub request: ConnectRequest,
    /// Bytes received after CONNECT.
    pub rest: Vec<u8>,
    pub peer: SocketAddr,
    pub tickets: Tickets,
    /// Counts the handshake in the gauge until CONNACK.
    pub handshaking: Counted,
}

/// A connection on its way to its shard.
pub(crate) type HandedOver = Connecting<Detached>;

impl<T> Connecting<T> {
    /// Converts the transport, to detach it from one thread or attach it to another.
    pub fn moved<U, E>(
        self,
        transport: impl FnOnce(T) -> Result<U, E>,
    ) -> Result<Connecting<U>, E> {
        Ok(Connecting {
            transport: transport(self.transport)?,
            listener: self.listener,
            request: self.request,
            rest: self.rest,
            peer: self.peer,
            tickets: self.tickets,
            handshaking: self.handshaking,
        })
    }
}

/// Reads CONNECT, and passes the connection to the client's shard. Closes the connection on failure.
pub(in crate::shard) async fn handshake(shard: ShardRef, arrival: AcceptedSocket) {
    let engine = shard.lock().engine.clone();
    let counters = shard.lock().counters.clone();
    let handshaking = engine.gauges.counted(Stat::Handshakings);
    let deadline = engine.settings.connect_timeout;
    let AcceptedSocket {
        transport,
        peer,
        listener,
        tickets,
        named,
    } = arrival;
    let ingress = Ingress {
        engine: &engine,
        counters: &counters,
        listener: &listener,
    };
    let mut known = peer;
    let receiving = ingress.receive_connect(transport, &mut known, named);
    let received = timeout(deadline, receiving).await;
    let received = match received {
        Ok(received) => received,
        Err(_) => {
            counters.add(Metric::ClientHandshakingTimeout, 1);
            let why = "no complete CONNECT arrived within mqtt.connect_timeout";
            ingress.tell_refused(known, why, None);
            return;
        }
    };
    let Some((transport, request, rest, peer)) = received else {
        return;
    };
    // TCP keepalive is not needed earlier, because `mqtt.connect_timeout` applies up to here.
    if let Some(silence) = listener.tcp_keepalive(&request)
        && let Err(error) = transport.ask_after(silence)
    {
        tracing::debug!(%peer, %error, "connection lost during CONNECT");
        return;
    }
    let owner = shard_of(&request.client_id, engine.mailboxes.len());
    let is_mine = owner == shard.lock().id;
    let connecting = Connecting {
        transport,
        listener,
        request,
        rest,
        peer,
        tickets,
        handshaking,
    };
    if is_mine {
        establish::admit(shard, connecting).await;
        return;
    }
    match connecting.moved(Transport::detach) {
        Ok(handed_over) => engine.mailboxes[owner.index()].put(Mail::Adopt(Box::new(handed_over))),
        Err(error) => tracing::debug!(%peer, %error, "connection lost during CONNECT"),
    }
}

type Received = (Transport, ConnectRequest, Vec<u8>, SocketAddr);

/// The node and the listener that accepted a connection.
struct Ingress<'a> {
    engine: &'a Engine,
    counters: &'a ShardCounters,
    listener: &'a Listener,
}

impl Ingress<'_> {
    async fn receive_connect(
        &self,
        transport: Transport,
        known: &mut SocketAddr,
        named: Named,
    ) -> Option<Received> {
        let opened = match prelude::open(transport, known, self.listener).await {
            Ok(opened) => opened,
            Err(closed) => {
                self.counters.add(Metric::ListenerHandshakeError, 1);
                self.report_closed(*known, &closed);
                return None;
            }
        };
        let Opened {
            transport,
            mut bytes,
            peer,
            named: by_tls,
        } = opened;
        let named = match by_tls {
            Named::Nobody => named,
            by_tls => by_tls,
        };
        self.await_connect(&transport, &mut bytes, peer).await?;
        let frame = codec::frame(&bytes, self.listener.settings.max_packet_size).ok()??;
        self.counters.add(Metric::ClientConnect, 1);
        let request = match read_connect(&frame) {
            Ok(request) => request,
            Err(error) => {
                self.refuse(&transport, &frame, error, peer).await;
                return None;
            }
        };
        let request = certified(request, &named, self.listener);
        match request.and_then(|request| identified(request, self.listener)) {
            Ok(request) => {
                let rest = bytes[frame.total_len..].to_vec();
                Some((transport, request, rest, peer))
            }
            Err(refused) => {
                self.refuse_identity(&transport, peer, &refused).await;
                None
            }
        }
    }

    /// Reads until `bytes` begins with a complete CONNECT. Returns `None` if the client is refused or closes the
    /// connection.
    async fn await_connect(
        &self,
        transport: &Transport,
        bytes: &mut Vec<u8>,
        peer: SocketAddr,
    ) -> Option<()> {
        loop {
            // The first byte gives the packet type, so any other packet is refused without waiting for the rest.
            if bytes
                .first()
                .is_some_and(|first| PacketType::of(*first) != Some(PacketType::Connect))
            {
                let why = "the first packet is not CONNECT [MQTT-3.1.0-1]";
                self.tell_refused(peer, why, None);
                return None;
            }
            match codec::frame(bytes, self.listener.settings.max_packet_size) {
                Ok(Some(_)) => return Some(()),
                Ok(None) => receive(transport, bytes).await?,
                Err(error @ DecodeError::PacketTooLarge { .. }) => {
                    let named = async {
                        while bytes.len() < VERSION_PREFIX_BYTES {
                            receive(transport, bytes).await?;
                        }
                        Some(())
                    };
                    // The CONNACK depends on the protocol version, which has usually arrived. A client that does not
                    // send it gets no CONNACK.
                    timeout(REFUSAL_TIMEOUT, named).await.ok()??;
                    let frame = codec::begun(bytes)?;
                    self.refuse(transport, &frame, error, peer).await;
                    return None;
                }
                Err(error) => {
                    self.tell_refused(peer, &reasons::of_packet(&error), None);
                    return None;
                }
            }
        }
    }

    /// Refuses an invalid CONNECT with a CONNACK in the client's protocol version.
    async fn refuse(
        &self,
        stream: &Transport,
        frame: &Frame<'_>,
        error: DecodeError,
        peer: SocketAddr,
    ) {
        let why = match frame.first_byte {
            TLS_HANDSHAKE => "the client speaks TLS, and this listener does not".to_owned(),
            _ => reasons::of_packet(&error),
        };
        self.tell_refused(peer, &why, Some(error.reason_code()));
        let version = match codec::Connect::version_of(frame) {
            Ok(version) => Some(version),
            // Clients of future versions get an MQTT 5 CONNACK. Bridges of other brokers, which set the highest bit,
            // and clients older than 3.1 get a 3.1.1 CONNACK.
            Err(DecodeError::UnsupportedProtocolVersion(6..=0x7F)) => Some(Version::V5),
            Err(DecodeError::UnsupportedProtocolVersion(_)) => Some(Version::V4),
            // A client of another protocol could not read any CONNACK.
            Err(_) => None,
        };
        let connack = ConnAck {
            reason_code: error.reason_code(),
            ..ConnAck::default()
        };
        // The client's Maximum Packet Size is unknown, so the CONNACK has no optional properties.
        if let Some(version) = version {
            send_refusal(stream, version, u32::MAX, &connack, self.counters).await;
        }
        crate::shard::disconnect::end::linger(stream).await;
    }

    async fn refuse_identity(&self, stream: &Transport, peer: SocketAddr, refused: &WrongIdentity) {
        let refused_client = RefusedClient {
            client_id: &refused.client_id,
            username: None,
            address: peer,
            reason: refused.why,
            code: Some(refused.reason),
        };
        self.engine
            .events
            .refused(self.engine.node_id, refused_client);
        let connack = ConnAck {
            reason_code: refused.reason,
            ..ConnAck::default()
        };
        send_refusal(stream, refused.version, u32::MAX, &connack, self.counters).await;
        crate::shard::disconnect::end::linger(stream).await;
    }

    fn report_closed(&self, peer: SocketAddr, closed: &Closed) {
        match closed {
            Closed::Gone => {}
            Closed::Refused(why) => self.tell_refused(peer, why, None),
            Closed::Logged(why) => {
                let refused_client = unnamed(peer, why, None);
                self.engine
                    .events
                    .tell_refused(self.engine.node_id, refused_client);
            }
        }
    }

    fn tell_refused(&self, peer: SocketAddr, why: &str, code: Option<ReasonCode>) {
        let refused_client = unnamed(peer, why, code);
        self.engine
            .events
            .refused(self.engine.node_id, refused_client);
    }
}

/// A client whose CONNECT has not been read.
fn unnamed(address: SocketAddr, reason: &str, code: Option<ReasonCode>) -> RefusedClient<'_> {
    RefusedClient {
        client_id: "",
        username: None,
        address,
        reason,
        code,
    }
}

/// The first byte of a client that speaks TLS (RFC 8446 §5.1); a CONNECT has other flags.
const TLS_HANDSHAKE: u8 = 22;

/// The most bytes that a CONNECT needs for its fixed header, protocol name and version.
const VERSION_PREFIX_BYTES: usize = 5 + 2 + 6 + 1;

/// A client whose certificate lacks the required name, or whose client identifier the listener does not accept.
struct WrongIdentity {
    version: Version,
    client_id: String,
    reason: ReasonCode,
    why: &'static str,
}

/// Applies the name from the client's certificate to the CONNECT, as client identifier, user name or both.
fn certified(
    mut request: ConnectRequest,
    named: &Named,
    listener: &Listener,
) -> Result<ConnectRequest, Box<WrongIdentity>> {
    let impostor = |request: ConnectRequest, reason, why| {
        Box::new(WrongIdentity {
            version: request.version,
            client_id: request.client_id,
            reason,
            why,
        })
    };
    let name = match named {
        Named::Nobody => return Ok(request),
        Named::Unfit => {
            let why = "its certificate has no name that certificate_name asks for";
            return Err(impostor(request, ReasonCode::NotAuthorized, why));
        }
        Named::Name(name) => name,
    };
    if listener.certificate_use.names_client() {
        // Refuse a different identifier, because the client would not learn that it was replaced.
        if !request.is_assigned && request.client_id != *name {
            let why = "its client identifier is not the name in its certificate";
            let reason = ReasonCode::ClientIdentifierNotValid;
            return Err(impostor(request, reason, why));
        }
        request.set_client_id(name);
    }
    if listener.certificate_use.names_user() {
        request.user_name = Some(name.clone());
    }
    // A certificate that supplies only the client identifier does not prove the user name of CONNECT.
    let names_user = listener.certificate_use.names_user();
    request.is_certified = names_user || request.user_name.as_deref().is_none_or(str::is_empty);
    Ok(request)
}

/// Applies the listener's rules for client identifiers.
fn identified(
    mut request: ConnectRequest,
    listener: &Listener,
) -> Result<ConnectRequest, Box<WrongIdentity>> {
    match listener.client_ids.apply(&mut request) {
        Ok(()) => Ok(request),
        Err((reason, why)) => Err(Box::new(WrongIdentity {
            version: request.version,
            client_id: request.client_id,
            reason,
            why,
        })),
    }
}

fn read_connect(frame: &Frame<'_>) -> Result<ConnectRequest, DecodeError> {
    // CONNECT carries its own version, so the decoder ignores this argument.
    match codec::decode(Version::V4, frame)? {
        Packet::Connect(connect) => Ok(ConnectRequest::new(&connect)),
        _ => Err(DecodeError::ReservedPacketType(frame.first_byte >> 4)),
    }
}

/// Waits for bytes from the stream and appends them. Returns `None` if the stream is closed or has failed.
pub(in crate::shard) async fn receive(stream: &Transport, bytes: &mut Vec<u8>) -> Option<()> {
    loop {
        stream.readable().await.ok()?;
        let at = bytes.len();
        bytes.resize(at + stream.read_room(), 0);
        match stream.try_read(&mut bytes[at..]) {
            Ok(0) => return None,
            Ok(n) => {
                bytes.truncate(at + n);
                return Some(());
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => bytes.truncate(at),
            Err(_) => return None,
        }
    }
}

/// Whether this version's CONNACK has a code for the reason.
pub(in crate::shard) fn has_refusal_code(version: Version, reason: ReasonCode) -> bool {
    match version {
        Version::V5 => reason.is_allowed_in(PacketType::ConnAck),
        _ => reason.connect_return_code().is_some(),
    }
}

/// Sends and counts a refusing CONNACK, unless the version has no code for the reason.
pub(super) async fn send_refusal(
    stream: &Transport,
    version: Version,
    max_packet_size: u32,
    connack: &ConnAck<'_>,
    counters: &ShardCounters,
) {
    let mut out = Vec::new();
    if connack.encode(version, max_packet_size, &mut out).is_err() {
        return;
    }
    count_refusal(counters, connack.reason_code);
    let _ = timeout(REFUSAL_TIMEOUT, stream.write_all(&out)).await;
}

fn count_refusal(counters: &ShardCounters, reason: ReasonCode) {
    counters.add(Metric::ClientConnack, 1);
    counters.add(Metric::ClientConnackError, 1);
    match reason {
        ReasonCode::NotAuthorized | ReasonCode::BadUserNameOrPassword | ReasonCode::Banned => {
            counters.add(Metric::ClientConnackAuthError, 1);
        }
        ReasonCode::ServerUnavailable | ReasonCode::ServerBusy | ReasonCode::UseAnotherServer => {
            counters.add(Metric::ClientConnackUnavailableError, 1);
        }
        _ => {}
    }
}

/// The timeout for writing a refusal, and for reading the protocol version that it needs.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
