//! The review of a connected session: the rules judge each of its messages until none from before a change is left.

use super::{votes::Votes, withhold::needs_reinstating};
use crate::{
    access::{
        reading::{Readable, Review},
        rights::{Rights, Verdict},
    },
    node::{engine::Engine, stored::is_shared},
    session::{
        entries::{SessionEntry, SessionKey},
        records::RecordBuffer,
    },
};
use raftmq_mqtt::session::Waiting;
use raftmq_plugin_api::Extensions;
use raftmq_store::queues::Queue;

impl SessionEntry {
    /// The rights by which the session's messages are judged, if it is under review.
    pub(crate) fn reviewed_rights(&mut self) -> Option<&mut Rights> {
        Some(&mut self.read_filter.as_mut()?.review.as_mut()?.rights)
    }

    /// Whether the review has asked the table or the queue for a change that may still be under way.
    pub(crate) fn is_review_changing(&self) -> bool {
        let review = self
            .read_filter
            .as_ref()
            .and_then(|filter| filter.review.as_ref());
        review.is_some_and(|review| review.is_changing)
    }

    /// Builds the filter for the session's present connection, and drops the queued messages that it denies.
    pub(crate) fn renew_read_filter(&mut self, engine: &Engine, extensions: &Extensions) {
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
    pub(crate) fn take_denied_jobs(&mut self) -> Vec<Waiting> {
        let filter = self.read_filter.as_mut();
        filter
            .map(|filter| std::mem::take(&mut filter.denied_jobs))
            .unwrap_or_default()
    }

    /// Applies the rules to a new connection, or new rules to the session. Returns the changes that the table needs.
    pub(crate) fn begin_review(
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
    pub(crate) fn continue_review(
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
        if is_changing || review.upto == u64::MAX {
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
            // The deliveries of a spill get their numbers later.
            let last = |queue: &Queue| match queue.has_spill() {
                true => u64::MAX,
                false => queue.last_number(),
            };
            queues.queue(cursor.claim.session).map_or(0, last)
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
            || upto == u64::MAX
            || self.replay.is_some()
            || self.connection.as_ref().is_some_and(|it| it.requests > 0)
    }
}
