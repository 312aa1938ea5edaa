//! The bounded message queue of a session, and its drop policy.
//!
//! A full queue drops QoS 0 messages first, because they have no delivery guarantee. After that, [`QueueDrop`] chooses
//! between the newest and the oldest message.

use super::{
    outbound::{DropReason, Offer},
    pending_delivery::Waiting,
};
use crate::codec::QoS;
use std::collections::VecDeque;

/// The drop policy of a queue that is full of QoS 1 and 2 messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QueueDrop {
    /// Drop the arriving message, so that the queue holds the earliest messages without a gap.
    #[default]
    Newest,
    /// Drop the oldest message, so that the queue holds the most recent messages.
    Oldest,
}

/// The policy for QoS 0 messages while the client is offline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QueuedQos0 {
    /// Drop the messages, as the standard allows (§3.1.2.11.2).
    #[default]
    Dropped,
    /// Queue the messages together with QoS 1 and 2.
    Kept,
}

/// The queue limits of one session.
#[derive(Clone, Copy, Debug)]
pub struct OutboundLimits {
    /// Maximum number of queued messages.
    pub queue_messages_max: u32,
    /// Whether the queue may exceed that number while the sessions have plenty of memory.
    pub grows: bool,
    /// The drop policy of a full queue.
    pub queue_drop: QueueDrop,
    /// Whether QoS 0 messages are queued while the client is offline.
    pub queue_qos_0: QueuedQos0,
}

/// Queued messages, oldest first. Holds no heap memory while empty.
#[derive(Debug)]
pub(super) struct Queue {
    limits: OutboundLimits,
    messages: VecDeque<Waiting>,
    /// The number of queued QoS 0 messages.
    qos_0: usize,
}

impl Queue {
    pub fn new(limits: OutboundLimits) -> Queue {
        Queue {
            limits,
            messages: VecDeque::new(),
            qos_0: 0,
        }
    }

    /// Messages that are already queued stay, even above the new limit.
    pub fn set_limits(&mut self, limits: OutboundLimits) {
        self.limits = limits;
    }

    pub fn len(&self) -> usize {
        self.messages.len()
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub fn has_qos_0(&self) -> bool {
        self.qos_0 > 0
    }

    /// The policy for QoS 0 messages while the client is offline.
    pub fn qos_0(&self) -> QueuedQos0 {
        self.limits.queue_qos_0
    }

    pub fn iter(&self) -> impl Iterator<Item = &Waiting> {
        self.messages.iter()
    }

    /// QoS of the message that has waited longest.
    pub fn next_qos(&self) -> Option<QoS> {
        Some(self.messages.front()?.qos)
    }

    /// Takes the message that has waited longest.
    pub fn pop(&mut self) -> Option<Waiting> {
        let next = self.messages.pop_front()?;
        self.uncount(&next);
        if self.messages.is_empty() {
            self.messages = VecDeque::new();
        }
        Some(next)
    }

    /// Removes and returns the messages that match `is_wanted`, in order.
    pub fn take(&mut self, mut is_wanted: impl FnMut(&Waiting) -> bool) -> Vec<Waiting> {
        let mut taken = Vec::new();
        for message in std::mem::take(&mut self.messages) {
            match is_wanted(&message) {
                true => taken.push(message),
                false => self.messages.push_back(message),
            }
        }
        taken.iter().for_each(|message| self.uncount(message));
        taken
    }

    /// Queues a message. A full queue drops either this message or another one.
    pub fn push(&mut self, message: Waiting) -> Offer {
        if self.messages.len() < self.limits.queue_messages_max as usize {
            self.append(message);
            return Offer::Queued;
        }
        match self.make_room_for(message.qos) {
            Some(displaced) => {
                self.append(message);
                Offer::Displaced(Box::new(displaced))
            }
            None => Offer::Dropped(DropReason::QueueFull),
        }
    }

    fn make_room_for(&mut self, qos: QoS) -> Option<Waiting> {
        if qos != QoS::AtMostOnce && self.has_qos_0() {
            let oldest = self
                .messages
                .iter()
                .position(|m| m.qos == QoS::AtMostOnce)?;
            let displaced = self.messages.remove(oldest)?;
            self.uncount(&displaced);
            return Some(displaced);
        }
        // The policy also applies among QoS 0 messages, but QoS 0 never displaces QoS 1 or 2.
        let is_among_equals = qos != QoS::AtMostOnce || self.next_qos() == Some(QoS::AtMostOnce);
        match self.limits.queue_drop {
            QueueDrop::Oldest if is_among_equals => self.pop(),
            _ => None,
        }
    }

    fn append(&mut self, message: Waiting) {
        self.count(&message);
        self.messages.push_back(message);
    }

    fn count(&mut self, message: &Waiting) {
        self.qos_0 += usize::from(message.qos == QoS::AtMostOnce);
    }

    fn uncount(&mut self, message: &Waiting) {
        self.qos_0 -= usize::from(message.qos == QoS::AtMostOnce);
    }
}
