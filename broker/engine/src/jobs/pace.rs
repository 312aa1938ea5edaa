//! The *portion* of a member: the number of deliveries that it holds before other members get its jobs.
//!
//! A portion is about two seconds of the member's work. So a faster member gets more, and all finish a backlog together.
//! Each shard measures a persistent member by itself, from the completions in its node's replica of the queues. Only its
//! own shard can measure an ordinary member.

use super::reassign::HUNG_MS;
use crate::session::entries::{SessionEntry, SessionKey};
use raftmq_store::queues::{Queue, SessionId};
use rustc_hash::FxHashMap;
use std::time::{Duration, Instant};

/// A member without a measured pace gets this many, or its window if that is smaller. Its jobs may take minutes.
const PORTION_MIN: usize = 2;
/// The portion that silence doubles. It is the first window of a client.
const BATCH_MIN: usize = 20;
/// The work in a portion. It outlasts the pause between two refills, and an election.
const PORTION_SECONDS: u64 = 2;
const SECOND: Duration = Duration::from_secs(1);
/// A measurement ends when nobody has asked for it for this time.
const KEPT: Duration = Duration::from_secs(5);

/// The facts that one look at a queue gives.
#[derive(Clone, Copy)]
struct Reading {
    /// Only its growth counts.
    completed: u64,
    is_empty: bool,
    window: usize,
}

/// The recent completions of one connection.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    last: Reading,
    read_at: Instant,
    /// The completions in the running second, and in the two before it.
    seconds: [u64; 3],
    second_began: Instant,
    /// When the member last completed a delivery, or had none.
    progress_at: Instant,
}

impl Pace {
    fn new(reading: Reading, now: Instant) -> Pace {
        Pace {
            last: reading,
            read_at: now,
            seconds: [0; 3],
            second_began: now,
            progress_at: now,
        }
    }

    fn update(&mut self, reading: Reading, now: Instant) {
        // A snapshot resets the counter.
        let completed = reading.completed.saturating_sub(self.last.completed);
        if completed > 0 || reading.is_empty || self.last.is_empty {
            self.progress_at = now;
        }
        let gap_seconds = now.duration_since(self.read_at).as_secs();
        self.seconds[0] += completed.div_ceil(gap_seconds.max(1));
        if now.duration_since(self.second_began) >= SECOND {
            self.seconds = [0, self.seconds[0], self.seconds[1]];
            self.second_began = now;
        }
        self.last = reading;
        self.read_at = now;
    }

    /// The number of times that [`HUNG_MS`] has passed without progress.
    fn silences(self) -> u32 {
        let silence = self.read_at.duration_since(self.progress_at);
        (silence.as_millis() / u128::from(HUNG_MS)) as u32
    }

    /// Whether the member holds deliveries, and has completed none for long.
    pub fn is_silent(self) -> bool {
        self.silences() > 0
    }

    /// The portion of a member that is not silent.
    pub fn portion(self) -> usize {
        let best = self.seconds.into_iter().max().unwrap_or(0);
        let least = PORTION_MIN.min(self.last.window);
        least.max((PORTION_SECONDS * best) as usize)
    }

    /// The portion while all members of the group are silent. Some clients acknowledge only whole batches, so it doubles
    /// up to the window.
    pub fn portion_in_silence(self) -> usize {
        let factor = 2_usize.saturating_pow(self.silences());
        BATCH_MIN.saturating_mul(factor).min(self.last.window)
    }
}

/// One connection of a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Measured {
    Persistent { session: SessionId, epoch: u64 },
    Ordinary { key: SessionKey, connection: u32 },
}

/// The paces of the members that a shard has recently looked at.
#[derive(Default)]
pub(crate) struct Paces(FxHashMap<Measured, Pace>);

impl Paces {
    /// Looks at a queue, and returns the pace of its connection.
    pub(super) fn read(&mut self, session: SessionId, queue: &Queue, now: Instant) -> Pace {
        let reading = Reading {
            completed: queue.completed(),
            is_empty: queue.after(0).len() == 0,
            window: queue.limits().window.into(),
        };
        let epoch = queue.epoch();
        self.update(Measured::Persistent { session, epoch }, reading, now)
    }

    /// The same for a session of this shard. `None` unless it is ordinary, and connected.
    pub(super) fn read_ordinary(
        &mut self,
        key: SessionKey,
        entry: &mut SessionEntry,
        now: Instant,
    ) -> Option<Pace> {
        let is_empty = entry.held_deliveries() == 0;
        let is_ordinary = entry.cursor.is_none();
        let connection = entry.connection.as_mut().filter(|_| is_ordinary)?;
        let reading = Reading {
            completed: connection.extras().acknowledged.into(),
            is_empty,
            window: connection.window.size().into(),
        };
        let connection = connection.id.0;
        Some(self.update(Measured::Ordinary { key, connection }, reading, now))
    }

    fn update(&mut self, measured: Measured, reading: Reading, now: Instant) -> Pace {
        let entry = self.0.entry(measured);
        let pace = entry.or_insert_with(|| Pace::new(reading, now));
        pace.update(reading, now);
        *pace
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        self.0
            .retain(|_, pace| now.duration_since(pace.read_at) < KEPT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(200);

    /// The pace of a member that always has deliveries, after it has completed so many in each tick.
    fn pace_after(window: usize, ticks: impl IntoIterator<Item = u64>) -> Pace {
        let mut reading = Reading {
            completed: 7,
            is_empty: false,
            window,
        };
        let mut now = Instant::now();
        let mut pace = Pace::new(reading, now);
        for completed in ticks {
            reading.completed += completed;
            now += TICK;
            pace.update(reading, now);
        }
        pace
    }

    #[test]
    fn a_portion_is_two_seconds_of_work() {
        assert_eq!(pace_after(1_000, [10; 23]).portion(), 100);
        assert_eq!(pace_after(1, [1_000; 23]).portion(), 10_000);
    }

    #[test]
    fn a_new_member_gets_a_small_portion_that_grows_with_its_first_completions() {
        assert_eq!(pace_after(1_000, []).portion(), 2);
        assert_eq!(pace_after(1, []).portion(), 1);
        assert_eq!(pace_after(1_000, [20, 40]).portion(), 120);
    }

    #[test]
    fn a_portion_shrinks_within_three_seconds() {
        let slowing = [100; 10].into_iter().chain([3; 15]);
        assert_eq!(pace_after(1_000, slowing).portion(), 30);
    }

    #[test]
    fn silence_doubles_a_portion_up_to_the_window() {
        assert!(!pace_after(100, [0; 14]).is_silent());
        assert!(pace_after(100, [0; 15]).is_silent());
        let portions = [15, 30, 45, 5_000].map(|ticks| pace_after(100, vec![0; ticks]));
        assert_eq!(portions.map(Pace::portion_in_silence), [40, 80, 100, 100]);
    }
}
