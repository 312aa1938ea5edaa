//! Copies the messages that are published on this node, for an operator who watches a topic filter.
//!
//! A watch is no subscription: it has no session and no route, and no publisher waits for it. Each shard copies into a
//! sample of its own, and the watcher takes the samples when it is ready for more. They share [`SAMPLES_BYTES_MAX`]:
//!
//! | in use | a further message |
//! | --- | --- |
//! | less than half | is added |
//! | more | replaces the latest one of its topic, so that each topic keeps its last value and its exact count |
//! | all | is only counted, if its topic is not in the sample |

use parking_lot::Mutex;
use raftmq_mqtt::{publication::Publication, topic};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

/// The memory of one watch.
const SAMPLES_BYTES_MAX: usize = 1 << 20;
/// The charge for a message beside its texts. It covers the entry here, and the JSON around the message.
const MESSAGE_BYTES: usize = 512;
/// A longer payload is cut. Longer properties are left out.
const COPIED_BYTES_MAX: usize = 256 << 10;
/// The same under load, which bounds the shard's work for each message.
const COPIED_UNDER_LOAD_BYTES_MAX: usize = 16 << 10;

/// The copy of a published message.
#[derive(Debug, Default)]
pub struct Watched {
    /// When the node received it, in Unix milliseconds.
    pub at_ms: u64,
    /// The topic name.
    pub topic: String,
    /// The client identifier of the publisher; empty: none.
    pub publisher: String,
    /// 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// The payload, or its start.
    pub payload: Vec<u8>,
    /// The size of the whole payload.
    pub payload_bytes: usize,
    /// The encoded properties that are forwarded to subscribers.
    pub properties: Vec<u8>,
    /// The Message Expiry Interval.
    pub expiry_seconds: Option<u32>,
    /// The earlier messages of the topic that this one has replaced.
    pub replaced: u64,
}

impl Watched {
    /// Reuses the buffers, so that a flood on one topic allocates nothing.
    fn copy(&mut self, at_ms: u64, publication: &Publication<'_>) {
        self.at_ms = at_ms;
        self.qos = publication.qos.number();
        self.retain = publication.retain;
        self.expiry_seconds = publication.expiry.map(|expiry| expiry.seconds);
        self.publisher.clear();
        self.publisher.reserve_exact(publication.publisher.len());
        self.publisher.push_str(publication.publisher);
        for (buffer, bytes) in [
            (&mut self.payload, publication.payload),
            (&mut self.properties, publication.properties),
        ] {
            buffer.clear();
            buffer.reserve_exact(bytes.len());
            buffer.extend_from_slice(bytes);
        }
    }

    /// The bytes by which [`Watched::copy`] would enlarge the buffers.
    fn growth(&self, publication: &Publication<'_>) -> usize {
        let beyond = usize::saturating_sub;
        beyond(publication.publisher.len(), self.publisher.capacity())
            + beyond(publication.payload.len(), self.payload.capacity())
            + beyond(publication.properties.len(), self.properties.capacity())
    }
}

/// The messages that one shard has copied since the watcher last took them.
#[derive(Default)]
struct Sample {
    messages: Vec<Watched>,
    /// The index of each topic's latest message.
    latest: HashMap<String, usize>,
    bytes: usize,
    /// Messages of which nothing is kept.
    skipped: u64,
}

/// The state that the watcher shares with all shards.
struct Shared {
    filter: String,
    /// The sum over the samples.
    bytes: AtomicUsize,
    is_closed: AtomicBool,
}

impl Shared {
    fn charge(&self, bytes: usize) -> bool {
        let add = |used: usize| Some(used + bytes).filter(|sum| *sum <= SAMPLES_BYTES_MAX);
        bytes == 0 || self.bytes.try_update(Relaxed, Relaxed, add).is_ok()
    }
}

/// One shard's end of a watch. Only the watcher competes for its lock, and only to swap the sample.
pub(crate) struct Tap {
    shared: Arc<Shared>,
    sample: Mutex<Sample>,
}

impl Tap {
    pub(crate) fn is_closed(&self) -> bool {
        self.shared.is_closed.load(Relaxed)
    }

