//! MQTT over QUIC (RFC 9000): one bidirectional stream that the client opens is one MQTT connection, under the
//! application protocol `mqtt` (ALPN), or `mqttv5`, as clients of RMQTT call it.
//!
//! QUIC runs in user space, with its own timers and cryptography. A separate thread handles it, so that it delays
//! neither a shard nor a heartbeat. A Unix socket pair carries each stream to its shard. The socket buffers and QUIC's
//! flow-control windows bound the buffered data, so a shard that stops reading applies back-pressure to the client.
//! Closing the stream closes the MQTT connection. The QUIC connection ends with it.

use super::{hand_over::arrival, handshake::AcceptedSocket};
use crate::node::{engine::Engine, events::RefusedClient, fatal, ids::ShardId};
use quinn::{
    Connection, ConnectionError, Endpoint, EndpointConfig, IdleTimeout, Incoming, RecvStream,
    SendStream, ServerConfig, TokioRuntime, TransportConfig, VarInt,
    crypto::rustls::QuicServerConfig,
};
use quinn_proto::{ConnectionIdGenerator, RandomConnectionIdGenerator};
use raftmq_net::{
    listener::{Listener, Tickets},
    transport::{
        Transport, limit_unsent_locally,
        tls::{self, TlsSource},
    },
};
use raftmq_platform::descriptors::{self, Holder};
use raftmq_telemetry::counters::Metric;
use rustls::pki_types::CertificateDer;
use std::{
    io::{self, ErrorKind},
    net::{SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};
use tokio::net::UnixStream;

/// The idle timeout of a QUIC connection. It is independent of MQTT's keep alive.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Interval of QUIC keep-alive packets to an idle client.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of concurrent streams per connection. One stream is one client.
const STREAMS_MAX: u32 = 1;
/// The flow-control window of a stream, in each direction.
const WINDOW_BYTES: u32 = 256 * 1024;
/// The same on a node with little memory, where the fixed cost of a connection must cover a full window.
const SMALL_WINDOW_BYTES: u32 = 16 * 1024;
/// The length of a connection identifier, as in quinn's default.
const CONNECTION_ID_BYTES: usize = 8;
/// Time limit for the client to acknowledge the last data of a stream.
const LINGER: Duration = Duration::from_secs(1);

/// Starts the thread that serves all QUIC listeners, if there are any.
///
/// # Errors
/// The operating system cannot create a thread.
pub fn start(engine: &Arc<Engine>, sockets: Vec<(usize, UdpSocket)>) -> io::Result<()> {
    if sockets.is_empty() {
        return Ok(());
    }
    let engine = engine.clone();
    let thread = std::thread::Builder::new().name("quic".to_owned());
    #[expect(clippy::disallowed_methods, reason = "a simulation has no QUIC")]
    thread.spawn(move || {
        if let Err(error) = run(&engine, sockets) {
            fatal::end(&format!("the listeners for QUIC cannot start: {error}"));
        }
    })?;
    Ok(())
}

fn run(engine: &Arc<Engine>, sockets: Vec<(usize, UdpSocket)>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut ended = engine.ended.clone();
        let is_small = engine
            .entrance
            .connection_memory
            .kernel_unsent_bytes()
            .is_some();
        let window_bytes = if is_small {
            SMALL_WINDOW_BYTES
        } else {
            WINDOW_BYTES
        };
        for (place, socket) in sockets {
            let listener = engine.listeners[place].clone();
            let Some(source) = listener.tls.clone() else {
                continue;
            };
            let config = server_config(&source, window_bytes)?;
            let mut endpoint_config = EndpointConfig::default();
            endpoint_config.cid_generator(connection_ids);
            let endpoint = Endpoint::new(
                endpoint_config,
                Some(config),
                socket,
                Arc::new(TokioRuntime),
            )?;
            tokio::spawn(follow(endpoint.clone(), source, window_bytes));
            let accepting = accept(engine.clone(), endpoint, listener);
            tokio::spawn(fatal::permanent(
                "a QUIC listener",
                &engine.stopping,
                accepting,
            ));
        }
        let _ = ended.wait_for(|end| *end).await;
        Ok(())
    })
}

/// quinn's default identifiers have only 24 random bits, and it does not check the one of a Retry packet. If an open
/// connection has the same, that connection gets the new client's packets, and the handshake times out.
fn connection_ids() -> Box<dyn ConnectionIdGenerator> {
    Box::new(RandomConnectionIdGenerator::new(CONNECTION_ID_BYTES))
}

