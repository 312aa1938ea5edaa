//! Counts the connections that a [questionable](raftmq_mqtt::questionable) text has ended, for each subscriber.
//!
//! The client may return to any node, so the counts travel as records. They are in no snapshot: a node that forgets one
//! lets the message end a few more connections.

use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHasher};
use std::{
    hash::{Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// With this many strikes, messages with the text are set aside.
const STRIKES_MAX: u8 = 3;
/// The strikes count for this long after the last one. The client may have been corrected by then.
const KEPT_MS: u64 = 3_600_000;
/// Beyond this many pairs, the oldest is forgotten.
const PAIRS_MAX: usize = 4096;

/// The receiver of a message. The members of a group come and go, often under new client identifiers.
#[derive(Clone, Copy, Hash)]
pub(crate) enum Subscriber<'a> {
    Client(&'a str),
    Group(&'a str),
    /// The clients at this address that get a new identifier for each connection.
    Unnamed(std::net::IpAddr),
}

impl Subscriber<'_> {
    /// Names this subscriber together with a text, equally on all nodes.
    pub fn with(self, text: &str) -> u64 {
        let mut hasher = FxHasher::default();
        (self, text).hash(&mut hasher);
        hasher.finish()
    }
}

#[derive(Default)]
pub(crate) struct Strikes {
    /// The count and the steady time of the last strike.
    pairs: Mutex<FxHashMap<u64, (u8, u64)>>,
    /// From this steady time on, no message is set aside.
    wary_until_ms: AtomicU64,
}

impl Strikes {
    pub fn add(&self, pair: u64, at_ms: u64) {
        let mut pairs = self.pairs.lock();
        if pairs.len() >= PAIRS_MAX && !pairs.contains_key(&pair) {
            let oldest = pairs
                .iter()
                .min_by_key(|(pair, (_, at_ms))| (*at_ms, **pair));
            let oldest = oldest.map(|(pair, _)| *pair);
            pairs.retain(|pair, _| Some(*pair) != oldest);
        }
        let (count, last_ms) = pairs.entry(pair).or_default();
        if at_ms.saturating_sub(*last_ms) >= KEPT_MS {
            *count = 0;
        }
        (*count, *last_ms) = (count.saturating_add(1), at_ms);
        if *count >= STRIKES_MAX {
            self.wary_until_ms
                .fetch_max(at_ms.saturating_add(KEPT_MS), Relaxed);
        }
    }

    /// False if no message is set aside for anybody. It costs one load.
    #[inline(always)]
    pub fn is_wary(&self, now_ms: u64) -> bool {
        now_ms < self.wary_until_ms.load(Relaxed)
    }

    pub fn sets_aside(&self, pair: u64, now_ms: u64) -> bool {
        let is_out = |(count, last_ms): &(u8, u64)| {
            *count >= STRIKES_MAX && now_ms.saturating_sub(*last_ms) < KEPT_MS
        };
        self.is_wary(now_ms) && self.pairs.lock().get(&pair).is_some_and(is_out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_third_strike_of_a_pair_sets_its_text_aside_for_an_hour() {
        let (strikes, pair) = (Strikes::default(), Subscriber::Client("a").with("t\n"));
        for at_ms in 1..=3 {
            assert!(!strikes.sets_aside(pair, at_ms));
            strikes.add(pair, at_ms);
        }
        assert!(strikes.sets_aside(pair, KEPT_MS));
        assert!(!strikes.sets_aside(Subscriber::Group("a").with("t\n"), 4));
        assert!(!strikes.is_wary(KEPT_MS + 3));
        strikes.add(pair, KEPT_MS + 3);
        assert!(!strikes.sets_aside(pair, KEPT_MS + 3));
    }

    #[test]
    fn the_oldest_pairs_make_room() {
        let strikes = Strikes::default();
        (0..=PAIRS_MAX as u64).for_each(|pair| strikes.add(pair, pair));
        let pairs = strikes.pairs.lock();
        assert!(pairs.len() == PAIRS_MAX && !pairs.contains_key(&0));
    }
}
