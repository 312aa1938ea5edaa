//! The time that a client has for its CONNECT. It stands still while the client waits for the node.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// While the time stands still, [`TimeLimit::expired`] looks at it no more often than this.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The limit of one connection.
pub struct TimeLimit(Mutex<Left>);

#[derive(Clone, Copy)]
enum Left {
    Until(Instant),
    Stopped(Duration),
}

impl TimeLimit {
    /// Starts the time.
    pub fn new(limit: Duration) -> TimeLimit {
        TimeLimit(Mutex::new(Left::Until(Instant::now() + limit)))
    }

    /// Returns when the client has used up its time.
    pub async fn expired(&self) {
        loop {
            let (left, now) = (*self.0.lock(), Instant::now());
            let look_at = match left {
                Left::Until(end) if end <= now => return,
                Left::Until(end) => end,
                Left::Stopped(left) => now + left.max(LOOK_INTERVAL_MIN),
            };
            sleep_until(look_at).await;
        }
    }

    /// Stops the time until the result is dropped.
    pub fn stop(&self) -> Stopped<'_> {
        let mut left = self.0.lock();
        if let Left::Until(end) = *left {
            *left = Left::Stopped(end.saturating_duration_since(Instant::now()));
        }
        Stopped(self)
    }
}

/// See [`TimeLimit::stop`].
pub struct Stopped<'t>(&'t TimeLimit);

impl Drop for Stopped<'_> {
    fn drop(&mut self) {
        let mut left = self.0.0.lock();
        if let Left::Stopped(time) = *left {
            *left = Left::Until(Instant::now() + time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_wait_for_the_node_does_not_count() {
        let (time, begun) = (Duration::from_millis(50), Instant::now());
        let limit = TimeLimit::new(time);
        let stopped = limit.stop();
        let left = time.saturating_sub(begun.elapsed());
        assert!(timeout(3 * time, limit.expired()).await.is_err());
        let resumed = Instant::now();
        drop(stopped);
        limit.expired().await;
        assert!(resumed.elapsed() >= left);
    }
}
