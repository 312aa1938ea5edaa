//! From an accepted socket to a complete CONNECT, under one time limit.
//!
//! The thread that accepted the socket reads the CONNECT and hands the connection to the shard that
//! owns the client identifier; from then on it never moves.

use super::{
    establish,
    hand_over::hand_over,
    identity::{Unwelcome, certified, identified},
    prelude::{self, Closed, Opened},
    refusal::{REFUSAL_TIMEOUT, send_refusal},
    wrong_port::{self, Protocol},
};
use crate::{
    node::{
        engine::Engine,
        events::RefusedClient,
        ids::{shard_of, share_pool},
        metrics::{counters::Counters, gauges::Counted},
    },
    observe::reasons,
    shard::ShardRef,
};
use raftmq_mqtt::codec::{
    self, ConnAck, DecodeError, Frame, Packet, PacketType, ReasonCode, Version,
};
use raftmq_net::{
    connect_request::ConnectRequest,
    connection_memory::Reservation,
    listener::{Listener, Tickets},
    time_limit::TimeLimit,
    transport::{
        Detached, Transport,
        tls::{Admission, Named},
    },
};
use raftmq_telemetry::{
    clock::steady_ms,
    counters::{Metric, Stat},
};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tokio::time::{Instant, timeout};

/// A socket that has just been accepted.
pub(crate) struct AcceptedSocket {
    pub transport: Transport,
    /// The remote address.
    pub peer: SocketAddr,
    /// The address of this node that the client has called, if the transport has one.
    pub called: Option<IpAddr>,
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
    /// Unix milliseconds.
    pub accepted_at_ms: u64,
    /// When CONNECT was complete.
    pub received_at: Instant,
    pub tickets: Tickets,
    /// Counts the handshake in the gauge until CONNACK.
    pub handshaking: Counted,
    pub reserved: Reserved,
}

/// The memory of a large CONNECT until CONNACK: for its bytes, and for its decoded user properties.
type Reserved = [Option<Reservation>; 2];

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
            accepted_at_ms: self.accepted_at_ms,
            received_at: self.received_at,
            tickets: self.tickets,
            handshaking: self.handshaking,
            reserved: self.reserved,
        })
    }
}

/// Reads CONNECT, and passes the connection to the client's shard. Closes the connection on failure.
pub(crate) async fn handshake(shard: ShardRef, arrival: AcceptedSocket) {
    let engine = shard.lock().engine.clone();
    let Some(connecting) = await_connecting(&engine, arrival).await else {
        return;
    };
    let owner = shard_of(&connecting.request.client_id, engine.mailboxes.len());
    let own = shard.lock().id;
    if owner == own {
        establish::admit(shard, connecting).await;
    } else if share_pool(own, owner) {
        hand_over(&engine, connecting, |it| Ok(Detached::Registered(it)));
    } else {
        hand_over(&engine, connecting, Transport::detach);
    }
}

/// Reads CONNECT. Returns `None` if the connection is to be closed.
pub(crate) async fn await_connecting(
    engine: &Engine,
    arrival: AcceptedSocket,
) -> Option<Connecting<Transport>> {
    let accepted_at_ms = steady_ms();
    let handshaking = engine.gauges.counted(Stat::Handshakings);
    let time_limit = TimeLimit::new(engine.settings.connect_timeout);
    let AcceptedSocket {
        transport,
        peer,
        called,
        listener,
        tickets,
        named,
    } = arrival;
    let ingress = Ingress {
        engine,
        counters: &engine.counters,
        listener: &listener,
        time_limit: &time_limit,
        called: called.unwrap_or(Ipv4Addr::LOCALHOST.into()),
    };
    let mut known = peer;
    let received = tokio::select! {
        biased;
        received = ingress.receive_connect(transport, &mut known, named) => Some(received?),
        () = time_limit.expired() => None,
    };
    let Some((transport, request, rest, peer, reserved)) = received else {
        engine.counters.add(Metric::ClientHandshakingTimeout, 1);
        let why = "no complete CONNECT arrived within mqtt.connect_timeout";
        ingress.tell_refused(known, why, None);
        return None;
    };
    if let Some(bytes) = engine.entrance.connection_memory.kernel_unsent_bytes() {
        transport.limit_unsent(bytes);
    }
    // TCP keepalive is not needed earlier, because `mqtt.connect_timeout` applies up to here.
    if let Some(silence) = listener.tcp_keepalive(&request)
        && let Err(error) = transport.ask_after(silence)
    {
        tracing::debug!(%peer, %error, "connection lost during CONNECT");
        return None;
    }
    Some(Connecting {
        transport,
        listener,
        request,
        rest,
        peer,
        accepted_at_ms,
        received_at: Instant::now(),
        tickets,
        handshaking,
        reserved,
    })
}

