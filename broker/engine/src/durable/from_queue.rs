//! Sends the messages of a persistent session from this node's replica of its queue.
//!
//! A connection reads only the deliveries that it sends at once. The rest stay in the queue, under its limit.

use super::expiry::QueueTime;
use crate::{
    access::reading::Readable,
    node::{
        engine::Engine,
        strikes::{Strikes, Subscriber},
    },
    revoke::votes::Votes,
    session::{
        connection::Connection, cursor::Cursor, entries::SessionKey, records::RecordBuffer,
        replay::Replay,
    },
    shard::deliver::{
        Deliverer, retained::passes_replay, send_queued::Dequeued, set_aside::text_of,
        subscriber::unpacked,
    },
};
use raftmq_mqtt::{
    codec::QoS,
    fanout::Scratch,
    publication::{Origin, Publication, Stored},
    session::{Delivery, DropReason, InflightState, Pumped, Session, Waiting},
};
use raftmq_plugin_api::{Extensions, NoticeKind};
use raftmq_store::{
    Urgency,
    queues::{self, Queue, Queues, Record, Stage, Withheld},
};
use std::{sync::Arc, time::Duration};

/// A denied job waits at least this long, whatever `mqtt.revocation_grace` is. The leader looks for it every second.
const JOB_GRACE_MS_MIN: u64 = 10_000;

/// The parts of the shard that one connection needs while it reads its queue.
struct Reading<'s> {
    key: SessionKey,
    client_id: &'s Arc<str>,
    cursor: &'s mut Cursor,
    session: &'s mut Session,
    connection: &'s mut Connection,
    replay: &'s mut Option<Box<Replay>>,
    has_live_retained: &'s mut bool,
    read_filter: Option<&'s Readable>,
    /// Made at the first denial.
    votes: Option<Box<Votes>>,
    extensions: &'s Extensions,
    engine: &'s Engine,
    records: &'s mut RecordBuffer,
    scratch: &'s mut Scratch,
    dequeued: &'s mut Dequeued,
    queues: &'s Queues,
    queue: &'s Queue,
    now_ms: u64,
    /// Zero: no limit.
    queue_time: Duration,
    /// Whether a plugin needs each message again when it is acknowledged.
    reports_acks: bool,
    /// The queue may have messages that are newer than a change which `read_filter` lacks.
    has_account_news: bool,
    /// With the client identifier, while messages can be set aside.
    strikes: Option<(&'s Strikes, &'s str)>,
}

impl Deliverer<'_> {
    /// Begins a connection: resends the deliveries in flight of a persistent session [MQTT-4.4.0-1], then sends the rest.
    pub(crate) fn resume_deliveries(&mut self, key: SessionKey) {
        self.read_queue(key, |reading| reading.resume());
        self.send_pending(key);
    }

    /// Sends from a queue that has changed.
    pub(crate) fn queue_changed(&mut self, key: SessionKey) {
        if let Some(cursor) = self
            .sessions
            .get_mut(key)
            .and_then(|entry| entry.cursor.as_mut())
        {
            cursor.has_more = true;
            self.send_pending(key);
        }
    }

    pub(crate) fn send_from_queue(&mut self, key: SessionKey) {
        self.read_queue(key, |reading| reading.send());
    }

    /// Forgets the packets in flight of a connection that has ended. A persistent session records how far it came.
    pub(crate) fn record_connection_end(&mut self, key: SessionKey) {
        self.end_stream_readers(key);
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        entry.session.inbound.connection_lost();
        if let Some(cursor) = &entry.cursor {
            let sent_upto = entry.sent_upto();
            entry.session.outbound.abandon_inflight();
            self.records.push(&Record::Disconnected {
                claim: cursor.claim,
                sent_upto,
            });
            self.output.wake();
            self.replicate_waiting(key);
        }
    }

    fn read_queue(&mut self, key: SessionKey, read: fn(&mut Reading<'_>)) {
        let mut dequeued = self.begin_dequeuing();
        let reports_acks = self.reporter().wants(NoticeKind::MessageAcked);
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let (Some(cursor), Some(connection)) = (&mut entry.cursor, &mut entry.connection) else {
            return;
        };
        if cursor.pending_claim.is_some() {
            return;
        }
        let queues = self.engine.store.queues().read();
        // Otherwise the table has ended the connection, and its event is on the way.
        let Some(queue) = queues.served(cursor.claim) else {
            return;
        };
        let has_account_news = self.engine.has_account_news(self.id);
        let is_wary = self.engine.strikes.is_wary(self.clock.steady_ms());
        // No other node can shorten a time that has no limit here.
        let mut queue_time = connection.listener.settings.max_queue_time;
        if !queue_time.is_zero() {
            let table = self.engine.store.table().read();
            queue_time = self
                .engine
                .common_settings(&table)
                .queue_time(&connection.listener.name);
        }
        read(&mut Reading {
            key,
            client_id: &entry.client_id,
            cursor,
            session: &mut entry.session,
            connection,
            replay: &mut entry.replay,
            has_live_retained: &mut entry.ownership.has_live_retained,
            votes: None,
            extensions: self.extensions,
            engine: self.engine,
            read_filter: entry.read_filter.as_deref(),
            records: self.records,
            scratch: self.fanout,
            dequeued: &mut dequeued,
            queues: &queues,
            queue,
            now_ms: self.clock.steady_ms(),
            queue_time,
            reports_acks,
            has_account_news,
            strikes: is_wary.then(|| (&*self.engine.strikes, &*entry.client_id)),
        });
        cursor.follow(queue, &queues);
        cursor.done_urgency = match !cursor.has_more && queues.has_ample_room(queue) {
            true => Urgency::Idle,
            false => Urgency::Lazy,
        };
        drop(queues);
        self.end_dequeuing(key, dequeued);
        if has_account_news {
            let me = self.me.clone();
            crate::scheduler::spawn(async move {
                me.enter(|shard| shard.deliverer().queue_changed(key))
            });
        }
    }
}

