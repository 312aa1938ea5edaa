//! The queries and commands of operators, as the HTTP API passes them on.
//!
//! | module | concern |
//! | --- | --- |
//! | `publish` | checks and publishes the message of an HTTP request |
//! | `requests` | runs a publish, subscribe, unsubscribe or disconnect on the responsible shard |
//! | `live_sessions` | live state of sessions; subscribes and unsubscribes for a client |
//! | `consumers` | the traffic, the denials and the progress of clients |
//! | `history`, `troubles` | the history of clients, and its summary for the doctor |
//! | `share_groups` | the members and the backlogs of share groups |
//! | `explain` | dry run of a publication |
//! | `forecast` | dry run of a change of the accounts |
//! | `trace` | traces of a client or a topic, and watches of a filter |
//!
//! # Invariants
//!
//! - A query changes no session: `Inspector` borrows them immutably.
//! - A command takes the same steps as a client's own request, in `shard`.

pub(super) mod consumers;
pub(super) mod explain;
mod forecast;
mod history;
pub(super) mod live_sessions;
mod publish;
pub(crate) mod requests;
mod share_groups;
pub(crate) mod trace;
mod troubles;

use crate::{
    node::{engine::Engine, metrics::counters::ShardCounters},
    session::entries::{SessionKey, Sessions},
    shard::{Turn, policy::Policy, publish::route::Routes},
};
pub use publish::{PublishError, UserError, publish, publish_as_user, reply_topic_of};
use raftmq_plugin_api::Extensions;
pub use requests::{disconnect, publish_in_order, submit, subscribe, unsubscribe};
pub use share_groups::{absent_members, share_groups};

/// Answers queries. It cannot change a session.
pub struct Inspector<'s> {
    /// A lookup evicts outdated routes.
    routes: &'s mut Routes,
    sessions: &'s Sessions,
    history: &'s crate::observe::history::History,
    engine: &'s Engine,
    extensions: &'s Extensions,
    counters: &'s ShardCounters,
    listeners_differ: bool,
}

impl Inspector<'_> {
    pub(super) fn policy(&self, key: SessionKey) -> Policy<'_> {
        Policy {
            entry: self.sessions.get(key),
            caller: None,
            engine: self.engine,
            extensions: self.extensions,
            counters: self.counters,
            listeners_differ: self.listeners_differ,
        }
    }
}

impl Turn<'_> {
    pub fn inspector(&mut self) -> Inspector<'_> {
        let shard = &mut **self;
        Inspector {
            routes: &mut shard.routes,
            sessions: &shard.sessions,
            history: &shard.reports.history,
            engine: &shard.engine,
            extensions: shard.extensions.get(),
            counters: &shard.counters,
            listeners_differ: shard.listeners_differ,
        }
    }
}
