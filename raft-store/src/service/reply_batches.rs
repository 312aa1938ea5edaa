//! Sends the replies that nobody waits for together.
//!
//! A follower goes on when it has applied its batch for the queues. The leader's confirmation only keeps a follower that
//! lags from repeating the batch seconds later. A TCP segment and a wake-up for each one would be wasted.

use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use raftmq_platform::clock::until_tick;
use tokio::time::sleep;

/// The default interval of heartbeats, for which both nodes wake anyway.
const TICK: Duration = Duration::from_millis(100);

pub(super) enum Reply<T> {
    /// It goes at once, behind all earlier ones.
    Awaited(T),
    /// It goes at the next tick.
    Unawaited(T),
}

/// All replies, in their order. tonic puts those that are ready together into one frame.
pub(super) fn batched<T>(replies: impl Stream<Item = Reply<T>>) -> impl Stream<Item = T> {
    stream::unfold(Box::pin(replies.fuse()), |mut replies| async move {
        let mut next = Some(replies.next().await?);
        let mut tick = pin!(sleep(until_tick(TICK)));
        let mut batch = Vec::new();
        while let Some(reply) = next.take() {
            match reply {
                Reply::Awaited(reply) => batch.push(reply),
                Reply::Unawaited(reply) => {
                    batch.push(reply);
                    next = tokio::select! {
                        biased;
                        () = &mut tick => None,
                        later = replies.next() => later,
                    };
                }
            }
        }
        Some((stream::iter(batch), replies))
    })
    .flatten()
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, channel::mpsc};

    use super::*;

    #[tokio::test]
    async fn a_reply_goes_with_the_next_awaited_one_or_at_the_tick() {
        let (sender, replies) = mpsc::unbounded();
        let send = |reply| sender.unbounded_send(reply).expect("a receiver");
        let mut sent = Box::pin(batched(replies));
        send(Reply::Unawaited(1));
        assert_eq!(sent.next().now_or_never(), None);
        send(Reply::Awaited(2));
        for expected in [1, 2] {
            assert_eq!(sent.next().now_or_never(), Some(Some(expected)));
        }
        send(Reply::Unawaited(3));
        assert_eq!(sent.next().await, Some(3));
    }
}
