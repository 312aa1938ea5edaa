//! Delivers a publication to all its subscribers on this shard.

use super::{
    enqueue::{Enqueued, offer},
    retained::{note_missed, remember_live},
    subscriber::{OwnSubscriber, known_session, targeted},
};
use crate::{
    events::NoticeKind,
    ids::shard_of,
    metrics::counters::{self, ShardCounters},
    shard::{
        Shard,
        publish::routing::Route,
        report::{plugins::SentCopy, tail::count_lost},
        sessions::{SessionEntry, SessionKey},
    },
};
use raftmq_api::{counters::Metric, event::EventClient};
use raftmq_mqtt::{
    codec::{QoS, SubscriptionIdentifier},
    fanout::Fanout,
    publication::{Frame, Origin, Publication},
    session::{Delivery, DropReason, Session, Waiting},
};

/// The results of one publication's deliveries, collected so that they are counted and reported once.
#[derive(Default)]
struct DeliveryCounts {
    delivered: u64,
    /// Indexed by `DropReason`.
    dropped: [u64; DropReason::ALL.len()],
    /// The subscribers that missed the message, for event listeners and plugins.
    missed: Vec<(SessionKey, DropReason)>,
    /// Older messages that this one displaced from full queues.
    displaced: Vec<(SessionKey, Box<Waiting>)>,
    /// The copies that were sent, for plugins.
    sent: Vec<SentCopy>,
    /// The copies that were queued for offline subscribers, for plugins.
    offline: Vec<SentCopy>,
}

/// The kinds of results to collect for each subscriber.
#[derive(Clone, Copy)]
struct Reporting {
    delivered: bool,
    dropped: bool,
    offline: bool,
}

impl DeliveryCounts {
    fn offered(&mut self, key: SessionKey, offered: Enqueued, reporting: Reporting) {
        match offered {
            Enqueued::Dirty | Enqueued::Taken => {}
            Enqueued::Displaced(waiting) => self.displaced.push((key, waiting)),
            Enqueued::Dropped(reason) => self.dropped(key, reason, reporting),
        }
    }

    /// Collects a queued copy, if its subscriber is offline.
    fn keep_offline(&mut self, key: SessionKey, entry: &SessionEntry, delivery: Delivery<'_>) {
        if entry.connection.is_none() {
            self.offline.push(SentCopy {
                to: key,
                packet_id: 0,
                qos: delivery.qos,
                retain: delivery.retain,
            });
        }
    }

    fn dropped(&mut self, key: SessionKey, reason: DropReason, reporting: Reporting) {
        self.dropped[reason as usize] += 1;
        if reporting.dropped {
            self.missed.push((key, reason));
        }
    }
}

impl Shard {
    /// Delivers to this shard's subscribers; `from` is the publisher's session, for No Local.
    /// [MQTT-4.5.0-1], [MQTT-4.6.0-5], [MQTT-4.6.0-6], 3.1.1 [MQTT-3.1.2-5]
    pub(in crate::shard) fn deliver_local(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
    ) {
        let routed_at = self.cache.routed_at();
        self.deliver_except(publication, own, from, &[], routed_at);
    }

    /// Like `deliver_local`, but skips the sessions in `elsewhere`, which must be in the order of `own`. They moved here
    /// after the publication was routed at log index `routed_at`, and get it through their previous node.
    fn deliver_except(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
        elsewhere: &[SessionKey],
        routed_at: u64,
    ) {
        if own.is_empty() {
            return;
        }
        let mut counts = DeliveryCounts::default();
        let reporting = self.reporting(publication.topic);
        let had_by = self.had_by(publication);
        let had = had_by.map_or_else(Vec::new, |index| self.were_here(own, index));
        let kept_before = self.journal_buffer.kept();
        let had = self.had_or_asked(publication, own, elsewhere, had);
        let mut message = Fanout::new(*publication, self.clock.unix_ms(), &mut self.fanout);
        let mut elsewhere = elsewhere.iter().peekable();
        let mut had = had.iter().peekable();
        for subscriber in own {
            let key = subscriber.key();
            let is_elsewhere = elsewhere.next_if_eq(&&key).is_some();
            let is_own = from == Some(key);
            if (subscriber.has_no_local() && is_own) || (subscriber.only_own() && !is_own) {
                continue;
            }
            // A session can appear twice in `own` but only once in `had`, so this check must follow the one above.
            if had.next_if_eq(&&key).is_some() || is_elsewhere {
                continue;
            }
            let Some(entry) = self.sessions.get_mut(key) else {
                continue;
            };
            if !entry.may_read(publication.topic) {
                continue;
            }
            if publication.retain {
                remember_live(entry, || message.stored());
                if publication.target.is_some() {
                    // The message came through a share group, so a new subscription still needs the retained copy.
                    note_missed(entry, publication.topic);
                }
            }
            let delivery = subscriber.delivery(publication);
            let before = counts.delivered;
            let offered = offer(
                entry,
                &mut message,
                delivery,
                &mut self.journal_buffer,
                &mut counts.delivered,
            );
            if publication.retain && matches!(offered, Enqueued::Dropped(_)) {
                note_missed(entry, publication.topic);
            }
            if reporting.offline && !matches!(offered, Enqueued::Dropped(_)) {
                counts.keep_offline(key, entry, delivery);
            }
            match offered {
                Enqueued::Dirty => self.output.add(key),
                Enqueued::Dropped(reason) => {
                    count_lost(&mut self.losses, &entry.client_id, reason, 1);
                    counts.dropped(key, reason, reporting);
                }
                other => counts.offered(key, other, reporting),
            }
            if reporting.delivered && counts.delivered > before {
                counts.sent.push(sent_copy(key, entry, delivery));
            }
        }
        self.journal_delivered(publication);
        self.note_taken(
            publication,
            routed_at,
            self.journal_buffer.kept() != kept_before,
        );
        self.count_delivered(publication.origin, &counts);
        self.report_missed(publication, &counts);
        self.notify_delivered(publication, &counts.sent);
        self.notify_offline(publication, &counts.offline);
    }

