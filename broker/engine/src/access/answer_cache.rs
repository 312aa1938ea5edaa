//! The answers of the access server for one connection. Time comes in as an argument.
//!
//! Answers for PUBLISH are a bounded cache. Those for subscriptions and the will are *pinned*: they hold as long as the
//! connection, because deliveries and reviews cannot wait for a server.

use raftmq_mqtt::{codec::QoS, topic};
use raftmq_plugin_api::{Access, AccessRequest, ServerVerdict};
use std::{collections::BTreeMap, time::Instant};

/// The limit of the cache for PUBLISH. It holds about 1,000 usual topics, enough for a gateway.
const CACHE_BYTES_MAX: usize = 256 << 10;
/// An answer with its slot in a half-empty node of the map, and with the allocator's overhead.
const ANSWER_BYTES: usize = 192;
/// The first node of a map, which has room for 11 topics.
const ROOT_BYTES: usize = 512;
/// Pins of ended and refused subscriptions are removed when all pins have doubled, and grown by this much.
const PIN_SLACK_BYTES: usize = 4 << 10;

/// One answer.
#[derive(Clone, Copy)]
pub(crate) struct Kept {
    pub verdict: ServerVerdict,
    pub fresh_until: Instant,
    /// Until then, the answer bridges an outage.
    pub usable_until: Instant,
    /// The number of the PUBLISH that has waited for the answer. That packet gets it however old it is.
    pub packet: Option<u32>,
}

struct Variant {
    qos: Option<QoS>,
    retain: Option<bool>,
    share: Box<str>,
    kept: Kept,
}

impl Variant {
    fn is_for(&self, request: &AccessRequest<'_>) -> bool {
        self.qos == request.qos && self.retain == request.retain && *self.share == *request.share
    }

    fn bytes(&self, topic: &str) -> usize {
        ANSWER_BYTES + topic.len() + self.share.len()
    }
}

/// Answers by topic. A B-tree, because the client chooses the keys.
#[derive(Default)]
struct ByTopic {
    all: BTreeMap<Box<str>, Vec<Variant>>,
    bytes: usize,
}

impl ByTopic {
    #[inline]
    fn get(&self, request: &AccessRequest<'_>) -> Option<&Kept> {
        let variants = self.all.get(request.access.topic())?;
        Some(
            &variants
                .iter()
                .find(|variant| variant.is_for(request))?
                .kept,
        )
    }

    fn insert(&mut self, request: &AccessRequest<'_>, kept: Kept) {
        let topic = request.access.topic();
        let variants = self
            .all
            .entry(topic.into())
            .or_insert_with(|| Vec::with_capacity(1));
        if let Some(variant) = variants.iter_mut().find(|variant| variant.is_for(request)) {
            variant.kept = kept;
            return;
        }
        let variant = Variant {
            qos: request.qos,
            retain: request.retain,
            share: request.share.into(),
            kept,
        };
        self.bytes += variant.bytes(topic);
        variants.push(variant);
    }

    fn retain(&mut self, mut keeps: impl FnMut(&str, &Variant) -> bool) {
        self.bytes = 0;
        self.all.retain(|topic, variants| {
            variants.retain(|variant| keeps(topic, variant));
            self.bytes += variants
                .iter()
                .map(|variant| variant.bytes(topic))
                .sum::<usize>();
            !variants.is_empty()
        });
    }
}

#[derive(Default)]
pub(crate) struct AnswerCache {
    messages: ByTopic,
    filters: ByTopic,
    will: Option<(Box<str>, ServerVerdict)>,
    /// The bytes of `filters` after the last removal.
    needed_pin_bytes: usize,
}

impl AnswerCache {
    /// The answer to exactly this request.
    #[inline]
    pub fn get(&self, request: &AccessRequest<'_>) -> Option<&Kept> {
        match request.access {
            Access::Publish(_) => self.messages.get(request),
            Access::Subscribe(_) => self.filters.get(request),
        }
    }

