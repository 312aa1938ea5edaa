//! Acknowledgements that wait for links to other nodes, the replicated queues or the table.
//!
//! A pending acknowledgement counts its open conditions, and is sent when the last one is resolved. Links
//! confirm cumulatively, so each has a FIFO queue of (position, pending acknowledgement).

use crate::shard::{
    Shard, policy::retain_limits::NotRetained, records::Wait, sessions::SessionKey,
};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{
    codec::{QoS, ReasonCode, Version},
    session::AckTicket,
};
use slab::Slab;
use std::{collections::VecDeque, sync::atomic::Ordering};
use tokio::sync::oneshot;

/// The outcome of a publish from the HTTP API, or of a delayed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The message was routed. With QoS 1 and 2, all destinations have stored it.
    Kept,
    /// A destination could not store the message now.
    Failed,
    /// The message has RETAIN set but may not be retained, so it was not published.
    NotRetained(NotRetained),
}

/// The receiver of an acknowledgement.
pub(crate) enum ReplyTo {
    /// A client's PUBLISH.
    Client {
        key: SessionKey,
        qos: QoS,
        packet_id: u16,
    },
    /// A request of the HTTP API.
    Admin(oneshot::Sender<PublishOutcome>),
    /// The task that publishes delayed messages. Persistent subscribers get these from the table's outbox.
    Delayed(oneshot::Sender<PublishOutcome>),
}

/// A `ReplyTo` after a client's acknowledgement has reserved its position in the session's order.
enum ReservedReply {
    Client { key: SessionKey, ticket: AckTicket },
    Admin(oneshot::Sender<PublishOutcome>),
}

/// The outcome of one condition of a pending acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::shard) enum Condition {
    Kept,
    Failed,
}

/// Identifies a pending acknowledgement until its last condition is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::shard) struct AckId(pub(super) usize);

/// The first condition of a pending acknowledgement. It holds the acknowledgement back while routing adds the others.
#[must_use = "the publisher gets no answer unless this condition is resolved"]
pub(in crate::shard) struct OpenAck(AckId);

impl OpenAck {
    #[inline(always)]
    pub fn id(&self) -> AckId {
        self.0
    }

    /// Turns this into an ordinary condition, which needs one later call of `resolve_condition`.
    pub fn into_condition(self) -> AckId {
        self.0
    }
}

struct PendingAck {
    reply_to: ReservedReply,
    parts: u32,
    reason: ReasonCode,
    failed: bool,
}

/// All pending acknowledgements of this shard.
#[derive(Default)]
pub(in crate::shard) struct PendingAcks {
    waiting: Slab<PendingAck>,
    /// One queue for each link.
    by_link: Vec<Queue>,
}

/// Pairs of (position, pending acknowledgement) for one link, by ascending position.
type Queue = VecDeque<(u64, AckId)>;

impl PendingAcks {
    /// Adds queues for new links. `links` is the new total.
    pub fn grow(&mut self, links: usize) {
        self.by_link.resize_with(links, VecDeque::new);
    }

    /// The client that a pending acknowledgement is for.
    pub fn client_of(&self, waiting: AckId) -> Option<SessionKey> {
        match self.waiting.get(waiting.0)?.reply_to {
            ReservedReply::Client { key, .. } => Some(key),
            ReservedReply::Admin(_) => None,
        }
    }

    /// Adds a condition, which needs one later call of `resolve_condition`.
    pub fn add_condition(&mut self, waiting: AckId) {
        if let Some(pending_ack) = self.waiting.get_mut(waiting.0) {
            pending_ack.parts += 1;
        }
    }

    /// Adds the condition that the link confirms message number `position`.
    pub fn add_link(&mut self, waiting: AckId, link: usize, position: u64) {
        self.add_condition(waiting);
        self.by_link[link].push_back((position, waiting));
    }

    #[inline]
    fn open(&mut self, reply_to: ReservedReply) -> OpenAck {
        let pending_ack = PendingAck {
            reply_to,
            parts: 1,
            reason: ReasonCode::Success,
            failed: false,
        };
        OpenAck(AckId(self.waiting.insert(pending_ack)))
    }

    /// Resolves one condition. After the last, returns the acknowledgement for the caller to send.
    #[inline(always)]
    #[must_use]
    fn resolve(&mut self, waiting: AckId, part: Condition) -> Option<PendingAck> {
        let pending_ack = self.waiting.get_mut(waiting.0)?;
        pending_ack.parts -= 1;
        pending_ack.failed |= part == Condition::Failed;
        if pending_ack.parts > 0 {
            return None;
        }
        Some(self.waiting.remove(waiting.0))
    }

    /// Removes the link's oldest condition, if a confirmation up to `position` covers it.
    #[inline]
    fn pop_confirmed(&mut self, link: usize, position: u64) -> Option<AckId> {
        let queue = &mut self.by_link[link];
        let (at, waiting) = *queue.front()?;
        if at > position {
            return None;
        }
        queue.pop_front();
        Some(waiting)
    }
}

