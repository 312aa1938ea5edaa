//! Decides when a node reports its progress to a peer.
//!
//! Only the proposer of an entry waits for the other nodes to apply it. So a peer that has just proposed gets each
//! change at once, and any other peer gets the latest state a little later.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use tokio::sync::watch;

/// The longest delay of a report to a peer that is not waiting.
const DELAY: Duration = Duration::from_millis(20);

/// The present value, then later ones. A slow peer gets fewer reports, not old ones.
pub(crate) fn paced<T: Clone>(
    mut own: watch::Receiver<T>,
    peer_waits: impl Fn() -> bool,
) -> impl Stream<Item = T> {
    let first = own.borrow_and_update().clone();
    let later = stream::unfold((own, peer_waits), |(mut own, peer_waits)| async move {
        own.changed().await.ok()?;
        let due = tokio::time::Instant::now() + DELAY;
        while !peer_waits()
            && let Ok(Ok(())) = tokio::time::timeout_at(due, own.changed()).await
        {}
        let latest = own.borrow_and_update().clone();
        Some((latest, (own, peer_waits)))
    });
    stream::iter([first]).chain(later)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_proposer_gets_its_report_at_once_and_other_peers_get_the_latest_later() {
        let (own, receiver) = watch::channel(1);
        let waits = Cell::new(false);
        let mut reports = std::pin::pin!(paced(receiver, || waits.get()));
        assert_eq!(reports.next().now_or_never(), Some(Some(1)));
        own.send_replace(2);
        assert_eq!(reports.next().now_or_never(), None);
        waits.set(true);
        own.send_replace(3);
        assert_eq!(reports.next().now_or_never(), Some(Some(3)));
        waits.set(false);
        own.send_replace(4);
        assert_eq!(reports.next().await, Some(4));
    }
}
