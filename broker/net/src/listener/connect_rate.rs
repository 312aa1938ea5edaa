//! Limits the connections accepted per second with one token bucket for all shards. A connection that finds the bucket
//! empty reserves a token and waits for it. Later connections wait in the kernel meanwhile.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// The bucket of one listener.
#[derive(Debug)]
pub(super) struct ConnectRate {
    per_second: f64,
    bucket: Mutex<Bucket>,
}

#[derive(Debug)]
struct Bucket {
    /// Negative when future tokens are reserved.
    tokens: f64,
    filled_at: Instant,
}

impl ConnectRate {
    /// Returns `None` for 0, which means no limit.
    pub fn new(per_second: u32) -> Option<ConnectRate> {
        let per_second = f64::from(per_second);
        let bucket = Bucket {
            tokens: per_second,
            filled_at: Instant::now(),
        };
        (per_second > 0.0).then(|| ConnectRate {
            per_second,
            bucket: Mutex::new(bucket),
        })
    }

    /// Reserves a token, and returns the time until it is available.
    pub fn take(&self) -> Duration {
        self.take_at(Instant::now())
    }

    fn take_at(&self, now: Instant) -> Duration {
        let mut bucket = self.bucket.lock();
        let passed = now.saturating_duration_since(bucket.filled_at);
        bucket.tokens =
            (bucket.tokens + passed.as_secs_f64() * self.per_second).min(self.per_second);
        bucket.filled_at = now;
        bucket.tokens -= 1.0;
        Duration::from_secs_f64((-bucket.tokens / self.per_second).max(0.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_one_second_is_accepted_at_once_and_later_connections_are_paced() {
        assert!(ConnectRate::new(0).is_none());
        let rate = ConnectRate::new(10).expect("a limit");
        let now = Instant::now();
        let waits: Vec<_> = (0..12).map(|_| rate.take_at(now).as_millis()).collect();
        assert!(waits[..10].iter().all(|wait| *wait == 0), "{waits:?}");
        assert_eq!(waits[10..], [100, 200]);
        let later = now + Duration::from_secs(5);
        assert_eq!(rate.take_at(later), Duration::ZERO);
    }
}
