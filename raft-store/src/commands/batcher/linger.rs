//! A short wait between two batches of a busy node, so that fewer commits carry the same commands.
//!
//! Clients with a window of messages in flight send new commands as soon as a batch is answered. Without the wait, those
//! just miss the next batch, and the node keeps alternating between half-filled ones.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use super::queue::{Queued, Taker};

/// The sender waits only after a batch with this many commands. Fewer show a node that is not busy, and more already
/// spread the cost of their commit. Both ends are estimates.
const BATCH_OPS: Range<usize> = 4..256;
/// The shortest of tokio's timers.
const WAIT_MIN: Duration = Duration::from_millis(1);
/// The most that a wait adds to the latency of a command, however slow commits are. A chosen bound.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// How long to wait after a batch of `ops` commands whose commit took `commit`. Only for a node with peers: the commits
/// of a single node are so cheap that the wait would lower its rate.
pub(super) fn limit(ops: usize, commit: Duration) -> Option<Duration> {
    BATCH_OPS
        .contains(&ops)
        .then(|| (commit / 2).clamp(WAIT_MIN, WAIT_MAX))
}

/// Moves commands to `waiting` until `ops` more have been proposed than are queued now. Cancelling it loses none.
pub(super) async fn await_more(ops: usize, queue: &mut Taker, waiting: &mut VecDeque<Queued>) {
    waiting.extend(std::iter::from_fn(|| queue.try_take()));
    let mut arrived = 0;
    while arrived < ops {
        let queued = queue.take().await;
        arrived += queued.ops.len();
        waiting.push_back(queued);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use raftmq_proto::v1::Op;

    use super::*;
    use crate::commands::batcher::ProposalQueue;
    use crate::config::Limits;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_busy_node_waits_for_half_a_commit_within_bounds() {
        assert_eq!(limit(1, 10 * MS), None);
        assert_eq!(limit(1000, 10 * MS), None);
        assert_eq!(limit(5, MS / 2), Some(MS));
        assert_eq!(limit(50, 3 * MS), Some(MS * 3 / 2));
        assert_eq!(limit(50, 900 * MS), Some(2 * MS));
    }

    #[test]
    fn the_wait_ends_when_the_answered_commands_have_successors() {
        let (queue, mut taker) = ProposalQueue::new(&Limits::default(), 1000 * MS);
        let mut waiting = VecDeque::new();
        {
            let mut more = std::pin::pin!(await_more(2, &mut taker, &mut waiting));
            for is_over in [false, false, true] {
                drop(queue.propose(Op::default(), 1));
                let polled = more.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                assert_eq!(polled.is_ready(), is_over);
            }
        }
        assert_eq!(waiting.len(), 3);
    }
}
