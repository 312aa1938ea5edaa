//! Tells each waiting reader when a message concerns it, so that a message costs nothing for all other readers.
//!
//! The thread that applies the log matches each new message against the readers' filters. It remembers the latest match
//! of each reader, who can then pass the other messages without reading them.

use parking_lot::Mutex;
use raftmq_mqtt::{publication::Publication, topic::FilterTree};
use raftmq_store::{
    queues::Queues,
    streams::{ReaderKey, StreamId},
};
use rustc_hash::FxBuildHasher;
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::BuildHasher,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// A reader with a filter must record now and then that it has passed the messages of others. The time between two such
/// rounds grows with the number of readers, so their cost does not. It stays well below `node.stall_after`.
const ROUND_PER_READER: Duration = Duration::from_millis(10);
const ROUND_MAX: Duration = Duration::from_secs(20);

/// The readers of this node. Its lock follows that of the queues.
#[derive(Default)]
pub(crate) struct Interests {
    streams: Mutex<BTreeMap<StreamId, OfStream>>,
    /// Spares the lock while there is no reader. It is set under the lock of the queues.
    is_used: AtomicBool,
}

#[derive(Default)]
struct OfStream {
    /// The number behind the last message that was matched.
    next: u64,
    /// The first number of the latest segment.
    segment: u64,
    /// `next` at the last round, and the time at which the next round is due.
    round: (u64, Option<Instant>),
    last_id: u64,
    all: BTreeMap<u64, Entry>,
    by_filter: FilterTree<Box<str>, BTreeSet<u64>>,
    unfiltered: BTreeSet<u64>,
    /// The hash of a durable reader's key, with the id of its entry.
    by_key: BTreeSet<(u64, u64)>,
}

struct Entry {
    /// From this number on, no message matches but `last`.
    known_from: u64,
    last: Option<u64>,
    signal: Arc<Signal>,
}

#[derive(Default)]
struct Signal {
    changed: Notify,
    is_round_due: AtomicBool,
}

/// The place of one reader, or of the members that a group has on this node. One task at a time waits on it.
pub(crate) struct Interest {
    interests: Arc<Interests>,
    stream: StreamId,
    id: u64,
    filter: Box<str>,
    key: Option<u64>,
    signal: Arc<Signal>,
}

impl Interests {
    /// `filter` is empty for all topics. A reader with a `key` also learns of changes of its position and bookings.
    pub fn add(
        self: &Arc<Self>,
        queues: &Queues,
        stream: StreamId,
        filter: &str,
        key: Option<ReaderKey<'_>>,
    ) -> Interest {
        let next = queues.stream(stream).map_or(1, |it| it.next());
        let (key, signal) = (
            key.map(|it| FxBuildHasher.hash_one(it)),
            Arc::<Signal>::default(),
        );
        let mut streams = self.streams.lock();
        self.is_used.store(true, Relaxed);
        let of = streams.entry(stream).or_default();
        of.continue_at(next);
        of.last_id += 1;
        let id = of.last_id;
        let entry = Entry {
            known_from: next,
            last: None,
            signal: signal.clone(),
        };
        of.all.insert(id, entry);
        of.by_key.extend(key.map(|key| (key, id)));
        // The empty filter is not valid.
        match of
            .by_filter
            .get_or_insert_with(filter, || (filter.into(), BTreeSet::new()))
        {
            Ok((_, ids)) => ids.insert(id),
            Err(_) => of.unfiltered.insert(id),
        };
        Interest {
            interests: self.clone(),
            stream,
            id,
            filter: filter.into(),
            key,
            signal,
        }
    }

    /// Call this for each new message, under the lock of the queues.
    #[inline]
    pub fn appended(&self, stream: StreamId, segment: u64, sequence: u64, frame: &[u8]) {
        self.with(stream, |of| of.appended(segment, sequence, frame));
    }

    /// The stream has dropped the messages below `before`, or has ended.
    pub fn dropped(&self, stream: StreamId, before: u64) {
        self.with(stream, |of| match before {
            u64::MAX => of
                .all
                .values()
                .for_each(|it| it.signal.changed.notify_one()),
            _ => of.continue_at(before.max(of.next)),
        });
    }

    pub fn reader_changed(&self, stream: StreamId, key: ReaderKey<'_>) {
        self.with(stream, |of| {
            let key = FxBuildHasher.hash_one(key);
            let ids = of.by_key.range((key, 0)..=(key, u64::MAX));
            let entries = ids.filter_map(|(_, id)| of.all.get(id));
            entries.for_each(|it| it.signal.changed.notify_one());
        });
    }

    /// Begins the rounds that are due.
    pub fn tick(&self, now: Instant) {
        for of in self.streams.lock().values_mut() {
            if of.round.1.is_none_or(|due| now >= due) && of.round.0 != of.next {
                let readers = u32::try_from(of.all.len()).unwrap_or(u32::MAX);
                of.round.1 = Some(now + ROUND_PER_READER.saturating_mul(readers).min(ROUND_MAX));
                of.begin_round();
            }
        }
    }

    #[inline]
    fn with(&self, stream: StreamId, work: impl FnOnce(&mut OfStream)) {
        if self.is_used.load(Relaxed) {
            self.streams.lock().get_mut(&stream).map(work);
        }
    }
}

