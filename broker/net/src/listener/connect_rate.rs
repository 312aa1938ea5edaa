//! Limits the connections accepted per second with one token bucket for all shards. A connection that finds the bucket
//! empty reserves a token and waits for it. Later connections wait in the kernel meanwhile.

use parking_lot::Mutex;
use raftmq_telemetry::token_bucket::{Bucket, Rate};
use std::time::{Duration, Instant};

/// The bucket of one listener.
#[derive(Debug)]
pub(super) struct ConnectRate {
    rate: Rate,
    bucket: Mutex<Bucket>,
}

impl ConnectRate {
    /// Returns `None` for 0, which means no limit.
    pub fn new(per_second: u32) -> Option<ConnectRate> {
        Rate::per_second(per_second).map(|rate| ConnectRate {
            rate,
            bucket: Mutex::new(Bucket::full(Instant::now())),
        })
    }

    /// Reserves a token, and returns the time until it is available.
    pub fn take(&self) -> Duration {
        self.take_at(Instant::now())
    }

    fn take_at(&self, now: Instant) -> Duration {
        let mut bucket = self.bucket.lock();
        let wait = bucket.wait(self.rate, now);
        bucket.take(self.rate, now);
        wait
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
