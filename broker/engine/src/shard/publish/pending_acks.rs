//! Acknowledgements that wait for links to other nodes, the replicated queues or the table.
//!
//! A pending acknowledgement counts its open conditions, and is due when the last one is resolved. Links confirm
//! cumulatively, so each has a FIFO queue of (position, pending acknowledgement). `acknowledge` lists the conditions.

use crate::{
    node::ids::AckId,
    session::entries::SessionKey,
    shard::{policy::retain_limits::NotRetained, proposals::Decision},
};
use raftmq_mqtt::{
    codec::{QoS, ReasonCode},
    session::AckTicket,
};
use raftmq_store::{
    ProposeError,
    table::{Outcome, Refusal},
};
use slab::Slab;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// The outcome of a publish from the HTTP API, or of a delayed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The message was routed. With QoS 1 and 2, all destinations have stored it.
    Kept,
    /// The message was routed, but only to full queues, which have dropped it.
    Dropped,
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

impl ReplyTo {
    /// The session whose connection has sent the message.
    #[inline(always)]
    pub(crate) fn client(&self) -> Option<SessionKey> {
        match self {
            ReplyTo::Client { key, .. } => Some(*key),
            ReplyTo::Admin(_) | ReplyTo::Delayed(_) => None,
        }
    }
}

/// A `ReplyTo` after a client's acknowledgement has reserved its position in the session's order.
pub(super) enum ReservedReply {
    Client { key: SessionKey, ticket: AckTicket },
    Admin(oneshot::Sender<PublishOutcome>),
    Delayed(oneshot::Sender<PublishOutcome>),
}

/// The outcome of one condition of a pending acknowledgement. The greatest of them decides the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    Met,
    /// A limit is reached.
    Refused,
    /// A fault has left open who has the message. No reason code says that, so the publisher gets no answer.
    Unknown,
}

impl Condition {
    /// For a message that the table has not confirmed.
    pub(super) fn of_failure(decision: &Decision) -> Condition {
        use ProposeError::{NotReady, Overloaded, Stopped, TableFull, TimedOut, TooLarge, Unknown};
        match decision {
            Some(Err(NotReady(_) | TimedOut | Unknown | Stopped)) | None => Condition::Unknown,
            Some(Ok(Outcome::Refused(
                Refusal::StaleEpoch | Refusal::NoSession | Refusal::NodeNotUp,
            ))) => Condition::Unknown,
            Some(Err(Overloaded | TableFull | TooLarge { .. }) | Ok(_)) => Condition::Refused,
        }
    }
}

/// Whether anybody has got a message. The greatest over its records and its other receivers counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reception {
    /// No record has told yet. A message without subscribers stays so, and succeeds.
    Unknown,
    /// Full queues have dropped it.
    Full,
    /// A subscriber, a stream or the retained messages have it, or may have it.
    Taken,
}

/// The first condition of a pending acknowledgement. It holds the acknowledgement back while routing adds the others.
#[must_use = "the publisher gets no answer unless this condition is resolved"]
pub(crate) struct OpenAck(AckId);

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

pub(super) struct PendingAck {
    pub reply_to: ReservedReply,
    open_conditions: u32,
    /// The reason code to send if all conditions are met.
    pub reason: ReasonCode,
    pub outcome: Condition,
    pub reception: Reception,
    /// The QoS 2 packet identifier that the record of the message holds; 0: none.
    pub held_id: u16,
    /// When the message arrived, by the shard's clock, if it has a record.
    pub durable_since_us: Option<u32>,
}

/// All pending acknowledgements of this shard.
#[derive(Default)]
pub(crate) struct PendingAcks {
    acks: Slab<PendingAck>,
    /// One queue for each link, up to the last link that was used.
    by_link: Vec<Queue>,
}

/// Pairs of (position, pending acknowledgement) for one link, by ascending position.
type Queue = VecDeque<(u64, AckId)>;

impl PendingAcks {
    /// The client that a pending acknowledgement is for.
    pub fn client_of(&self, ack: AckId) -> Option<SessionKey> {
        match self.acks.get(ack.0)?.reply_to {
            ReservedReply::Client { key, .. } => Some(key),
            ReservedReply::Admin(_) | ReservedReply::Delayed(_) => None,
        }
    }

    /// Whether the message was delayed, so that its publisher has its answer already.
    pub fn is_of_delayed(&self, ack: AckId) -> bool {
        let reply_to = self
            .acks
            .get(ack.0)
            .map(|pending_ack| &pending_ack.reply_to);
        matches!(reply_to, Some(ReservedReply::Delayed(_)))
    }

    /// The result of the other conditions, once only one is open.
    pub(crate) fn outcome_but_one(&self, ack: AckId) -> Option<Condition> {
        let pending_ack = self.acks.get(ack.0).filter(|it| it.open_conditions == 1)?;
        Some(pending_ack.outcome)
    }