impl OfStream {
    /// Forgets the matches if the numbers have jumped.
    fn continue_at(&mut self, next: u64) {
        if std::mem::replace(&mut self.next, next) != next {
            for entry in self.all.values_mut() {
                (entry.known_from, entry.last) = (next, None);
                entry.signal.changed.notify_one();
            }
        }
    }

    #[inline(never)]
    fn appended(&mut self, segment: u64, sequence: u64, frame: &[u8]) {
        self.continue_at(sequence);
        self.next = sequence + 1;
        let mut note = |ids: &BTreeSet<u64>| {
            for id in ids {
                if let Some(entry) = self.all.get_mut(id) {
                    entry.known_from = entry.last.map_or(entry.known_from, |last| last + 1);
                    entry.last = Some(sequence);
                    entry.signal.changed.notify_one();
                }
            }
        };
        note(&self.unfiltered);
        if self.by_filter.is_empty() {
            return;
        }
        if let Ok((message, _)) = Publication::parse(frame) {
            self.by_filter
                .for_each_match(message.topic, |_, ids| note(ids));
        }
        // Only whole segments are dropped, and a stream that refuses waits for its readers to pass them.
        if std::mem::replace(&mut self.segment, segment) != segment {
            self.begin_round();
        }
    }

    fn begin_round(&mut self) {
        self.round.0 = self.next;
        let ids = self.by_filter.range_from("").flat_map(|(_, ids)| ids);
        for entry in ids.filter_map(|id| self.all.get(id)) {
            entry.signal.is_round_due.store(true, Relaxed);
            entry.signal.changed.notify_one();
        }
    }
}

impl Interest {
    /// The lowest number from `from` on whose message may match. It may be still to come.
    pub fn wanted_from(&self, from: u64) -> u64 {
        let streams = self.interests.streams.lock();
        let known = streams
            .get(&self.stream)
            .and_then(|of| Some((of.next, of.all.get(&self.id)?)));
        match known {
            Some((next, entry)) if from >= entry.known_from => entry
                .last
                .filter(|last| *last >= from)
                .unwrap_or(next.max(from)),
            _ => from,
        }
    }

    /// Waits for a matching message, a change of the reader, or a round. Each counts from the end of the last wait.
    pub async fn changed(&self) {
        self.signal.changed.notified().await;
    }

    pub fn wake(&self) {
        self.signal.changed.notify_one();
    }

    /// Whether a round has begun since the last call.
    pub fn take_round(&self) -> bool {
        self.signal.is_round_due.swap(false, Relaxed)
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        let mut streams = self.interests.streams.lock();
        let Some(of) = streams.get_mut(&self.stream) else {
            return;
        };
        of.all.remove(&self.id);
        of.unfiltered.remove(&self.id);
        if let Some(key) = self.key {
            of.by_key.remove(&(key, self.id));
        }
        if let Some(ids) = of.by_filter.get_mut(&self.filter)
            && ids.remove(&self.id)
            && ids.is_empty()
        {
            of.by_filter.remove(&self.filter);
        }
        if of.all.is_empty() {
            streams.remove(&self.stream);
        }
        self.interests.is_used.store(!streams.is_empty(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use raftmq_mqtt::{codec::QoS, publication::Origin};

    const STREAM: StreamId = StreamId(7);

    fn append(interests: &Interests, sequence: u64, topic: &str) {
        let mut frame = Vec::new();
        let publication = Publication {
            topic,
            payload: b"",
            properties: b"",
            qos: QoS::AtLeastOnce,
            retain: false,
            expiry: None,
            origin: Origin::Client,
            publisher: "c",
            target: None,
        };
        publication.append_to(&mut frame);
        interests.appended(STREAM, 0, sequence, &frame);
    }

    fn is_woken(interest: &Interest) -> bool {
        interest.changed().now_or_never().is_some()
    }

    #[test]
    fn a_message_wakes_only_its_readers_and_the_others_pass_it_in_a_round() {
        let interests = Arc::<Interests>::default();
        let [a, b, all] =
            ["a/+", "b", ""].map(|it| interests.add(&Queues::default(), STREAM, it, None));
        for (sequence, topic) in (1..).zip(["x", "a/1", "x", "x", "a/2", "x"]) {
            append(&interests, sequence, topic);
        }
        assert_eq!([&a, &b, &all].map(is_woken), [true, false, true]);
        assert_eq!(
            [1, 2, 3, 5, 6].map(|from| a.wanted_from(from)),
            [1, 2, 5, 5, 7]
        );
        assert_eq!((b.wanted_from(1), all.wanted_from(6)), (7, 6));
        interests.tick(Instant::now());
        assert_eq!(
            (is_woken(&b), b.take_round(), is_woken(&all)),
            (true, true, false)
        );
        drop((a, b, all));
        assert!(interests.streams.lock().is_empty());
    }

    #[test]
    fn a_reader_passes_no_message_that_was_not_matched() {
        let interests = Arc::<Interests>::default();
        let reader = interests.add(&Queues::default(), STREAM, "a", None);
        append(&interests, 1, "x");
        append(&interests, 9, "x");
        assert!(is_woken(&reader));
        assert_eq!([2, 9].map(|from| reader.wanted_from(from)), [2, 10]);
    }
}
