//! Tells a target that refuses nearly everything, as after a change of its schema, from one faulty device.
//!
//! The messages behind a refused one may be good, and only sending can show that. So a hold ends by itself: it slows the
//! flow into the dead letters until an operator has had time to react, but blocks no message for ever.

use std::time::Duration;
use tokio::time::Instant;

/// The number of dead letters between two holds.
const REFUSED_MAX: u64 = 100;
/// A stored message outweighs this many refused ones. So the count grows only while over 90 % are refused.
const WEIGHT_OF_STORED: u64 = 10;
const HOLD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Refusals {
    count: u64,
    /// The client of the first counted message.
    publisher: String,
    has_other_publishers: bool,
    held_since: Option<Instant>,
}

impl Refusals {
    pub fn stored(&mut self, messages: u64) {
        self.count = self.count.saturating_sub(messages * WEIGHT_OF_STORED);
        self.held_since = None;
    }

    /// Counts a refused message, or returns `true` if it must wait instead of becoming a dead letter.
    pub fn holds(&mut self, publisher: &str, now: Instant) -> bool {
        if self.count >= REFUSED_MAX {
            let is_general = self.has_other_publishers;
            if is_general && now.duration_since(*self.held_since.get_or_insert(now)) < HOLD {
                return true;
            }
            (self.count, self.held_since) = (0, None);
        }
        if self.count == 0 {
            publisher.clone_into(&mut self.publisher);
            self.has_other_publishers = false;
        }
        self.count += 1;
        self.has_other_publishers |= self.publisher != publisher;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(refusals: &mut Refusals, publishers: u64, now: Instant) -> usize {
        let passes = |number: &u64| !refusals.holds(&(number % publishers).to_string(), now);
        (0..1_000).take_while(passes).count()
    }

    #[test]
    fn one_client_is_never_held() {
        assert_eq!(passed(&mut Refusals::default(), 1, Instant::now()), 1_000);
    }

    #[test]
    fn refusals_of_several_clients_pass_in_small_groups() {
        let (mut refusals, start) = (Refusals::default(), Instant::now());
        let times = [start, start + HOLD / 2, start + HOLD];
        assert_eq!(
            times.map(|now| passed(&mut refusals, 3, now)),
            [100, 0, 100]
        );
    }

    #[test]
    fn a_target_that_stores_a_fifth_is_not_held() {
        let mut refusals = Refusals::default();
        for number in 0..10_000 {
            match number % 5 {
                0 => refusals.stored(1),
                client => assert!(!refusals.holds(&client.to_string(), Instant::now())),
            }
        }
    }
}
