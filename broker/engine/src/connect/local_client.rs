//! Connects a client that runs inside the node, such as a bridge, or inside a simulation.

use super::{hand_over::arrival, handshake::AcceptedSocket};
use crate::node::engine::Engine;
use raftmq_net::{
    listener::Listener,
    transport::{Transport, tls::Named},
};
use raftmq_platform::{
    descriptors::{self, Holder},
    net::MemoryStream,
};
use raftmq_plugin_api::LocalClient;
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tokio::net::UnixStream;

/// One end of a socket pair goes to the shard that owns the client identifier, as with QUIC streams. A listener of
/// its own marks the client as internal.
///
/// # Errors
/// The node takes no more connections, or has no file descriptors.
pub fn connect(engine: &Engine, client: &LocalClient<'_>) -> io::Result<UnixStream> {
    let (of_plugin, of_shard) = UnixStream::pair()?;
    if !Holder::Service.may_keep(&of_shard) {
        return Err(descriptors::exhausted());
    }
    let of_shard = of_shard.into_std()?;
    let settings = engine.settings.clone();
    let settings = settings.for_bridge(client.queue_length, client.queues_qos_0);
    let listener = Arc::new(Listener::internal(client.listener, settings));
    let tickets = engine.entrance.admission.enter();
    let tickets =
        tickets.and_then(|ticket| listener.enter(ticket, &engine.entrance.connection_memory));
    let tickets = tickets.ok_or_else(|| io::Error::other("mqtt.max_connections is reached"))?;
    let arrive = move || {
        Ok(AcceptedSocket {
            transport: Transport::Unix(UnixStream::from_std(of_shard)?),
            peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            called: None,
            listener,
            tickets,
            named: Named::Nobody,
        })
    };
    let mailbox = engine.mailbox_of(client.client_id);
    mailbox.put(arrival(arrive));
    Ok(of_plugin)
}

/// Takes the place of a listener's socket in a simulation. Closes the connection if that socket would refuse it.
pub fn accept(engine: &Engine, listener: usize, shard: usize, stream: MemoryStream) {
    let listener = engine.listeners[listener].clone();
    let ticket = engine
        .entrance
        .admission
        .enter()
        .filter(|_| !*engine.stopping.borrow() && !engine.entrance.ports.are_closed());
    if let Some(tickets) =
        ticket.and_then(|ticket| listener.enter(ticket, &engine.entrance.connection_memory))
    {
        let accepted = AcceptedSocket {
            transport: Transport::Memory(stream.0),
            peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            called: None,
            listener,
            tickets,
            named: Named::Nobody,
        };
        engine.mailboxes[shard % engine.mailboxes.len()].put(arrival(|| Ok(accepted)));
    }
}
