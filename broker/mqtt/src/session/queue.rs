//! The bounded message queue of a session, and its drop policy.
//!
//! A full queue drops QoS 0 messages first, because they have no delivery guarantee. After that, [`QueueDrop`] chooses
//! between the newest and the oldest message.

mod topic_order;

use super::{
    outbound::{DropReason, Offer},
    pending_delivery::Waiting,
};
use crate::codec::{QoS, SubscriptionIdentifier};
use std::{collections::VecDeque, num::NonZeroU16};
use topic_order::Topics;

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
    /// For a bridge: queue the messages as QoS 1, also while it is connected. They wait until it acknowledges them.
    Raised,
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

/// The bytes that a message counts against a limit in bytes, besides its frame. The replicated queues count the same.
const MESSAGE_BYTES: usize = 96;
/// The most bytes in the places of the window. The default out-buffer would not let more be in flight.
const WINDOW_BYTES_MAX: usize = 1 << 20;

/// The multiple of limit and window that a queue takes if it covers the window. The replicated queues have the same.
const BURST_FACTOR: usize = 8;

/// Queued messages, oldest first. Holds no heap memory while empty.
#[derive(Debug)]
pub(super) struct Queue {
    limits: OutboundLimits,
    /// The limit in bytes; 0: none.
    pub bytes_max: u32,
    /// The places by which the window is below its maximum. As many messages wait here without counting as queued.
    pub window_places: u16,
    /// See [`Outbound::cover_window`](super::Outbound::cover_window).
    pub covered_window: Option<NonZeroU16>,
    /// `None` while the queue is empty, as it is in most sessions.
    content: Option<Box<Content>>,
}

#[derive(Debug, Default)]
struct Content {
    messages: VecDeque<Waiting>,
    /// The number of queued QoS 0 messages.
    qos_0: usize,
    /// Those of them that wait only for their own topic.
    behind_topic: usize,
    topics: Topics,
    /// The length of the queued frames.
    frame_bytes: usize,
    /// The number of subscription identifiers in the queue.
    subscription_ids: usize,
}

impl Queue {
    pub fn new(limits: OutboundLimits) -> Queue {
        Queue {
            limits,
            bytes_max: 0,
            window_places: 0,
            covered_window: None,
            content: None,
        }
    }

    #[inline(always)]
    fn content(&self) -> &Content {
        const EMPTY: &Content = &Content {
            messages: VecDeque::new(),
            qos_0: 0,
            behind_topic: 0,
            topics: Topics::EMPTY,
            frame_bytes: 0,
            subscription_ids: 0,
        };
        self.content.as_deref().unwrap_or(EMPTY)
    }

    fn free_if_empty(&mut self) {
        self.content.take_if(|content| content.messages.is_empty());
    }

    /// Messages that are already queued stay, even above the new limit.
    pub fn set_limits(&mut self, limits: OutboundLimits) {
        self.limits = limits;
    }

    pub fn len(&self) -> usize {
        self.content().messages.len()
    }

    pub fn is_empty(&self) -> bool {
        self.content.is_none()
    }

    pub fn frame_bytes(&self) -> usize {
        self.content().frame_bytes
    }

    /// The heap memory without the frames, which sessions share.
    pub fn heap_bytes(&self) -> usize {
        self.content.as_ref().map_or(0, |content| {
            size_of::<Content>()
                + content.messages.capacity() * size_of::<Waiting>()
                + content.subscription_ids * size_of::<SubscriptionIdentifier>()
                + content.topics.heap_bytes()
        })
    }

    /// Drops half of the messages, rounded up. As in a full queue, QoS 0 goes first.
    pub fn halve(&mut self, mut lost: impl FnMut(&Waiting)) {
        let Some(content) = self.content.as_deref_mut() else {
            return;
        };
        let (len, qos_0) = (content.messages.len(), content.qos_0);
        let kept = len / 2;
        let of_qos_0 = qos_0.min(len - kept);
        let of_others = len - kept - of_qos_0;
        // For each of the two kinds, the positions of the messages to drop.
        let kinds = [(qos_0, of_qos_0), (len - qos_0, of_others)];
        let dropped = kinds.map(|(all, count)| match self.limits.queue_drop {
            QueueDrop::Newest => all - count..all,
            QueueDrop::Oldest => 0..count,
        });
        let mut seen = [0, 0];
        let mut messages = std::mem::take(&mut content.messages);
        messages.retain(|message| {
            let kind = usize::from(message.qos != QoS::AtMostOnce);
            let is_lost = dropped[kind].contains(&seen[kind]);
            seen[kind] += 1;
            if is_lost {
                content.uncount(message);
                lost(message);
            }
            !is_lost
        });
        messages.shrink_to_fit();
        content.messages = messages;
        self.free_if_empty();
    }

    /// Whether the queue has its number of messages, or is large while memory is scarce.
    pub fn is_full(&self) -> bool {
        /// Scarce memory halves the largest queues, so smaller ones than this are not at risk.
        const LARGE_BYTES: usize = 1 << 20;
        let is_scarce = |last: &Waiting| !last.message.has_plenty_of_room();
        let last = self.content().messages.back();
        self.len() >= self.messages_max()
            || last.is_some_and(|last| self.exceeds_bytes(last, 1))
            || (self.frame_bytes() >= LARGE_BYTES && last.is_some_and(is_scarce))
    }

    /// See [`Outbound::has_ample_room`](super::Outbound::has_ample_room).
    pub fn has_ample_room(&self, queued: usize) -> bool {
        self.bytes_max == 0 && (self.limits.grows || queued < self.messages_max() / 2)
    }

    /// The limit for a message that waits for the window.
    fn messages_max(&self) -> usize {
        self.limits.queue_messages_max as usize + usize::from(self.window_places)
    }