    /// Copies or counts a message, if the filter matches it.
    pub(crate) fn offer(&self, at_ms: u64, whole: &Publication<'_>) {
        if !topic::matches(&self.shared.filter, whole.topic) {
            return;
        }
        let is_under_load = self.shared.bytes.load(Relaxed) >= SAMPLES_BYTES_MAX / 2;
        let bytes_max = match is_under_load {
            true => COPIED_UNDER_LOAD_BYTES_MAX,
            false => COPIED_BYTES_MAX,
        };
        let cut = Publication {
            payload: &whole.payload[..whole.payload.len().min(bytes_max)],
            properties: match whole.properties.len() <= bytes_max {
                true => whole.properties,
                false => &[],
            },
            ..*whole
        };
        let sample = &mut *self.sample.lock();
        let latest = match is_under_load {
            true => sample.latest.get(cut.topic).copied(),
            false => None,
        };
        let bytes = match latest {
            Some(index) => sample.messages[index].growth(&cut),
            None => MESSAGE_BYTES + 2 * cut.topic.len() + Watched::default().growth(&cut),
        };
        if !self.shared.charge(bytes) {
            sample.skipped += 1;
            return;
        }
        sample.bytes += bytes;
        let index = latest.unwrap_or(sample.messages.len());
        if latest.is_none() {
            sample.latest.insert(cut.topic.to_owned(), index);
            sample.messages.push(Watched {
                topic: cut.topic.to_owned(),
                ..Watched::default()
            });
        }
        let message = &mut sample.messages[index];
        message.replaced += u64::from(latest.is_some());
        message.payload_bytes = whole.payload.len();
        message.copy(at_ms, &cut);
    }
}

/// The watcher's end. Dropping it ends the watch.
pub struct Watch {
    shared: Arc<Shared>,
    /// One for each shard.
    pub(crate) taps: Vec<Arc<Tap>>,
}

impl Watch {
    pub(crate) fn new(filter: String, shards: usize) -> Watch {
        let shared = Arc::new(Shared {
            filter,
            bytes: AtomicUsize::new(0),
            is_closed: AtomicBool::new(false),
        });
        let tap = |_| {
            Arc::new(Tap {
                shared: shared.clone(),
                sample: Mutex::default(),
            })
        };
        let taps = (0..shards).map(tap).collect();
        Watch { shared, taps }
    }

    /// The messages since the last call, oldest first, and the number of those of which nothing was kept.
    pub fn take(&self) -> (Vec<Watched>, u64) {
        let (mut messages, mut skipped, mut bytes) = (Vec::new(), 0, 0);
        for tap in &self.taps {
            let sample = std::mem::take(&mut *tap.sample.lock());
            messages.extend(sample.messages);
            skipped += sample.skipped;
            bytes += sample.bytes;
        }
        self.shared.bytes.fetch_sub(bytes, Relaxed);
        messages.sort_by_key(|message| message.at_ms);
        (messages, skipped)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Relaxed);
        // An idle shard keeps its tap until the next message.
        self.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_mqtt::{codec::QoS, publication::Origin};

    fn offer(watch: &Watch, topic: &str, payload: &[u8]) {
        let publication = Publication {
            topic,
            payload,
            properties: &[],
            qos: QoS::AtMostOnce,
            retain: false,
            expiry: None,
            origin: Origin::Client,
            publisher: "c",
            target: None,
        };
        watch.taps[0].offer(0, &publication);
    }

    #[test]
    fn a_flood_on_one_topic_hides_no_other_and_keeps_its_count_and_last_value() {
        let watch = Watch::new("a/#".into(), 2);
        for number in 1..=50_000 {
            offer(&watch, "a/flood", number.to_string().as_bytes());
        }
        offer(&watch, "a/rare", b"x");
        offer(&watch, "b", b"x");
        let (mut messages, skipped) = watch.take();
        assert_eq!(messages.pop().unwrap().topic, "a/rare");
        assert!(messages.len() < 2_000 && skipped == 0);
        assert_eq!(
            messages.iter().map(|it| it.replaced + 1).sum::<u64>(),
            50_000
        );
        assert_eq!(messages.last().unwrap().payload, b"50000");
        assert_eq!(watch.shared.bytes.load(Relaxed), 0);
    }

    #[test]
    fn a_watcher_that_takes_nothing_holds_limited_bytes_and_learns_the_count() {
        let watch = Watch::new("#".into(), 1);
        let payload = vec![7; 1 << 20];
        for number in 0..1_000 {
            offer(&watch, &format!("t/{number}"), &payload);
        }
        let (messages, skipped) = watch.take();
        let bytes: usize = messages.iter().map(|it| it.payload.capacity()).sum();
        assert!(bytes <= SAMPLES_BYTES_MAX, "{bytes}");
        assert_eq!(messages.len() as u64 + skipped, 1_000);
        let first = &messages[0];
        assert_eq!(
            (first.payload.len(), first.payload_bytes),
            (COPIED_BYTES_MAX, 1 << 20)
        );
    }

    #[test]
    fn a_dropped_watch_closes_and_empties_its_taps() {
        let watch = Watch::new("#".into(), 1);
        offer(&watch, "a", b"x");
        let tap = watch.taps[0].clone();
        drop(watch);
        assert!(tap.is_closed() && tap.sample.lock().messages.is_empty());
    }
}
