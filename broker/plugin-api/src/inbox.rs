//! A bounded queue from the shards to a plugin's task. Shards never wait: entries that do not fit are dropped and
//! counted.

use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::Notify;

/// Polling interval while waiting for the task.
const FINISHED_POLL: Duration = Duration::from_millis(1);

/// Bounds of an inbox.
#[derive(Clone, Copy, Debug)]
pub struct InboxLimits {
    /// Maximum number of queued entries.
    pub entries_max: usize,
    /// Maximum total size of the queued entries.
    pub bytes_max: usize,
}

/// A queue between shards and one task.
pub struct Inbox<T> {
    state: Mutex<State<T>>,
    filled: Notify,
    lost: AtomicU64,
}

struct State<T> {
    limits: InboxLimits,
    /// Each entry with its size in bytes.
    entries: VecDeque<(usize, T)>,
    bytes: usize,
    /// The number of entries that the task has taken and not finished.
    taken: usize,
    /// The number of entries that were ever queued.
    queued: u64,
}

impl<T> Inbox<T> {
    /// Creates an empty inbox.
    pub fn new(limits: InboxLimits) -> Inbox<T> {
        Inbox {
            state: Mutex::new(State {
                limits,
                entries: VecDeque::new(),
                bytes: 0,
                taken: 0,
                queued: 0,
            }),
            filled: Notify::new(),
            lost: AtomicU64::new(0),
        }
    }

    /// Changes the limits. Queued entries stay.
    pub fn limit(&self, limits: InboxLimits) {
        self.state.lock().limits = limits;
    }

    /// Queues entries, each with its size in bytes, under one lock. Drops new entries that do not fit.
    pub fn put(&self, entries: impl Iterator<Item = (usize, T)>) {
        self.put_exempting(entries, |_| false);
    }

    /// Like [`put`](Self::put), but the limits do not apply to exempt entries. The caller must bound their number.
    pub fn put_exempting(
        &self,
        entries: impl Iterator<Item = (usize, T)>,
        is_exempt: impl Fn(&T) -> bool,
    ) {
        let mut state = self.state.lock();
        let was_empty = state.entries.is_empty();
        let mut lost = 0;
        for (bytes, entry) in entries {
            let is_full = state.entries.len() >= state.limits.entries_max
                || state.bytes + bytes > state.limits.bytes_max;
            if is_full && !is_exempt(&entry) {
                lost += 1;
                continue;
            }
            state.bytes += bytes;
            state.queued += 1;
            state.entries.push_back((bytes, entry));
        }
        let has_begun = was_empty && !state.entries.is_empty();
        drop(state);
        self.lost.fetch_add(lost, Relaxed);
        if has_begun {
            self.filled.notify_one();
        }
    }

    /// Whether the inbox is at most half full.
    pub fn has_room(&self) -> bool {
        let state = self.state.lock();
        state.entries.len() <= state.limits.entries_max / 2
            && state.bytes <= state.limits.bytes_max / 2
    }

    /// Takes up to `entries_max` of the oldest entries. Waits while the inbox is empty.
    pub async fn take(&self, entries_max: usize) -> Vec<T> {
        loop {
            {
                let mut state = self.state.lock();
                let count = state.entries.len().min(entries_max);
                if count > 0 {
                    let taken: Vec<_> = state.entries.drain(..count).collect();
                    state.bytes -= taken.iter().map(|(bytes, _)| bytes).sum::<usize>();
                    state.taken += count;
                    return taken.into_iter().map(|(_, entry)| entry).collect();
                }
            }
            self.filled.notified().await;
        }
    }

    /// Marks `count` taken entries as finished.
    pub fn finished(&self, count: usize) {
        let mut state = self.state.lock();
        state.taken = state.taken.saturating_sub(count);
    }

    /// The number of entries that are queued, or taken and not finished.
    pub fn unfinished(&self) -> usize {
        let state = self.state.lock();
        state.entries.len() + state.taken
    }

    /// Resolves when the task has finished the entries that are queued now.
    pub fn all_finished(self: &Arc<Self>) -> impl Future<Output = ()> + use<T> {
        let (inbox, wanted) = (self.clone(), self.state.lock().queued);
        async move {
            while inbox.finished_count() < wanted {
                tokio::time::sleep(FINISHED_POLL).await;
            }
        }
    }

    fn finished_count(&self) -> u64 {
        let state = self.state.lock();
        state.queued - (state.entries.len() + state.taken) as u64
    }

    /// Discards all entries and counts them as lost. For use when the task is gone.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        self.lost.fetch_add(state.entries.len() as u64, Relaxed);
        state.entries.clear();
        (state.bytes, state.taken) = (0, 0);
    }

    /// The total number of dropped entries.
    pub fn lost(&self) -> u64 {
        self.lost.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inbox() -> Inbox<u32> {
        Inbox::new(InboxLimits {
            entries_max: 3,
            bytes_max: 100,
        })
    }

    #[tokio::test]
    async fn the_newest_are_lost_when_there_are_too_many_or_they_are_too_large() {
        let inbox = inbox();
        inbox.put([(50, 1), (51, 2), (50, 3), (0, 4), (0, 5)].into_iter());
        assert_eq!((inbox.unfinished(), inbox.lost()), (3, 2));
        assert_eq!(inbox.take(2).await, [1, 3]);
        assert_eq!(inbox.take(2).await, [4]);
        assert_eq!(inbox.unfinished(), 3);
        inbox.finished(3);
        assert_eq!(inbox.unfinished(), 0);
        inbox.put([(100, 6)].into_iter());
        assert_eq!(inbox.take(2).await, [6], "there is room again");
    }

    #[tokio::test]
    async fn put_wakes_a_waiting_task() {
        let inbox = std::sync::Arc::new(inbox());
        let waiting = tokio::spawn({
            let inbox = inbox.clone();
            async move { inbox.take(1).await }
        });
        tokio::task::yield_now().await;
        inbox.put([(0, 7)].into_iter());
        assert_eq!(waiting.await.expect("no panic"), [7]);
    }
}
