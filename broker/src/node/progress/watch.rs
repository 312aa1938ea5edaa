//! Decides which consumers stand still or fall behind. It knows no kind of consumer, and reads no clock.

use raftmq_config::measures::rounded_time;
use raftmq_proto::v1::{OldestMessage, Stall};
use raftmq_store::streams::StreamId;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// A consumer falls behind if it has lost ground in this many periods in a row.
const LOSING_PERIODS: u32 = 2;
/// Bounds the memory. Further consumers are watched when others have caught up.
const WATCHED_MAX: usize = 32_768;

/// Kind, name and source, as in [`Stall`].
pub(super) type Name = (&'static str, String, String);

/// The progress of a consumer for which messages wait.
#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    pub name: Name,
    /// Changes when the oldest waiting message is done.
    pub front: u64,
    /// Grows by one with each message that is done.
    pub done: u64,
    pub waiting: u64,
    /// It is connected or running, or has been since the last round.
    pub is_present: bool,
    /// This node writes it into the log.
    pub is_own: bool,
    pub oldest: Oldest,
    /// Completes "because". It may be the consumer's own word, which decides nothing.
    pub cause: String,
    /// Continues the cause of a consumer that falls behind, with the settings that bound its rate.
    pub bounds: &'static str,
    /// When its stream would begin to drop or refuse messages.
    pub full_in_seconds: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) enum Oldest {
    #[default]
    Unknown,
    Known(OldestMessage),
    /// It is read only if the consumer is reported.
    Stored(StreamId, u64),
}

struct Watched {
    front: u64,
    moved_at: Instant,
    present_at: Instant,
    /// The beginning of the present period, with `done` and `waiting` at that time.
    period: (Instant, u64, u64),
    losing_periods: u32,
    /// When the backlog began.
    began_at: Instant,
    /// The most messages that have waited since then, and when they last did.
    peak: u64,
    peak_at: Instant,
}

pub(super) struct Watch {
    patience: Duration,
    all: HashMap<Name, Watched>,
}

impl Watch {
    pub fn new(patience: Duration) -> Watch {
        Watch {
            patience,
            all: HashMap::new(),
        }
    }

    /// Takes one round of readings, and returns those that are stalled. A consumer without a reading has caught up.
    pub fn round(&mut self, readings: Vec<Reading>, now: Instant) -> Vec<(Stall, Reading)> {
        let (mut before, mut stalled) = (std::mem::take(&mut self.all), Vec::new());
        let (known, new): (Vec<_>, Vec<_>) = readings
            .into_iter()
            .partition(|it| before.contains_key(&it.name));
        for reading in known.into_iter().chain(new) {
            let mut watched = match before.remove(&reading.name) {
                Some(watched) => watched,
                None if reading.is_present && self.all.len() < WATCHED_MAX => {
                    Watched::new(&reading, now)
                }
                None => continue,
            };
            watched.follow(&reading, self.patience, now);
            // A client that fails and returns is mostly away.
            if now - watched.present_at > self.patience / 2 {
                continue;
            }
            let stall = watched.stall(&reading, self.patience, now);
            self.all.insert(reading.name.clone(), watched);
            stalled.extend(stall.map(|stall| (stall, reading)));
        }
        stalled
    }

    /// The consumers whose backlog does not shrink: it was at its peak lately, and long after it began. A batch has its
    /// peak at the beginning.
    pub fn not_shrinking(&self, now: Instant) -> impl Iterator<Item = &Name> {
        let span = self.patience / 2;
        self.all.iter().filter_map(move |(name, watched)| {
            let is_lasting = watched.peak_at - watched.began_at >= span;
            (is_lasting && now - watched.peak_at < span).then_some(name)
        })
    }
}

impl Watched {
    fn new(reading: &Reading, now: Instant) -> Watched {
        Watched {
            front: reading.front,
            moved_at: now,
            present_at: now,
            period: (now, reading.done, reading.waiting),
            losing_periods: 0,
            began_at: now,
            peak: reading.waiting,
            peak_at: now,
        }
    }

