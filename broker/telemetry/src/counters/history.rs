//! The history of one node's counters, as samples for the charts of a dashboard.
//!
//! A sample is taken every 10 s and kept for 2 hours; one of every 5 minutes is kept for 7 days. So a
//! node holds at most 720 + 2,016 samples of less than 1 KiB each.
//!
//! Times are rounded down to their window, on every node alike, so that the samples of several nodes
//! can be added. Time comes in as an argument; this module reads no clock.

use std::collections::{BTreeMap, VecDeque};

use super::{Metrics, Stats};

/// Time between two samples, in milliseconds.
pub const FINE_MS: u64 = 10_000;
/// How far back there is a sample for every [`FINE_MS`], in milliseconds.
pub const FINE_REACH_MS: u64 = 2 * 3_600_000;
/// Time between two coarse samples, in milliseconds.
const COARSE_MS: u64 = 300_000;
/// How long coarse samples are kept, in milliseconds.
const COARSE_REACH_MS: u64 = 7 * 24 * 3_600_000;

/// All counters at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sample {
    /// Start of the sample's window, in Unix milliseconds.
    pub at_ms: u64,
    /// Gauges.
    pub stats: Stats,
    /// Counters since the node started.
    pub metrics: Metrics,
}

/// The samples of one node.
#[derive(Debug)]
pub struct History {
    fine: Ring,
    coarse: Ring,
}

impl Default for History {
    fn default() -> Self {
        Self {
            fine: Ring::new(FINE_MS, FINE_REACH_MS),
            coarse: Ring::new(COARSE_MS, COARSE_REACH_MS),
        }
    }
}

impl History {
    /// Records a sample. It replaces an earlier one in the same window.
    pub fn record(&mut self, sample: Sample) {
        self.coarse.record(sample.clone());
        self.fine.record(sample);
    }

    /// The newest `limit` samples taken at `from_ms` or later, one per window of `window_ms`, in order of time. The
    /// first window may begin before `from_ms`.
    pub fn read(&self, from_ms: u64, window_ms: u64, limit: usize) -> Vec<Sample> {
        let fine_from_ms = self.fine.samples.front().map_or(u64::MAX, |s| s.at_ms);
        let old = self.coarse.samples.iter();
        // Skip the coarse window in which the fine samples begin: it would appear twice, and show later values too
        // early.
        let old = old.take_while(|sample| sample.at_ms + COARSE_MS <= fine_from_ms);
        let all = old.chain(&self.fine.samples);
        let mut read: Vec<Sample> = Vec::new();
        for sample in all.filter(|sample| sample.at_ms >= from_ms) {
            let at_ms = begin_of_window(sample.at_ms, window_ms);
            let last = read.pop_if(|last| last.at_ms == at_ms);
            let highest = last.map_or([0; super::Stat::COUNT], |last| last.stats.max);
            read.push(in_window(sample, at_ms, &highest));
        }
        read.split_off(read.len().saturating_sub(limit))
    }
}

/// The last sample represents its window. The window's earlier maxima carry over, so a restart does not lose them.
fn in_window(sample: &Sample, at_ms: u64, highest: &[u64; super::Stat::COUNT]) -> Sample {
    let mut sample = Sample {
        at_ms,
        ..sample.clone()
    };
    for (max, earlier) in sample.stats.max.iter_mut().zip(highest) {
        *max = (*max).max(*earlier);
    }
    sample
}

fn begin_of_window(at_ms: u64, window_ms: u64) -> u64 {
    at_ms - at_ms % window_ms.max(1)
}

/// The window, in milliseconds, for samples that go back by `reach_ms`: the requested one, but at least the sampling
/// interval.
pub fn window_ms(reach_ms: u64, asked_ms: Option<u64>) -> u64 {
    let between_ms = match reach_ms {
        0..=FINE_REACH_MS => FINE_MS,
        _ => COARSE_MS,
    };
    asked_ms.unwrap_or(0).max(between_ms)
}

/// Adds the samples of several nodes, window by window, in order of time. Each sum comes with the number of nodes that
/// have a sample in the window.
///
/// A node without a sample was down. The sum omits its gauges but includes the last values of its counters. Otherwise
/// the sum would fall, and then jump by the node's whole count when it returns.
pub fn merge(nodes: impl IntoIterator<Item = Vec<Sample>>) -> Vec<(usize, Sample)> {
    let nodes: Vec<Vec<Sample>> = nodes.into_iter().collect();
    let mut sums: BTreeMap<u64, (usize, Sample)> = BTreeMap::new();
    for at_ms in nodes.iter().flatten().map(|sample| sample.at_ms) {
        sums.entry(at_ms).or_default().1.at_ms = at_ms;
    }
    if is_newest_unfinished(&nodes, &sums) {
        sums.pop_last();
    }
    for samples in &nodes {
        let mut samples = samples.iter().peekable();
        let mut last: Option<&Metrics> = None;
        for (at_ms, (count, sum)) in &mut sums {
            if let Some(sample) = samples.next_if(|sample| sample.at_ms == *at_ms) {
                *count += 1;
                sum.stats.add(&sample.stats);
                last = Some(&sample.metrics);
            }
            if let Some(metrics) = last {
                sum.metrics.add(metrics);
            }
        }
    }
    sums.into_values().collect()
}

/// Whether some node has a sample in the second-to-last window but not yet in the last.
fn is_newest_unfinished(nodes: &[Vec<Sample>], sums: &BTreeMap<u64, (usize, Sample)>) -> bool {
    let before = sums.keys().rev().nth(1);
    let mut newest = nodes.iter().filter_map(|samples| samples.last());
    newest.any(|sample| Some(&sample.at_ms) == before)
}

/// A ring buffer of samples at a fixed interval, in order of time. Drops the oldest sample when full.
#[derive(Debug)]
struct Ring {
    every_ms: u64,
    samples_max: usize,
    samples: VecDeque<Sample>,
}

impl Ring {
    fn new(every_ms: u64, reach_ms: u64) -> Self {
        let samples_max = usize::try_from(reach_ms / every_ms).unwrap_or(usize::MAX);
        Self {
            every_ms,
            samples_max,
            samples: VecDeque::new(),
        }
    }

    fn record(&mut self, mut sample: Sample) {
        sample.at_ms = begin_of_window(sample.at_ms, self.every_ms);
        // If the clock was set back, drop the samples that now lie in the future, to keep the ring in order.
        while self.samples.back().is_some_and(|s| s.at_ms >= sample.at_ms) {
            self.samples.pop_back();
        }
        if self.samples.len() == self.samples_max {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }
}

#[cfg(test)]
mod tests;