fn server_config(source: &TlsSource, window_bytes: u32) -> io::Result<ServerConfig> {
    let crypto = QuicServerConfig::try_from(source.current().config.clone())
        .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
    let mut transport = TransportConfig::default();
    let idle = IdleTimeout::try_from(IDLE_MAX).map_err(io::Error::other)?;
    transport
        .max_concurrent_bidi_streams(STREAMS_MAX.into())
        .max_concurrent_uni_streams(0_u32.into())
        .max_idle_timeout(Some(idle))
        .keep_alive_interval(Some(KEEP_ALIVE_INTERVAL))
        .stream_receive_window(window_bytes.into())
        .receive_window(window_bytes.into())
        .send_window(window_bytes.into())
        .datagram_receive_buffer_size(None);
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    config.transport_config(Arc::new(transport));
    Ok(config)
}

/// Applies changed certificate files to new connections.
async fn follow(endpoint: Endpoint, source: Arc<TlsSource>, window_bytes: u32) {
    let mut changes = source.changes();
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        if let Ok(config) = server_config(&source, window_bytes) {
            endpoint.set_server_config(Some(config));
        }
    }
}

/// Returns when the listener's files refuse the client's certificate.
async fn revoked(source: Option<Arc<TlsSource>>, chain: Option<Vec<CertificateDer<'static>>>) {
    if let (Some(source), Some(chain)) = (source, chain) {
        let mut changes = source.changes();
        // The files may have changed since the handshake began.
        let in_force = source.current();
        if in_force.verify(Some(&chain[..])).is_err() {
            return;
        }
        let mut voucher = in_force.voucher();
        drop(in_force);
        while let Some(voucher) = &mut voucher
            && changes.changed().await.is_ok()
        {
            if !source.current().renew(voucher, &chain) {
                return;
            }
        }
    }
    std::future::pending().await
}

async fn accept(engine: Arc<Engine>, endpoint: Endpoint, listener: Arc<Listener>) {
    let mut stopping = engine.stopping.clone();
    let counters = engine.counters.quic();
    loop {
        let incoming = tokio::select! {
            incoming = endpoint.accept() => incoming,
            _ = stopping.wait_for(|stop| *stop) => return,
        };
        let Some(incoming) = incoming else { return };
        // Validate the source address with a Retry packet before spending any resources.
        if !incoming.remote_address_validated() {
            let _ = incoming.retry();
            continue;
        }
        // The connected clients share the UDP socket, so it cannot close.
        if engine.entrance.ports.are_closed() {
            incoming.refuse();
            continue;
        }
        let wait = listener.connect_wait();
        if !wait.is_zero() {
            counters.add(Metric::ListenerConnectionsDelayed, 1);
            tokio::time::sleep(wait).await;
        }
        let node = engine.entrance.admission.enter();
        let Some(tickets) =
            node.and_then(|node| listener.enter(node, &engine.entrance.connection_memory))
        else {
            counters.add(Metric::ListenerConnectionsRefused, 1);
            incoming.refuse();
            continue;
        };
        tokio::spawn(converse(
            engine.clone(),
            listener.clone(),
            incoming,
            tickets,
        ));
    }
}

/// Serves one connection, from its handshake to its end.
async fn converse(
    engine: Arc<Engine>,
    listener: Arc<Listener>,
    incoming: Incoming,
    tickets: Tickets,
) {
    let peer = raftmq_net::client_address::canonical(incoming.remote_address());
    let deadline = engine.settings.connect_timeout;
    // QUIC does not show before the handshake that a client has gone. One that is still there repeats its first packet,
    // and so joins the queue again.
    let Ok(turn) = tokio::time::timeout(deadline, engine.entrance.gates.quic.turn()).await else {
        return incoming.ignore();
    };
    let connecting = incoming.accept();
    drop(turn);
    let opening = async {
        let connection = connecting?.await?;
        let streams = connection.accept_bi().await?;
        Ok::<_, ConnectionError>((connection, streams))
    };
    let (connection, (sending, receiving)) = match tokio::time::timeout(deadline, opening).await {
        Ok(Ok(opened)) => opened,
        failed => {
            engine
                .counters
                .quic()
                .add(Metric::ListenerHandshakeError, 1);
            tell_refused(&engine, &listener, peer, failed.ok().and_then(Result::err));
            return;
        }
    };
    if let Err(error) = carry(
        &engine,
        listener,
        &connection,
        peer,
        tickets,
        sending,
        receiving,
    )
    .await
    {
        tracing::debug!(%peer, %error, "a stream of QUIC ended");
    }
    connection.close(VarInt::from_u32(0), b"");
}

