//! Retained messages by topic name.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_mqtt::topic::{TopicError, validate_name};
use raftmq_proto::v1::Message;

use super::{Direction, Table, bytes::of_retained, retained_search};
use crate::collections::{BytesByName, Paged, PagedMap};

/// A message under its topic.
pub(super) type Stored = (Arc<str>, Arc<Message>);

#[derive(Clone, Default)]
pub(super) struct Retained {
    all: PagedMap<Stored>,
    order: BTreeSet<Arc<str>>,
    expiring: BTreeSet<(u64, Arc<str>)>,
    bytes: u64,
    /// The [`owned_bytes`] of each owner.
    owned: BytesByName,
    /// The last entry that changed the topics or their expiry; `None` until that entry has been applied.
    pub changed_at: Option<u64>,
}

/// When a message expires, Unix milliseconds.
pub(super) fn expires_at_ms(message: &Message) -> Option<u64> {
    let seconds = message.expiry_seconds?;
    Some(
        message
            .received_at_ms
            .saturating_add(u64::from(seconds) * 1000),
    )
}

/// The part of [`owned_bytes`] that each message has. Without it, tiny messages would take many times the limit in memory.
pub const OWNED_OVERHEAD_BYTES: u64 = 400;

/// The size of a retained message for the limit of its owner.
pub fn owned_bytes(message: &Message) -> u64 {
    OWNED_OVERHEAD_BYTES
        + (message.topic.len() + message.payload.len() + message.properties.len()) as u64
}

fn disown(owned: &mut BytesByName, message: &Message) {
    if !message.owner.is_empty() {
        owned.subtract(&message.owner, owned_bytes(message));
    }
}

impl Table {
    /// The [`owned_bytes`] of the retained messages that name this user as their owner.
    pub fn retained_bytes_of(&self, user: &str) -> u64 {
        self.retained.owned.get(user)
    }

    /// Whether `owner` may set a retained message of these [`owned_bytes`]. A message that is no larger than the owner's
    /// earlier one on its topic always fits, even after the limit was lowered.
    pub fn fits_retained_limit(&self, owner: &str, topic: &str, bytes: u64) -> bool {
        let Some(limit) = self.accounts.limit(owner, |limits| limits.retained_bytes) else {
            return true;
        };
        let replaced = self
            .retained
            .get(topic)
            .filter(|known| known.owner == owner);
        let freed = replaced.map_or(0, |known| owned_bytes(known));
        bytes <= freed || self.retained_bytes_of(owner).saturating_add(bytes - freed) <= limit
    }

    /// Whether a message may be retained. If not, deletes the earlier message of its topic, which is outdated.
    pub(super) fn admit_retained(&mut self, message: &Message) -> bool {
        let fits = message.owner.is_empty()
            || message.payload.is_empty()
            || self.fits_retained_limit(&message.owner, &message.topic, owned_bytes(message));
        if !fits {
            self.retained.delete(&message.topic);
        }
        fits
    }
}

impl Retained {
    /// Sets the message of its topic; an empty payload deletes it [MQTT-3.3.1-6], [MQTT-3.3.1-7]. It
    /// belongs to no session: 3.1.1 [MQTT-3.1.2-7].
    pub fn set(&mut self, message: Arc<Message>) -> Result<(), TopicError> {
        validate_name(&message.topic)?;
        if message.payload.is_empty() {
            self.delete(&message.topic);
            return Ok(());
        }
        let after = expires_at_ms(&message);
        self.bytes += of_retained(&message);
        if !message.owner.is_empty() {
            (self.owned).add(message.owner.as_str(), owned_bytes(&message));
        }
        let before = match self.all.find(message.topic.as_str()) {
            // Most messages replace an earlier one on their topic, which leaves `order` unchanged.
            Some(handle) => {
                let old = std::mem::replace(&mut self.all[handle].1, message.clone());
                self.bytes -= of_retained(&old);
                disown(&mut self.owned, &old);
                expires_at_ms(&old)
            }
            None => {
                let key: Arc<str> = message.topic.as_str().into();
                self.order.insert(key.clone());
                self.changed_at = None;
                self.all.insert((key, message.clone()));
                None
            }
        };
        if before != after {
            self.changed_at = None;
            let key = |at| (at, message.topic.as_str().into());
            if let Some(at) = before {
                self.expiring.remove(&key(at));
            }
            self.expiring.extend(after.map(key));
        }
        Ok(())
    }

    fn delete(&mut self, topic: &str) {
        let Some(handle) = self.all.find(topic) else {
            return;
        };
        let (_, old) = self.all.remove(handle);
        if let Some(at) = expires_at_ms(&old) {
            self.expiring.remove(&(at, topic.into()));
        }
        self.order.remove(topic);
        disown(&mut self.owned, &old);
        self.changed_at = None;
        self.bytes -= of_retained(&old);
    }

    /// Deletes one slice of the messages that have expired at `now_ms`.
    pub fn expire(&mut self, now_ms: u64, mut slice: crate::Slice) {
        while let Some((at, topic)) = self.expiring.first().cloned() {
            if at > now_ms || !slice.admit(1) {
                return;
            }
            self.delete(&topic);
        }
    }

    pub fn first_due_ms(&self) -> Option<u64> {
        self.expiring.first().map(|(at, _)| *at)
    }

    pub fn get(&self, topic: &str) -> Option<&Arc<Message>> {
        self.all.get(topic).map(|(_, message)| message)
    }

    /// See [`super::Table::retained_found`].
    pub fn found(
        &self,
        direction: Direction,
        filter: &str,
        after: Option<&str>,
        steps: usize,
    ) -> (Vec<&Arc<Message>>, Option<&Arc<str>>) {
        let (topics, next) = match direction {
            Direction::Ascending => retained_search::search(&self.order, filter, after, steps),
            Direction::Descending => {
                retained_search::search_down(&self.order, filter, after, steps)
            }
        };
        let messages = topics.into_iter().filter_map(|topic| self.get(topic));
        (messages.collect(), next)
    }

    /// See [`super::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    pub fn unordered(&self) -> &Paged<Stored> {
        self.all.values()
    }
}
