//! Which batches of one sender have arrived, and when they are acknowledged.

use futures::Stream;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

/// The receive progress for one process of a peer.
pub(super) struct Progress {
    /// Highest sequence number put into mailboxes. Locked while a batch is put in, so that two
    /// streams of one sender (an old one that lingers, and its successor) cannot mix.
    pub received: tokio::sync::Mutex<u64>,
    /// The log index of the latest move for which a message was dropped. Raised before its batch is taken.
    pub dropped_for: AtomicU64,
    taken: Mutex<Taken>,
    /// The highest sequence number up to which the shards have accepted all batches.
    acked: watch::Sender<u64>,
}

/// The shards accept batches in any order, but acknowledgements follow the sequence numbers.
#[derive(Default)]
struct Taken {
    upto: u64,
    /// The first and the last number of each later run of accepted batches.
    ahead: BTreeMap<u64, u64>,
}

/// Waits for all shards that got a part of some consecutive batches.
pub struct BatchGate {
    batches: RangeInclusive<u64>,
    parts: AtomicUsize,
    progress: Arc<Progress>,
}

impl BatchGate {
    pub(super) fn new(
        progress: &Arc<Progress>,
        batches: RangeInclusive<u64>,
        parts: usize,
    ) -> Arc<BatchGate> {
        Arc::new(BatchGate {
            batches,
            parts: AtomicUsize::new(parts),
            progress: progress.clone(),
        })
    }

    /// Reports that one shard's sessions have accepted its part.
    pub fn taken(&self) {
        if self.parts.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.progress.taken(self.batches.clone());
        }
    }
}

impl Progress {
    pub fn new() -> Progress {
        Progress {
            received: tokio::sync::Mutex::new(0),
            dropped_for: AtomicU64::new(0),
            taken: Mutex::default(),
            acked: watch::Sender::new(0),
        }
    }

    /// Reports that the shards have accepted these batches.
    pub fn taken(&self, batches: RangeInclusive<u64>) {
        let mut taken = self.taken.lock();
        let mut next = Some(batches.into_inner());
        while let Some((_, last)) = next.take_if(|(first, _)| *first <= taken.upto + 1) {
            // The sender may have given the batches up meanwhile.
            taken.upto = taken.upto.max(last);
            next = taken.ahead.pop_first();
        }
        taken.ahead.extend(next);
        let upto = taken.upto;
        drop(taken);
        self.acked
            .send_if_modified(|acked| upto > std::mem::replace(acked, upto.max(*acked)));
    }

    /// Skips to `seq`: the sender will send no earlier batch.
    pub fn begin_at(&self, received: &mut u64, seq: u64) {
        if seq <= *received + 1 {
            return;
        }
        *received = seq - 1;
        let mut taken = self.taken.lock();
        taken.upto = taken.upto.max(seq - 1);
        taken.ahead.retain(|_, last| *last >= seq);
    }

    /// The current acknowledgement, then later ones. A slow reader gets only the latest.
    pub fn acks(&self) -> impl Stream<Item = u64> + use<> {
        WatchStream::new(self.acked.subscribe())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, StreamExt};

    #[tokio::test]
    async fn a_batch_is_not_acknowledged_before_an_earlier_one_is_taken() {
        let progress = Progress::new();
        let mut acks = std::pin::pin!(progress.acks());
        assert_eq!(acks.next().await, Some(0));
        progress.taken(2..=2);
        assert_eq!(acks.next().now_or_never(), None);
        progress.taken(1..=1);
        assert_eq!(acks.next().now_or_never(), Some(Some(2)));
    }

    #[test]
    fn runs_of_batches_are_acknowledged_when_the_gaps_before_them_close() {
        let progress = Progress::new();
        let acked = [8..=9, 3..=5, 1..=2, 6..=7].map(|batches| {
            progress.taken(batches);
            *progress.acked.borrow()
        });
        assert_eq!(acked, [0, 0, 5, 9]);
    }

    #[test]
    fn a_batch_abandoned_by_its_sender_does_not_block_later_ones() {
        let progress = Progress::new();
        progress.begin_at(&mut 3, 6);
        progress.taken(3..=3);
        progress.taken(6..=6);
        assert_eq!(*progress.acked.borrow(), 6);
    }
}