impl Reading<'_> {
    fn resume(&mut self) {
        debug_assert_eq!(self.cursor.read_upto, 0, "each claim has a new cursor");
        let queue = self.queue;
        self.session.inbound.restore_qos2(queue.fingerprints());
        self.cursor.has_more = true;
        self.cursor.awaits_begun = queue.has_begun_on_disk();
        self.cursor.find_qos_0(queue, self.queues);
        for delivery in queue.after(0).take(queue.begun()) {
            self.cursor.read_upto = delivery.number;
            if let Some(state) = self.state_of_begun(delivery) {
                self.session
                    .outbound
                    .restore(delivery.packet_id, delivery.number, state);
            }
        }
        self.session.outbound.resume(
            &mut self.connection.wire(),
            self.now_ms,
            self.scratch,
            |pumped| {
                self.cursor.record(self.key, pumped, self.records);
                self.dequeued.add(pumped);
            },
        );
    }

    /// The state of a delivery that an earlier connection began. An expired message is resent only if it was certainly
    /// sent [MQTT-4.3.3-7], [MQTT-3.3.2-5]. Otherwise a QoS 2 identifier stays reserved, because the client may hold it.
    fn state_of_begun(&mut self, delivery: &queues::Delivery) -> Option<InflightState> {
        if delivery.stage == Stage::Received {
            return Some(InflightState::Released);
        }
        let waiting = self.load(delivery)?;
        if !self.may_read(&waiting) {
            self.withhold(&waiting, delivery);
            return None;
        }
        let has_expired = self.has_expired(delivery);
        let reason = match self.is_set_aside(|| waiting.message().publication()) {
            true => DropReason::SetAside,
            false if has_expired && delivery.stage != Stage::Sent => DropReason::Expired,
            false => return Some(InflightState::Published(waiting.into())),
        };
        let pumped = match waiting.qos() {
            QoS::ExactlyOnce => Pumped::Forgone(reason, delivery.packet_id, &waiting),
            _ => Pumped::Dropped(reason, &waiting),
        };
        self.cursor.record(self.key, pumped, self.records);
        self.dequeued.add(pumped);
        None
    }

    /// Passes a delivery that the client may not read. The queue keeps it if no majority confirms the denial, if it is
    /// a job for which the leader can find another member, or if it can be older than the denial.
    #[cold]
    fn pass_denied(&mut self, waiting: &Waiting, delivery: &queues::Delivery) {
        let topic = waiting.message().publication().topic;
        let denying = self.read_filter.filter(|filter| !filter.allows(topic));
        let votes = self.votes.get_or_insert_with(|| {
            Box::new(Votes::on_connection(
                self.engine,
                self.extensions,
                self.client_id,
                self.connection,
            ))
        });
        let is_job = !delivery.options().group.is_empty() && self.queues.is_live_first();
        let until_ms = match denying {
            Some(_) if !votes.confirm_topic(topic) => Some(Withheld::INDEFINITELY),
            Some(_) if is_job => {
                let earliest_ms = self.now_ms + JOB_GRACE_MS_MIN;
                Some(self.engine.end_of_grace_ms().max(earliest_ms))
            }
            Some(filter) if filter.is_under_review() => Some(self.engine.end_of_grace_ms()),
            _ => None,
        };
        match until_ms {
            Some(until_ms) => self
                .cursor
                .withhold(self.key, waiting, until_ms, self.records),
            None => self
                .cursor
                .skip(self.key, waiting.number(), waiting.qos(), self.records),
        }
    }

    /// Passes a begun delivery that this connection may not read. One with QoS 2 ends, because it must not come twice.
    fn withhold(&mut self, waiting: &Waiting, delivery: &queues::Delivery) {
        match waiting.qos() {
            QoS::ExactlyOnce => {
                self.cursor
                    .forgo(self.key, delivery.packet_id, delivery.number, self.records)
            }
            _ => self.pass_denied(waiting, delivery),
        }
    }

    /// Takes up the deliveries that an earlier connection began, and that were on disk when this one did.
    #[cold]
    fn resume_loaded(&mut self) {
        let unread = self.queue.after(self.cursor.read_upto);
        for delivery in unread.take_while(|delivery| delivery.stage != Stage::Waiting) {
            self.cursor.read_upto = delivery.number;
            if let Some(state) = self.state_of_begun(delivery) {
                let ids = (delivery.packet_id, delivery.number);
                let outbound = &mut self.session.outbound;
                outbound.restore_late(ids, state, &mut self.connection.wire());
            }
        }
        self.cursor.awaits_begun = self.queue.has_begun_on_disk();
    }

    fn send(&mut self) {
        if self.cursor.awaits_begun {
            self.resume_loaded();
        }
        if self.cursor.has_moved_begun && !self.cursor.is_stalled(self.records) {
            self.cursor.has_moved_begun = false;
            let has_left = |number| !self.queue.contains(number);
            self.session.outbound.forget_unrepeated(has_left);
        }
        self.session.outbound.repeat(
            &mut self.connection.wire(),
            self.now_ms,
            self.scratch,
            &mut |pumped| {
                self.cursor.record(self.key, pumped, self.records);
                self.dequeued.add(pumped);
            },
        );
        for delivery in self.queue.after(self.cursor.read_upto) {
            let (packet_id, number, qos) = (delivery.packet_id, delivery.number, qos_of(delivery));
            self.cursor.has_more = true;
            let can_send =
                self.session
                    .outbound
                    .can_send(packet_id, number, qos, &self.connection.wire());
            if packet_id == 0
                || self.has_account_news
                || !can_send
                || (self.cursor.is_stalled_at(number, self.records) && !self.has_expired(delivery))
            {
                return;
            }
            self.cursor.read_upto = number;
            let is_overdue = self.is_overdue(delivery);
            if !is_overdue && self.send_borrowed(delivery) {
                continue;
            }
            let Some(waiting) = self.load(delivery) else {
                continue;
            };
            if !self.may_read(&waiting) {
                self.pass_denied(&waiting, delivery);
                continue;
            }
            if !self.is_wanted(&waiting, delivery) {
                self.cursor.skip(self.key, number, qos, self.records);
                continue;
            }
            if is_overdue || self.is_set_aside(|| waiting.message().publication()) {
                let reason = match is_overdue {
                    true => DropReason::Expired,
                    false => DropReason::SetAside,
                };
                let pumped = Pumped::Dropped(reason, &waiting);
                self.cursor.record(self.key, pumped, self.records);
                self.dequeued.add(pumped);
                continue;
            }
            self.session.outbound.send(
                packet_id,
                waiting,
                &mut self.connection.wire(),
                self.now_ms,
                self.scratch,
                |pumped| {
                    self.cursor.record(self.key, pumped, self.records);
                    self.dequeued.add(pumped);
                },
            );
        }
        self.cursor.has_more = false;
    }

    /// Sends straight from the queue. Returns `false` if the message cannot be sent, or if a plugin or a new subscription
    /// needs a copy of it.
    fn send_borrowed(&mut self, delivery: &queues::Delivery) -> bool {
        if self.reports_acks || self.dequeued.has_notices() || self.is_replaying() {
            return false;
        }
        let Ok((publication, _)) = Publication::parse(&self.queues.message(delivery).frame) else {
            return false;
        };
        let (options, qos) = (delivery.options(), qos_of(delivery));
        let how = Delivery {
            qos,
            retain: options.retain,
            subscription_ids: &unpacked(options.packed_ids),
        };
        let is_sent = self.allows(publication.origin, || publication)
            && !self.is_set_aside(|| publication)
            && (self.session.outbound)
                .send_borrowed(
                    (delivery.packet_id, delivery.number),
                    (publication, how),
                    &mut self.connection.wire(),
                    self.now_ms,
                    self.scratch,
                )
                .is_ok();
        if is_sent {
            *self.has_live_retained |= publication.retain && publication.origin != Origin::Retained;
            self.dequeued.count_sent(publication.origin);
            if qos == QoS::AtMostOnce {
                self.cursor.done(delivery.number, self.records);
            }
        }
        is_sent
    }

    /// An expired message is not sent, so a run of them needs only one commit.
    fn has_expired(&self, delivery: &queues::Delivery) -> bool {
        let expiry = crate::node::stored::publication_in(self.queues.message(delivery))
            .and_then(|message| message.expiry);
        expiry.is_some_and(|expiry| expiry.remaining_seconds(self.now_ms).is_none())
            || self.is_overdue(delivery)
    }

    /// Whether `mqtt.max_queue_time` ends the delivery. A stream's messages and retained ones are old on purpose.
    fn is_overdue(&self, delivery: &queues::Delivery) -> bool {
        let limit = self.queue_time;
        if limit.is_zero() || delivery.is_fed() {
            return false;
        }
        let message = self.queues.message(delivery);
        crate::node::stored::publication_in(message)
            .filter(|publication| publication.expiry.is_none())
            .and_then(|publication| QueueTime(limit).expiry_ms(message.at_ms, &publication))
            .is_some_and(|expiry_ms| expiry_ms <= self.now_ms)
    }

    fn is_wanted(&mut self, waiting: &Waiting, delivery: &queues::Delivery) -> bool {
        let publication = waiting.message().publication();
        *self.has_live_retained |= publication.retain && publication.origin != Origin::Retained;
        !self.is_replaying() || passes_replay(self.replay, waiting, delivery.options().group)
    }

    fn is_replaying(&self) -> bool {
        self.replay.is_some() || self.connection.requests > 0
    }

    /// Counts a message that the client may not read.
    fn may_read(&mut self, waiting: &Waiting) -> bool {
        let is_allowed = self.allows(waiting.message().origin(), || {
            waiting.message().publication()
        });
        if !is_allowed {
            self.dequeued.withhold(waiting.message());
        }
        is_allowed
    }

    #[inline(always)]
    fn is_set_aside<'p>(&self, publication: impl Fn() -> Publication<'p>) -> bool {
        self.strikes.is_some_and(|(strikes, client_id)| {
            let pair = text_of(&publication()).map(|it| Subscriber::Client(client_id).with(it));
            pair.is_some_and(|pair| strikes.sets_aside(pair, self.now_ms))
        })
    }

    /// Parses the message only if a rule needs it.
    #[inline(always)]
    fn allows<'p>(&self, origin: Origin, publication: impl Fn() -> Publication<'p>) -> bool {
        let (identity, extensions) = (&self.connection.identity, self.extensions);
        self.read_filter
            .is_none_or(|filter| filter.allows(publication().topic))
            && !(extensions.p2p.is_some() && identity.is_denied_p2p(extensions, &publication()))
            && (origin == Origin::Client
                || !identity.is_denied_birth(
                    self.client_id,
                    self.read_filter,
                    self.engine,
                    publication().topic,
                ))
    }

    /// A copy of the message that the session can keep. Skips a damaged one.
    fn load(&mut self, delivery: &queues::Delivery) -> Option<Waiting> {
        let (message, options, qos) = (
            self.queues.message(delivery),
            delivery.options(),
            qos_of(delivery),
        );
        let stored = Stored::shared(message.frame.detached(), message.at_ms);
        let Ok(stored) = stored.inspect_err(crate::node::stored::log_damaged) else {
            self.cursor
                .skip(self.key, delivery.number, qos, self.records);
            return None;
        };
        let subscription_ids = &unpacked(options.packed_ids);
        Some(Waiting::new(
            stored,
            delivery.number,
            Delivery {
                qos,
                retain: options.retain,
                subscription_ids,
            },
        ))
    }
}

fn qos_of(delivery: &queues::Delivery) -> QoS {
    QoS::from_number(delivery.options().qos).unwrap_or(QoS::ExactlyOnce)
}