    /// Adds a condition, which needs one later call of `resolve_condition`.
    pub fn add_condition(&mut self, ack: AckId) {
        if let Some(pending_ack) = self.acks.get_mut(ack.0) {
            pending_ack.open_conditions += 1;
        }
    }

    /// Adds the condition that a record is applied, and starts to time the acknowledgement.
    #[inline]
    pub(crate) fn add_record(&mut self, ack: AckId, now_us: u32) {
        if let Some(pending_ack) = self.acks.get_mut(ack.0) {
            pending_ack.open_conditions += 1;
            pending_ack.durable_since_us = Some(now_us);
        }
    }

    #[inline]
    pub fn note_reception(&mut self, ack: AckId, reception: Reception) {
        if let Some(pending_ack) = self.acks.get_mut(ack.0) {
            pending_ack.reception = pending_ack.reception.max(reception);
        }
    }

    /// Notes the QoS 2 packet identifier that the message's only record holds.
    #[inline]
    pub fn note_held_id(&mut self, ack: AckId, packet_id: u16) {
        if let Some(pending_ack) = self.acks.get_mut(ack.0) {
            pending_ack.held_id = packet_id;
        }
    }

    /// The client whose QoS 2 message nobody has got, with the packet identifier that the queues hold for it.
    pub(super) fn unwanted_id(&self, ack: AckId) -> Option<(SessionKey, AckTicket, u16)> {
        let pending_ack = self.acks.get(ack.0)?;
        let is_unwanted = pending_ack.reception == Reception::Full && pending_ack.held_id != 0;
        match pending_ack.reply_to {
            ReservedReply::Client { key, ticket } if is_unwanted => {
                Some((key, ticket, pending_ack.held_id))
            }
            _ => None,
        }
    }

    /// Adds the condition that the link confirms message number `position`.
    pub fn add_link(&mut self, ack: AckId, link: usize, position: u64) {
        self.add_condition(ack);
        if link >= self.by_link.len() {
            self.by_link.resize_with(link + 1, VecDeque::new);
        }
        debug_assert!(
            self.by_link[link]
                .back()
                .is_none_or(|(last, _)| *last <= position)
        );
        self.by_link[link].push_back((position, ack));
    }

    #[inline]
    pub(super) fn open(&mut self, reply_to: ReservedReply) -> OpenAck {
        let pending_ack = PendingAck {
            reply_to,
            open_conditions: 1,
            reason: ReasonCode::Success,
            outcome: Condition::Met,
            reception: Reception::Unknown,
            held_id: 0,
            durable_since_us: None,
        };
        OpenAck(AckId(self.acks.insert(pending_ack)))
    }

    /// Sets the reason code for the case that all conditions are met. The caller then resolves the first condition.
    #[inline(always)]
    pub(super) fn close(&mut self, open: OpenAck, reason: ReasonCode) -> AckId {
        if let Some(pending_ack) = self.acks.get_mut(open.0.0) {
            pending_ack.reason = reason;
        }
        open.0
    }

    /// Resolves one condition. After the last, returns the acknowledgement for the caller to send.
    #[inline(always)]
    #[must_use]
    pub(super) fn resolve(&mut self, ack: AckId, outcome: Condition) -> Option<PendingAck> {
        let pending_ack = self.acks.get_mut(ack.0)?;
        pending_ack.open_conditions -= 1;
        pending_ack.outcome = pending_ack.outcome.max(outcome);
        if pending_ack.open_conditions > 0 {
            return None;
        }
        Some(self.acks.remove(ack.0))
    }

    /// Removes the link's oldest condition, if a confirmation up to `position` covers it.
    #[inline]
    pub(super) fn pop_confirmed(&mut self, link: usize, position: u64) -> Option<AckId> {
        let queue = self.by_link.get_mut(link)?;
        let (at, ack) = *queue.front()?;
        if at > position {
            return None;
        }
        queue.pop_front();
        Some(ack)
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
        assert!(acks.resolve(ack, Condition::Refused).is_none());
        let due = acks.resolve(ack, Condition::Met).expect("the last");
        assert_eq!(due.outcome, Condition::Refused);
        assert!(acks.acks.is_empty());
    }

    #[test]
    fn a_link_confirms_only_its_own_messages_up_to_its_position() {
        let mut acks = PendingAcks::default();
        let [first, second] = [(); 2].map(|()| open(&mut acks));
        acks.add_link(first, 0, 1);
        acks.add_link(second, 0, 2);
        assert!(acks.resolve(first, Condition::Met).is_none());
        assert_eq!(acks.pop_confirmed(1, 2), None);
        assert_eq!(acks.pop_confirmed(0, 1), Some(first));
        assert_eq!(acks.pop_confirmed(0, 1), None);
        assert!(acks.resolve(first, Condition::Met).is_some());
    }
}
