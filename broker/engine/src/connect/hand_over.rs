//! Takes a connection from the thread that has it to a shard.

use super::{
    establish::adopt,
    handshake::{AcceptedSocket, Connecting, HandedOver, handshake},
};
use crate::{
    node::{engine::Engine, mailbox::Mail},
    scheduler,
};
use raftmq_net::transport::{Detached, Transport};

/// The mail that gives a shard a connection which was accepted elsewhere. The shard calls `arrive`.
pub(crate) fn arrival(
    arrive: impl FnOnce() -> std::io::Result<AcceptedSocket> + Send + 'static,
) -> Mail {
    Mail::Run(Box::new(|shard| match arrive() {
        Ok(socket) => scheduler::spawn(handshake(shard.clone(), socket)),
        Err(error) => tracing::debug!(%error, "connection lost on its way to a shard"),
    }))
}

/// The mail that gives a connection to the shard of its client identifier.
pub(crate) fn adoption(handed_over: Box<HandedOver>) -> Mail {
    Mail::Run(Box::new(|shard| adopt(shard, *handed_over)))
}

/// Passes a connection that has sent its CONNECT to the shard of its client identifier.
pub(super) fn hand_over(
    engine: &Engine,
    connecting: Connecting<Transport>,
    detach: fn(Transport) -> std::io::Result<Detached>,
) {
    let (mailbox, peer) = (
        engine.mailbox_of(&connecting.request.client_id),
        connecting.peer,
    );
    match connecting.moved(detach) {
        Ok(handed_over) => mailbox.put(adoption(Box::new(handed_over))),
        Err(error) => tracing::debug!(%peer, %error, "connection lost during CONNECT"),
    }
}
