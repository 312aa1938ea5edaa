//! Keeps the topics that each session may receive in step with its connection and the access rules.
//!
//! The rules for `"receive"` decide when a message is sent. Before that, the publisher's node keeps unreadable messages
//! out of the replicated queues (`publish/route.rs`). The filter outlives the connection for the sake of
//! `mqtt.queue_qos0`. After a restart or a change of the rules, an offline session has none.
//!
//! The rules for `"subscribe"` usually cost a message nothing. But a session can have subscriptions and messages from
//! before its present connection or the present rules. It is then under *review*: these rules judge each message, too,
//! until the table has suspended the denied subscriptions and the client has got past the older messages.

use super::{
    rights::{Rights, Verdict},
    votes::Votes,
};
use crate::{
    account::Account,
    control_topics::RESPONSE_TOPIC,
    engine::Engine,
    queues::needs_reinstating,
    shard::{
        records::RecordBuffer,
        sessions::{SessionEntry, SessionKey},
    },
    stored::is_shared,
};
use raftmq_mqtt::{session::Waiting, topic::sparkplug};
use raftmq_plugin_api::{Extensions, LoginStamp, ReadFilter, Receiver};
use raftmq_store::table::accounts::Request;
use std::sync::Arc;

/// The topics that a client may receive.
pub(crate) struct Readable {
    /// Decides before `filter`. `None` if the roles cannot change the result.
    account: Option<Arc<Account>>,
    filter: Option<ReadFilter>,
    review: Option<Box<Review>>,
    /// With `raftmq-sparkplug`: a certificate shows a birth, so the client needs the rights to that topic, too.
    for_births: Option<Box<Rights>>,
    /// The jobs that this filter has taken from the queue in memory, until the shard hands them on.
    denied_jobs: Vec<Waiting>,
}

struct Review {
    rights: Rights,
    /// The last number in the replicated queue that a denied subscription can have brought.
    upto: u64,
    /// Whether the last look found a change that the table or the queue has yet to apply.
    is_changing: bool,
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

impl SessionEntry {
    /// Whether the access rules and the mount point let the client receive a message with this topic name.
    #[inline]
    pub(in crate::shard) fn may_read(&self, topic: &str) -> bool {
        self.read_filter
            .as_deref()
            .is_none_or(|filter| filter.allows(topic))
            && (topic != RESPONSE_TOPIC || self.may_read_responses())
    }

    #[cold]
    fn may_read_responses(&self) -> bool {
        let request = Request::Receive(RESPONSE_TOPIC);
        let connection = self.connection.as_deref();
        connection.is_some_and(|it| it.identity.verdict_of_roles(request) == Some(true))
    }

    /// The rights by which the session's messages are judged, if it is under review.
    pub(in crate::shard) fn reviewed_rights(&mut self) -> Option<&mut Rights> {
        Some(&mut self.read_filter.as_mut()?.review.as_mut()?.rights)
    }

    /// Whether the review has asked the table or the queue for a change that may still be under way.
    pub(in crate::shard) fn is_review_changing(&self) -> bool {
        let review = self
            .read_filter
            .as_ref()
            .and_then(|filter| filter.review.as_ref());
        review.is_some_and(|review| review.is_changing)
    }

    /// Builds the filter for the session's present connection, and drops the queued messages that it denies.
    pub(in crate::shard) fn renew_read_filter(&mut self, engine: &Engine, extensions: &Extensions) {
        let review = self.read_filter.take().and_then(|readable| readable.review);
        self.read_with(engine, extensions, review);
    }

    fn read_with(&mut self, engine: &Engine, extensions: &Extensions, review: Option<Box<Review>>) {
        self.read_filter = self.connection.as_deref().and_then(|connection| {
            let identity = &connection.identity;
            let mount_point = identity.mount_point(&connection.listener);
            let filter = identity.read_filter(&self.client_id, extensions, mount_point);
            let rules = extensions.access.as_ref();
            let account = identity.account().filter(|account| {
                account.permissions().restricts_receiving()
                    || rules.is_some_and(|it| it.restricts_reading())
            });
            let account = account.cloned();
            let for_births =
                (extensions.keeps_births && !connection.listener.is_internal).then(|| {
                    let (client_id, identity) = (self.client_id.clone(), (**identity).clone());
                    Box::new(Rights::new(
                        client_id,
                        identity,
                        engine.extensions.current(),
                    ))
                });
            (account.is_some() || filter.is_some() || review.is_some() || for_births.is_some())
                .then(|| {
                    Box::new(Readable {
                        account,
                        filter,
                        review,
                        for_births,
                        denied_jobs: Vec::new(),
                    })
                })
        });
        let Some(filter) = &mut self.read_filter else {
            return;
        };
        let outbound = &mut self.session.outbound;
        let denied =
            outbound.take_queued(|waiting| !filter.allows(waiting.message().publication().topic));
        let jobs = denied
            .into_iter()
            .filter(|waiting| is_shared(waiting.message()));
        filter.denied_jobs.extend(jobs);
    }

