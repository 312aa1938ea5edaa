//! Proposes QoS 1 and 2 messages to the replicated queues. A *record* is one change of the queues in their Raft log.
//!
//! One record carries a message to all persistent sessions and streams. Its other subscribers get it directly. A QoS 2
//! message from a persistent session is the exception: it reaches all its subscribers through the record, which also
//! holds its packet identifier. So if the publisher's node dies, either all subscribers get the message and the queues
//! recognise the publisher's repeat, or none gets it.

use super::parked::Gate;
use crate::{
    node::{
        ids::AckId,
        router::{GroupMember, Recipient},
    },
    session::{
        entries::{SessionEntry, SessionKey},
        records::Draft,
    },
    shard::publish::{
        Publishing,
        audience::Queued,
        packet::user_of,
        pending_acks::{Reception, ReplyTo},
        route::Route,
    },
};
use raftmq_config::Durability;
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::{
    codec::{QoS, ReasonCode},
    publication::Publication,
    session::Fingerprint,
};
use raftmq_store::{
    Pledge, Urgency,
    queues::{Claim, Source, Target},
};
use raftmq_telemetry::{
    counters::{LossReason, Metric},
    log_limit::LogLimit,
};
use std::sync::Arc;

static REFUSED: LogLimit = LogLimit::new(1);

/// A persistent session that publishes.
#[derive(Clone, Copy)]
pub(crate) struct PersistentPublisher {
    pub key: SessionKey,
    /// 0 with QoS 1.
    pub packet_id: u16,
    /// `None` with QoS 1, or if records may not have one yet.
    fingerprint: Option<Fingerprint>,
    claim: Claim,
    /// A hash of the client identifier, or `None` if records may not name the publisher.
    client: Option<u64>,
    durability: Durability,
}

impl PersistentPublisher {
    pub fn source(self) -> Source {
        let (claim, packet_id) = (self.claim, self.packet_id);
        match self.client {
            Some(client) => Source::Persistent {
                client,
                claim,
                packet_id,
                fingerprint: self.fingerprint.map(|fingerprint| fingerprint.0),
            },
            None => Source::Session { claim, packet_id },
        }
    }
}

