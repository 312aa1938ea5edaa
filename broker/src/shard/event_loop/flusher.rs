//! The end of a turn.

use crate::shard::{Shard, ShardRef};
use std::task::Poll;

/// The task that ends each turn. The first output of a turn wakes it, so it runs after the tasks that are already
/// ready. It never returns.
pub(super) async fn flusher(shard: ShardRef) {
    std::future::poll_fn::<(), _>(|cx| {
        let mut shard = shard.borrow_mut();
        shard.update_gauges();
        shard.propose_staged();
        if shard.has_output() {
            shard.flush();
        }
        shard.reporter().hand_over_notices();
        // A fully written out-buffer is refilled from its session's queue. The next turn writes those bytes.
        if shard.has_output() {
            cx.waker().wake_by_ref();
        }
        shard.output.set_flusher(cx.waker());
        shard.sample_forwards();
        Poll::Pending
    })
    .await;
}

impl Shard {
    fn has_output(&self) -> bool {
        !self.output.is_empty() || self.records.staged_bytes() > 0
    }
}