    /// The latest verdict, however old. A topic or filter without one gets the best verdict of the pins that cover it.
    pub fn verdict(&self, request: &AccessRequest<'_>) -> Option<ServerVerdict> {
        match (self.get(request), request.access) {
            (Some(kept), _) => Some(kept.verdict),
            (None, Access::Publish(name)) => self
                .will
                .as_ref()
                .filter(|(topic, _)| **topic == *name)
                .map(|(_, verdict)| *verdict),
            (None, Access::Subscribe(asked)) => {
                let covering = self
                    .filters
                    .all
                    .iter()
                    .filter(|(filter, _)| topic::covers(filter, asked));
                covering
                    .flat_map(|(_, variants)| variants)
                    .map(|variant| variant.kept.verdict)
                    .max()
            }
        }
    }

    pub fn insert(&mut self, request: &AccessRequest<'_>, kept: Kept, now: Instant) {
        let Access::Publish(topic) = request.access else {
            return self.filters.insert(request, kept);
        };
        self.messages
            .retain(|_, variant| variant.kept.usable_until > now);
        // A client that cycles through too many topics keeps most answers this way. Evicting the oldest would keep none.
        while self.messages.bytes + ANSWER_BYTES + topic.len() > CACHE_BYTES_MAX
            && let Some((evicted, variants)) = self.messages.all.pop_first()
        {
            self.messages.bytes -= variants
                .iter()
                .map(|variant| variant.bytes(&evicted))
                .sum::<usize>();
        }
        self.messages.insert(request, kept);
    }

    pub fn pin_will(&mut self, topic: &str, verdict: ServerVerdict) {
        self.will = Some((topic.into(), verdict));
    }

    /// Empties the cache, except for the answer that the PUBLISH with this number has waited for.
    pub fn shrink(&mut self, packet: u32) {
        self.messages
            .retain(|_, variant| variant.kept.packet == Some(packet));
    }

    /// Makes each later packet ask again. The pins still serve their subscriptions.
    pub fn expire(&mut self, past: Instant) {
        self.messages = ByTopic::default();
        for variant in self.filters.all.values_mut().flatten() {
            variant.kept.fresh_until = past;
            variant.kept.usable_until = past;
        }
    }

    pub fn has_many_new_pins(&self) -> bool {
        self.filters.bytes > 2 * self.needed_pin_bytes + PIN_SLACK_BYTES
    }

    /// `is_needed` takes a filter and its share group.
    pub fn retain_pins(&mut self, is_needed: impl Fn(&str, &str) -> bool) {
        self.filters
            .retain(|filter, variant| is_needed(filter, &variant.share));
        self.needed_pin_bytes = self.filters.bytes;
    }

    pub fn pinned_filters(&self) -> impl Iterator<Item = String> {
        self.filters.all.keys().map(|filter| filter.to_string())
    }

    pub fn heap_bytes(&self) -> usize {
        let maps = [self.messages.bytes, self.filters.bytes]
            .into_iter()
            .filter(|bytes| *bytes > 0);
        maps.map(|bytes| ROOT_BYTES + bytes).sum::<usize>()
            + self.will.as_ref().map_or(0, |(topic, _)| topic.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn the_cache_is_bounded_and_evicts_no_pin() {
        let now = Instant::now();
        let later = now + Duration::from_secs(60);
        let allowed = |packet| Kept {
            verdict: ServerVerdict::Allow,
            fresh_until: later,
            usable_until: later,
            packet,
        };
        let mut cache = AnswerCache::default();
        cache.insert(
            &AccessRequest::subscribe("a/#", QoS::AtMostOnce),
            allowed(None),
            now,
        );
        for packet in 0..500 {
            let topic = format!("{packet:01000}");
            let request = AccessRequest::publish(&topic, QoS::AtMostOnce, false);
            cache.insert(&request, allowed(Some(packet)), now);
            assert!(cache.get(&request).is_some() && cache.messages.bytes <= CACHE_BYTES_MAX);
            assert!(
                cache
                    .get(&AccessRequest::publish(&topic, QoS::AtMostOnce, true))
                    .is_none()
            );
        }
        cache.shrink(499);
        assert_eq!(cache.messages.bytes, ANSWER_BYTES + 1_000);
        cache.expire(now);
        let verdicts =
            ["a/b", "b", "#"].map(|filter| cache.verdict(&Access::Subscribe(filter).into()));
        assert_eq!(verdicts, [Some(ServerVerdict::Allow), None, None]);
    }
}
