//! How much a thread may do for shards that it does not run. `runtime/event_loop/visit` has the rules of such a visit.

/// The writes to sockets of one budget.
const WRITES_MAX: usize = 32;
/// The deliveries of one budget. Together with the writes they take less than a millisecond.
const DELIVERIES_MAX: usize = 4096;
/// Copying this many bytes costs as much as a delivery.
pub const BYTES_OF_DELIVERY: usize = 256;
/// Copying a payload of this size into a frame costs more than a visit of its own.
pub const VISITING_PAYLOAD_BYTES: usize = 2 << 10;

/// Whether a publication is the first that the sender delivers to this shard in its current turn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlaceInTurn {
    First,
    /// The shard's clock is as recent as the sender's.
    Further,
}

/// The work that a thread may still do for other shards. One budget covers all visits that pass on one batch.
pub(crate) struct Budget {
    pub writes: usize,
    pub deliveries: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget {
            writes: WRITES_MAX,
            deliveries: DELIVERIES_MAX,
        }
    }
}

impl Budget {
    /// For a shard's own tasks.
    pub fn unlimited() -> Budget {
        Budget {
            writes: usize::MAX,
            deliveries: usize::MAX,
        }
    }

    /// Whether work of an unknown size is allowed.
    pub fn is_unlimited(&self) -> bool {
        self.writes == usize::MAX
    }

    /// Charges one fan-out of `bytes` to `subscribers`. Returns `false`, and charges nothing, if the copies exceed the
    /// budget, or the writes to these subscribers and to the `dirty` connections would.
    #[inline]
    pub fn try_charge(&mut self, subscribers: usize, bytes: usize, dirty: usize) -> bool {
        let cost = 1 + subscribers * (1 + bytes / BYTES_OF_DELIVERY);
        dirty + subscribers <= self.writes && take(&mut self.deliveries, cost)
    }
}

pub fn take(left: &mut usize, amount: usize) -> bool {
    left.checked_sub(amount).map(|rest| *left = rest).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_covers_no_message_whose_subscribers_it_cannot_write() {
        let mut budget = Budget::default();
        assert!(!budget.try_charge(WRITES_MAX + 1, 10, 0));
        assert!(!budget.try_charge(2, 10, WRITES_MAX - 1));
        assert!(budget.try_charge(1, 10, WRITES_MAX - 1));
    }

    #[test]
    fn a_budget_covers_many_small_messages_or_a_few_large_ones() {
        let covered = |subscribers, bytes| {
            let mut budget = Budget::default();
            (0..10_000)
                .take_while(|_| budget.try_charge(subscribers, bytes, 0))
                .count()
        };
        assert_eq!(covered(0, 100), 4096);
        assert_eq!(covered(1, 100), 2048);
        assert_eq!(covered(1, 256 << 10), 3);
        assert_eq!(covered(4, 256 << 10), 0);
    }
}
