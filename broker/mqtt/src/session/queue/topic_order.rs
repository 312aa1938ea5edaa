//! Keeps a QoS 0 message behind the queued messages of its topic, if the subscriber would otherwise end on an old state.
//!
//! QoS 0 needs no place in the window, so it usually passes the queue. It waits in three cases:
//!
//! | the message | the queue has |
//! | --- | --- |
//! | was published with RETAIN | any message of its topic |
//! | any | a will of its topic (G6) |
//! | any | a message of its topic that waits by these rules [MQTT-4.6.0-5] |

use super::Queue;
use crate::{
    fanout::Fanout,
    publication::{Origin, Publication},
    session::{Delivery, DropReason, Offer, Outbound, Waiting, Wire},
};
use rustc_hash::{FxBuildHasher, FxHashMap};
use std::{collections::hash_map::Entry, hash::BuildHasher};

/// The topics of one queue.
#[derive(Debug, Default)]
pub(super) struct Topics {
    /// The queued messages that no message of their topic may pass.
    barriers: usize,
    /// By the hash of the topic; a collision only delays a message. It is built at the first question, so most queues
    /// never pay for it.
    index: Option<FxHashMap<u64, Counts>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    messages: u32,
    barriers: u32,
}

fn is_barrier(message: &Waiting) -> bool {
    message.is_behind_topic || message.message.origin() == Origin::Will
}

fn key_of(message: &Waiting) -> u64 {
    FxBuildHasher.hash_one(message.message.publication().topic)
}

fn add_to(index: &mut FxHashMap<u64, Counts>, message: &Waiting) {
    let counts = index.entry(key_of(message)).or_default();
    counts.messages += 1;
    counts.barriers += u32::from(is_barrier(message));
}

impl Topics {
    pub const EMPTY: Topics = Topics {
        barriers: 0,
        index: None,
    };

    pub fn add(&mut self, message: &Waiting) {
        self.barriers += usize::from(is_barrier(message));
        if let Some(index) = &mut self.index {
            add_to(index, message);
        }
    }

    pub fn remove(&mut self, message: &Waiting) {
        self.barriers -= usize::from(is_barrier(message));
        if let Some(index) = &mut self.index
            && let Entry::Occupied(mut counts) = index.entry(key_of(message))
        {
            counts.get_mut().messages -= 1;
            counts.get_mut().barriers -= u32::from(is_barrier(message));
            if counts.get().messages == 0 {
                counts.remove();
            }
        }
    }

    pub fn heap_bytes(&self) -> usize {
        let places = self.index.as_ref().map_or(0, FxHashMap::capacity);
        places * size_of::<(u64, Counts)>()
    }
}

impl Queue {
    /// `false` if this QoS 0 message certainly passes the queue.
    pub(in crate::session) fn may_hold(&self, publication: &Publication<'_>) -> bool {
        self.content.as_ref().is_some_and(|content| {
            content.qos_0 > 0 || content.topics.barriers > 0 || publication.retain
        })
    }

    fn holds_topic_of(&mut self, publication: &Publication<'_>) -> bool {
        let Some(content) = self.content.as_deref_mut() else {
            return false;
        };
        let index = content.topics.index.get_or_insert_with(|| {
            let mut index = FxHashMap::default();
            for message in &content.messages {
                add_to(&mut index, message);
            }
            index
        });
        let counts = index.get(&FxBuildHasher.hash_one(publication.topic));
        counts.is_some_and(|counts| publication.retain || counts.barriers > 0)
    }

    /// These messages have as many places again, so they never fill the queue for others. Without a place, the newest
    /// replaces the oldest of its topic, whatever the policy. `None`: there is no such message, so this one passes.
    fn push_behind_topic(&mut self, message: Waiting) -> Option<Offer> {
        if self.has_place(self.content().behind_topic, &message) {
            self.append(message);
            return Some(Offer::Queued);
        }
        let topic = message.message.publication().topic;
        let oldest = self.iter().position(|waiting| {
            waiting.is_behind_topic && waiting.message.publication().topic == topic
        })?;
        if self.exceeds_bytes(&message, 2) {
            return Some(Offer::Dropped(DropReason::QueueFull));
        }
        let displaced = self.remove(oldest)?;
        self.append(message);
        Some(Offer::Displaced(Box::new(displaced)))
    }
}

impl Outbound {
    /// Offers a QoS 0 message that the queue [may hold](Queue::may_hold). `None`: it passes.
    #[inline(never)]
    pub(in crate::session) fn offer_behind_queue(
        &mut self,
        wire: &mut Wire<'_>,
        message: &mut Fanout<'_, '_>,
        delivery: Delivery<'_>,
    ) -> Option<Offer> {
        // QoS 0 that was queued before the connection began keeps its order among all topics.
        let content = self.queue.content();
        if content.qos_0 > content.behind_topic {
            return Some(match wire.is_too_slow_for(message.publication()) {
                true => Offer::Dropped(DropReason::SlowReader),
                false => self.enqueue(message.stored(), delivery),
            });
        }
        if !self.queue.holds_topic_of(message.publication()) {
            return None;
        }
        self.queue.push_behind_topic(Waiting {
            is_behind_topic: true,
            ..Waiting::new(message.stored(), 0, delivery)
        })
    }
}
