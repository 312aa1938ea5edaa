//! Decides whether the sender waits for the clients that it has just answered.
//!
//! Publishers with a full window send their next messages as soon as a batch is answered. Without a wait those just
//! miss the next batch, and the node pays for two half-filled commits. For publishers with a steady rate the wait only
//! adds latency. Their messages take longer than a commit to arrive, so the sender then tries less and less often.

use std::time::Duration;

/// The sender waits only after a batch with at least this many awaited records. Fewer show a node that is not busy.
/// An estimate.
const BATCH_RECORDS_MIN: u64 = 16;
/// The sender does not wait after a batch of this size, which already spreads the cost of its commit. An estimate.
const BATCH_BYTES_MAX: u64 = 128 << 10;

/// The most that a wait adds to the latency of a message, however slow commits are. A chosen bound.
const WAIT_MAX: Duration = Duration::from_millis(5);

/// After waits that time out, the sender skips the wait for up to this many batches. So at a steady rate, fewer than
/// 2 % of the batches wait.
const BACKOFF_MAX: u32 = 64;

#[derive(Debug, Default)]
pub(super) struct Gathering {
    backoff: u32,
    skips_left: u32,
}

impl Gathering {
    /// After a batch of `records` and `bytes` whose commit took `commit`: the records to wait for, and the longest wait.
    pub(super) fn plan(
        &mut self,
        records: u64,
        bytes: u64,
        commit: Duration,
    ) -> Option<(u64, Duration)> {
        let is_due = self.skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        // On a busy machine, publishers often need more than one commit to answer. The factor stays well below 2, so
        // that waits time out at a steady rate: a batch there holds the records of a commit and of the previous wait.
        // So each wait is about one commit longer than the last, and the second one needs nearly two.
        let limit = (commit * 3 / 2).min(WAIT_MAX);
        let is_worth_it = records >= BATCH_RECORDS_MIN && bytes < BATCH_BYTES_MAX;
        // Wait for 31/32 of the records, because a few clients may have nothing more to send.
        (is_due && is_worth_it).then_some((records - records / 32, limit))
    }

    /// Reports how long a planned wait took. A timeout doubles the number of skipped waits, and a success lowers it.
    pub(super) fn waited(&mut self, took: Duration, limit: Duration) {
        if took < limit {
            self.backoff = self.backoff * 3 / 4;
        } else {
            self.skips_left = self.backoff;
            self.backoff = (self.backoff * 2 + 2).min(BACKOFF_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of waits in 1,000 batches whose commits take 2 ms.
    fn waits(bytes: u64, arrival_ms: u64) -> usize {
        let mut gathering = Gathering::default();
        let waited = (0..1_000).filter_map(|_| {
            let (_, limit) = gathering.plan(bytes / 100, bytes, Duration::from_millis(2))?;
            gathering.waited(Duration::from_millis(arrival_ms), limit);
            Some(())
        });
        waited.count()
    }

    #[test]
    fn only_busy_clients_that_answer_within_a_commit_are_waited_for() {
        assert_eq!(waits(10_000, 1), 1_000);
        assert!((1..25).contains(&waits(10_000, 3)));
        assert_eq!(waits(200, 1), 0);
        assert_eq!(waits(500_000, 1), 0);
    }
}
