//! The sums over deliveries that the state cannot see, because they are on disk.

use super::super::fields::{Fields, Malformed, put_u64};
use super::super::messages::Messages;
use super::super::quota::weight_of;
use super::super::{Delivery, Options};

/// A full queue gives up the oldest delivery of one class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    AtMostOnce = 0,
    /// QoS 1 and 2.
    Acknowledged = 1,
}

impl Class {
    pub const ALL: [Class; 2] = [Class::AtMostOnce, Class::Acknowledged];

    pub fn of(qos: u8) -> Class {
        if qos == 0 {
            Class::AtMostOnce
        } else {
            Class::Acknowledged
        }
    }
}

/// The sums over some deliveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// By [`Class`].
    pub counts: [u64; 2],
    pub jobs: u64,
    pub bytes: u64,
}

impl Tally {
    /// That of one delivery.
    pub fn of(options: Options<'_>, frame_bytes: usize) -> Tally {
        Tally {
            counts: [u64::from(options.qos == 0), u64::from(options.qos > 0)],
            jobs: u64::from(!options.group.is_empty()),
            bytes: weight_of(frame_bytes as u64),
        }
    }

    pub fn of_delivery(delivery: &Delivery, messages: &Messages) -> Tally {
        Tally::of(delivery.options(), messages.get(delivery.slot).frame.len())
    }

    pub fn count(self) -> u64 {
        self.counts[0] + self.counts[1]
    }

    pub fn add(&mut self, other: Tally) {
        self.combine(other, u64::saturating_add);
    }

    pub fn subtract(&mut self, other: Tally) {
        self.combine(other, u64::saturating_sub);
    }

    fn combine(&mut self, other: Tally, by: fn(u64, u64) -> u64) {
        self.counts = [0, 1].map(|class| by(self.counts[class], other.counts[class]));
        self.jobs = by(self.jobs, other.jobs);
        self.bytes = by(self.bytes, other.bytes);
    }

    pub fn append_to(self, out: &mut Vec<u8>) {
        for number in [self.counts[0], self.counts[1], self.jobs, self.bytes] {
            put_u64(out, number);
        }
    }

    pub fn read(from: &mut Fields<'_>) -> Result<Tally, Malformed> {
        Ok(Tally {
            counts: [from.counter()?, from.counter()?],
            jobs: from.counter()?,
            bytes: from.counter()?,
        })
    }
}
