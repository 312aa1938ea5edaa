//! The times at which dead letters are tried again.
//!
//! The letters have ascending numbers, and pass through the retries in this order. So each retry needs only a position and
//! a timer, however many letters there are. A letter waits between one and two delays for each.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// The delay before each retry.
const DELAYS_SECONDS: [u64; 12] = [1, 2, 4, 8, 15, 30, 60, 120, 300, 1_800, 7_200, 43_200];
/// The retries behind these also wait until the target has accepted a new message, so that no outage uses them up.
const TIMED_RETRIES: usize = 8;

#[derive(Clone, Debug, Default)]
struct Retry {
    /// The letters that wait for it. All lower ones have had it.
    numbers: Range<u64>,
    due_at: Option<Instant>,
    needs_acceptance: bool,
}

/// The letters whose turn it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    retry: usize,
    /// Not each of these numbers is that of a letter.
    pub numbers: Range<u64>,
}

/// The schedule of one sender.
#[derive(Debug, Default)]
pub struct Retries([Retry; DELAYS_SECONDS.len()]);

impl Retries {
    /// The letters to try now. `end` is the number behind the latest letter.
    pub fn due(&mut self, mut end: u64, now: Instant) -> Option<Due> {
        for (index, retry) in self.0.iter_mut().enumerate() {
            if retry.due_at.is_none() && retry.numbers.start < end {
                retry.numbers.end = end;
                retry.due_at = Some(now + Duration::from_secs(DELAYS_SECONDS[index]));
                retry.needs_acceptance = index >= TIMED_RETRIES;
            }
            end = retry.numbers.start;
        }
        let is_due =
            |retry: &Retry| !retry.needs_acceptance && retry.due_at.is_some_and(|at| at <= now);
        let retry = self.0.iter().position(is_due)?;
        let numbers = self.0[retry].numbers.clone();
        Some(Due { retry, numbers })
    }

    /// The letters of `due` below `end` have had their attempt.
    pub fn tried(&mut self, due: &Due, end: u64) {
        let retry = &mut self.0[due.retry];
        retry.numbers.start = end;
        retry.due_at.take_if(|_| retry.numbers.is_empty());
    }

    /// Gives all retries to a new letter whose number they have passed, as after a rewind.
    pub fn include(&mut self, number: u64) {
        for retry in &mut self.0 {
            retry.numbers.start = retry.numbers.start.min(number);
        }
    }

    /// The target has accepted a new message.
    pub fn accepted(&mut self) {
        for retry in &mut self.0 {
            retry.needs_acceptance = false;
        }
    }

    /// When to call [`Retries::due`] again, if nothing else happens.
    pub fn wake_at(&self) -> Option<Instant> {
        let timed = self.0.iter().filter(|retry| !retry.needs_acceptance);
        timed.filter_map(|retry| retry.due_at).min()
    }
}
