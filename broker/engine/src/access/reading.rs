//! The topics that a session may receive. `revoke/review` keeps them in step with its connection and the access rules.
//!
//! The rules for `"receive"` decide when a message is sent. Before that, the publisher's node keeps unreadable messages
//! out of the replicated queues (`publish/route.rs`). The filter outlives the connection for the sake of
//! `mqtt.queue_qos0`. After a restart or a change of the rules, an offline session has none.
//!
//! The rules for `"subscribe"` usually cost a message nothing. But a session can have subscriptions and messages from
//! before its present connection or the present rules. It is then under *review*: these rules judge each message, too,
//! until the table has suspended the denied subscriptions and the client has got past the older messages.

use super::{account::Account, rights::Rights};
use raftmq_mqtt::{session::Waiting, topic::sparkplug};
use raftmq_plugin_api::{LoginStamp, ReadFilter, Receiver};
use raftmq_store::table::accounts::Request;
use std::sync::Arc;

/// The topics that a client may receive.
pub(crate) struct Readable {
    /// Decides before `filter`. `None` if the roles cannot change the result.
    pub(crate) account: Option<Arc<Account>>,
    pub(crate) filter: Option<ReadFilter>,
    pub(crate) review: Option<Box<Review>>,
    /// With `raftmq-sparkplug`: a certificate shows a birth, so the client needs the rights to that topic, too.
    pub(crate) for_births: Option<Box<Rights>>,
    /// The jobs that this filter has taken from the queue in memory, until the shard hands them on.
    pub(crate) denied_jobs: Vec<Waiting>,
}

pub(crate) struct Review {
    pub(crate) rights: Rights,
    /// The last number in the replicated queue that a denied subscription can have brought.
    pub(crate) upto: u64,
    /// Whether the last look found a change that the table or the queue has yet to apply.
    pub(crate) is_changing: bool,
}

/// The facts of a session's latest login that the table does not have.
#[derive(Clone, Copy)]
pub(crate) struct LastLogin {
    pub stamp: Option<LoginStamp>,
    pub has_own_rules: bool,
    /// The release of the connection discards its will.
    pub is_will_denied: bool,
}

impl Readable {
    pub fn allows(&self, topic: &str) -> bool {
        self.allows_name(topic)
            && self.for_births.as_ref().is_none_or(|rights| {
                let birth = sparkplug::birth_of(topic);
                birth.is_none_or(|birth| self.allows_name(&birth) && rights.covers(&birth))
            })
    }

    pub fn is_under_review(&self) -> bool {
        self.review.is_some()
    }

    fn allows_name(&self, topic: &str) -> bool {
        let of_roles = self
            .account
            .as_ref()
            .and_then(|it| it.verdict(Request::Receive(topic)));
        Receiver::Connected(self.filter.as_ref())
            .decide(of_roles, topic)
            .is_allowed()
            && self
                .review
                .as_ref()
                .is_none_or(|review| review.rights.covers(topic))
    }
}
