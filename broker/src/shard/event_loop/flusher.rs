//! The end of a turn.

use crate::shard::{Shard, ShardRef, report::gauges};
use std::task::{Poll, Waker};

/// The task that ends each turn. The first output of a turn wakes it, so it runs after the tasks that are already
/// ready. It never returns.
pub(super) async fn flusher(shard: ShardRef) {
    std::future::poll_fn::<(), _>(|cx| {
        let shard = &mut *shard.lock();
        shard.end_turn(cx.waker());
        Poll::Pending
    })
    .await;
}

impl Shard {
    /// Sends all that the turn has staged, and registers the flusher for the next turn.
    pub(super) fn end_turn(&mut self, flusher: &Waker) {
        self.update_gauges();
        self.proposals.submit_staged(&self.engine, &self.me);
        if self.has_output() {
            self.flush();
        }
        self.reporter().hand_over_notices();
        // A fully written out-buffer is refilled from its session's queue. The next turn writes those bytes.
        match self.has_output() {
            true => flusher.wake_by_ref(),
            false => self.output.set_flusher(flusher),
        }
        gauges::sample_forwards(&self.output, &self.engine.gauges);
    }

    /// Hands over all staged records, publications and notices, and writes each dirty connection once.
    pub(super) fn flush(&mut self) {
        self.record_sender.send(&mut self.records);
        self.output.hand_over();
        self.writer().write_dirty();
        self.reporter().hand_over_notices();
    }

    /// Adds the change in this shard's message counts to the node's gauges.
    pub(crate) fn update_gauges(&mut self) {
        self.reports
            .update_gauges(self.sessions.load(), &self.engine.gauges);
    }

    fn has_output(&self) -> bool {
        !self.output.is_empty() || self.records.staged_bytes() > 0
    }
}
