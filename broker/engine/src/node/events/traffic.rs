//! The largest publishers of a node, and the traffic of each role: in the last minutes, and in the last days.
//!
//! The counts follow the client identifier, so they go on across reconnects. Each second, a shard adds its sums and its
//! largest publishers. Smaller ones are left out, so their counts are lower bounds.

use parking_lot::Mutex;
use raftmq_proto::{
    traffic::add_period,
    v1::{StoredTraffic, TrafficPeriod},
};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;

/// The present span of the calendar, and the one before.
#[derive(Default)]
struct Window<const SPAN_MS: u64> {
    spans: Vec<TrafficPeriod>,
}

impl<const SPAN_MS: u64> Window<SPAN_MS> {
    fn add(&mut self, more: &TrafficPeriod) {
        let number = more.since_ms / SPAN_MS;
        let mut spans = self.spans.iter_mut();
        match spans.find(|span| span.since_ms / SPAN_MS == number) {
            Some(span) => add_period(span, more),
            None => {
                self.spans
                    .retain(|span| (span.since_ms / SPAN_MS).abs_diff(number) <= 1);
                let mut span = TrafficPeriod::default();
                add_period(&mut span, more);
                self.spans.push(span);
            }
        }
    }

    fn sum(&self, now_ms: u64) -> TrafficPeriod {
        let mut sum = TrafficPeriod::default();
        for span in &self.spans {
            if span.since_ms / SPAN_MS + 1 >= now_ms / SPAN_MS {
                add_period(&mut sum, span);
            }
        }
        sum
    }
}

/// All times are on the calendar.
#[derive(Default)]
pub struct Traffic {
    minutes: Mutex<Window<MINUTE_MS>>,
    days: Mutex<Window<DAY_MS>>,
}

impl Traffic {
    /// Adds one second of a shard.
    pub(crate) fn add(&self, second: &TrafficPeriod) {
        self.minutes.lock().add(second);
        self.days.lock().add(second);
    }

    /// The last one to two minutes.
    pub fn recent(&self, now_ms: u64) -> TrafficPeriod {
        self.minutes.lock().sum(now_ms)
    }

    /// The last one to two days.
    pub fn days(&self, now_ms: u64) -> TrafficPeriod {
        self.days.lock().sum(now_ms)
    }

    /// The days, for [`Traffic::restore`] in the next process.
    pub fn stored(&self) -> StoredTraffic {
        let days = self.days.lock().spans.clone();
        StoredTraffic { days }
    }

    /// Adds the days of an earlier process.
    pub fn restore(&self, stored: &StoredTraffic, now_ms: u64) {
        for day in &stored.days {
            if day.since_ms / DAY_MS + 1 >= now_ms / DAY_MS {
                self.days.lock().add(day);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_proto::{
        traffic::PUBLISHERS_MAX,
        v1::{PublisherTraffic, RoleLoad},
    };

    fn second(at_ms: u64, client_id: &str, messages: u64) -> TrafficPeriod {
        TrafficPeriod {
            since_ms: at_ms,
            messages,
            bytes: 0,
            publishers: vec![PublisherTraffic {
                client_id: client_id.into(),
                messages,
                peak: messages,
                last_at_ms: at_ms,
                ..PublisherTraffic::default()
            }],
            roles: vec![RoleLoad {
                role: "meter".into(),
                messages,
                bytes: 0,
            }],
        }
    }

    #[test]
    fn a_flood_stays_first_among_many_for_a_day_and_through_a_restart() {
        let traffic = Traffic::default();
        traffic.add(&second(DAY_MS - 2_000, "flood", 900));
        traffic.add(&second(DAY_MS - 1_000, "flood", 100));
        for number in 0..500 {
            traffic.add(&second(DAY_MS + number * 1_000, &number.to_string(), 2));
        }
        let now_ms = DAY_MS + 500_000;
        assert_eq!(traffic.recent(now_ms).messages, 2 * 80);
        let restarted = Traffic::default();
        restarted.restore(&traffic.stored(), now_ms);
        let days = restarted.days(now_ms);
        let first = &days.publishers[0];
        assert_eq!(
            (&*first.client_id, first.messages, first.peak),
            ("flood", 1_000, 900)
        );
        assert_eq!((days.messages, days.roles[0].messages), (2_000, 2_000));
        assert_eq!(days.publishers.len(), PUBLISHERS_MAX);
        assert_eq!(restarted.days(2 * DAY_MS).messages, 1_000);
    }
}
