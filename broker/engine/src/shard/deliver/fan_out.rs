//! Delivers a publication to all its subscribers on this shard.

use super::{
    Deliverer,
    enqueue::{Enqueued, copy_deletion, offer},
    retained::{note_missed, remember_live},
    scarce::hold_back,
    set_aside::Screened,
    subscriber::{OwnSubscriber, known_session, targeted},
};
use crate::{
    node::{
        ids::shard_of,
        metrics::counters::{self, ShardCounters},
        strikes::Subscriber,
    },
    observe::{denials::Denied, plugins::SentCopy},
    session::entries::{SessionEntry, SessionKey},
};
use raftmq_mqtt::{
    codec::{QoS, SubscriptionIdentifier},
    fanout::Fanout,
    publication::{Origin, Publication, Stored, Target},
    session::{Delivery, DropReason, Waiting},
};
use raftmq_plugin_api::NoticeKind;
use raftmq_telemetry::counters::{LossReason, Metric};

/// An estimate of the memory that a delivery needs besides its topic, properties and payload.
const DELIVERY_BYTES: usize = 128;

/// The results of one publication's deliveries, collected so that they are counted and reported once.
#[derive(Default)]
struct DeliveryCounts {
    delivered: u64,
    /// Indexed by `DropReason`.
    dropped: [u64; DropReason::ALL.len()],
    /// Usually `None`, so that a publication neither clears nor frees these.
    details: Option<Box<Details>>,
}

#[derive(Default)]
struct Details {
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
    fn details(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }

