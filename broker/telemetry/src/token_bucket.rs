//! A token bucket: it allows a burst, and then a steady rate.
//!
//! The only state is the time at which the bucket is full again, so it needs no timer. The caller passes the time in.

use std::time::{Duration, Instant};

/// How fast a bucket fills and how much it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    count: u32,
    period_ns: u64,
    /// Time to refill one token.
    interval_ns: u64,
    /// Time to refill an empty bucket.
    capacity_ns: u64,
}

impl Rate {
    /// `count` tokens in each `period`, and at most `burst` (at least 1) at once; `None`: 0, no limit.
    pub fn new(count: u32, period: Duration, burst: u32) -> Option<Self> {
        let period_ns = u64::try_from(period.as_nanos()).unwrap_or(u64::MAX);
        (count > 0).then(|| Self {
            count,
            period_ns,
            interval_ns: refill_ns(1, count, period_ns),
            capacity_ns: refill_ns(burst.max(1), count, period_ns),
        })
    }

    /// `count` tokens in each second, and as many at once; `None`: 0, no limit.
    pub fn per_second(count: u32) -> Option<Self> {
        Self::new(count, Duration::from_secs(1), count)
    }
}

/// The time to refill `tokens`, at least 1 ns. It divides last, because a token of a byte rate can take less than that.
fn refill_ns(tokens: u32, count: u32, period_ns: u64) -> u64 {
    let time_ns = u128::from(tokens) * u128::from(period_ns) / u128::from(count);
    u64::try_from(time_ns).unwrap_or(u64::MAX).max(1)
}

/// The tokens of one client, or of all. The caller passes the same [`Rate`] to each call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bucket {
    full_at: Instant,
}

impl Bucket {
    /// A bucket that holds its whole burst at `now`.
    pub fn full(now: Instant) -> Self {
        Self { full_at: now }
    }

    /// How long until there is a token; zero: there is one.
    #[inline]
    pub fn wait(self, rate: Rate, now: Instant) -> Duration {
        let missing = self.full_at.saturating_duration_since(now);
        missing.saturating_sub(Duration::from_nanos(rate.capacity_ns - rate.interval_ns))
    }

    /// Takes a token. An empty bucket goes into debt, which lengthens the next wait.
    #[inline]
    pub fn take(&mut self, rate: Rate, now: Instant) {
        self.full_at = self.full_at.max(now) + Duration::from_nanos(rate.interval_ns);
    }

    /// Like [`Bucket::take`], for several tokens.
    pub fn take_many(&mut self, tokens: u32, rate: Rate, now: Instant) {
        let time_ns = refill_ns(tokens, rate.count, rate.period_ns);
        self.full_at = self.full_at.max(now) + Duration::from_nanos(time_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Takes all available tokens and returns their number.
    fn drain(bucket: &mut Bucket, rate: Rate, now: Instant) -> u32 {
        let mut taken = 0;
        while bucket.wait(rate, now).is_zero() {
            bucket.take(rate, now);
            taken += 1;
        }
        taken
    }

    #[test]
    fn a_full_bucket_gives_its_burst_and_then_one_token_per_interval() {
        let rate = Rate::new(10, SECOND, 20).unwrap();
        let begin = Instant::now();
        let mut bucket = Bucket::full(begin);
        assert_eq!(drain(&mut bucket, rate, begin), 20);
        assert_eq!(bucket.wait(rate, begin), Duration::from_millis(100));
        let later = begin + Duration::from_millis(99);
        assert_eq!(bucket.wait(rate, later), Duration::from_millis(1));
        assert_eq!(drain(&mut bucket, rate, begin + SECOND), 10);
    }

    #[test]
    fn a_bucket_never_holds_more_than_its_burst() {
        let rate = Rate::new(10, SECOND, 3).unwrap();
        let begin = Instant::now();
        let mut bucket = Bucket::full(begin);
        drain(&mut bucket, rate, begin);
        assert_eq!(drain(&mut bucket, rate, begin + 1_000 * SECOND), 3);
    }

    #[test]
    fn zero_is_no_limit_and_every_limit_lets_something_through() {
        assert_eq!(Rate::new(0, SECOND, 5), None);
        let rate = Rate::new(u32::MAX, SECOND, 0).unwrap();
        let now = Instant::now();
        assert!(drain(&mut Bucket::full(now), rate, now) >= 1);
    }

    #[test]
    fn a_debt_is_paid_at_the_rate_even_if_a_token_takes_no_whole_nanosecond() {
        let rate = Rate::per_second(600_000_000).unwrap();
        let now = Instant::now();
        let mut bucket = Bucket::full(now);
        bucket.take_many(1_800_000_000, rate, now);
        assert_eq!(bucket.wait(rate, now).as_millis(), 2_000);
    }

    #[test]
    fn an_earlier_timestamp_only_lengthens_the_wait() {
        let rate = Rate::new(1, SECOND, 1).unwrap();
        let begin = Instant::now() + SECOND;
        let mut bucket = Bucket::full(begin);
        bucket.take(rate, begin);
        assert_eq!(bucket.wait(rate, begin - SECOND), 2 * SECOND);
    }
}