    /// The jobs that a new filter has taken from the session's queue in memory.
    pub(in crate::shard) fn take_denied_jobs(&mut self) -> Vec<Waiting> {
        let filter = self.read_filter.as_mut();
        filter
            .map(|filter| std::mem::take(&mut filter.denied_jobs))
            .unwrap_or_default()
    }

    /// Applies the rules to a new connection, or new rules to the session. Returns the changes that the table needs.
    pub(in crate::shard) fn begin_review(
        &mut self,
        key: SessionKey,
        engine: &Engine,
        extensions: &Extensions,
        records: &mut RecordBuffer,
    ) -> Verdict {
        // A stalled cursor may wait for reinstated messages, which need the review, too.
        let has_withheld = self.cursor.as_ref().is_some_and(|cursor| {
            cursor.is_stalled(records) || cursor.has_withheld(engine, records)
        });
        let judged = self.connection.as_deref().filter(|connection| {
            !connection.listener.is_internal
                && (has_withheld
                    || connection.identity.is_restricted(extensions)
                    || !connection.listener.settings.mount_point.is_empty()
                    || engine
                        .store
                        .table()
                        .read()
                        .suspension_of(&self.client_id)
                        .is_some())
        });
        let Some(identity) = judged.map(|connection| (*connection.identity).clone()) else {
            self.read_with(engine, extensions, None);
            self.note_will(&Verdict::default());
            return Verdict::default();
        };
        let mut rights = Rights::new(
            self.client_id.clone(),
            identity,
            engine.extensions.current(),
        );
        let verdict = self.judge(engine, &mut rights);
        let upto = self.last_queued(engine);
        let is_changing = has_withheld || !verdict.is_empty();
        let is_needed = is_changing
            || self.reviewed_rights().is_some()
            || self.session.outbound.has_waiting()
            || self.has_unjudged(engine, upto);
        let review = is_needed.then(|| {
            Box::new(Review {
                rights,
                upto,
                is_changing,
            })
        });
        self.read_with(engine, extensions, review);
        if has_withheld
            && let (Some(cursor), Some(filter)) = (&mut self.cursor, &self.read_filter)
            && let Some(connection) = &self.connection
        {
            let votes = Votes::on_connection(engine, extensions, &self.client_id, connection);
            let is_denied = |topic: &str| !filter.allows(topic);
            if cursor.is_withholding(records)
                || needs_reinstating(engine, cursor.claim.session, is_denied, |topic| {
                    votes.confirm_topic(topic)
                })
            {
                cursor.reinstate(key, records);
            }
        }
        verdict
    }

    /// Ends the review if nothing is left to judge. Returns the changes that the table still needs.
    pub(in crate::shard) fn continue_review(
        &mut self,
        engine: &Engine,
        extensions: &Extensions,
        records: &RecordBuffer,
    ) -> Verdict {
        let Some(mut review) = self.read_filter.as_mut().and_then(|it| it.review.take()) else {
            return Verdict::default();
        };
        let verdict = self.judge(engine, &mut review.rights);
        // Messages for a subscription can still arrive just after its end. Reinstated messages get new numbers.
        let may_reinstate = self
            .cursor
            .as_ref()
            .is_some_and(|cursor| cursor.is_stalled(records));
        let was_changing = std::mem::replace(
            &mut review.is_changing,
            may_reinstate || !verdict.is_empty(),
        );
        let is_changing = was_changing || review.is_changing;
        if is_changing {
            review.upto = self.last_queued(engine);
        }
        let goes_on = is_changing || self.has_unjudged(engine, review.upto);
        match self.read_filter.as_mut().filter(|_| goes_on) {
            Some(readable) => readable.review = Some(review),
            None => self.read_with(engine, extensions, None),
        }
        verdict
    }

    fn judge(&mut self, engine: &Engine, rights: &mut Rights) -> Verdict {
        let table = engine.store.table().read();
        let session = table.session(&self.client_id);
        let own = session.filter(|session| session.epoch.0 == self.ownership.epoch());
        let verdict = own
            .map(|session| rights.judge(&table, session))
            .unwrap_or_default();
        self.note_will(&verdict);
        verdict
    }

    fn note_will(&mut self, verdict: &Verdict) {
        if let Some(login) = &mut self.last_login {
            login.is_will_denied = verdict.denies_will();
        }
    }

    fn last_queued(&self, engine: &Engine) -> u64 {
        self.cursor.as_ref().map_or(0, |cursor| {
            let queues = engine.store.queues().read();
            queues
                .queue(cursor.claim.session)
                .map_or(0, |queue| queue.last_number())
        })
    }

    /// Whether retained messages, a SUBSCRIBE, or deliveries up to the number `upto` are still on their way.
    fn has_unjudged(&self, engine: &Engine, upto: u64) -> bool {
        let is_queued = self.cursor.as_ref().is_some_and(|cursor| {
            let queues = engine.store.queues().read();
            let queue = queues.queue(cursor.claim.session);
            let next = queue.and_then(|queue| queue.after(cursor.read_upto).next());
            next.is_some_and(|delivery| delivery.number <= upto)
        });
        is_queued
            || self.replay.is_some()
            || self.connection.as_ref().is_some_and(|it| it.requests > 0)
    }
}