    /// Stages the journal record of the publication, if a journaled session has accepted it.
    fn journal_delivered(&mut self, publication: &Publication<'_>) {
        let kept_before = self.journal_buffer.kept();
        self.journal_buffer
            .delivered(publication, self.clock.unix_ms());
        if self.journal_buffer.kept() != kept_before {
            self.output.wake();
        }
    }

    fn reporting(&self, topic: &str) -> Reporting {
        let dropped = self.wants_about(NoticeKind::MessageDropped, topic);
        Reporting {
            delivered: self.wants_about(NoticeKind::MessageDelivered, topic),
            dropped: dropped || self.engine.events.is_heard(),
            offline: self.wants_about(NoticeKind::OfflineMessage, topic),
        }
    }

    /// Delivers a batch of frames from another shard or node. The sender routed them with its table at log index
    /// `routed_at`.
    pub(in crate::shard) fn deliver_frames(&mut self, mut frames: &[u8], routed_at: u64) {
        while !frames.is_empty() {
            let (frame, rest) = match Frame::parse(frames) {
                Ok(parsed) => parsed,
                Err(error) => {
                    // Frames are checked where they enter the node.
                    tracing::error!(%error, "a batch of messages is damaged, and the rest of it is lost: a bug in raftmq");
                    return;
                }
            };
            frames = rest;
            let publication = match frame {
                Frame::Publication(publication) => publication,
                Frame::Release(release) => {
                    self.forget_publish(&release);
                    continue;
                }
            };
            if let Some(target) = publication.target {
                if !self.has_arrived(target) {
                    self.deliver_directed(&publication);
                }
                continue;
            }
            let (route, moved) = self.route_since(publication.topic, routed_at);
            let from = self.publisher_session(&publication, &route);
            match moved {
                None => self.deliver_local(&publication, &route.own, from),
                Some(moved) => {
                    let had_by = self.had_by(&publication);
                    self.deliver_except(&publication, &route.own, from, &moved.here, routed_at);
                    self.deliver_in_transit(&publication, routed_at, had_by, &moved.away);
                }
            }
        }
    }

    /// The publisher's session key. The lookup is skipped unless a subscriber has No Local set.
    pub(in crate::shard) fn publisher_session(
        &self,
        publication: &Publication<'_>,
        route: &Route,
    ) -> Option<SessionKey> {
        let wanted = route.own.iter().any(OwnSubscriber::has_no_local);
        if wanted {
            self.sessions.find(publication.publisher)
        } else {
            None
        }
    }

    /// Delivers a publication to its single target: the chosen member of a share group, or the session of a forwarded
    /// backlog.
    /// [MQTT-4.8.2-4], [MQTT-4.8.2-5], [MQTT-4.8.2-6]
    pub(in crate::shard) fn deliver_directed(&mut self, publication: &Publication<'_>) {
        let Some(target) = publication.target else {
            return;
        };
        if self.has_taken(target) {
            return;
        }
        if self.is_asked(target) {
            return self.answer_asked(publication, target);
        }
        if self.intercept_for_left_member(target.client_id, publication) {
            return;
        }
        let found = self.session_key_of(target.client_id);
        let Some(own) = found.and_then(|key| targeted(key, target)) else {
            if self.journal_buffer.journal().is_some() && publication.qos != QoS::AtMostOnce {
                self.keep_for_target(publication, target);
                return;
            }
            self.lose(target.client_id, publication);
            return;
        };
        self.deliver_local(publication, std::slice::from_ref(&own), None);
    }

