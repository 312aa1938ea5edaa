//! Sends PUBACK and PUBREC to publishers.
//!
//! The acknowledgement enters the out-buffer in the turn of the PUBLISH, unless routing adds one of these conditions:
//!
//! | the message | waits until | added in | resolved by |
//! | --- | --- | --- | --- |
//! | goes over a link | the other node confirms it | `routing` | [`Publishing::links_acknowledged`] |
//! | has a record, unless that is only for sessions with `sessions = "memory"`, and one has room | this node has applied the record | `replicate` | `event_loop/queue_events` |
//! | is a broadcast | all queues have it | `broadcast` | its task |
//! | is retained or delayed | the table has it | `retain`, `delay` | [`Publishing::table_decided`] |
//!
//! If full queues have dropped the message and nobody else has got it, a client with MQTT 5 gets 0x97 (Quota exceeded).
//! MQTT 3 can refuse only by a disconnect, by which one abandoned session would cut off all topics of a publisher.
//! A message that it must refuse is [held](crate::session::connection::held) first.
//!
//! It never waits for a subscriber, or for another shard of this node. The session keeps a client's acknowledgements in
//! the order of its messages, so one that waits also holds back the later ones.

use super::{
    Publishing,
    pending_acks::{
        Condition, OpenAck, PendingAcks, PublishOutcome, Reception, ReplyTo, ReservedReply,
    },
};
use crate::{
    node::{clock::CoarseClock, ids::AckId, metrics::counters::ShardCounters},
    observe::reasons,
    session::{
        connection::{Connection, held::Refused},
        entries::{SessionKey, Sessions},
        output::Output,
        records::Wait,
    },
};
use raftmq_mqtt::{
    codec::{QoS, ReasonCode, Version},
    session::AckTicket,
};
use raftmq_store::{Timing, queues::Record};
use raftmq_telemetry::{counters::Metric, latency::BOUNDS_US};
use std::{sync::atomic::Ordering, time::Duration};

/// Writes acknowledgements. It cannot route, deliver or end a connection.
pub(crate) struct Acknowledger<'s> {
    pending_acks: &'s mut PendingAcks,
    output: &'s mut Output,
    sessions: &'s mut Sessions,
    counters: &'s ShardCounters,
    clock: &'s CoarseClock,
}

/// A publisher who can get neither an acknowledgement nor a refusal. The caller must disconnect it.
struct MustResend(SessionKey, Condition);

