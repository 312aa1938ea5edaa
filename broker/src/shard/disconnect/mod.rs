//! The end of a connection.
//!
//! | module | concern |
//! | --- | --- |
//! | `end` | ends a connection, and releases its session in the table |
//! | `releases` | the releases that the table has not decided yet |
//! | `flapping` | reports broken connections to `rmqtt-flapping-detect` |

pub(super) mod end;
mod flapping;
pub(super) mod releases;

use super::{
    Shard,
    deliver::{Deliverer, borrow_deliverer},
    handle::Handle,
};
use crate::{
    clock::CoarseClock, engine::Engine, metrics::counters::ShardCounters, plugin::Extensions,
};
use raftmq_mqtt::codec::ReasonCode;
use releases::Releases;
use std::sync::Arc;

/// Ends connections. It cannot route, answer a publisher or stage a command.
pub(crate) struct Disconnector<'s> {
    releases: &'s Releases,
    deliverer: Deliverer<'s>,
    engine: &'s Arc<Engine>,
    me: &'s Handle,
    counters: &'s ShardCounters,
    extensions: &'s Extensions,
    clock: &'s CoarseClock,
}

impl<'s> Disconnector<'s> {
    pub(super) fn new(
        releases: &'s Releases,
        deliverer: Deliverer<'s>,
        engine: &'s Arc<Engine>,
    ) -> Self {
        Disconnector {
            releases,
            engine,
            me: deliverer.me,
            counters: deliverer.counters,
            extensions: deliverer.extensions,
            clock: deliverer.clock,
            deliverer,
        }
    }
}

impl Shard {
    /// Not inlined, which keeps the error branches of the message path small.
    #[inline(never)]
    pub(crate) fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(&self.releases, borrow_deliverer!(self), &self.engine)
    }

    /// Closes all connections after the cluster declared this running node down, and discards the session
    /// entries. Proposes nothing, because the cluster has already released the sessions.
    pub(in crate::shard) fn lost_life(&mut self) {
        for key in self.sessions.keys() {
            self.disconnector()
                .drop_connection(key, ReasonCode::ServerBusy);
            let Some(entry) = self.sessions.get(key) else {
                continue;
            };
            if !entry.ownership.is_claiming() {
                self.disconnector().discard(key);
            }
        }
        self.routes.forget_all();
        self.reports.resume_disconnections();
    }
}
