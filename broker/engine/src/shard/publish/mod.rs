//! From a PUBLISH to its destinations, and its acknowledgement.
//!
//! | module | concern |
//! | --- | --- |
//! | `packet` | checks a client's PUBLISH |
//! | `of_api` | the same for a message of the HTTP API, of a connector or of the broker itself |
//! | `packet_id` | tells a new packet identifier from one in flight, and a reused one from a resend; PUBREL |
//! | `amend` | properties that name the publisher; certificates of Sparkplug's births |
//! | `routing` | passes a publication to local subscribers, other shards and links |
//! | `acknowledge` | when and how PUBACK and PUBREC are sent |
//! | `pending_acks` | the acknowledgements that wait for links, the queues or the table |
//! | `route` | the cached destinations of a topic |
//! | `audience` | the lists of a route, which topics with the same filters share |
//! | `pledged_route` | makes the pledge of a retained message before its route is looked up |
//! | `retain` | stores retained messages in the table |
//! | `delay` | `$delayed` messages |
//! | `control` | requests on mosquitto's control topic, which are never routed |
//! | `p2p` | messages whose topic name addresses one client |
//! | `forwarded` | messages that other shards, other nodes and the table have routed here |

mod acknowledge;
mod amend;
pub(crate) mod audience;
mod control;
mod delay;
mod forwarded;
mod of_api;
pub(crate) mod p2p;
pub(crate) mod packet;
mod packet_id;
pub(crate) mod pending_acks;
mod pledged_route;
mod retain;
pub(crate) mod route;
mod routing;

use super::{
    Shard,
    deliver::Deliverer,
    disconnect::Disconnector,
    policy::Policy,
    proposals::{Continuation, Proposals},
};
use crate::{
    access::caller::Caller,
    durable::{broadcast_acks::OpenBroadcasts, parked::Parked},
    node::{clock::CoarseClock, engine::Engine, metrics::counters::ShardCounters},
    session::{
        entries::{SessionEntry, SessionKey},
        releases::Releases,
    },
};
use pending_acks::PendingAcks;
use raftmq_mqtt::session::Fingerprint;
use raftmq_plugin_api::Extensions;
use raftmq_proto::v1;
use route::{Route, Routes};
use std::sync::Arc;

/// Routes the messages that begin in this shard, and answers their publishers. It cannot subscribe, claim a session or
/// pause a connection.
pub(crate) struct Publishing<'s> {
    pub(crate) routes: &'s mut Routes,
    pub(crate) pending_acks: &'s mut PendingAcks,
    pub(crate) parked: &'s mut Parked,
    pub(crate) broadcasts: &'s mut OpenBroadcasts,
    pub(super) proposals: &'s mut Proposals,
    pub(super) releases: &'s Releases,
    pub(crate) deliverer: Deliverer<'s>,
    pub(crate) engine: &'s Arc<Engine>,
    pub(crate) counters: &'s ShardCounters,
    pub(crate) extensions: &'s Extensions,
    pub(crate) clock: &'s CoarseClock,
    pub(super) limits_levels: bool,
    pub(super) listeners_differ: bool,
    /// Set while a due delayed message is published: the user for which it counts if it is retained.
    pub(super) owner_of_delayed: Option<Box<str>>,
    /// Set while the message of a user comes over HTTP.
    pub(crate) caller: Option<&'s Caller>,
    /// That of the latest PUBLISH with QoS 2, if its session is persistent.
    pub(crate) fingerprint: Option<Fingerprint>,
}

impl Publishing<'_> {
    /// See [`Routes::get`].
    #[inline(always)]
    pub(crate) fn route(&mut self, topic: &str) -> Arc<Route> {
        self.routes.get(topic, &mut self.deliverer)
    }

    #[inline(always)]
    pub(crate) fn policy(&self, key: SessionKey) -> Policy<'_> {
        Policy {
            entry: self.deliverer.sessions.get(key),
            caller: None,
            engine: self.engine,
            extensions: self.extensions,
            counters: self.counters,
            listeners_differ: self.listeners_differ,
        }
    }

    /// Not inlined, which keeps the error branches of the message path small.
    #[inline(never)]
    pub(super) fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(self.releases, self.deliverer.reborrow(), self.engine)
    }

    /// The publisher's session, whose connection its commands and records name.
    #[inline(always)]
    pub(crate) fn named_publisher(&self, client: Option<SessionKey>) -> Option<&SessionEntry> {
        self.deliverer.sessions.get(client?)
    }

    /// Proposes the command at the end of this turn.
    fn propose(&mut self, op: v1::Op, continuation: Continuation) {
        self.proposals
            .submit(Some(op), continuation, self.engine, self.deliverer.me);
        self.deliverer.output.wake();
    }
}

/// Borrows the fields of a [`Publishing`] from a shard. Unlike a method, it leaves the other fields free.
macro_rules! borrow_publishing {
    ($shard:ident) => {
        Publishing {
            routes: &mut $shard.routes,
            pending_acks: &mut $shard.pending_acks,
            parked: &mut $shard.parked,
            broadcasts: &mut $shard.broadcasts,
            proposals: &mut $shard.proposals,
            releases: &$shard.releases,
            deliverer: $crate::shard::deliver::borrow_deliverer!($shard),
            engine: &$shard.engine,
            counters: &$shard.counters,
            extensions: $shard.extensions.get(),
            clock: &$shard.clock,
            limits_levels: $shard.limits_levels,
            listeners_differ: $shard.listeners_differ,
            owner_of_delayed: None,
            caller: None,
            fingerprint: None,
        }
    };
}
pub(super) use borrow_publishing;

impl Shard {
    pub(crate) fn publishing(&mut self) -> Publishing<'_> {
        borrow_publishing!(self)
    }
}
