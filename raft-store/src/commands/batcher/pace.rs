//! Paces the parts of large commands, so that a small command waits for at most one part while commits are fast.
//!
//! A small command is delayed by the part that is in flight when it arrives, and by the part in its own batch.

use std::time::Duration;

/// The size of a part. A node replicates one part per commit, and each byte lengthens that commit. On three nodes,
/// 24 KiB more than doubled the time of a large command, and 128 KiB doubled the delay of small ones.
pub(super) const PART_BYTES: usize = 64 << 10;
/// If parts are further apart than this, every batch carries one. A round trip or a flush then dominates the commit, so
/// leaving a part out would save small commands little, and halve the rate of large ones. An estimate.
const SLOW_INTERVAL: Duration = Duration::from_millis(10);
/// The longest wait of a part for a small command. It is the shortest of tokio's timers, and a nearby client that has
/// just been answered sends its next command sooner.
const NEXT_COMMAND_WAIT: Duration = Duration::from_millis(1);
/// The number of waits that are skipped after one has timed out. Each costs the large commands about a commit, so they
/// lose at most a ninth of their rate.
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

    /// Whether a part may join `small_ops` small commands. It may not if they have already waited for a part, unless
    /// commits are slow.
    pub(super) fn allows_part(&self, small_ops: usize) -> bool {
        small_ops == 0 || self.last != Load::Part || self.interval > SLOW_INTERVAL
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
        assert!(!pace.allows_part(1));
        assert!(pace.allows_part(0));
        for load in [Load::Small, Load::Both] {
            pace.sent(load);
            assert!(pace.allows_part(1));
        }
    }

    #[test]
    fn every_slow_commit_carries_a_part() {
        let mut pace = Pace::default();
        pace.sent(Load::Part);
        (0..20).for_each(|_| pace.took(MS * 30));
        assert!(pace.allows_part(1));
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