    fn places_for(&self, message: &Waiting) -> usize {
        let limit = self.limits.queue_messages_max as usize;
        if !message.waits_for_window() {
            return limit;
        }
        let covered = |window: NonZeroU16| limit + usize::from(window.get());
        self.messages_max() + (BURST_FACTOR - 1) * self.covered_window.map_or(0, covered)
    }

    fn has_qos_0(&self) -> bool {
        self.content().qos_0 > 0
    }

    /// The policy for QoS 0 messages while the client is offline.
    pub fn qos_0(&self) -> QueuedQos0 {
        self.limits.queue_qos_0
    }

    pub fn iter(&self) -> impl Iterator<Item = &Waiting> {
        self.content().messages.iter()
    }

    /// QoS of the message that has waited longest.
    pub fn next_qos(&self) -> Option<QoS> {
        Some(self.content().messages.front()?.qos)
    }

    /// Takes the message that has waited longest.
    pub fn pop(&mut self) -> Option<Waiting> {
        self.remove(0)
    }

    fn remove(&mut self, at: usize) -> Option<Waiting> {
        let content = self.content.as_deref_mut()?;
        let removed = match at {
            0 => content.messages.pop_front(),
            _ => content.messages.remove(at),
        }?;
        content.uncount(&removed);
        self.free_if_empty();
        Some(removed)
    }

    /// Removes and returns the messages that match `is_wanted`, in order.
    pub fn take(&mut self, mut is_wanted: impl FnMut(&Waiting) -> bool) -> Vec<Waiting> {
        let mut taken = Vec::new();
        let messages = self.content.take().map(|content| content.messages);
        for message in messages.into_iter().flatten() {
            match is_wanted(&message) {
                true => taken.push(message),
                false => self.append(message),
            }
        }
        taken
    }

    /// Like [`Queue::take`], but looks only at the `count` oldest messages.
    pub fn take_among_oldest(
        &mut self,
        count: usize,
        mut is_wanted: impl FnMut(&Waiting) -> bool,
    ) -> Vec<Waiting> {
        let Some(content) = self.content.as_deref_mut() else {
            return Vec::new();
        };
        let oldest = content.messages.drain(..count.min(content.messages.len()));
        let (taken, kept): (Vec<_>, Vec<_>) = oldest.partition(|message| is_wanted(message));
        for message in kept.into_iter().rev() {
            content.messages.push_front(message);
        }
        for message in &taken {
            content.uncount(message);
        }
        self.free_if_empty();
        taken
    }

    /// Whether the limits allow this message behind `count` others.
    #[inline]
    fn has_place(&self, count: usize, message: &Waiting) -> bool {
        let is_below_number = count < self.places_for(message)
            || (self.limits.grows && message.message.has_plenty_of_room());
        is_below_number && !self.exceeds_bytes(message, 1)
    }

    /// Queues a message. A full queue drops either this message or another one.
    pub fn push(&mut self, message: Waiting) -> Offer {
        if self.has_place(self.len() - self.content().behind_topic, &message) {
            self.append(message);
            return Offer::Queued;
        }
        // A message displaces only one other, which can be smaller.
        if self.exceeds_bytes(&message, 2) {
            return Offer::Dropped(DropReason::QueueFull);
        }
        match self.make_room_for(message.qos) {
            Some(displaced) => {
                self.append(message);
                Offer::Displaced(Box::new(displaced))
            }
            None => Offer::Dropped(DropReason::QueueFull),
        }
    }

    /// Whether one more message takes the queue beyond this multiple of its limit in bytes. An empty queue takes any.
    #[inline]
    fn exceeds_bytes(&self, message: &Waiting, factor: u64) -> bool {
        if self.bytes_max == 0 || self.is_empty() {
            return false;
        }
        let frame_bytes = self.content().frame_bytes + message.message.frame().len();
        let count = self.len() + 1;
        let bytes = frame_bytes + count * MESSAGE_BYTES;
        let places = usize::from(self.window_places) * usize::from(message.waits_for_window());
        let of_window = (bytes.div_ceil(count) * places).min(WINDOW_BYTES_MAX);
        bytes.saturating_sub(of_window) as u64 > u64::from(self.bytes_max) * factor
    }

    fn make_room_for(&mut self, qos: QoS) -> Option<Waiting> {
        if qos != QoS::AtMostOnce && self.has_qos_0() {
            let oldest = self.iter().position(|m| m.qos == QoS::AtMostOnce)?;
            return self.remove(oldest);
        }
        // The policy also applies among QoS 0 messages, but QoS 0 never displaces QoS 1 or 2.
        let is_among_equals = qos != QoS::AtMostOnce || self.next_qos() == Some(QoS::AtMostOnce);
        match self.limits.queue_drop {
            QueueDrop::Oldest if is_among_equals => self.pop(),
            _ => None,
        }
    }

    fn append(&mut self, message: Waiting) {
        let content = self.content.get_or_insert_default();
        content.count(&message);
        content.messages.push_back(message);
    }
}

impl Content {
    fn count(&mut self, message: &Waiting) {
        self.qos_0 += usize::from(message.qos == QoS::AtMostOnce);
        self.behind_topic += usize::from(message.is_behind_topic);
        self.topics.add(message);
        self.frame_bytes += message.message.frame().len();
        self.subscription_ids += message.subscription_ids().len();
    }

    fn uncount(&mut self, message: &Waiting) {
        self.qos_0 -= usize::from(message.qos == QoS::AtMostOnce);
        self.behind_topic -= usize::from(message.is_behind_topic);
        self.topics.remove(message);
        self.frame_bytes -= message.message.frame().len();
        self.subscription_ids -= message.subscription_ids().len();
    }
}
