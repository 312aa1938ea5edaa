//! Topic aliases (MQTT 5 §3.3.2.3.4): two bytes that stand for a topic name on one connection.
//!
//! Each direction has its own aliases, and they end with the connection [MQTT-3.3.2-7]. The client sets
//! [`InboundAliases`], and the broker sets [`OutboundAliases`]. While aliases are free, the broker assigns one on a
//! topic's first use. After that, a topic must occur twice within a short time, and then evicts a topic that was not
//! used recently. So topics that never repeat evict nothing. The eviction search is bounded, so a large number of
//! topics cannot slow down a delivery.

use crate::codec::ReasonCode;
use rustc_hash::{FxHashMap, FxHasher};
use std::{
    hash::{Hash, Hasher},
    num::NonZeroU16,
    sync::Arc,
};

/// The aliases that a client has set. Holds no heap memory while empty.
#[derive(Debug, Default)]
pub struct InboundAliases {
    /// Indexed by alias - 1.
    topics: Vec<Option<Arc<str>>>,
    topic_bytes: usize,
}

impl InboundAliases {
    /// Returns the topic name of a PUBLISH with an alias. A non-empty `topic` becomes the new mapping of the alias
    /// [MQTT-3.3.2-12]. `maximum` is the highest valid alias.
    ///
    /// # Errors
    ///
    /// [`ReasonCode::TopicAliasInvalid`] beyond the maximum [MQTT-3.3.2-9], [MQTT-3.2.2-17];
    /// [`ReasonCode::ProtocolError`] if `topic` is empty and the alias has no mapping.
    pub fn resolve(
        &mut self,
        alias: NonZeroU16,
        topic: &str,
        maximum: u16,
    ) -> Result<Arc<str>, ReasonCode> {
        if alias.get() > maximum {
            return Err(ReasonCode::TopicAliasInvalid);
        }
        let index = usize::from(alias.get() - 1);
        let known = self.topics.get(index).and_then(Option::as_ref);
        match known {
            None if topic.is_empty() => Err(ReasonCode::ProtocolError),
            Some(known) if topic.is_empty() || **known == *topic => Ok(known.clone()),
            _ => Ok(self.set(index, topic)),
        }
    }

    /// The topic name that an alias stands for.
    pub fn get(&self, alias: NonZeroU16) -> Option<&str> {
        let index = usize::from(alias.get() - 1);
        self.topics.get(index)?.as_deref()
    }

    /// The heap memory of the aliases.
    pub fn heap_bytes(&self) -> usize {
        self.topic_bytes + self.topics.capacity() * ENTRY_BYTES
    }

    fn set(&mut self, index: usize, topic: &str) -> Arc<str> {
        let topic: Arc<str> = topic.into();
        if self.topics.len() <= index {
            self.topics.resize(index + 1, None);
        }
        let previous = self.topics[index].replace(topic.clone());
        self.topic_bytes += topic.len();
        self.topic_bytes -= previous.map_or(0, |previous| previous.len());
        topic
    }
}

/// Bytes that an alias adds to a packet: its property, and one each where the length of the properties
/// or of the packet then takes one more byte.
pub(crate) const ALIAS_BYTES_MAX: usize = 3 + 1 + 1;

/// Topic names up to this length, in bytes, are not shorter as an alias.
const TOPIC_BYTES_MIN: usize = 3;

/// A longer topic name gets no alias from the broker. Otherwise a publisher could fill the memory of each subscriber.
const TOPIC_BYTES_MAX: usize = 1024;

/// The bytes of one alias besides its name: a pointer, and the counters of the `Arc`.
const ENTRY_BYTES: usize = 32;

/// The number of topics remembered after their first occurrence. A larger number would give aliases to rare topics, a
/// smaller one would forget topics that alternate.
const SEEN: usize = 64;

/// Maximum number of aliases that one eviction checks.
const EVICTION_LOOKS_MAX: usize = 8;

