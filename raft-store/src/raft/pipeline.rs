//! The batches that one node has in flight for one group, on their way to the leader. openraft has no part in that way.
//!
//! On a slow disk a commit takes several flushes, and a proposal that first waits for the previous batch needs twice
//! that. So small batches follow each other without waiting. Each entry that the node submits repeats the earlier batches
//! that it has not applied yet, and both states skip a batch that they have had. So no batch can overtake another one,
//! whichever submissions are lost, and leaders of any version can take them.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::merger::EncodedBatch;

/// The most batches in flight. A commit under load takes about four flushes, and more than one batch for each is useless.
pub(crate) const BATCHES_MAX: usize = 4;
/// The most bytes of several batches in flight. It bounds the repeats, and lets a busy node keep its large batches.
const BYTES_MAX: usize = 8 << 10;
/// The least time between two batches. On a fast disk the first one is committed by then.
const SPACING_MIN: Duration = Duration::from_millis(5);

/// The batches in flight, oldest first, each with the state `T` of its sender.
pub(crate) struct Pipeline<T> {
    flights: VecDeque<Flight<T>>,
    /// The time from sending to applying, for the last batch.
    commit_time: Duration,
}

struct Flight<T> {
    batch: EncodedBatch,
    sent_at: Instant,
    state: T,
}

impl<T> Default for Pipeline<T> {
    fn default() -> Self {
        Self {
            flights: VecDeque::new(),
            commit_time: Duration::ZERO,
        }
    }
}

impl<T> Pipeline<T> {
    pub(crate) fn push(&mut self, batch: EncodedBatch, state: T) {
        debug_assert!(self.flights.len() < BATCHES_MAX);
        self.flights.push_back(Flight {
            batch,
            sent_at: Instant::now(),
            state,
        });
    }

    /// Removes the oldest batch, which was applied or has failed.
    pub(crate) fn pop(&mut self) {
        if let Some(oldest) = self.flights.pop_front() {
            self.commit_time = oldest.sent_at.elapsed();
        }
    }

    pub(crate) fn states(&mut self) -> impl Iterator<Item = &mut T> {
        self.flights.iter_mut().map(|flight| &mut flight.state)
    }

    pub(crate) fn commit_time(&self) -> Duration {
        self.commit_time
    }

    /// All batches as one submission, or `None` without any.
    pub(crate) fn submission(&self) -> Option<EncodedBatch> {
        let mut all = self.flights.back()?.batch.clone();
        if self.flights.len() > 1 {
            let batches = || self.flights.iter().map(|flight| &flight.batch);
            all.entry = Vec::from_iter(batches().map(|batch| &batch.entry[..]))
                .concat()
                .into();
            all.ops = batches().map(|batch| batch.ops).sum();
        }
        Some(all)
    }

    /// The bytes that a further batch may have.
    pub(crate) fn free_bytes(&self) -> usize {
        let used = self.flights.iter().map(|flight| flight.batch.entry.len());
        BYTES_MAX.saturating_sub(used.sum())
    }

    /// The time from which a further batch may follow. The batches spread evenly over one commit.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let has_room = self.flights.len() < BATCHES_MAX && self.free_bytes() > 0;
        let last = self.flights.back().filter(|_| has_room)?;
        Some(last.sent_at + SPACING_MIN.max(self.commit_time / BATCHES_MAX as u32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(entry: &[u8]) -> EncodedBatch {
        EncodedBatch {
            entry: entry.to_vec().into(),
            ops: 2,
            may_wait: false,
            from: None,
        }
    }

    #[test]
    fn a_submission_repeats_the_batches_that_are_not_applied() {
        let mut pipeline = Pipeline::default();
        for entry in [b"a", b"b", b"c"] {
            pipeline.push(batch(entry), ());
        }
        pipeline.pop();
        let submission = pipeline.submission().expect("two batches");
        assert_eq!((&submission.entry[..], submission.ops), (&b"bc"[..], 4));
    }

    #[test]
    fn nothing_follows_a_large_batch_or_a_full_pipeline() {
        for (bytes, count) in [(BYTES_MAX, 1), (1, BATCHES_MAX)] {
            let mut pipeline = Pipeline::default();
            for sent in 1..=count {
                pipeline.push(batch(&vec![0; bytes]), ());
                assert_eq!(pipeline.next_due().is_some(), sent < count);
            }
        }
    }
}