    /// Collects a queued copy, if its subscriber is offline.
    fn keep_offline(&mut self, key: SessionKey, entry: &SessionEntry, delivery: Delivery<'_>) {
        if entry.connection.is_none() {
            self.details().offline.push(SentCopy {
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
            self.details().missed.push((key, reason));
        }
    }
}

/// A session without a read filter may read all messages but these.
#[inline(always)]
fn is_restricted(publication: &Publication<'_>) -> bool {
    publication.origin == Origin::System || publication.topic.starts_with('$')
}

impl Deliverer<'_> {
    /// Delivers to this shard's subscribers; `from` is the publisher's session, for No Local.
    /// [MQTT-4.5.0-1], [MQTT-4.6.0-5], [MQTT-4.6.0-6], 3.1.1 [MQTT-3.1.2-5]
    #[inline(always)]
    pub(crate) fn deliver_local(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
    ) {
        self.deliver_upto(publication, own, from, u64::MAX);
    }

    /// Like `deliver_local`, but skips sessions with a claim after `epoch_max`. The publication is older than their
    /// connection, and an earlier connection may have got it on another node.
    pub(crate) fn deliver_upto(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
        epoch_max: u64,
    ) {
        if own.is_empty() {
            return;
        }
        let variable = publication.payload.len() + publication.topic.len();
        let copy_bytes = variable + publication.properties.len() + DELIVERY_BYTES;
        // Queues share one copy, which has the publisher's identifier, too.
        let bytes = copy_bytes * own.len() + publication.publisher.len();
        self.output.turn.charge_delivered(bytes);
        match self.memory.spend(bytes) {
            true if publication.retain || is_restricted(publication) => {
                self.deliver_any(publication, own, from, epoch_max)
            }
            true => self.deliver_each::<true, true>(publication, own, from, epoch_max),
            false => self.deliver_weighed(publication, own, from, epoch_max, bytes),
        }
    }

    #[inline(never)]
    fn deliver_any(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
        epoch_max: u64,
    ) {
        self.deliver_each::<true, false>(publication, own, from, epoch_max);
    }

    /// Weighs the shard first, because its credit does not cover the `bytes` of all copies.
    #[cold]
    #[inline(never)]
    fn deliver_weighed(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
        epoch_max: u64,
        bytes: usize,
    ) {
        match self.weigh_for(bytes) {
            true => self.deliver_any(publication, own, from, epoch_max),
            false => self.deliver_each::<false, false>(publication, own, from, epoch_max),
        }
    }

    /// The constants take checks out of the usual loop. `IS_PLAIN`: the message is neither retained nor restricted.
    #[inline(always)]
    fn deliver_each<const HAS_ROOM: bool, const IS_PLAIN: bool>(
        &mut self,
        publication: &Publication<'_>,
        own: &[OwnSubscriber],
        from: Option<SessionKey>,
        epoch_max: u64,
    ) {
        let mut counts = DeliveryCounts::default();
        let reporting = self.reporting(publication.topic);
        let is_read_later =
            publication.qos != QoS::AtMostOnce && self.is_read_after_sending(publication);
        let mut message = Fanout::new(*publication, self.clock.steady_ms(), self.fanout);
        if !is_read_later {
            message.keep_no_sent_copies();
        }
        let is_restricted = !IS_PLAIN && is_restricted(publication);
        let is_retained = !IS_PLAIN && publication.retain;
        for subscriber in own {
            let key = subscriber.key();
            let is_own = from == Some(key);
            if (subscriber.has_no_local() && is_own) || (subscriber.only_own() && !is_own) {
                continue;
            }
            // The publisher's record brings these messages, through the replicated queue.
            if subscriber.is_queued() && publication.qos != QoS::AtMostOnce {
                continue;
            }
            let Some(entry) = self
                .sessions
                .get_mut(key)
                .filter(|entry| entry.ownership.is_older(epoch_max))
            else {
                continue;
            };
            if (is_restricted || entry.read_filter.is_some())
                && (!entry.may_read(publication.topic)
                    || (publication.origin == Origin::System
                        && entry.is_denied_birth(self.engine, publication.topic)))
            {
                let denied = Denied::of_subscriber(publication);
                self.reports
                    .count_denied(entry, denied, self.counters, self.clock);
                continue;
            }
            if is_retained {
                remember_live(entry, || message.stored());
                if publication.payload.is_empty() {
                    copy_deletion(
                        entry,
                        &mut message,
                        subscriber.delivery(publication),
                        self.records,
                    );
                }
                if publication.target.is_some() {
                    // The message came through a share group, so a new subscription still needs the retained copy.
                    note_missed(entry, publication.topic);
                }
            }
            let delivery = subscriber.delivery(publication);
            let before = counts.delivered;
            let offered = if !HAS_ROOM
                && let Some(held) = hold_back(
                    (key, &mut *entry),
                    &mut message,
                    delivery,
                    self.records,
                    self.memory,
                ) {
                held
            } else {
                offer(
                    entry,
                    &mut message,
                    delivery,
                    self.records,
                    self.engine,
                    &mut counts.delivered,
                )
            };
            if is_retained && matches!(offered, Enqueued::Dropped(_)) {
                note_missed(entry, publication.topic);
            }
            if reporting.offline && !matches!(offered, Enqueued::Dropped(_) | Enqueued::Proposed) {
                counts.keep_offline(key, entry, delivery);
            }
            match offered {
                Enqueued::Dirty => self.output.add(key),
                Enqueued::Taken => {}
                Enqueued::Proposed => self.output.turn.charge_staged(publication.frame_len()),
                Enqueued::Displaced(waiting) => counts.details().displaced.push((key, waiting)),
                Enqueued::Dropped(reason) => {
                    self.reports
                        .count_lost(&entry.client_id, Some(publication.topic), reason, 1);
                    counts.dropped(key, reason, reporting);
                }
            }
            if reporting.delivered && counts.delivered > before {
                counts.details().sent.push(sent_copy(key, entry, delivery));
            }
        }
        self.report(publication, publication.origin, counts);
    }

    /// An ordinary session never resends a message. Only a share group needs it again, for another member, or a plugin
    /// that reports its acknowledgement.
    fn is_read_after_sending(&mut self, publication: &Publication<'_>) -> bool {
        let reporter = self.reporter();
        publication.target.is_some()
            || reporter.wants_about(NoticeKind::MessageAcked, publication.topic)
    }

    fn reporting(&mut self, topic: &str) -> Reporting {
        let reporter = self.reporter();
        let dropped = reporter.wants_about(NoticeKind::MessageDropped, topic);
        Reporting {
            delivered: reporter.wants_about(NoticeKind::MessageDelivered, topic),
            dropped: dropped || reporter.is_heard(),
            offline: reporter.wants_about(NoticeKind::OfflineMessage, topic),
        }
    }

    /// Delivers a publication to its single target: the chosen member of a share group, or a p2p receiver.
    /// [MQTT-4.8.2-4], [MQTT-4.8.2-5], [MQTT-4.8.2-6]
    pub(crate) fn deliver_directed(&mut self, publication: &Publication<'_>) {
        let Some(target) = publication.target else {
            return;
        };
        if target.packed_ids == Target::SIGNAL_IDS {
            let signal = Stored::new(publication, self.clock.steady_ms());
            return self.job_signals.push(signal);
        }
        if self.intercept_for_left_member(target.client_id, publication) {
            return;
        }
        let found = self.session_key_of(target.client_id);
        let Some(own) = found.and_then(|key| targeted(key, target)) else {
            self.lose(target.client_id, publication);
            return;
        };
        let is_withheld = match target.group {
            "" => self.is_denied_p2p(own.key(), publication),
            _ => self.hand_on_if_busy(own.key(), publication),
        };
        if !is_withheld {
            self.deliver_local(publication, std::slice::from_ref(&own), None);
        }
    }

    pub(crate) fn is_denied_p2p(&self, key: SessionKey, publication: &Publication<'_>) -> bool {
        let entry = self.sessions.get(key);
        entry.is_some_and(|entry| entry.is_denied_p2p(self.extensions, publication))
    }

    /// The key of a session of this shard. Creates the session entry if the session exists only in the table.
    pub(crate) fn session_key_of(&mut self, client_id: &str) -> Option<SessionKey> {
        if let Some(key) = self.sessions.find(client_id) {
            return Some(key);
        }
        let engine = self.engine;
        let table = engine.store.table().read();
        let session = table.session(client_id)?;
        if u64::from(session.node) != engine.node_id
            || shard_of(client_id, engine.mailboxes.len()) != self.id
        {
            return None;
        }
        known_session(self.sessions, &table, engine, client_id)
    }

    /// Delivers a retained message to a new subscription, with RETAIN set: 3.1.1 [MQTT-3.3.1-8].
    pub(crate) fn deliver_retained(
        &mut self,
        key: SessionKey,
        publication: &Publication<'_>,
        qos: QoS,
        subscription_ids: &[SubscriptionIdentifier],
    ) {
        let now_ms = self.clock.steady_ms();
        // The others come from `stored`.
        let is_retained = publication.origin == Origin::Retained;
        let expiry = publication.expiry;
        // An expired message can remain in the table for a moment (§3.3.2.3.3).
        if expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none()) {
            return;
        }
        let Some(entry) = self.sessions.get(key) else {
            return;
        };
        if !entry.may_read(publication.topic)
            || entry.is_denied_birth(self.engine, publication.topic)
        {
            let denied = Denied::of_subscriber(publication);
            return self
                .reports
                .count_denied(entry, denied, self.counters, self.clock);
        }
        let client_id = entry.client_id.clone();
        let screened = self.screen(Subscriber::Client(&client_id), &client_id, publication);
        if screened == Screened::SetAside {
            return;
        }
        let mut counts = DeliveryCounts::default();
        let reporting = self.reporting(publication.topic);
        let is_read_later = self.is_read_after_sending(publication);
        let mut message = Fanout::new(*publication, now_ms, self.fanout);
        if !is_read_later {
            message.keep_no_sent_copies();
        }
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let delivery = Delivery {
            qos: qos.min(publication.qos),
            retain: is_retained || publication.retain,
            subscription_ids,
        };
        match offer(
            entry,
            &mut message,
            delivery,
            self.records,
            self.engine,
            &mut counts.delivered,
        ) {
            Enqueued::Dirty => self.output.add(key),
            Enqueued::Proposed => {
                if let Some(replay) = &mut entry.replay {
                    replay.proposed(key, self.records);
                }
                self.output.wake();
            }
            Enqueued::Dropped(reason) => {
                self.reports
                    .count_lost(&entry.client_id, Some(publication.topic), reason, 1);
                counts.dropped(key, reason, reporting);
            }
            Enqueued::Taken => {}
            Enqueued::Displaced(waiting) => counts.details().displaced.push((key, waiting)),
        }
        if reporting.delivered && counts.delivered > 0 {
            counts.details().sent.push(sent_copy(key, entry, delivery));
        }
        if let (Screened::Questionable(pair), 1..) = (screened, counts.delivered) {
            self.suspect(key, pair, delivery.qos);
        }
        self.counters
            .add(Metric::MessagesPublishRetain, is_retained.into());
        self.report(publication, publication.origin, counts);
    }

