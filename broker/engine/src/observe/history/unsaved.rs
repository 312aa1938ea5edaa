//! The events of a shard that are not in the files of the history yet. The node takes them about once a second.

use super::record::{Entry, Kind, cut};
use raftmq_telemetry::{clock::steady_ms, counters::LossReason};
use rustc_hash::{FxHashMap, FxHasher};
use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

/// About the memory of one row with its texts.
const ROW_BYTES: u64 = 256;
/// The limit on a node with little memory.
const ROWS_MIN: usize = 1_024;
/// The most rows for many clients at once.
const COMMON_ROWS_MAX: usize = 32;

/// The reason for which a row counts messages.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Fate {
    Lost(LossReason),
    /// The client's record has the details.
    Denied(Kind),
}

/// The messages of one client with one fate.
pub(crate) struct Counted {
    /// Empty: many subscribers of the topic.
    pub client_id: Arc<str>,
    pub fate: Fate,
    /// That of the last message; empty: unknown.
    pub topic: String,
    pub messages: u64,
    pub at_ms: u64,
}

/// Events and counts have a limit each, so losses displace no login.
#[derive(Default)]
pub(crate) struct Unsaved {
    pub events: Vec<(Arc<str>, Entry)>,
    /// By a hash of client and fate, or of fate and topic.
    counts: FxHashMap<u64, Counted>,
    /// The time of the latest event that had no room; 0: none.
    pub forgotten_ms: u64,
    rows_max: usize,
}

impl Unsaved {
    pub fn new(limit_bytes: u64) -> Unsaved {
        Unsaved {
            rows_max: ((limit_bytes / 2 / ROW_BYTES) as usize).max(ROWS_MIN),
            ..Unsaved::default()
        }
    }

    /// Refusals get only half of the room, because a stranger can cause any number of them.
    pub fn add(&mut self, client_id: &Arc<str>, entry: Entry) {
        let rows_max = match entry.kind {
            Kind::Refused => self.rows_max / 2,
            _ => self.rows_max,
        };
        if self.events.len() < rows_max {
            self.events.push((client_id.clone(), entry));
        } else {
            self.forgotten_ms = entry.last_ms;
        }
    }

    /// Beyond the limit, the losses of further clients share one row for each topic.
    pub fn count(&mut self, client_id: &str, fate: Fate, topic: &str, messages: u64) {
        let mut hasher = FxHasher::default();
        let subject = if client_id.is_empty() { topic } else { "" };
        (client_id, fate, subject).hash(&mut hasher);
        let key = hasher.finish();
        let rows_max = match client_id {
            "" => self.rows_max + COMMON_ROWS_MAX,
            _ => self.rows_max,
        };
        if let Some(known) = self.counts.get_mut(&key) {
            known.messages += messages;
            if !topic.is_empty() && known.topic != topic {
                known.topic.clear();
                known.topic.push_str(&cut(topic));
            }
        } else if self.counts.len() < rows_max {
            let counted = Counted {
                client_id: cut(client_id).into(),
                fate,
                topic: cut(topic).into_owned(),
                messages,
                at_ms: steady_ms(),
            };
            self.counts.insert(key, counted);
        } else if !client_id.is_empty() && !topic.is_empty() && matches!(fate, Fate::Lost(_)) {
            self.count("", fate, topic, messages);
        } else {
            self.forgotten_ms = steady_ms();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.events.is_empty() && self.counts.is_empty()
    }

    pub fn bytes(&self) -> u64 {
        (self.events.len() + self.counts.len()) as u64 * ROW_BYTES
    }

    pub fn take(&mut self) -> Unsaved {
        let empty = Unsaved {
            rows_max: self.rows_max,
            ..Unsaved::default()
        };
        std::mem::replace(self, empty)
    }

    pub fn counts(&self) -> impl Iterator<Item = &Counted> {
        self.counts.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floods_of_losses_and_refusals_leave_room_for_logins() {
        let mut unsaved = Unsaved::new(0);
        let expired = Fate::Lost(LossReason::Expired);
        for number in 0..3 * ROWS_MIN {
            unsaved.count(&number.to_string(), expired, "all", 1);
            unsaved.add(&"guess".into(), Entry::new(Kind::Refused, "", 1));
        }
        unsaved.add(&"meter".into(), Entry::new(Kind::Connected, "", 2));
        assert_eq!(&*unsaved.events[ROWS_MIN / 2].0, "meter");
        let common = unsaved.counts().filter(|row| row.client_id.is_empty());
        let common = Vec::from_iter(common.map(|row| row.messages));
        assert_eq!(common, [2 * ROWS_MIN as u64]);
    }
}