impl Acknowledger<'_> {
    /// Answers a request that has no conditions to wait for.
    #[inline(always)]
    pub fn answer(&mut self, reply_to: ReplyTo, reason: ReasonCode) {
        match reply_to {
            ReplyTo::Admin(answer) | ReplyTo::Delayed(answer) => {
                let _ = answer.send(PublishOutcome::Kept);
            }
            ReplyTo::Client {
                qos: QoS::AtMostOnce,
                ..
            } => {}
            ReplyTo::Client {
                key,
                qos,
                packet_id,
            } => {
                let Some(entry) = self.sessions.get_mut(key) else {
                    return;
                };
                let Some(connection) = entry.connection.as_deref_mut() else {
                    return;
                };
                let inbound = &mut entry.session.inbound;
                inbound.acknowledge(qos, packet_id, reason, &mut connection.wire());
                self.output.mark_answered(key, connection);
            }
        }
    }

    /// Creates a pending acknowledgement, and reserves its position in the order of acknowledgements. It starts with
    /// one condition, the routing itself, which [`Publishing::all_conditions_added`] resolves.
    #[inline(always)]
    pub fn defer(&mut self, reply_to: ReplyTo) -> OpenAck {
        let reply_to = match reply_to {
            ReplyTo::Admin(answer) => ReservedReply::Admin(answer),
            ReplyTo::Delayed(answer) => ReservedReply::Delayed(answer),
            ReplyTo::Client {
                key,
                qos,
                packet_id,
            } => {
                let ticket = self
                    .sessions
                    .get_mut(key)
                    .map(|entry| entry.session.inbound.defer(qos, packet_id));
                // Without a session entry there is no client to answer, so the default ticket is never used.
                ReservedReply::Client {
                    key,
                    ticket: ticket.unwrap_or_default(),
                }
            }
        };
        self.pending_acks.open(reply_to)
    }

    /// Resolves one condition, and sends the acknowledgement if it was the last.
    #[inline(always)]
    #[must_use]
    fn resolve(&mut self, ack: AckId, outcome: Condition) -> Option<MustResend> {
        let due = self.pending_acks.resolve(ack, outcome)?;
        match due.reply_to {
            ReservedReply::Admin(answer) | ReservedReply::Delayed(answer) => {
                let _ = answer.send(match due.outcome {
                    Condition::Met if due.reception == Reception::Full => PublishOutcome::Dropped,
                    Condition::Met => PublishOutcome::Kept,
                    Condition::Refused | Condition::Unknown => PublishOutcome::Failed,
                });
                None
            }
            ReservedReply::Client { key, ticket } => {
                if let Some(since_us) = due.durable_since_us {
                    let took_us = match due.outcome {
                        Condition::Met => self.clock.wrapping_us().wrapping_sub(since_us),
                        Condition::Refused | Condition::Unknown => FAILED_US,
                    };
                    self.counters
                        .durable_publish_times
                        .lock()
                        .record_us(took_us);
                }
                self.complete((key, ticket), due.outcome, due.reception, due.reason)
            }
        }
    }

    #[inline(always)]
    fn complete(
        &mut self,
        (key, ticket): (SessionKey, AckTicket),
        outcome: Condition,
        reception: Reception,
        mut reason: ReasonCode,
    ) -> Option<MustResend> {
        let entry = self.sessions.get_mut(key)?;
        let inbound = &mut entry.session.inbound;
        let connection = entry.connection.as_deref_mut()?;
        if !inbound.awaits(ticket) {
            return None;
        }
        if outcome != Condition::Met {
            self.counters.add(Metric::ClientPublishError, 1);
            // Before MQTT 5 an acknowledgement cannot report a failure. The client is disconnected instead, so that it
            // reconnects and resends: 3.1.1 [MQTT-4.8.0-2].
            if outcome == Condition::Unknown || !takes_refusals(connection) {
                return Some(MustResend(key, outcome));
            }
            reason = NOT_STORED;
        } else if reception == Reception::Full && takes_refusals(connection) {
            self.counters.add(Metric::ClientPublishError, 1);
            reason = NOT_STORED;
        }
        connection.answered_at_ms = self.clock.wrapping_ms() as u16;
        inbound.complete(ticket, reason, &mut connection.wire());
        self.output.mark_dirty(self.sessions, key);
        None
    }
}

/// Internal bridges count as MQTT 3, because they would discard a refused message.
fn takes_refusals(connection: &Connection) -> bool {
    connection.version == Version::V5 && !connection.listener.is_internal
}

const NOT_STORED: ReasonCode = ReasonCode::QuotaExceeded;
/// The duration that stands for a durable message that has failed. It is in the bucket `+Inf`, so it misses every SLO.
const FAILED_US: u32 = BOUNDS_US[BOUNDS_US.len() - 1] + 1;