/// Alerts of TLS about a client's certificate (RFC 8446 §6.2), each with the code that QUIC gives it (RFC 9001 §4.8).
const CERTIFICATE_ALERTS: [u64; 9] = [
    0x12a, 0x12b, 0x12c, 0x12d, 0x12e, 0x130, 0x133, 0x171, 0x174,
];

/// Reports a failed handshake to the log and to event listeners. An `error` of `None` means a timeout.
fn tell_refused(
    engine: &Engine,
    listener: &Listener,
    address: SocketAddr,
    error: Option<ConnectionError>,
) {
    let refused_client = |reason| RefusedClient {
        client_id: "",
        username: None,
        address,
        reason,
        code: None,
    };
    let own = engine.node_id;
    match error {
        None => {
            let why = "QUIC: no stream was opened within mqtt.connect_timeout";
            engine.events.refused(own, refused_client(why));
        }
        Some(ConnectionError::TransportError(error))
            if CERTIFICATE_ALERTS.contains(&error.code.into()) =>
        {
            let reason = tls::certificate_in_words(&error.reason);
            listener.log_refused_certificate(address, &reason);
            let why = format!("its certificate: {reason}");
            engine.events.tell_refused(own, refused_client(&why));
        }
        Some(ConnectionError::TransportError(error)) => {
            let why = format!("QUIC: {error}");
            engine.events.refused(own, refused_client(&why));
        }
        // The client has gone.
        Some(_) => {}
    }
}

async fn carry(
    engine: &Arc<Engine>,
    listener: Arc<Listener>,
    connection: &Connection,
    peer: SocketAddr,
    tickets: Tickets,
    mut sending: SendStream,
    mut receiving: RecvStream,
) -> io::Result<()> {
    let (ours, theirs) = UnixStream::pair()?;
    if !Holder::Client.may_keep(&theirs) {
        engine.counters.add(Metric::ListenerConnectionsRefused, 1);
        return Err(descriptors::exhausted());
    }
    if let Some(bytes) = engine.entrance.connection_memory.kernel_unsent_bytes() {
        limit_unsent_locally(&ours, bytes);
    }
    let theirs = theirs.into_std()?;
    let chain = certificates(connection);
    let named = tls::named(chain.as_deref(), listener.certificate_name);
    let revoked = revoked(listener.tls.clone(), chain);
    let called = connection.local_ip();
    let arrive = move || {
        Ok(AcceptedSocket {
            transport: Transport::Unix(UnixStream::from_std(theirs)?),
            peer,
            called,
            listener,
            tickets,
            named,
        })
    };
    // Any shard can read the CONNECT. The owning shard is known only afterwards.
    let shards = engine.mailboxes.len();
    let ShardId(shard) = crate::node::ids::shard_of(&peer.to_string(), shards);
    engine.mailboxes[usize::from(shard)].put(arrival(arrive));
    let (mut from_shard, mut to_shard) = ours.into_split();
    let upwards = async {
        tokio::io::copy(&mut receiving, &mut to_shard).await?;
        // The shard sees the end of the stream as end of file on its socket.
        drop(to_shard);
        Ok::<_, io::Error>(())
    };
    let downwards = async {
        tokio::io::copy(&mut from_shard, &mut sending).await?;
        let _ = sending.finish();
        let _ = tokio::time::timeout(LINGER, sending.stopped()).await;
        Ok::<_, io::Error>(())
    };
    // The shard ends the relay: it closes its socket on its own, or after it has seen the client's end of stream.
    let upwards = async {
        if upwards.await.is_err() {
            // The client has vanished, so stop the other direction, too.
            return;
        }
        std::future::pending().await
    };
    tokio::select! {
        ended = downwards => ended,
        () = upwards => Ok(()),
        () = revoked => {
            tracing::info!(%peer, "a client of QUIC was disconnected: its certificate is revoked or no longer trusted");
            Ok(())
        }
    }
}

fn certificates(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    let identity = connection.peer_identity()?;
    identity.downcast().ok().map(|chain| *chain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn the_identifiers_of_many_connections_differ() {
        let mut generator = connection_ids();
        let ids: HashSet<_> = (0..50_000).map(|_| generator.generate_cid()).collect();
        assert_eq!(ids.len(), 50_000);
    }
}