impl Shard {
    /// Creates a pending acknowledgement, and reserves its position in the order of acknowledgements. It starts with
    /// one condition, the routing itself, which [`Shard::all_conditions_added`] resolves.
    pub(in crate::shard) fn defer_ack(&mut self, reply_to: ReplyTo) -> OpenAck {
        let reply_to = match reply_to {
            ReplyTo::Admin(answer) | ReplyTo::Delayed(answer) => ReservedReply::Admin(answer),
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

    /// Resolves the initial condition once routing is done. `reason` is the reason code to send if all conditions
    /// succeed.
    pub(in crate::shard) fn all_conditions_added(&mut self, open: OpenAck, reason: ReasonCode) {
        let waiting = open.into_condition();
        if let Some(pending_ack) = self.pending_acks.waiting.get_mut(waiting.0) {
            pending_ack.reason = reason;
        }
        self.resolve_condition(waiting, Condition::Kept);
    }

    /// Resolves one condition, and sends the acknowledgement if it was the last.
    pub(in crate::shard) fn resolve_condition(&mut self, waiting: AckId, part: Condition) {
        let Some(pending_ack) = self.pending_acks.resolve(waiting, part) else {
            return;
        };
        match pending_ack.reply_to {
            ReservedReply::Admin(answer) => {
                let _ = answer.send(if pending_ack.failed {
                    PublishOutcome::Failed
                } else {
                    PublishOutcome::Kept
                });
            }
            ReservedReply::Client { key, ticket } => {
                self.complete(key, ticket, pending_ack.reason, pending_ack.failed)
            }
        }
    }

    fn complete(
        &mut self,
        key: SessionKey,
        ticket: AckTicket,
        mut reason: ReasonCode,
        failed: bool,
    ) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let inbound = &mut entry.session.inbound;
        let Some(connection) = entry
            .connection
            .as_deref_mut()
            .filter(|_| inbound.awaits(ticket))
        else {
            return;
        };
        if failed {
            self.counters.add(Metric::ClientPublishError, 1);
            reason = ReasonCode::QuotaExceeded;
            // Before MQTT 5 an acknowledgement cannot report a failure. The client is disconnected instead, so that it
            // reconnects and resends: 3.1.1 [MQTT-4.8.0-2]. Internal bridges are treated alike, because they would
            // discard a refused message.
            if connection.listener.is_internal || connection.version != Version::V5 {
                let why = "a message could not be stored by all nodes of its subscribers";
                return self.disconnector().close(key, reason, why);
            }
        }
        inbound.complete(ticket, reason, &mut connection.wire());
        self.mark_dirty(key);
    }

    /// Adds the condition that the record that was just staged is applied.
    pub(super) fn defer_to_queues(&mut self, waiting: AckId) {
        self.pending_acks.add_condition(waiting);
        self.records.wait(Wait::Ack(waiting));
    }

    /// Refuses a publish that cannot be stored, keeping the order of acknowledgements.
    pub(super) fn refuse_pending_ack(&mut self, reply_to: ReplyTo) {
        let waiting = self.defer_ack(reply_to).into_condition();
        self.resolve_condition(waiting, Condition::Failed);
    }

    /// Answers a request that has no conditions to wait for.
    pub(in crate::shard) fn answer(&mut self, reply_to: ReplyTo, reason: ReasonCode) {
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
                let wire = &mut connection.wire();
                inbound.acknowledge(qos, packet_id, reason, wire);
                self.mark_dirty(key);
            }
        }
    }

    /// Resolves the conditions that the links have confirmed.
    pub(in crate::shard) fn links_acknowledged(&mut self) {
        for link in 0..self.output.links().len() {
            let position = self.output.links()[link]
                .acknowledged(self.id)
                .load(Ordering::Acquire);
            while let Some(waiting) = self.pending_acks.pop_confirmed(link, position) {
                self.resolve_condition(waiting, Condition::Kept);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(acks: &mut PendingAcks) -> AckId {
        acks.open(ReservedReply::Admin(oneshot::channel().0))
            .into_condition()
    }

    #[test]
    fn a_later_success_does_not_acknowledge_a_message_that_was_not_stored() {
        let mut acks = PendingAcks::default();
        let ack = open(&mut acks);
        acks.add_condition(ack);
        assert!(acks.resolve(ack, Condition::Failed).is_none());
        assert!(acks.resolve(ack, Condition::Kept).expect("the last").failed);
        assert!(acks.waiting.is_empty());
    }

    #[test]
    fn a_link_confirms_only_its_own_messages_up_to_its_position() {
        let mut acks = PendingAcks::default();
        acks.grow(2);
        let [first, second] = [(); 2].map(|()| open(&mut acks));
        acks.add_link(first, 0, 1);
        acks.add_link(second, 0, 2);
        assert!(acks.resolve(first, Condition::Kept).is_none());
        assert_eq!(acks.pop_confirmed(1, 2), None);
        assert_eq!(acks.pop_confirmed(0, 1), Some(first));
        assert_eq!(acks.pop_confirmed(0, 1), None);
        assert!(acks.resolve(first, Condition::Kept).is_some());
    }
}