impl Publishing<'_> {
    #[inline(always)]
    pub(crate) fn acknowledger(&mut self) -> Acknowledger<'_> {
        Acknowledger {
            pending_acks: self.pending_acks,
            output: self.deliverer.output,
            sessions: self.deliverer.sessions,
            counters: self.counters,
            clock: self.clock,
        }
    }

    /// Resolves the initial condition once routing is done. `reason` is the reason code to send if all conditions
    /// are met.
    pub(crate) fn all_conditions_added(&mut self, open: OpenAck, reason: ReasonCode) {
        let ack = self.pending_acks.close(open, reason);
        self.resolve_condition(ack, Condition::Met);
    }

    /// Resolves one condition, and answers the publisher if it was the last.
    pub(crate) fn resolve_condition(&mut self, ack: AckId, outcome: Condition) {
        if let Some(publisher) = self.acknowledger().resolve(ack, outcome) {
            self.make_resend(publisher);
        }
    }

    #[cold]
    fn make_resend(&mut self, MustResend(key, outcome): MustResend) {
        let (reason, why) = match outcome {
            Condition::Unknown => (
                ReasonCode::ServerBusy,
                "the cluster did not confirm a message",
            ),
            _ if self.hold(key, Refused::Partly) => return,
            _ => (NOT_STORED, reasons::NOT_STORED),
        };
        self.disconnector().close(key, reason, why);
    }

    /// Delays the disconnect of a refused client with MQTT 3. `false`: it is another client.
    fn hold(&mut self, key: SessionKey, refused: Refused) -> bool {
        let entry = self.deliverer.sessions.get_mut(key);
        let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) else {
            return false;
        };
        if connection.version == Version::V5 || connection.listener.is_internal {
            return false;
        }
        connection.hold_refused(refused, self.clock.wrapping_ms());
        true
    }

    /// Whether a client publishes at a pace of its own, so that a later acknowledgement does not slow it down.
    pub(crate) fn is_patient(&self, key: SessionKey) -> bool {
        let entry = self.deliverer.sessions.get(key);
        let answered = entry.filter(|it| it.session.inbound.deferred() == 0);
        answered
            .and_then(|it| it.connection.as_deref())
            .is_some_and(|connection| {
                let pause_ms =
                    (self.clock.wrapping_ms() as u16).wrapping_sub(connection.answered_at_ms);
                Duration::from_millis(pause_ms.into())
                    >= Timing::patient_after(self.engine.settings.commit_delay)
            })
    }

    /// Whether the publisher would be told that full queues have dropped its message.
    pub(crate) fn can_be_refused(&self, ack: AckId) -> bool {
        let Some(key) = self.pending_acks.client_of(ack) else {
            return !self.pending_acks.is_of_delayed(ack);
        };
        let entry = self.deliverer.sessions.get(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        connection.is_some_and(takes_refusals)
    }

    /// Adds the condition that the record that was just staged is applied.
    pub(crate) fn defer_to_queues(&mut self, ack: AckId) {
        self.pending_acks.add_record(ack, self.clock.wrapping_us());
        self.deliverer.records.wait_for_message(ack);
    }

    /// Resolves the condition of a record that is applied.
    #[inline]
    pub(crate) fn record_taken(&mut self, ack: AckId) {
        self.pending_acks.note_reception(ack, Reception::Taken);
        self.resolve_condition(ack, Condition::Met);
    }

    /// The same for a record whose message only full queues have had. A refusal frees a QoS 2 packet identifier
    /// [MQTT-4.3.3-9], so it waits until the queues have released that. They would take the next message for a repeat.
    #[cold]
    pub(crate) fn record_dropped(&mut self, ack: AckId) {
        self.pending_acks.note_reception(ack, Reception::Full);
        if let Some((key, ticket, packet_id)) = self.pending_acks.unwanted_id(ack)
            && let Some(entry) = self.deliverer.sessions.get(key)
            && entry.session.inbound.awaits(ticket)
            && entry.connection.as_deref().is_some_and(takes_refusals)
            && let Some(cursor) = &entry.cursor
        {
            let claim = cursor.claim;
            let records = &mut *self.deliverer.records;
            records.push(&Record::Released { claim, packet_id });
            records.wait(Wait::Released(ack));
            return self.deliverer.output.wake();
        }
        self.resolve_condition(ack, Condition::Met);
    }

    /// Refuses a publish that cannot be stored, keeping the order of acknowledgements.
    pub(crate) fn refuse_pending_ack(&mut self, reply_to: ReplyTo) {
        if let ReplyTo::Client {
            key,
            qos,
            packet_id,
        } = reply_to
            && qos != QoS::AtMostOnce
            && self.hold(key, Refused::Whole)
        {
            self.counters.add(Metric::ClientPublishError, 1);
            if let (Some(entry), QoS::ExactlyOnce) = (self.deliverer.sessions.get_mut(key), qos) {
                entry.session.inbound.forget(packet_id);
            }
            return;
        }
        let ack = self.acknowledger().defer(reply_to).into_condition();
        self.resolve_condition(ack, Condition::Refused);
    }

    /// Refuses a publish for a persistent session or a stream, and counts it among the durable ones.
    pub(crate) fn refuse_durable(&mut self, reply_to: ReplyTo) {
        if reply_to.client().is_some() {
            let times = &self.counters.durable_publish_times;
            times.lock().record_us(FAILED_US);
        }
        self.refuse_pending_ack(reply_to);
    }

    /// Resolves the conditions that the links have confirmed.
    pub(crate) fn links_acknowledged(&mut self) {
        for link in 0..self.deliverer.output.links().len() {
            let position = self.deliverer.output.links()[link]
                .acknowledged(self.deliverer.id)
                .load(Ordering::Acquire);
            while let Some(ack) = self.pending_acks.pop_confirmed(link, position) {
                self.resolve_condition(ack, Condition::Met);
            }
        }
    }
}
