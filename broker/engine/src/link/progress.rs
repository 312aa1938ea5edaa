//! Which batches of one sender have arrived, and when they are acknowledged.
//!
//! Publishers wait for the acknowledgement of QoS 1 and 2, so it is sent at once. For QoS 0 it only frees the sender's
//! window, so consecutive batches share one.

use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use raftmq_mqtt::codec::QoS;
use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// The least time between two acknowledgements that nobody waits for.
const ACK_PAUSE: Duration = Duration::from_millis(2);
/// This many bytes are acknowledged without the pause, so that a small window does not limit the rate.
const UNHURRIED_BYTES_MAX: usize = 32 << 10;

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
    /// Ends the pause between two acknowledgements.
    hurry: Notify,
}

/// The shards accept batches in any order, but acknowledgements follow the sequence numbers.
#[derive(Default)]
struct Taken {
    upto: u64,
    /// The first and the last number of each later run of accepted batches.
    ahead: BTreeMap<u64, u64>,
    /// The last batch whose acknowledgement must not wait.
    urgent: u64,
    /// The bytes that have arrived since that batch.
    unhurried_bytes: usize,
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
            hurry: Notify::new(),
        }
    }

    /// Announces the batches up to `seq` before the shards get them. `qos` is the highest of their messages.
    pub fn arrived(&self, seq: u64, bytes: usize, qos: QoS) {
        let mut taken = self.taken.lock();
        taken.unhurried_bytes += bytes;
        if qos != QoS::AtMostOnce || taken.unhurried_bytes > UNHURRIED_BYTES_MAX {
            (taken.urgent, taken.unhurried_bytes) = (seq, 0);
        }
    }

    /// Reports that the shards have accepted these batches.
    pub fn taken(&self, batches: RangeInclusive<u64>) {
        let mut taken = self.taken.lock();
        let is_urgent = taken.upto < taken.urgent;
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
        if is_urgent {
            self.hurry.notify_waiters();
        }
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

    /// The current acknowledgement, then later ones.
    pub fn acks(self: Arc<Self>) -> impl Stream<Item = u64> {
        let mut acked = self.acked.subscribe();
        let first = *acked.borrow_and_update();
        let later = stream::unfold(
            (self, acked, first),
            |(progress, mut acked, last)| async move {
                progress.pause_after(last).await;
                acked.changed().await.ok()?;
                let seq = *acked.borrow_and_update();
                Some((seq, (progress, acked, seq)))
            },
        );
        stream::iter([first]).chain(later)
    }

    async fn pause_after(&self, acked: u64) {
        // Created first, so that it hears of a batch that is taken right after the check.
        let hurry = self.hurry.notified();
        if self.taken.lock().urgent < acked {
            let _ = tokio::time::timeout(ACK_PAUSE, hurry).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn only_small_batches_of_qos_0_share_an_acknowledgement() {
        let progress = Arc::new(Progress::new());
        let mut acks = std::pin::pin!(progress.clone().acks());
        assert_eq!(acks.next().await, Some(0));
        let mut take = |seq, bytes, qos| {
            progress.arrived(seq, bytes, qos);
            progress.taken(seq..=seq);
            acks.next().now_or_never().flatten()
        };
        assert_eq!(take(1, 100, QoS::AtMostOnce), Some(1));
        assert_eq!(take(2, 100, QoS::AtMostOnce), None);
        assert_eq!(take(3, 100, QoS::AtLeastOnce), Some(3));
        assert_eq!(take(4, 100, QoS::AtMostOnce), Some(4));
        assert_eq!(take(5, UNHURRIED_BYTES_MAX, QoS::AtMostOnce), Some(5));
        assert_eq!(take(6, 100, QoS::AtMostOnce), Some(6));
        assert_eq!(take(7, 100, QoS::AtMostOnce), None);
        assert_eq!(acks.next().await, Some(7));
    }

    #[tokio::test]
    async fn a_batch_is_not_acknowledged_before_an_earlier_one_is_taken() {
        let progress = Arc::new(Progress::new());
        let mut acks = std::pin::pin!(progress.clone().acks());
        assert_eq!(acks.next().await, Some(0));
        progress.arrived(1, 100, QoS::AtMostOnce);
        progress.arrived(2, 100, QoS::AtLeastOnce);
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