    /// Counts and reports queued messages that newer ones have displaced.
    fn report_displaced(&mut self, displaced: &[(SessionKey, Box<Waiting>)]) {
        for (key, waiting) in displaced {
            self.count_dropped(DropReason::QueueFull, 1);
            let publication = waiting.message().publication();
            self.reporter()
                .count_lost(*key, Some(publication.topic), DropReason::QueueFull, 1);
            self.reporter()
                .report_drops(*key, Some(publication.topic), DropReason::QueueFull, 1);
            self.reporter()
                .note_missed(&publication, &[(*key, DropReason::QueueFull)]);
        }
    }

    #[inline(always)]
    fn report(&mut self, publication: &Publication<'_>, origin: Origin, counts: DeliveryCounts) {
        self.counters
            .add(counters::delivered(origin), counts.delivered);
        if counts.dropped != [0; DropReason::ALL.len()] {
            for (reason, count) in DropReason::ALL.into_iter().zip(counts.dropped) {
                self.count_dropped(reason, count);
            }
        }
        if let Some(details) = counts.details {
            self.report_details(publication, &details);
        }
    }

    fn report_details(&mut self, publication: &Publication<'_>, details: &Details) {
        for (key, reason) in &details.missed {
            self.reporter()
                .report_drops(*key, Some(publication.topic), *reason, 1);
        }
        self.reporter().note_missed(publication, &details.missed);
        self.report_displaced(&details.displaced);
        self.reporter().notify_delivered(publication, &details.sent);
        self.reporter()
            .notify_offline(publication, &details.offline);
    }

    fn count_dropped(&self, reason: DropReason, count: u64) {
        count_dropped(self.counters, reason, count);
    }

    /// Reports dropped messages to the counters, the history, the log, the doctor and `/tail`.
    #[cold]
    pub(crate) fn count_loss(
        &mut self,
        client_id: &str,
        topic: Option<&str>,
        reason: LossReason,
        count: u64,
    ) {
        self.counters.add_dropped(reason, count);
        self.reports.record_loss(client_id, topic, reason, count);
        self.reporter().report_loss(client_id, topic, reason, count);
    }
}

pub(crate) fn count_dropped(counters: &ShardCounters, reason: DropReason, count: u64) {
    counters.add_dropped(counters::loss_reason(reason), count);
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