/// The aliases that the broker has set towards one client.
#[derive(Debug)]
pub struct OutboundAliases {
    maximum: NonZeroU16,
    by_topic: FxHashMap<Arc<str>, NonZeroU16>,
    /// Indexed by alias - 1.
    given: Vec<Given>,
    topic_bytes: usize,
    /// The index at which the next eviction search starts.
    hand: usize,
    /// Fingerprints of topics that have been seen once, by a part of their hash.
    seen: [u32; SEEN],
}

#[derive(Debug)]
struct Given {
    topic: Arc<str>,
    /// Whether the alias was used since the eviction search last checked it.
    used: bool,
}

impl OutboundAliases {
    /// The topic name that an alias stands for.
    pub fn get(&self, alias: NonZeroU16) -> Option<&str> {
        Some(&self.given.get(usize::from(alias.get() - 1))?.topic)
    }

    /// The aliases that are set, with their topic names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u16, &str)> {
        let numbered = self.given.iter().enumerate();
        numbered.map(|(index, given)| (index as u16 + 1, &*given.topic))
    }

    /// `maximum` is the lower of the client's Topic Alias Maximum and our limit [MQTT-3.1.2-26], [MQTT-3.3.2-11].
    /// Returns `None` if it is 0, which allows no aliases [MQTT-3.1.2-27].
    pub fn new(maximum: u16) -> Option<OutboundAliases> {
        Some(OutboundAliases {
            maximum: NonZeroU16::new(maximum)?,
            by_topic: FxHashMap::default(),
            given: Vec::new(),
            topic_bytes: 0,
            hand: 0,
            seen: [0; SEEN],
        })
    }

    /// The heap memory of the aliases. Each is in the list and in the map.
    pub fn heap_bytes(&self) -> usize {
        self.topic_bytes + self.given.capacity() * 2 * ENTRY_BYTES
    }

    /// Whether an alias can make a packet with this topic shorter.
    pub(crate) fn shortens(topic: &str) -> bool {
        topic.len() > TOPIC_BYTES_MIN
    }

    /// The alias that stands for the topic already: the packet needs no name.
    pub(crate) fn known(&mut self, topic: &str) -> Option<NonZeroU16> {
        let alias = *self.by_topic.get(topic)?;
        self.given[usize::from(alias.get() - 1)].used = true;
        Some(alias)
    }

    /// Assigns an alias to a topic that is not [`known`](Self::known), if that is worthwhile. The packet must then
    /// carry both the name and the alias.
    pub(crate) fn assign(&mut self, topic: &str) -> Option<NonZeroU16> {
        // While aliases are free, each topic gets one at once. After that, a topic must occur a second time.
        let is_free = self.given.len() < usize::from(self.maximum.get());
        if topic.len() > TOPIC_BYTES_MAX || (!is_free && !self.has_been_seen(topic)) {
            return None;
        }
        let index = self.room()?;
        let alias = u16::try_from(index + 1).ok().and_then(NonZeroU16::new)?;
        let topic: Arc<str> = topic.into();
        let given = Given {
            topic: topic.clone(),
            used: false,
        };
        self.topic_bytes += topic.len();
        if index < self.given.len() {
            let previous = std::mem::replace(&mut self.given[index], given);
            self.by_topic.remove(&previous.topic);
            self.topic_bytes -= previous.topic.len();
        } else {
            self.given.push(given);
        }
        self.by_topic.insert(topic, alias);
        Some(alias)
    }

    /// Returns whether the topic was seen recently, and marks it as seen.
    fn has_been_seen(&mut self, topic: &str) -> bool {
        let mut hasher = FxHasher::default();
        topic.hash(&mut hasher);
        let hash = hasher.finish();
        // Zero marks an empty slot.
        let fingerprint = (hash >> 32) as u32 | 1;
        let place = &mut self.seen[hash as usize % SEEN];
        std::mem::replace(place, fingerprint) == fingerprint
    }

    /// The index of a free alias, or of an alias that was not used since the last search checked it.
    fn room(&mut self) -> Option<usize> {
        if self.given.len() < usize::from(self.maximum.get()) {
            return Some(self.given.len());
        }
        for _ in 0..EVICTION_LOOKS_MAX {
            let index = self.hand;
            self.hand = (self.hand + 1) % self.given.len();
            if !std::mem::replace(&mut self.given[index].used, false) {
                return Some(index);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
