//! Accepts connections until the node stops. Each listening socket has one task, on a shard or on the threads for TLS.

use super::{
    acceptor::ClosableAcceptor,
    handshake::{self, AcceptedSocket},
};
use crate::{
    node::{engine::Engine, events::RefusedClient},
    scheduler,
    shard::ShardRef,
};
use raftmq_net::{
    listener::{Listener, open::ListenSocket},
    transport::{Transport, tls::Named},
};
use raftmq_platform::descriptors::Holder;
use raftmq_telemetry::counters::Metric;
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

/// The pause after a failed accept. The usual cause is too many open files.
const REFUSED_PAUSE: Duration = Duration::from_millis(50);

/// Rate-limited, because refused clients retry at once.
static FULL: LogLimit = LogLimit::new(1);
static REFUSED_BY_SYSTEM: LogLimit = LogLimit::new(1);

/// Starts to accept connections from a listening socket.
///
/// # Errors
/// The socket cannot be registered with the runtime.
pub(crate) fn start(
    shard: &ShardRef,
    listen_socket: ListenSocket,
    listener: Arc<Listener>,
) -> io::Result<()> {
    let (engine, shard) = (shard.lock().engine.clone(), shard.clone());
    let listen_socket = ClosableAcceptor::new(listen_socket, &engine.entrance.ports)?;
    scheduler::spawn(accept(engine, listen_socket, listener, move |arrival| {
        scheduler::spawn(handshake::handshake(shard.clone(), arrival));
    }));
    Ok(())
}

/// Accepts connections until the node stops. `serve` starts the task of each one. [MQTT-4.2-1]
pub(crate) async fn accept(
    engine: Arc<Engine>,
    mut listen_socket: ClosableAcceptor,
    listener: Arc<Listener>,
    serve: impl Fn(AcceptedSocket),
) {
    let mut stopping = engine.stopping.clone();
    loop {
        let accepted = tokio::select! {
            accepted = listen_socket.next(&engine.gauges) => accepted,
            _ = stopping.wait_for(|stop| *stop) => return,
        };
        match accepted {
            Ok((transport, peer)) => {
                let wait = listener.connect_wait();
                if !wait.is_zero() {
                    engine.counters.add(Metric::ListenerConnectionsDelayed, 1);
                    tokio::select! {
                        () = tokio::time::sleep(wait) => {}
                        _ = stopping.wait_for(|stop| *stop) => return,
                    }
                }
                let node = if may_keep(&transport) {
                    engine.entrance.admission.enter()
                } else {
                    None
                };
                let Some(tickets) =
                    node.and_then(|node| listener.enter(node, &engine.entrance.connection_memory))
                else {
                    engine.counters.add(Metric::ListenerConnectionsRefused, 1);
                    if let Some(left_out) = FULL.admit(Instant::now()) {
                        let left_out = Some(left_out).filter(|count| *count > 0);
                        tracing::warn!(address = %peer, listener = &*listener.name, left_out, "a connection was refused: the node or the listener has as many as max_connections, the open files or the memory allow");
                    }
                    let refused = RefusedClient {
                        client_id: "",
                        username: None,
                        address: peer,
                        reason: "the node or the listener has as many connections as max_connections, the open files or the memory allow",
                        code: None,
                    };
                    engine.events.tell_refused(engine.node_id, refused);
                    continue;
                };
                let arrival = AcceptedSocket {
                    called: transport.local_addr().map(|address| address.ip()),
                    transport,
                    peer,
                    listener: listener.clone(),
                    tickets,
                    named: Named::Nobody,
                };
                serve(arrival);
            }
            Err(error) => {
                if let Some(left_out) = REFUSED_BY_SYSTEM.admit(Instant::now()) {
                    let left_out = Some(left_out).filter(|count| *count > 0);
                    tracing::warn!(%error, listener = &*listener.name, left_out, "the operating system refused a connection; if it names open files, raise their limit (LimitNOFILE in the unit, ulimit -n)");
                }
                tokio::time::sleep(REFUSED_PAUSE).await;
            }
        }
    }
}

/// Whether the budget of file descriptors has room for a socket that was just accepted.
fn may_keep(transport: &Transport) -> bool {
    match transport {
        Transport::Tcp(socket) => Holder::Client.may_keep(socket),
        Transport::Unix(socket) => Holder::Client.may_keep(socket),
        Transport::Layered(_) | Transport::Memory(_) => true,
    }
}
