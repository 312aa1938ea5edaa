//! Finds the unexpired messages of a topic filter, so that a subscription reads only those from the stream.

use raftmq_mqtt::topic::matches;
use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
};

/// The memory of an item beside its topic: its places in both collections, and the head of its allocation.
const ITEM_BYTES: u64 = 128;
/// The most items that one search examines, and so the most that it returns.
const STEP_ITEMS: usize = 1_024;
/// Begins the key of a mark. No wildcard matches `$`, and no topic or filter has NUL.
const MARK: &str = "$\0";

/// A sequence number with its topic.
pub(crate) type Found = (u64, Arc<str>);

struct Item {
    sequence: u64,
    expires_ms: u64,
    topic: Arc<str>,
}

#[derive(Default)]
pub(super) struct Index {
    /// Ascending by sequence number.
    items: VecDeque<Item>,
    by_topic: BTreeSet<(Arc<str>, u64)>,
    /// When the last message expires, in Unix milliseconds.
    latest_ms: u64,
    bytes: u64,
    /// The items without the marks.
    pub messages: u64,
    /// The messages that left before they expired.
    pub displaced: u64,
}

impl Index {
    pub fn add_message(&mut self, sequence: u64, topic: &str, expires_ms: u64) {
        self.latest_ms = self.latest_ms.max(expires_ms);
        self.messages += 1;
        self.add(sequence, topic.into(), expires_ms);
    }

    /// A mark stays as long as any message before it.
    pub fn add_mark(&mut self, sequence: u64, client_id: &str) {
        if self.messages > 0 {
            self.add(
                sequence,
                format!("{MARK}{client_id}").into(),
                self.latest_ms,
            );
        }
    }

    fn add(&mut self, sequence: u64, topic: Arc<str>, expires_ms: u64) {
        debug_assert!(
            self.items
                .back()
                .is_none_or(|last| last.sequence < sequence)
        );
        self.bytes += ITEM_BYTES + topic.len() as u64;
        self.by_topic.insert((topic.clone(), sequence));
        self.items.push_back(Item {
            sequence,
            expires_ms,
            topic,
        });
    }

    /// Updates all but `items`. Returns whether the item was a message.
    fn subtract(&mut self, item: &Item) -> bool {
        let is_message = !item.topic.starts_with(MARK);
        self.bytes -= ITEM_BYTES + item.topic.len() as u64;
        self.messages -= u64::from(is_message);
        self.by_topic.remove(&(item.topic.clone(), item.sequence));
        is_message
    }

    /// Removes the items below `first`, and the oldest ones beyond the limits.
    pub fn shrink(&mut self, first: u64, messages_max: u64, bytes_max: u64, now_ms: u64) {
        while let Some(oldest) = self.items.front()
            && (oldest.sequence < first || self.messages > messages_max || self.bytes > bytes_max)
            && let Some(oldest) = self.items.pop_front()
        {
            let was_message = self.subtract(&oldest);
            self.displaced += u64::from(was_message && oldest.expires_ms > now_ms);
        }
    }

    pub fn remove_expired(&mut self, now_ms: u64) {
        let mut items = std::mem::take(&mut self.items);
        items.retain(|item| {
            if item.expires_ms <= now_ms {
                self.subtract(item);
            }
            item.expires_ms > now_ms
        });
        items.shrink_to(2 * items.len());
        self.items = items;
    }

    /// The sequence numbers of a client's marks, the latest first.
    pub fn marks(&self, client_id: &str) -> impl Iterator<Item = u64> + use<'_> {
        let key: Arc<str> = format!("{MARK}{client_id}").into();
        let marks = self.by_topic.range((key.clone(), 0)..(key, u64::MAX));
        marks.rev().map(|(_, sequence)| *sequence)
    }

    /// The first matching messages among `numbers`, ascending, and the number at which the search continues.
    pub fn find(&self, filter: &str, numbers: Range<u64>) -> (Vec<Found>, u64) {
        let is_wanted = |sequence, topic: &str| {
            numbers.contains(&sequence) && !topic.starts_with(MARK) && matches(filter, topic)
        };
        // `a/#` matches `a`, too.
        let literal = filter.split(['+', '#']).next().unwrap_or_default();
        let lowest = match filter.ends_with('#') {
            true => literal.trim_suffix('/'),
            false => literal,
        };
        let is_near = |topic: &str| match literal == filter {
            true => topic == filter,
            false => topic.starts_with(lowest),
        };
        let near = self.by_topic.range((Arc::from(lowest), 0)..);
        let near = near.take_while(|(topic, _)| is_near(topic));
        if near.clone().nth(STEP_ITEMS).is_none() {
            let wanted = near.filter(|(topic, sequence)| is_wanted(*sequence, topic));
            let mut found =
                Vec::from_iter(wanted.map(|(topic, sequence)| (*sequence, topic.clone())));
            found.sort_unstable_by_key(|(sequence, _)| *sequence);
            return (found, numbers.end);
        }
        let from = self.items.partition_point(|it| it.sequence < numbers.start);
        let step = self.items.range(from..).take(STEP_ITEMS);
        let wanted = step.filter(|it| is_wanted(it.sequence, &it.topic));
        let found = wanted.map(|it| (it.sequence, it.topic.clone())).collect();
        let next = self.items.get(from + STEP_ITEMS);
        (
            found,
            next.map_or(numbers.end, |it| it.sequence.min(numbers.end)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(index: &Index, filter: &str, mut numbers: Range<u64>) -> Vec<u64> {
        let mut all = Vec::new();
        while !numbers.is_empty() {
            let (found, next) = index.find(filter, numbers.clone());
            all.extend(found.iter().map(|(sequence, _)| sequence));
            numbers.start = next;
        }
        all
    }

    #[test]
    fn a_search_finds_the_same_among_few_and_among_many_messages() {
        let topics = ["a", "a/", "a/b", "ab", "b/b", "/b", "$SYS/a"];
        let topic = |sequence: u64| topics[sequence as usize % topics.len()];
        for count in [20, 10_000] {
            let mut index = Index::default();
            (1..count).for_each(|sequence| index.add_message(sequence, topic(sequence), 1));
            index.add_mark(count, "a");
            for filter in ["#", "a", "a/", "a/#", "a/+", "+/b", "/#", "$SYS/#", "c"] {
                let expected = (3..count).filter(|sequence| matches(filter, topic(*sequence)));
                assert_eq!(
                    all(&index, filter, 3..count + 1),
                    Vec::from_iter(expected),
                    "{filter}"
                );
            }
        }
    }

    #[test]
    fn a_mark_outlives_its_messages_and_the_limits_displace_the_oldest() {
        let mut index = Index::default();
        for (sequence, expires_ms) in [(1, 30), (2, 10), (3, 30), (4, 30)] {
            index.add_message(sequence, "a", expires_ms);
        }
        index.add_mark(5, "client");
        index.remove_expired(20);
        index.shrink(0, 2, u64::MAX, 20);
        assert_eq!((all(&index, "a", 1..9), index.displaced), (vec![3, 4], 1));
        assert_eq!(Vec::from_iter(index.marks("client")), [5]);
        assert_eq!(index.marks("clien").count(), 0);
        index.remove_expired(30);
        assert!(index.bytes == 0 && index.by_topic.is_empty());
    }
}
