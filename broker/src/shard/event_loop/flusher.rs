//! The end of a turn.

use crate::shard::{Shard, ShardRef, report::gauges};
use std::task::Poll;

/// The task that ends each turn. The first output of a turn wakes it, so it runs after the tasks that are already
/// ready. It never returns.
pub(super) async fn flusher(shard: ShardRef) {
    std::future::poll_fn::<(), _>(|cx| {
        let shard = &mut *shard.borrow_mut();
        shard.update_gauges();
        shard.proposals.submit_staged(&shard.engine, &shard.me);
        if shard.has_output() {
            shard.flush();
        }
        shard.reporter().hand_over_notices();
        // A fully written out-buffer is refilled from its session's queue. The next turn writes those bytes.
        if shard.has_output() {
            cx.waker().wake_by_ref();
        }
        shard.output.set_flusher(cx.waker());
        gauges::sample_forwards(&shard.output, &shard.engine.gauges);
        Poll::Pending
    })
    .await;
}

impl Shard {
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
