//! The end of a connection.
//!
//! | module | concern |
//! | --- | --- |
//! | `end` | ends a connection, and releases its session in the table |
//! | `offline` | removes the entries that offline sessions do not need |
//! | `drain` | sends clients to other nodes when an operator drains this one |
//! | `planned` | sends the answers that are due before a stop, a drain or a rebalance closes a connection |
//! | `largest` | disconnects the clients that hold the most memory, when it is used up |
//! | `releases` | the releases that the table has not decided yet |
//! | `flapping` | reports broken connections to `rmqtt-flapping-detect` |

mod drain;
pub(super) mod end;
mod flapping;
mod largest;
mod offline;
pub(super) mod planned;
pub(super) mod releases;

use super::{
    Shard,
    deliver::{Deliverer, borrow_deliverer},
    handle::Handle,
};
use crate::{clock::CoarseClock, engine::Engine, metrics::counters::ShardCounters};
use raftmq_plugin_api::Extensions;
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
    pub(crate) fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(&self.releases, borrow_deliverer!(self), &self.engine)
    }
}
