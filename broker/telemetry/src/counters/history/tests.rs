use super::*;
use crate::counters::{Metric, Stat};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

fn stats(connections: u64) -> Stats {
    let mut stats = Stats::default();
    stats.set(Stat::Connections, connections);
    stats
}

fn published(messages: u64) -> Metrics {
    let mut metrics = Metrics::default();
    metrics[Metric::MessagesPublish] = messages;
    metrics
}

fn sample(at_ms: u64, connections: u64, messages: u64) -> Sample {
    Sample {
        at_ms,
        stats: stats(connections),
        metrics: published(messages),
    }
}

/// A sample every 10 s; the n-th has n connections and n messages.
fn sampled_for(duration_ms: u64) -> History {
    let mut history = History::default();
    for n in 0..duration_ms / FINE_MS {
        history.record(sample(n * FINE_MS, n, n));
    }
    history
}

fn times(samples: &[Sample]) -> Vec<u64> {
    samples.iter().map(|sample| sample.at_ms).collect()
}

#[test]
fn times_are_rounded_down_to_their_window_and_its_last_sample_stays() {
    let mut history = History::default();
    for (now_ms, connections) in [(10_001, 1), (19_999, 2), (20_000, 3)] {
        history.record(sample(now_ms, connections, 0));
    }
    let read = history.read(0, FINE_MS, 10);
    assert_eq!(times(&read), [10_000, 20_000]);
    assert_eq!(read[0].stats.count[Stat::Connections as usize], 2);
}

#[test]
fn samples_are_bounded_however_long_the_node_runs() {
    let history = sampled_for(9 * DAY_MS);
    assert_eq!(history.fine.samples.len(), 720);
    assert_eq!(history.coarse.samples.len(), 2_016);
}

#[test]
fn recent_hours_keep_every_sample_and_older_days_one_per_five_minutes() {
    let history = sampled_for(DAY_MS);
    let read = history.read(0, FINE_MS, usize::MAX);
    let times = times(&read);
    assert!(times.windows(2).all(|pair| pair[0] < pair[1]));
    let fine = times.iter().filter(|at| **at >= DAY_MS - FINE_REACH_MS);
    assert_eq!(fine.count(), 720);
    let (coarse, _) = times.split_at(times.len() - 720);
    assert!(coarse.windows(2).all(|pair| pair[1] - pair[0] == COARSE_MS));
    assert_eq!(coarse.len(), 22 * 12);
}

#[test]
fn a_read_returns_the_newest_samples_in_the_span() {
    let history = sampled_for(10 * MINUTE_MS);
    let read = history.read(9 * MINUTE_MS, FINE_MS, usize::MAX);
    assert_eq!(times(&read)[0], 9 * MINUTE_MS);
    assert_eq!(read.len(), 6);
    let newest = history.read(0, FINE_MS, 2);
    assert_eq!(times(&newest), [580_000, 590_000]);
    assert!(history.read(0, FINE_MS, 0).is_empty());
    assert!(History::default().read(0, FINE_MS, 5).is_empty());
}

#[test]
fn a_longer_window_shows_its_last_sample_with_the_highest_value_in_it() {
    let mut history = History::default();
    for (n, connections) in [3, 9, 4, 1].into_iter().enumerate() {
        let n = n as u64;
        history.record(sample(n * FINE_MS, connections, n));
    }
    let read = history.read(0, MINUTE_MS, 10);
    assert_eq!(times(&read), [0]);
    assert_eq!(read[0].stats.count[Stat::Connections as usize], 1);
    assert_eq!(read[0].stats.max[Stat::Connections as usize], 9);
    assert_eq!(read[0].metrics[Metric::MessagesPublish], 3);
}

#[test]
fn a_clock_that_is_put_back_leaves_samples_in_order() {
    let mut history = History::default();
    for now_ms in [100_000, 110_000, 120_000, 105_000, 115_000] {
        history.record(sample(now_ms, 1, 1));
    }
    let read = history.read(0, FINE_MS, 10);
    assert_eq!(times(&read), [100_000, 110_000]);
}

#[test]
fn a_window_is_never_shorter_than_the_sampling_interval() {
    assert_eq!(window_ms(5 * MINUTE_MS, None), FINE_MS);
    assert_eq!(window_ms(5 * MINUTE_MS, Some(1_000)), FINE_MS);
    assert_eq!(window_ms(5 * MINUTE_MS, Some(MINUTE_MS)), MINUTE_MS);
    assert_eq!(window_ms(FINE_REACH_MS + 1, None), COARSE_MS);
    assert_eq!(window_ms(DAY_MS, Some(3_600_000)), 3_600_000);
}

/// A restart records the saved samples again.
#[test]
fn a_history_that_is_recorded_again_is_the_same() {
    let history = sampled_for(DAY_MS);
    let read = history.read(0, FINE_MS, usize::MAX);
    let mut again = History::default();
    read.iter().for_each(|sample| again.record(sample.clone()));
    assert_eq!(again.read(0, FINE_MS, usize::MAX), read);
    assert_eq!(
        again.read(0, COARSE_MS, usize::MAX),
        history.read(0, COARSE_MS, usize::MAX)
    );
}

/// For each window: its start, and the numbers of nodes, connections and messages.
fn merged(nodes: impl IntoIterator<Item = Vec<Sample>>) -> Vec<(u64, usize, u64, u64)> {
    let row = |(nodes, sum): (usize, Sample)| {
        let connections = sum.stats.count[Stat::Connections as usize];
        (
            sum.at_ms,
            nodes,
            connections,
            sum.metrics[Metric::MessagesPublish],
        )
    };
    merge(nodes).into_iter().map(row).collect()
}

#[test]
fn the_samples_of_several_nodes_are_added_window_by_window() {
    let sums = merged([
        vec![sample(10, 1, 1), sample(20, 2, 2)],
        vec![sample(20, 5, 5)],
        vec![],
    ]);
    assert_eq!(sums, [(10, 1, 1, 1), (20, 2, 7, 7)]);
}

/// While a node is down its clients use the other node, but its published messages still count.
#[test]
fn a_node_that_was_down_makes_no_false_rise() {
    let stays = vec![sample(10, 5, 100), sample(20, 9, 110), sample(30, 5, 120)];
    let restarts = vec![sample(10, 4, 1_000), sample(30, 4, 3)];
    let sums = merged([stays.clone(), restarts]);
    assert_eq!(
        sums,
        [(10, 2, 9, 1_100), (20, 1, 9, 1_110), (30, 2, 9, 123)]
    );
    let pauses = vec![sample(10, 4, 1_000), sample(30, 4, 1_001)];
    let messages = merged([stays, pauses]).into_iter().map(|sum| sum.3);
    assert_eq!(messages.collect::<Vec<_>>(), [1_100, 1_110, 1_121]);
}

#[test]
fn a_window_that_a_node_has_not_sampled_yet_is_left_out() {
    let first = vec![sample(10, 1, 1), sample(20, 1, 1)];
    let late = vec![sample(10, 1, 1)];
    assert_eq!(merged([first, late]), [(10, 2, 2, 2)]);
}
