//! The end of a connection.
//!
//! | module | concern |
//! | --- | --- |
//! | `end` | ends a connection, and releases its session in the table |
//! | `offline` | removes the entries that offline sessions do not need |
//! | `drain` | sends clients to other nodes when an operator drains this one |
//! | `planned` | sends the answers that are due before a stop, a drain or a rebalance closes a connection |
//! | `largest` | disconnects the clients that hold the most memory, when it is used up |
//! | `flapping` | reports broken connections to `rmqtt-flapping-detect` |

mod drain;
pub(crate) mod end;
mod flapping;
mod largest;
mod offline;
pub(crate) mod planned;

use super::{
    Shard,
    deliver::{Deliverer, borrow_deliverer},
};
use crate::{
    node::{clock::CoarseClock, engine::Engine, mailbox::Handle, metrics::counters::ShardCounters},
    session::releases::Releases,
};
use raftmq_plugin_api::Extensions;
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
    pub(crate) fn new(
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
    pub(crate) fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(&self.releases, borrow_deliverer!(self), &self.engine)
    }
}
