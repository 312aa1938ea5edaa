//! Drops and denials come in bursts, so they are aggregated: one event a second for each client, topic and reason, with a count.
//! Each shard keeps a tally while there are listeners.

use raftmq_telemetry::event::{Event, EventKind};
use rustc_hash::{FxHashMap, FxHasher};
use std::hash::{Hash, Hasher};

/// Maximum number of distinct events per second. Further drops are only counted.
const EVENTS_MAX: usize = 256;

/// The drops since the last report.
#[derive(Default)]
pub struct DropTally {
    /// Keyed by the hash of client, topic and reason. A collision merges two events, which matters less than copying
    /// three strings for each drop.
    events: FxHashMap<u64, Event>,
    /// Drops beyond the limit of events.
    beyond: u64,
}

impl DropTally {
    /// Adds dropped messages. Calls `event` only for the first drop with this key in a second.
    pub fn add(
        &mut self,
        client_id: &str,
        topic: Option<&str>,
        reason: &str,
        count: u64,
        event: impl FnOnce() -> Event,
    ) {
        let mut hasher = FxHasher::default();
        (client_id, topic, reason).hash(&mut hasher);
        let key = hasher.finish();
        if let Some(known) = self.events.get_mut(&key) {
            if let EventKind::Dropped { count: sum, .. } | EventKind::Denied { count: sum, .. } =
                &mut known.kind
            {
                *sum += count;
            }
        } else if self.events.len() < EVENTS_MAX {
            self.events.insert(key, event());
        } else {
            self.beyond += count;
        }
    }

    /// Takes the events to report, and the number of drops that they do not include.
    pub fn take(&mut self) -> (Vec<Event>, u64) {
        let events = std::mem::take(&mut self.events);
        (
            events.into_values().collect(),
            std::mem::take(&mut self.beyond),
        )
    }

    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }
}
