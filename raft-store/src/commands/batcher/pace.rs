//! Paces the parts of large commands, so that a small command waits for at most one part while commits are fast.
//!
//! A small command is delayed by the part that is in flight when it arrives, and by the part in its own batch.

use std::time::Duration;

/// The smallest part. The table keeps 1,024 parts, and the largest command has 16 MiB.
const PART_BYTES_MIN: usize = 24 << 10;
/// Where commits are too slow for this size, larger parts add more delay than rate.
const PART_BYTES_MAX: usize = 64 << 10;
/// Parts are as small as this rate of large commands allows.
const BYTES_PER_SECOND: f64 = (26 << 20) as f64;
/// With more time between two parts, a round trip or a flush dominates the commit. Leaving a part out would then save
/// small commands little, and halve the rate of large ones.
const SLOW_INTERVAL: Duration = Duration::from_millis(10);
/// A client that has just been answered usually sends its next command within this time.
const NEXT_COMMAND_WAIT: Duration = Duration::from_millis(1);
/// After a wait in vain, this many are skipped: each costs the large commands about a commit.
const WAITS_SKIPPED: u32 = 8;

/// The kinds of commands in a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Load {
    #[default]
    Small,
    Part,
    Both,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    last: Load,
    /// The smoothed time from one part to the next.
    interval: Duration,
    since_part: Duration,
    skips_left: u32,
}

impl Pace {
    /// Records the batch that has just ended.
    pub(super) fn sent(&mut self, load: Load) {
        self.last = load;
    }

    /// Records the time of that batch and of the wait after it. Call it only while large commands wait.
    pub(super) fn took(&mut self, time: Duration) {
        self.since_part += time;
        if self.last != Load::Small {
            self.interval = (self.interval * 7 + std::mem::take(&mut self.since_part)) / 8;
        }
    }

    /// The size of the part that may join `small_ops` small commands. `None` if those have already waited for a part,
    /// unless commits are slow.
    pub(super) fn part_bytes(&self, small_ops: usize) -> Option<usize> {
        let wanted = (self.interval.as_secs_f64() * BYTES_PER_SECOND) as usize;
        (small_ops == 0 || self.last != Load::Part || self.interval > SLOW_INTERVAL)
            .then(|| wanted.clamp(PART_BYTES_MIN, PART_BYTES_MAX))
    }

    /// How long the next part waits for a small command, which would otherwise just miss its batch.
    pub(super) fn wait(&mut self) -> Option<Duration> {
        if self.last == Load::Part {
            return None;
        }
        let is_due = self.skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        is_due.then_some(NEXT_COMMAND_WAIT)
    }

    pub(super) fn waited_in_vain(&mut self) {
        self.skips_left = WAITS_SKIPPED;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_small_command_meets_one_part_and_cannot_starve_the_parts() {
        let mut pace = Pace::default();
        pace.sent(Load::Part);
        assert_eq!(pace.part_bytes(1), None);
        assert!(pace.part_bytes(0).is_some());
        for load in [Load::Small, Load::Both] {
            pace.sent(load);
            assert!(pace.part_bytes(1).is_some());
        }
    }

    #[test]
    fn every_slow_commit_carries_a_part() {
        let mut pace = Pace::default();
        pace.sent(Load::Part);
        (0..20).for_each(|_| pace.took(MS * 30));
        assert_eq!(pace.part_bytes(1), Some(PART_BYTES_MAX));
    }

    #[test]
    fn parts_are_small_while_commits_are_fast() {
        for (commit, bytes) in [(MS / 4, PART_BYTES_MIN), (MS * 50, PART_BYTES_MAX)] {
            let mut pace = Pace::default();
            pace.sent(Load::Both);
            (0..20).for_each(|_| pace.took(commit));
            assert_eq!(pace.part_bytes(1), Some(bytes));
        }
    }

    #[test]
    fn a_part_waits_only_for_clients_that_keep_sending() {
        let mut pace = Pace::default();
        pace.sent(Load::Part);
        assert_eq!(pace.wait(), None);
        pace.sent(Load::Both);
        assert!(pace.wait().is_some() && pace.wait().is_some());
        pace.waited_in_vain();
        assert!((0..WAITS_SKIPPED).all(|_| pace.wait().is_none()));
        assert!(pace.wait().is_some());
    }
}
