//! An established connection: packets in, bytes out.
//!
//! | module | concern |
//! | --- | --- |
//! | `read_loop` | the task that reads from the socket |
//! | `partial` | input that waits for the rest of its packet, or for the end of a pause |
//! | `packets` | dispatches each packet by its type |
//! | `back_pressure` | pauses publishers that need a full link, or the congested log of the queues |
//! | `role_limits` | the connection's part of its user's message rate and queue bytes |
//! | `read_barrier` | keeps a PUBLISH behind a SUBSCRIBE that reached another shard first |
//! | `server_wait` | lets a PUBLISH or SUBSCRIBE wait for the access server |
//! | `reauthenticate` | AUTH packets after CONNACK |
//! | `trace` | the packets of a client, for an operator who traces it |
//! | `write` | writes the out-buffers at the end of a turn |

pub(crate) mod back_pressure;
pub(super) mod packets;
mod partial;
pub(crate) mod read_barrier;
pub(crate) mod read_loop;
pub(crate) mod reauthenticate;
pub(crate) mod role_limits;
mod server_wait;
mod trace;
mod write;

use super::{
    Shard, Turn,
    deliver::{Deliverer, borrow_deliverer},
    publish::{Publishing, borrow_publishing},
    subscribe::Subscriptions,
};
use crate::{
    node::{clock::CoarseClock, engine::Engine, metrics::counters::ShardCounters},
    session::{
        connection::{Connection, ConnectionId},
        entries::{SessionEntry, SessionKey},
        releases::Releases,
    },
};
use back_pressure::PausedConnections;
use read_barrier::ReadBarrier;
use std::sync::Arc;

/// Reads a client's packets, passes each to the part that handles it, and pauses the connection when that part must
/// wait. It is built once for all packets of a wake-up. It cannot claim a session or end a turn.
pub(crate) struct PacketHandler<'s> {
    paused: &'s mut PausedConnections,
    read_barrier: &'s mut ReadBarrier,
    read_buffer: &'s mut Vec<u8>,
    publishing: Publishing<'s>,
    engine: &'s Engine,
    counters: &'s ShardCounters,
    clock: &'s CoarseClock,
}

/// Writes out-buffers to their sockets, and refills them. It cannot read, route or answer a publisher.
pub(crate) struct Writer<'s> {
    releases: &'s Releases,
    deliverer: Deliverer<'s>,
    engine: &'s Arc<Engine>,
}

impl<'s> PacketHandler<'s> {
    #[inline(always)]
    fn deliverer(&mut self) -> &mut Deliverer<'s> {
        &mut self.publishing.deliverer
    }

    #[inline(always)]
    fn entry(&self, key: SessionKey) -> Option<&SessionEntry> {
        self.publishing.deliverer.sessions.get(key)
    }

    /// The session's connection, unless connection `id` has ended or was replaced.
    fn connection_of(&mut self, key: SessionKey, id: ConnectionId) -> Option<&mut Connection> {
        self.deliverer().sessions.connection_of(key, id)
    }

    /// Not inlined, which keeps the dispatch of packets small.
    #[inline(never)]
    fn subscriptions(&mut self) -> Subscriptions<'_> {
        let parts = &mut self.publishing;
        Subscriptions::new(
            parts.proposals,
            parts.releases,
            parts.deliverer.reborrow(),
            parts.engine,
            parts.listeners_differ,
        )
    }

    fn writer(&mut self) -> Writer<'_> {
        Writer {
            releases: self.publishing.releases,
            deliverer: self.publishing.deliverer.reborrow(),
            engine: self.publishing.engine,
        }
    }
}

impl Turn<'_> {
    #[inline(always)]
    pub(crate) fn packet_handler(&mut self) -> PacketHandler<'_> {
        let shard = &mut **self;
        PacketHandler {
            paused: &mut shard.paused,
            read_barrier: &mut shard.read_barrier,
            read_buffer: &mut shard.read_buffer,
            publishing: borrow_publishing!(shard),
            engine: &shard.engine,
            counters: &shard.counters,
            clock: &shard.clock,
        }
    }
}

impl Shard {
    #[inline(always)]
    pub(crate) fn writer(&mut self) -> Writer<'_> {
        Writer {
            releases: &self.releases,
            deliverer: borrow_deliverer!(self),
            engine: &self.engine,
        }
    }
}