type Received = (Transport, ConnectRequest, Vec<u8>, SocketAddr, Reserved);

/// The node and the listener that accepted a connection.
struct Ingress<'a> {
    engine: &'a Engine,
    counters: &'a Counters,
    listener: &'a Listener,
    time_limit: &'a TimeLimit,
    called: IpAddr,
}

impl Ingress<'_> {
    async fn receive_connect(
        &self,
        transport: Transport,
        known: &mut SocketAddr,
        named: Named,
    ) -> Option<Received> {
        let admission = Admission {
            gate: &self.engine.entrance.gates.tcp,
            time_limit: self.time_limit,
            memory: &self.engine.entrance.connection_memory,
        };
        let opening = prelude::open(transport, known, self.called, self.listener, admission);
        let opened = match opening.await {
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
            is_local,
            named: by_tls,
        } = opened;
        *known = peer;
        let named = match by_tls {
            Named::Nobody => named,
            by_tls => by_tls,
        };
        let of_packet = self.await_connect(&transport, &mut bytes, peer).await?;
        let frame = codec::frame(&bytes, self.listener.settings.login_packet_size()).ok()??;
        self.counters.add(Metric::ClientConnect, 1);
        let connect = match read_connect(&frame) {
            Ok(connect) => connect,
            Err(error) => {
                self.refuse(&transport, &frame, error, peer).await;
                return None;
            }
        };
        let decoded_bytes = connect.properties.user_properties.iter().count() * PROPERTY_BYTES;
        let of_properties = self
            .reserve(decoded_bytes, &transport, &bytes, peer)
            .await?;
        let mut request = ConnectRequest::new(&connect);
        request.is_local = is_local || self.listener.is_published_on_loopback;
        let request = certified(request, &named, self.listener);
        match request.and_then(|request| identified(request, self.listener)) {
            Ok(request) => {
                let rest = bytes[frame.total_len..].to_vec();
                Some((transport, request, rest, peer, [of_packet, of_properties]))
            }
            Err(refused) => {
                self.refuse_client(&transport, peer, &refused).await;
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
    ) -> Option<Option<Reservation>> {
        let (size_max, mut reserved) = (self.listener.settings.login_packet_size(), None);
        loop {
            // The first byte gives the packet type, so any other packet is refused without waiting for the rest.
            if bytes
                .first()
                .is_some_and(|first| PacketType::of(*first) != Some(PacketType::Connect))
            {
                let why = "the first packet is not CONNECT [MQTT-3.1.0-1]";
                match Protocol::Mqtt.mismatch(bytes) {
                    Some(why) => wrong_port::report(self.engine, peer, &why),
                    None => self.tell_refused(peer, why, None),
                }
                return None;
            }
            if let Ok(Some(total)) = codec::packet_len(bytes, size_max)
                && reserved.is_none()
                && bytes.len() >= total.min(VERSION_PREFIX_BYTES)
            {
                reserved = self.reserve(total, transport, bytes, peer).await?;
            }
            match codec::frame(bytes, size_max) {
                Ok(Some(_)) => return Some(reserved),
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

    /// Reserves memory for the CONNECT that `begun` begins, or refuses the client with 0x89 (Server busy).
    async fn reserve(
        &self,
        packet_bytes: usize,
        stream: &Transport,
        begun: &[u8],
        peer: SocketAddr,
    ) -> Option<Option<Reservation>> {
        let why = match self
            .engine
            .entrance
            .connection_memory
            .reserve(packet_bytes)
            .await
        {
            Ok(reserved) => return Some(reserved),
            Err(why) => why,
        };
        let refused = Unwelcome {
            version: codec::Connect::version_of(&codec::begun(begun)?).ok()?,
            client_id: String::new(),
            reason: ReasonCode::ServerBusy,
            why,
        };
        Box::pin(self.refuse_client(stream, peer, &refused)).await;
        None
    }

    /// Refuses an invalid CONNECT with a CONNACK in the client's protocol version.
    async fn refuse(
        &self,
        stream: &Transport,
        frame: &Frame<'_>,
        error: DecodeError,
        peer: SocketAddr,
    ) {
        let mismatch = Protocol::Mqtt.mismatch(&[frame.first_byte]);
        let why = mismatch.unwrap_or_else(|| reasons::of_login_packet(&error));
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

    async fn refuse_client(&self, stream: &Transport, peer: SocketAddr, refused: &Unwelcome) {
        let refused_client = RefusedClient {
            client_id: &refused.client_id,
            username: None,
            address: peer,
            reason: refused.why,
            code: Some(refused.reason),
        };
        self.engine.record_refusal(refused_client);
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
            Closed::WrongPort(why) => wrong_port::report(self.engine, peer, why),
            Closed::Logged(why) => {
                let refused_client = unnamed(peer, why, None);
                self.engine.record_refusal(refused_client);
                self.engine
                    .events
                    .tell_refused(self.engine.node_id, refused_client);
            }
        }
    }

    fn tell_refused(&self, peer: SocketAddr, why: &str, code: Option<ReasonCode>) {
        let refused_client = unnamed(peer, why, code);
        self.engine.record_refusal(refused_client);
        self.engine
            .events
            .refused(self.engine.node_id, refused_client);
    }
}

/// A client whose CONNECT has not been read.
pub(super) fn unnamed(
    address: SocketAddr,
    reason: &str,
    code: Option<ReasonCode>,
) -> RefusedClient<'_> {
    RefusedClient {
        client_id: "",
        username: None,
        address,
        reason,
        code,
    }
}

/// A decoded user property takes 64 bytes or more, and a reservation is for three times its argument.
const PROPERTY_BYTES: usize = 22;

/// The most bytes that a CONNECT needs for its fixed header, protocol name and version.
const VERSION_PREFIX_BYTES: usize = 5 + 2 + 6 + 1;

fn read_connect<'a>(frame: &Frame<'a>) -> Result<codec::Connect<'a>, DecodeError> {
    // CONNECT carries its own version, so the decoder ignores this argument.
    match codec::decode(Version::V4, frame)? {
        Packet::Connect(connect) => Ok(connect),
        _ => Err(DecodeError::ReservedPacketType(frame.first_byte >> 4)),
    }
}

/// Reads grow with the packet up to this size.
const READ_BYTES_MAX: usize = 16 << 10;

/// Waits for bytes from the stream and appends them. Returns `None` if the stream is closed or has failed.
pub(crate) async fn receive(stream: &Transport, bytes: &mut Vec<u8>) -> Option<()> {
    loop {
        stream.readable().await.ok()?;
        // A buffer of its own, so that a connection that waits holds only the bytes that have arrived.
        let mut read = vec![0; stream.read_room().max(bytes.len().min(READ_BYTES_MAX))];
        match stream.try_read(&mut read) {
            Ok(0) => {
                stream.answer_close();
                return None;
            }
            Ok(n) => {
                bytes.extend_from_slice(&read[..n]);
                return Some(());
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return None,
        }
    }
}
