//! The order in which the write-out visits the queues: that with the oldest delivery comes first.
//!
//! The subscribers of one message then follow each other, and find its body in the open file. The index is derived from
//! the queues, and exists only while memory is short or there are spills. So an ordinary cluster pays nothing for it.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::super::{Queues, SessionId};

/// The index takes in the changed queues at this number, even if no write-out needs it.
const CHANGED_MAX: usize = 4_096;

/// The time of a queue's oldest delivery that can be written, and its session.
pub(super) type Key = (u64, SessionId);

#[derive(Debug, Default)]
struct Index {
    keys: BTreeSet<Key>,
    times: FxHashMap<SessionId, u64>,
}

/// A clone has no index, and builds it when it needs one.
#[derive(Debug, Default)]
pub(super) struct Candidates(Option<Index>);

impl Clone for Candidates {
    fn clone(&self) -> Candidates {
        Candidates(None)
    }
}

impl Queues {
    /// The first queue from `key` on that has a delivery which can be written.
    pub(super) fn candidate_from(&mut self, key: Key) -> Option<Key> {
        self.refresh_candidates();
        let index = self.spills.candidates.0.as_ref()?;
        index.keys.range(key..).next().copied()
    }

    /// Bounds the memory of the index while no write-out runs.
    #[inline]
    pub(super) fn tend_candidates(&mut self) {
        if self.spills.candidates.0.is_none() {
            return;
        }
        if !self.has_spills() && self.message_bytes() < self.memory_for_messages() / 8 {
            self.spills.candidates.0 = None;
            self.sessions.stop_noting_changes();
        } else if self.sessions.changed_count() > CHANGED_MAX {
            self.refresh_candidates();
        }
    }

    fn refresh_candidates(&mut self) {
        let mut changed = self.sessions.take_changed();
        let mut index = self.spills.candidates.0.take().unwrap_or_else(|| {
            changed = Vec::from_iter(self.iter().map(|(session, _)| session));
            Index::default()
        });
        for session in changed {
            let queue = self.queue(session);
            let oldest_ms = queue.and_then(|queue| self.oldest_writable_ms(queue));
            let earlier_ms = match oldest_ms {
                Some(at_ms) => index.times.insert(session, at_ms),
                None => index.times.remove(&session),
            };
            if earlier_ms == oldest_ms {
                continue;
            }
            if let Some(at_ms) = earlier_ms {
                index.keys.remove(&(at_ms, session));
            }
            index.keys.extend(oldest_ms.map(|at_ms| (at_ms, session)));
        }
        self.spills.candidates.0 = Some(index);
    }
}