    /// The key of a session of this shard. Creates the session entry if the session exists only in the table.
    pub(in crate::shard) fn session_key_of(&mut self, client_id: &str) -> Option<SessionKey> {
        if let Some(key) = self.sessions.find(client_id) {
            return Some(key);
        }
        let engine = self.engine.clone();
        let table = engine.store.table().read();
        let session = table.session(client_id)?;
        if u64::from(session.node) != engine.node_id
            || shard_of(client_id, engine.mailboxes.len()) != self.id
        {
            return None;
        }
        let (sessions, journal_buffer) = (&mut self.sessions, &mut self.journal_buffer);
        known_session(sessions, &table, &engine, journal_buffer, client_id)
    }

    /// Delivers a retained message to a new subscription, with RETAIN set: 3.1.1 [MQTT-3.3.1-8].
    pub(super) fn deliver_retained(
        &mut self,
        key: SessionKey,
        publication: &Publication<'_>,
        qos: QoS,
        subscription_ids: &[SubscriptionIdentifier],
    ) {
        let now_ms = self.clock.unix_ms();
        let expiry = publication.expiry;
        // An expired message can remain in the table for a moment (§3.3.2.3.3).
        if expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none()) {
            return;
        }
        let mut counts = DeliveryCounts::default();
        let reporting = self.reporting(publication.topic);
        let mut message = Fanout::new(*publication, now_ms, &mut self.fanout);
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        if !entry.may_read(publication.topic) {
            return;
        }
        let delivery = Delivery {
            qos: qos.min(publication.qos),
            retain: true,
            subscription_ids,
        };
        match offer(
            entry,
            &mut message,
            delivery,
            &mut self.journal_buffer,
            &mut counts.delivered,
        ) {
            Enqueued::Dirty => self.output.add(key),
            Enqueued::Dropped(reason) => {
                count_lost(&mut self.losses, &entry.client_id, reason, 1);
                counts.dropped(key, reason, reporting);
            }
            other => counts.offered(key, other, reporting),
        }
        if reporting.delivered && counts.delivered > 0 {
            counts.sent.push(sent_copy(key, entry, delivery));
        }
        self.journal_delivered(publication);
        self.counters.add(Metric::MessagesPublishRetain, 1);
        self.count_delivered(Origin::Retained, &counts);
        self.report_missed(publication, &counts);
        self.notify_delivered(publication, &counts.sent);
    }

    /// Counts and reports queued messages that newer ones have displaced.
    fn report_displaced(&mut self, displaced: &[(SessionKey, Box<Waiting>)]) {
        for (key, waiting) in displaced {
            self.count_dropped(DropReason::QueueFull, 1);
            self.count_lost(*key, DropReason::QueueFull, 1);
            let publication = waiting.message().publication();
            self.report_drops(*key, Some(publication.topic), DropReason::QueueFull, 1);
            self.note_missed(&publication, &[(*key, DropReason::QueueFull)]);
        }
    }

    fn report_missed(&mut self, publication: &Publication<'_>, counts: &DeliveryCounts) {
        for (key, reason) in &counts.missed {
            self.report_drops(*key, Some(publication.topic), *reason, 1);
        }
        self.note_missed(publication, &counts.missed);
        self.report_displaced(&counts.displaced);
    }

    fn count_delivered(&self, origin: Origin, counts: &DeliveryCounts) {
        self.counters
            .add(counters::delivered(origin), counts.delivered);
        for (reason, count) in DropReason::ALL.into_iter().zip(counts.dropped) {
            self.count_dropped(reason, count);
        }
    }

    fn count_dropped(&self, reason: DropReason, count: u64) {
        count_dropped(&self.counters, reason, count);
    }

    /// Counts the queued messages of an ended session as dropped. Messages in flight count as delivered.
    pub(in crate::shard) fn count_discarded(&mut self, client: EventClient, session: &Session) {
        let waiting = session.outbound.queue_len() as u64;
        self.counters.add(Metric::MessagesDropped, waiting);
        self.notify_discarded(client, session);
    }
}

pub(in crate::shard) fn count_dropped(counters: &ShardCounters, reason: DropReason, count: u64) {
    counters.add(Metric::MessagesDropped, count);
    counters.add(counters::dropped(reason), count);
}

/// The copy that has just been sent to this subscriber.
fn sent_copy(to: SessionKey, entry: &SessionEntry, delivery: Delivery<'_>) -> SentCopy {
    SentCopy {
        to,
        packet_id: match delivery.qos {
            QoS::AtMostOnce => 0,
            _ => entry.session.outbound.last_packet_id(),
        },
        qos: delivery.qos,
        retain: delivery.retain,
    }
}