impl Publishing<'_> {
    pub(crate) fn persistent_publisher(&self, reply_to: &ReplyTo) -> Option<PersistentPublisher> {
        let ReplyTo::Client {
            key,
            qos,
            packet_id,
        } = *reply_to
        else {
            return None;
        };
        let cursor = self.deliverer.sessions.get(key)?.cursor.as_ref()?;
        let (packet_id, fingerprint) = match qos {
            QoS::ExactlyOnce => (packet_id, self.fingerprint),
            _ => (0, None),
        };
        Some(PersistentPublisher {
            key,
            packet_id,
            fingerprint,
            claim: cursor.claim,
            client: self
                .named_publisher(Some(key))
                .map(SessionEntry::publisher_key),
            durability: cursor.durability,
        })
    }

    /// Whether a message with QoS 1 or 2 may need a record.
    #[inline]
    pub(crate) fn needs_queues(
        &self,
        topic: &str,
        qos: QoS,
        route: &Route,
        reply_to: &ReplyTo,
    ) -> bool {
        route.queued(self.engine, self.extensions, topic).is_some()
            || route.streams().is_some()
            || (qos == QoS::ExactlyOnce && self.persistent_publisher(reply_to).is_some())
    }

    /// The part of [`Publishing::publish`] for a message that needs a record. Full queues and streams refuse the message
    /// before any subscriber has it, so its repeat is no duplicate.
    pub(crate) fn publish_replicated(
        &mut self,
        publication: &Publication<'_>,
        route: &Route,
        from: Option<SessionKey>,
        reply_to: ReplyTo,
        pledge: Option<Arc<Pledge>>,
        reason: ReasonCode,
    ) {
        let queued = route.queued(self.engine, self.extensions, publication.topic);
        let is_delayed = matches!(reply_to, ReplyTo::Delayed(_));
        let checked = queued.filter(|_| !is_delayed);
        if let Some(why) = checked.and_then(|queued| self.refusal(publication, route, queued)) {
            self.log_refusal(why);
            return self.refuse_durable(reply_to);
        }
        let client = reply_to.client();
        if !is_delayed && self.is_refused_by_stream(publication, route, client) {
            return self.refuse_durable(reply_to);
        }
        let publisher = self.persistent_publisher(&reply_to);
        let urgency = self.deliverer.records.urgency();
        // The commit can wait for more messages if nobody needs it at once: see `cluster.commit_delay`.
        let may_wait =
            urgency != Urgency::Awaited && client.is_some_and(|key| self.is_patient(key));
        let open = self.acknowledger().defer(reply_to);
        let ack = open.id();
        if let Some(publisher) = publisher.filter(|_| publication.qos == QoS::ExactlyOnce) {
            self.pending_acks.note_held_id(ack, publisher.packet_id);
            self.propose_for_everybody(publisher, publication, route, ack);
        } else {
            let source = match (publisher, client) {
                (Some(publisher), _) => publisher.source(),
                (None, Some(_)) => self.ordinary_source(client),
                (None, None) => self.source_without_client(publication, route),
            };
            let broadcast = checked.and_then(|_| self.begin_broadcast(route, ack));
            let mut draft = self.deliverer.records.draft(publication);
            let mut is_awaited = false;
            if let Some(subscribers) = broadcast {
                is_awaited = true;
                draft.add_target(subscribers);
            }
            // The table's outbox carries a delayed message to the queues and the streams.
            if let Some(queued) = checked {
                is_awaited |= queued.is_awaited;
                if queued.withheld > 0 {
                    self.counters
                        .add(Metric::MessagesWithheld, queued.withheld.into());
                }
                for subscriber in &queued.subscribers {
                    draft.add_subscriber(subscriber);
                }
            }
            if let Some(streams) = route.streams().filter(|_| !is_delayed) {
                is_awaited = true;
                draft.add_streams(
                    &streams.ids,
                    user_of(self.deliverer.sessions, client, self.caller),
                );
            }
            let is_staged = draft.stage_if_addressed(source, self.clock.steady_ms());
            if is_staged
                && !is_awaited
                && let Some(queued) = checked
            {
                let receivers = queued.subscribers.iter().map(|one| one.recipient);
                is_awaited = self.may_all_drop(publication, receivers, ack);
            }
            if is_staged && is_awaited {
                self.defer_to_queues(ack);
            }
            // No record tells the fate of these deliveries.
            if is_delayed || (is_staged && !is_awaited) || queued.is_some_and(|it| it.has_others) {
                self.pending_acks.note_reception(ack, Reception::Taken);
            }
            self.deliverer.deliver_local(publication, &route.own, from);
            route.deliver_absent(publication, self.routes.routed_at(), &mut self.deliverer);
            let lanes = queued.map_or(&route.lanes, |queued| &queued.lanes);
            self.stage_for_lanes(publication, lanes, Some(ack));
            self.publish_to_groups(publication, route, source, Some(ack));
        }
        if may_wait {
            self.deliverer.records.relax(urgency);
        }
        if publication.retain {
            self.pending_acks.note_reception(ack, Reception::Taken);
            self.retain(publication, client, Some(ack), pledge);
        }
        self.all_conditions_added(open, reason);
    }

    pub(crate) fn ordinary_source(&self, client: Option<SessionKey>) -> Source {
        self.named_publisher(client)
            .map_or(Source::Unchecked, |entry| Source::Ordinary {
                client: entry.publisher_key(),
                epoch: entry.ownership.epoch(),
            })
    }

    /// Puts a QoS 2 message of a persistent session into one record for all its subscribers, persistent or not.
    fn propose_for_everybody(
        &mut self,
        publisher: PersistentPublisher,
        publication: &Publication<'_>,
        route: &Route,
        ack: AckId,
    ) {
        let broadcast = self.begin_broadcast(route, ack);
        let now_ms = self.clock.steady_ms();
        let source = publisher.source();
        let must_park = publication.retain || self.parked.has_any(publisher.key);
        let (draft, has_stored_copy) =
            self.draft_for_everybody(publication, route, broadcast, Some(publisher.key));
        if must_park {
            let gate = match publication.retain {
                true => Gate::Table,
                false => Gate::Open,
            };
            let record = draft.into_record(source, now_ms);
            return self.park(publisher, record, ack, gate);
        }
        draft.stage(source, now_ms);
        if has_stored_copy || publisher.durability == Durability::Disk {
            return self.defer_to_queues(ack);
        }
        let everybody = route.everybody(self.engine, self.extensions, publication.topic);
        let subscribers = everybody.all.iter().map(|one| one.recipient);
        let members = route.groups().iter().flat_map(|group| group.members.iter());
        let receivers = subscribers.chain(members.map(|member| member.recipient));
        if self.may_all_drop(publication, receivers, ack) {
            self.defer_to_queues(ack);
        }
    }

    /// The record of a message for all its subscribers, and whether any of them keeps it on disk.
    #[inline(always)]
    pub(super) fn draft_for_everybody<'d>(
        &'d mut self,
        publication: &'d Publication<'d>,
        route: &Route,
        broadcast: Option<Target<'_>>,
        client: Option<SessionKey>,
    ) -> (Draft<'d>, bool) {
        let mut has_stored_copy = false;
        let chooser = self.chooser(publication);
        let balancer = self.balancer(publication);
        let everybody = route.everybody(self.engine, self.extensions, publication.topic);
        if everybody.withheld > 0 {
            self.counters
                .add(Metric::MessagesWithheld, everybody.withheld.into());
        }
        let absent = match everybody.absent {
            0 => None,
            count => self.target_for_absent(publication.topic, count),
        };
        let mut draft = self.deliverer.records.draft(publication);
        if let Some(subscribers) = broadcast {
            has_stored_copy = true;
            draft.add_target(subscribers);
        }
        if let Some(absent) = absent {
            draft.add_target(absent);
        }
        for subscriber in &everybody.all {
            has_stored_copy |= subscriber.is_queued() && !subscriber.recipient.in_memory;
            draft.add_subscriber(subscriber);
        }
        for (group, member) in route.chosen_members(chooser) {
            let member = balancer.member(group, member);
            has_stored_copy |= member.is_queued() && !member.recipient.in_memory;
            draft.add_member(&group.name, member);
        }
        if let Some(streams) = route.streams() {
            has_stored_copy = true;
            let user = user_of(self.deliverer.sessions, client, self.caller);
            draft.add_streams(&streams.ids, user);
        }
        (draft, has_stored_copy)
    }

    /// The target that has each shard sweep its offline subscribers, or `None` if counting them here is enough.
    #[cold]
    fn target_for_absent(&mut self, topic: &str, count: usize) -> Option<Target<'static>> {
        if self.deliverer.sweeps_absent(topic) {
            return Some(Target::absent(self.routes.routed_at()));
        }
        self.counters.add_dropped(LossReason::Offline, count as u64);
        (self.deliverer.reports).record_loss("", Some(topic), LossReason::Offline, 1);
        None
    }

    /// Why the queues do not take a message, if they do not.
    #[inline]
    pub(super) fn refusal(
        &self,
        publication: &Publication<'_>,
        route: &Route,
        queued: &Queued,
    ) -> Option<&'static str> {
        let log = self.engine.store.queues();
        if self.engine.are_queues_full() {
            return Some(match log.lacks_disk_space() {
                true => "the disks are nearly full",
                false => "all queues together have reached mqtt.max_queued_bytes",
            });
        }
        let is_refused = log.may_refuse() && self.meets_refusing_queue(publication, route, queued);
        is_refused.then_some(
            "the queue of a subscriber is full, and its queue_drop is refuse, or mqtt.max_queued_bytes is nearly used up",
        )
    }

    /// Whether a subscriber's queue is full, and may drop nothing. A share group refuses only if no member has
    /// room, or if the member to which the message is pinned has none.
    #[cold]
    fn meets_refusing_queue(
        &self,
        publication: &Publication<'_>,
        route: &Route,
        queued: &Queued,
    ) -> bool {
        let queues = self.engine.store.queues().read();
        let (bytes, now_ms) = (publication.payload.len() as u64, self.clock.steady_ms());
        let refuses = |recipient: Recipient| {
            let queue = queues.queue(recipient.session);
            queue.is_some_and(|queue| queues.refuses(queue, bytes, now_ms))
        };
        let member_refuses = |member: &GroupMember| member.is_queued() && refuses(member.recipient);
        let is_full = |member: &GroupMember| {
            let queue = queues.queue(member.recipient.session);
            member_refuses(member) || queue.is_some_and(|queue| queues.is_at_limit(queue, now_ms))
        };
        let groups = route.groups();
        queued
            .subscribers
            .iter()
            .any(|subscriber| refuses(subscriber.recipient))
            || (route.is_broadcast() && self.is_broadcast_refused(publication, &queues))
            || match queues.room().is_some_and(|room| room.pins) {
                true => {
                    let mut chosen = self.chooser(publication).members(groups, 0);
                    chosen.any(|(_, member)| member.is_some_and(member_refuses))
                }
                false => groups.iter().any(|group| {
                    group.members.iter().all(is_full) && group.members.iter().any(member_refuses)
                }),
            }
    }

    pub(super) fn log_refusal(&self, why: &str) {
        if !self.engine.store.queues().lacks_disk_space() {
            self.engine.budget.of(Part::Queues).count_limited();
        }
        if let Some(left_out) = REFUSED.admit(self.clock.now) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(
                left_out,
                "a message for persistent sessions was refused: {why}"
            );
        }
    }
}
