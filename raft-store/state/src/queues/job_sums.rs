//! The jobs of each share group in a queue, summed up for operators.

use std::collections::BTreeMap;

use super::quota::weight_of;
use super::{Queue, Queues};

/// A longer queue is sampled. The count stays exact if all its messages are jobs of one group.
const SAMPLES_MAX: usize = 16_384;
/// 2^32 divided by the golden ratio: the factor of Fibonacci hashing.
const GOLDEN_RATIO: u32 = 0x9E37_79B9;

/// The sum over some jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobSum {
    /// Their number.
    pub count: u64,
    /// The size of their messages, with topics and properties.
    pub bytes: u64,
    /// When the oldest arrived, in Unix milliseconds.
    pub oldest_ms: Option<u64>,
}

impl JobSum {
    /// Adds further jobs.
    pub fn add(&mut self, other: JobSum) {
        self.count += other.count;
        self.bytes += other.bytes;
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
    }

    /// Sums up messages by group. `describe` returns the group, the size and the arrival of a job.
    pub fn by_group<'g, T>(
        mut messages: impl Iterator<Item = T>,
        count: usize,
        describe: impl Fn(T) -> Option<(&'g str, usize, u64)>,
    ) -> BTreeMap<&'g str, JobSum> {
        let stride = count.div_ceil(SAMPLES_MAX).max(1);
        let mut sums = BTreeMap::<&str, JobSum>::new();
        let mut position = 0;
        for start in (0..count).step_by(stride) {
            let weight = stride.min(count - start);
            // The sample's place in its run varies, because groups often alternate.
            let sampled = start
                + (start as u32).wrapping_mul(GOLDEN_RATIO).rotate_right(16) as usize % weight;
            let job = messages.nth(sampled - position).and_then(&describe);
            position = sampled + 1;
            if let Some((group, bytes, at_ms)) = job {
                sums.entry(group).or_default().add(JobSum {
                    count: weight as u64,
                    bytes: (weight * bytes) as u64,
                    oldest_ms: Some(at_ms),
                });
            }
        }
        sums
    }
}

impl Queues {
    /// The unacknowledged jobs in a queue of this state, by group as `share/filter`. `groups` are those of its client.
    ///
    /// A spill counts its jobs, but not their groups. They are divided as those in the head are.
    pub fn job_sums<'q>(
        &'q self,
        queue: &'q Queue,
        groups: &[&'q str],
    ) -> BTreeMap<&'q str, JobSum> {
        let mut sums = JobSum::by_group(queue.after(0), queue.delivery_count(), |delivery| {
            let message = self.message(delivery);
            let job = (delivery.options().group, message.frame.len(), message.at_ms);
            delivery.is_job().then_some(job)
        });
        let mut spilled = self.spilled_jobs(queue);
        if spilled.count == 0 {
            return sums;
        }
        if sums.is_empty() {
            sums.extend(groups.iter().map(|group| (*group, JobSum::default())));
        }
        let mut weights: u64 = sums.values().map(|sum| sum.count.max(1)).sum();
        for sum in sums.values_mut() {
            let weight = sum.count.max(1);
            let part_of =
                |all: u64| (u128::from(all) * u128::from(weight) / u128::from(weights)) as u64;
            let part = JobSum {
                count: part_of(spilled.count),
                bytes: part_of(spilled.bytes),
                oldest_ms: spilled.oldest_ms,
            };
            spilled.count -= part.count;
            spilled.bytes -= part.bytes;
            weights -= weight;
            sum.add(part);
        }
        sums
    }

    fn spilled_jobs(&self, queue: &Queue) -> JobSum {
        // An own spill knows only whether it has any job.
        let own = self.own_spill_of(queue).filter(|spill| spill.has_jobs());
        let count = queue.spill().map_or(0, |spill| spill.job_count())
            + own.map_or(0, |spill| spill.count());
        let spilled_bytes = self.bytes_of(queue) - queue.bytes();
        let mean_bytes = spilled_bytes.checked_div(self.spilled(queue)).unwrap_or(0);
        JobSum {
            count,
            bytes: count * mean_bytes.saturating_sub(weight_of(0)),
            oldest_ms: queue.spill().map(|spill| spill.front_ms()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_of_one_group_is_exact_for_any_length() {
        for count in [0, 1, SAMPLES_MAX, SAMPLES_MAX + 1, 100_003] {
            let sums =
                JobSum::by_group(5..5 + count as u64, count, |at_ms| Some(("g/t", 10, at_ms)));
            let expected = (count > 0).then_some(JobSum {
                count: count as u64,
                bytes: 10 * count as u64,
                oldest_ms: Some(5),
            });
            assert_eq!(sums.get("g/t").copied(), expected);
        }
    }

    /// A fixed stride would see only one of two groups whose jobs alternate.
    #[test]
    fn groups_that_alternate_get_about_their_parts() {
        for period in 2..8 {
            let count = 6 * SAMPLES_MAX;
            let describe = |number: usize| number.is_multiple_of(period).then_some(("g/t", 1, 0));
            let found = JobSum::by_group(0..count, count, describe)["g/t"].count as usize;
            assert!(
                found.abs_diff(count / period) < count / 50,
                "{period}: {found}"
            );
        }
    }
}
