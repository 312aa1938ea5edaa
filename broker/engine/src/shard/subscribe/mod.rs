//! SUBSCRIBE and UNSUBSCRIBE.
//!
//! Subscriptions have three sources: a client (`request`), the operator's rules (`auto_subscribe`) and the HTTP API
//! (`shard/admin/live_sessions`). All three go through `flow`.
//!
//! | module | concern |
//! | --- | --- |
//! | `request` | checks a SUBSCRIBE, proposes it to the table, and answers it |
//! | `suback` | reason codes and reason strings of SUBACK |
//! | `unsubscribe` | UNSUBSCRIBE and UNSUBACK |
//! | `auto_subscribe` | subscriptions that every client gets |
//! | `revoke` | ends the logins, and suspends the subscriptions and wills, that the plugins or accounts no longer allow |
//! | `revoke_offline` | the same for offline sessions, and their queued messages |
//! | `streams` | filters that read a stream |
//! | `flow` | the steps that all new subscriptions take |
//! | `unchanged` | requests that need no commit |
//! | `removal` | the steps that all removals take |

mod auto_subscribe;
pub(super) mod flow;
pub(super) mod removal;
pub(super) mod request;
pub(super) mod revoke;
mod revoke_offline;
mod streams;
pub(super) mod suback;
mod unchanged;
pub(super) mod unsubscribe;

use super::{
    Shard,
    connection::state::ConnectionId,
    deliver::{Deliverer, borrow_deliverer},
    disconnect::{Disconnector, releases::Releases},
    handle::Handle,
    policy::Policy,
    proposals::{Continuation, Proposals},
    sessions::SessionKey,
};
use crate::{clock::CoarseClock, engine::Engine, metrics::counters::ShardCounters};
use raftmq_plugin_api::Extensions;
use raftmq_proto::v1;
use raftmq_store::table::Outcome;
use std::sync::Arc;

/// Adds and removes subscriptions. It cannot route or answer a publisher.
pub(super) struct Subscriptions<'s> {
    proposals: &'s mut Proposals,
    releases: &'s Releases,
    deliverer: Deliverer<'s>,
    engine: &'s Arc<Engine>,
    me: &'s Handle,
    counters: &'s ShardCounters,
    extensions: &'s Extensions,
    clock: &'s CoarseClock,
    listeners_differ: bool,
}

impl<'s> Subscriptions<'s> {
    pub(super) fn new(
        proposals: &'s mut Proposals,
        releases: &'s Releases,
        deliverer: Deliverer<'s>,
        engine: &'s Arc<Engine>,
        listeners_differ: bool,
    ) -> Self {
        Subscriptions {
            proposals,
            releases,
            engine,
            me: deliverer.me,
            counters: deliverer.counters,
            extensions: deliverer.extensions,
            clock: deliverer.clock,
            deliverer,
            listeners_differ,
        }
    }

    fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(self.releases, self.deliverer.reborrow(), self.engine)
    }

    fn policy(&self, key: SessionKey) -> Policy<'_> {
        Policy {
            entry: self.deliverer.sessions.get(key),
            engine: self.engine,
            extensions: self.extensions,
            counters: self.counters,
            listeners_differ: self.listeners_differ,
        }
    }

    /// Proposes the command at the end of this turn.
    fn propose(&mut self, op: Option<v1::Op>, continuation: Continuation) {
        self.proposals
            .submit(op, continuation, self.engine, self.me);
        self.deliverer.output.wake();
    }

    /// Continues at the end of this turn with the outcome that a command would have had.
    fn skip_commit(&mut self, id: ConnectionId, continuation: Continuation, outcome: Outcome) {
        self.proposals.stage_unchanged(id, continuation, outcome);
        self.deliverer.output.wake();
    }
}

impl Shard {
    pub(super) fn subscriptions(&mut self) -> Subscriptions<'_> {
        Subscriptions::new(
            &mut self.proposals,
            &self.releases,
            borrow_deliverer!(self),
            &self.engine,
            self.listeners_differ,
        )
    }
}
