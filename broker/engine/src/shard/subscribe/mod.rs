//! SUBSCRIBE and UNSUBSCRIBE.
//!
//! Subscriptions have three sources: a client (`request`), the operator's rules (`auto_subscribe`) and the HTTP API
//! (`admin/live_sessions`). All three go through `flow`.
//!
//! | module | concern |
//! | --- | --- |
//! | `request` | checks a SUBSCRIBE, proposes it to the table, and answers it |
//! | `suback` | reason codes and reason strings of SUBACK |
//! | `unsubscribe` | UNSUBSCRIBE and UNSUBACK |
//! | `auto_subscribe` | subscriptions that every client gets |
//! | `flow` | the steps that all new subscriptions take |
//! | `unchanged` | requests that need no commit |
//! | `removal` | the steps that all removals take |

mod auto_subscribe;
pub(crate) mod flow;
pub(crate) mod removal;
pub(super) mod request;
pub(super) mod suback;
mod unchanged;
pub(super) mod unsubscribe;

use super::{
    Shard,
    deliver::{Deliverer, borrow_deliverer},
    disconnect::Disconnector,
    policy::Policy,
    proposals::{Continuation, Proposals},
};
use crate::{
    node::{clock::CoarseClock, engine::Engine, mailbox::Handle, metrics::counters::ShardCounters},
    session::{connection::ConnectionId, entries::SessionKey, releases::Releases},
};
use raftmq_plugin_api::Extensions;
use raftmq_proto::v1;
use raftmq_store::table::Outcome;
use std::sync::Arc;

/// Adds and removes subscriptions. It cannot route or answer a publisher.
pub(crate) struct Subscriptions<'s> {
    proposals: &'s mut Proposals,
    releases: &'s Releases,
    pub(crate) deliverer: Deliverer<'s>,
    pub(crate) engine: &'s Arc<Engine>,
    pub(crate) me: &'s Handle,
    counters: &'s ShardCounters,
    pub(crate) extensions: &'s Extensions,
    pub(crate) clock: &'s CoarseClock,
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

    pub(crate) fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(self.releases, self.deliverer.reborrow(), self.engine)
    }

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
    pub(crate) fn subscriptions(&mut self) -> Subscriptions<'_> {
        Subscriptions::new(
            &mut self.proposals,
            &self.releases,
            borrow_deliverer!(self),
            &self.engine,
            self.listeners_differ,
        )
    }
}
