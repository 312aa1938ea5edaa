//! Turns the pings to one peer into its *delay*: how long a request at a random moment waits for that peer, beyond the
//! shortest round trip.
//!
//! No ping is sent while one is late. So a late ping stands for all requests that would have queued up behind it, which
//! avoids the error known as coordinated omission.

use std::time::Duration;

use crate::clock::Moment;

/// The delay is the median of [`SLOTS`] averages over this time each. A single stall cannot change it.
pub(super) const SLOT: Duration = Duration::from_secs(5);
const SLOTS: usize = 5;

/// One ping.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// The time since the end of the previous ping.
    pub(super) pause: Duration,
    /// The time until the answer, or until the cluster stopped waiting for the peer.
    pub(super) wait: Duration,
    /// The peer's latest flush. `None`: no answer came.
    pub(super) flush: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Waits {
    samples: Vec<Sample>,
    slot_began: Option<Moment>,
    slots: [Duration; SLOTS],
    /// The shortest round trip of the last slot, or a shorter one since. So a longer route soon counts as distance.
    shortest: Option<Duration>,
}

impl Waits {
    pub(super) fn add(&mut self, sample: Sample, now: Moment) {
        self.samples.push(sample);
        if sample.flush.is_some() {
            self.shortest = Some(sample.wait.min(self.shortest.unwrap_or(Duration::MAX)));
        }
        if now.since(*self.slot_began.get_or_insert(now)) >= SLOT {
            self.close_slot();
            self.slot_began = Some(now);
        }
    }

    /// The part of a wait that distance does not explain.
    pub(super) fn excess(&self, wait: Duration) -> Duration {
        wait.saturating_sub(self.shortest.unwrap_or_default())
    }

    /// Two good slots in a row end a delay.
    pub(super) fn delay(&self) -> Duration {
        median(self.slots.to_vec()).min(self.slots[0].max(self.slots[1]))
    }

    /// Rises sooner and falls later than the delay. The slots of different peers do not end together, so the first of
    /// equally slow peers would otherwise stand out.
    pub(super) fn high_delay(&self) -> Duration {
        let mut sorted = self.slots;
        sorted.sort_unstable();
        sorted[SLOTS - 2].max(self.slots[0])
    }

    fn close_slot(&mut self) {
        let samples = std::mem::take(&mut self.samples);
        let answered = samples.iter().filter(|sample| sample.flush.is_some());
        self.shortest = answered.map(|sample| sample.wait).min().or(self.shortest);
        let mut weighted = 0.0;
        let mut covered = Duration::ZERO;
        for sample in &samples {
            let excess = self.excess(sample.wait);
            let period = sample.pause + sample.wait;
            // The requests that arrive during the excess wait for half of it on average.
            weighted += excess.as_secs_f64() * (period - excess / 2).as_secs_f64();
            covered += period;
        }
        let average = Duration::from_secs_f64(weighted / covered.max(SLOT).as_secs_f64());
        let flushes = samples.iter().filter_map(|sample| sample.flush);
        self.slots.rotate_right(1);
        self.slots[0] = average + median(flushes.collect());
    }
}

fn median(mut values: Vec<Duration>) -> Duration {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or_default()
}