    fn follow(&mut self, reading: &Reading, patience: Duration, now: Instant) {
        if std::mem::replace(&mut self.front, reading.front) != reading.front {
            self.moved_at = now;
        }
        if reading.is_present {
            self.present_at = now;
        }
        if reading.waiting >= self.peak {
            self.peak = reading.waiting;
            self.peak_at = now;
        }
        let (began_at, done, waiting) = self.period;
        if now - began_at >= patience {
            // A fast consumer can have more waiting by chance. But it has finished all that waited before.
            let has_finished_them = reading.done.wrapping_sub(done) >= waiting;
            self.losing_periods = match reading.waiting > waiting && !has_finished_them {
                true => self.losing_periods + 1,
                false => 0,
            };
            self.period = (now, reading.done, reading.waiting);
        }
    }

    fn stall(&self, reading: &Reading, patience: Duration, now: Instant) -> Option<Stall> {
        let (is_falling_behind, lasted) = match now - self.moved_at {
            still if still >= patience => (false, still),
            _ if self.losing_periods >= LOSING_PERIODS => {
                (true, patience * self.losing_periods + (now - self.period.0))
            }
            _ => return None,
        };
        let (kind, name, source) = reading.name.clone();
        let mut cause = match is_falling_behind {
            true => [
                "it takes messages more slowly than they arrive",
                reading.bounds,
            ]
            .concat(),
            false => reading.cause.clone(),
        };
        if let Some(seconds) = reading.full_in_seconds.filter(|_| !cause.is_empty()) {
            cause += &match seconds {
                0 => "; its stream is full".to_owned(),
                _ => format!(
                    "; its stream is full in {}",
                    rounded_time(Duration::from_secs(seconds))
                ),
            };
        }
        Some(Stall {
            kind: kind.to_owned(),
            name,
            source,
            is_falling_behind,
            seconds: lasted.as_secs(),
            waiting: reading.waiting,
            oldest: None,
            cause,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays five minutes of `(done, waiting, is_present)`. Returns the second of the first report, and whether the
    /// consumer falls behind.
    fn first_report(state: impl Fn(u64) -> (u64, u64, bool)) -> Option<(u64, bool)> {
        let (mut watch, start) = (Watch::new(Duration::from_secs(60)), Instant::now());
        (0..300).step_by(5).find_map(|second| {
            let (done, waiting, is_present) = state(second);
            let reading = Reading {
                front: done,
                done,
                waiting,
                is_present,
                ..Reading::default()
            };
            let readings = Vec::from_iter((waiting > 0).then_some(reading));
            let stalled = watch.round(readings, start + Duration::from_secs(second));
            stalled
                .first()
                .map(|(stall, _)| (second, stall.is_falling_behind))
        })
    }

    #[test]
    fn a_consumer_that_stands_still_is_reported_after_a_minute_also_if_it_keeps_reconnecting() {
        assert_eq!(first_report(|_| (7, 1, true)), Some((60, false)));
        assert_eq!(
            first_report(|second| (7, 1, second % 20 == 0)),
            Some((60, false))
        );
        assert_eq!(
            first_report(|second| (second.min(50), 1, true)),
            Some((110, false))
        );
    }

    #[test]
    fn a_batch_shrinks_however_slowly_and_a_growing_or_full_queue_does_not() {
        let first_second = |waiting: fn(u64) -> u64| {
            let mut watch = Watch::new(Duration::from_secs(60));
            let start = Instant::now();
            (0..300).step_by(5).find(|second| {
                let now = start + Duration::from_secs(*second);
                let reading = Reading {
                    waiting: waiting(*second),
                    is_present: true,
                    ..Reading::default()
                };
                watch.round(vec![reading], now);
                watch.not_shrinking(now).count() > 0
            })
        };
        assert_eq!(
            first_second(|second| (1 + 50 * second).min(750 - second)),
            None
        );
        assert_eq!(first_second(|second| 100 + second), Some(30));
        assert_eq!(first_second(|_| 1_000), Some(30));
    }

    #[test]
    fn a_consumer_that_is_away_or_idle_is_not_reported() {
        assert_eq!(first_report(|second| (7, 1, second < 20)), None);
        assert_eq!(
            first_report(|second| (7, u64::from(second % 50 != 0), true)),
            None
        );
    }

    #[test]
    fn only_a_backlog_that_grows_and_outlasts_a_period_means_falling_behind() {
        assert_eq!(
            first_report(|second| (second, 100 + second, true)),
            Some((120, true))
        );
        assert_eq!(first_report(|second| (second, 1000 - second, true)), None);
        assert_eq!(
            first_report(|second| (1000 * second, 100 + second, true)),
            None
        );
    }
}
