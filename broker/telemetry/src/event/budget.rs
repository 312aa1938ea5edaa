//! Limits the events that a listener gets in each wall-clock second. The excess is only counted.

/// A limit of events per second. The caller passes the time in.
#[derive(Clone, Debug)]
pub struct Budget {
    per_second: u32,
    second: u64,
    used: u32,
}

impl Budget {
    /// At most `per_second` events.
    pub fn new(per_second: u32) -> Self {
        Self {
            per_second,
            second: 0,
            used: 0,
        }
    }

    /// Counts one event at `now_ms` (Unix milliseconds) and returns whether the limit allows it. A clock that steps
    /// back also begins a new second.
    pub fn take(&mut self, now_ms: u64) -> bool {
        let second = now_ms / 1_000;
        if second != self.second {
            (self.second, self.used) = (second, 0);
        }
        let has_room = self.used < self.per_second;
        self.used += u32::from(has_room);
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_resets_every_second() {
        let mut budget = Budget::new(2);
        let taken = [1_000, 1_500, 1_999, 2_000, 2_001, 2_002].map(|now| budget.take(now));
        assert_eq!(taken, [true, true, false, true, true, false]);
    }

    #[test]
    fn a_clock_that_steps_back_does_not_block_events() {
        let mut budget = Budget::new(1);
        assert!(budget.take(9_000));
        assert!(budget.take(5_000));
    }
}
