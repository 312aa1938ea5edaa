//! Takes the samples of `/stats/history` and `/metrics/history`, at startup and at the start of every window. The
//! samples are also stored in the data directory, so charts survive a restart. So are the timeline of `/cluster/history`,
//! and the history of clients.

mod client_files;
mod clients;
mod file;
mod timeline;

pub(super) use clients::ClientHistory;

use super::local::LocalNode;
use file::HistoryFile;
use raftmq_telemetry::clock::wall_clock_ms;
use raftmq_telemetry::counters::{FINE_MS, Sample};
use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Maximum time to wait for the wall clock to pass the restored samples.
const CLOCK_PATIENCE: Duration = Duration::from_secs(300);
/// The most by which a timer and the cluster's clock drift apart within a window.
const EARLY_MS_MAX: u64 = 500;

/// Runs until the node has ended.
pub(super) async fn keep(node: Arc<LocalNode>, ended: watch::Receiver<bool>) {
    let now_ms = wall_clock_ms();
    let record = Record::open(&node).await;
    // The process had ended when its next sample was due.
    let sampled_ms = record.restored_until_ms;
    let missed_ms = sampled_ms + until_next_window_ms(sampled_ms, sampled_ms);
    let down_ms = (sampled_ms > 0).then_some(missed_ms.min(now_ms)..now_ms);
    let keeping = timeline::keep(&node, down_ms, ended.clone());
    tokio::join!(
        keeping,
        node.client_history.keep(),
        sample(node.clone(), record, ended)
    );
}

async fn sample(node: Arc<LocalNode>, mut record: Record, mut ended: watch::Receiver<bool>) {
    let started = Instant::now();
    while !*ended.borrow_and_update() {
        let began_ms = wall_clock_ms();
        // The clock can be behind until it is synchronised. A sample taken then would delete all newer samples.
        if began_ms >= record.restored_until_ms || started.elapsed() > CLOCK_PATIENCE {
            let sample = node.take_sample().await;
            record.keep(&node, sample).await;
        }
        let wait = Duration::from_millis(until_next_window_ms(began_ms, wall_clock_ms()));
        let _ = tokio::time::timeout(wait, ended.changed()).await;
        tokio::time::sleep(rest_of_window(began_ms, wall_clock_ms())).await;
    }
}

/// The time until the window after that of the last sample. The timer can wake just before a window by the cluster's
/// clock, and that window has then begun when the sample is stored.
fn until_next_window_ms(sampled_ms: u64, now_ms: u64) -> u64 {
    let next_ms = sampled_ms - sampled_ms % FINE_MS + FINE_MS;
    next_ms.saturating_sub(now_ms).min(FINE_MS)
}

/// The time that a timer has woken too early. A sample at the end of a window would replace that from its start, and the
/// chart would show the traffic of two windows in one. A longer time means that the clock was set back.
fn rest_of_window(sampled_ms: u64, now_ms: u64) -> Duration {
    match until_next_window_ms(sampled_ms, now_ms) {
        early_ms @ 1..=EARLY_MS_MAX => Duration::from_millis(early_ms + 1),
        _ => Duration::ZERO,
    }
}

/// The state of the history file.
struct Record {
    data_dir: PathBuf,
    /// The time of the last restored sample, in Unix milliseconds.
    restored_until_ms: u64,
    /// `None` if the file has to be rewritten.
    file: Option<HistoryFile>,
    /// A failure is logged once, until the file can be written again.
    has_failed: bool,
}

impl Record {
    /// Restores the samples from before the restart.
    async fn open(node: &LocalNode) -> Record {
        let data_dir = node.data_dir.clone();
        let dir = data_dir.clone();
        let samples = tokio::task::spawn_blocking(move || file::read(&dir)).await;
        let samples = samples.unwrap_or_default();
        let restored_until_ms = samples.iter().map(|sample| sample.at_ms).max().unwrap_or(0);
        node.restore_history(samples);
        Record {
            data_dir,
            restored_until_ms,
            file: None,
            has_failed: false,
        }
    }

    /// Stores the latest sample. A write error loses history, but does not stop the service.
    async fn keep(&mut self, node: &LocalNode, sample: Sample) {
        let (data_dir, file) = (self.data_dir.clone(), self.file.take());
        let all = match &file {
            Some(file) if !file.is_full() => Vec::new(),
            _ => node.history_samples(),
        };
        let written = tokio::task::spawn_blocking(move || match file {
            Some(mut file) if !file.is_full() => file.append(sample).map(|()| file),
            _ => HistoryFile::write(&data_dir, all),
        });
        match written
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
        {
            Ok(file) => (self.file, self.has_failed) = (Some(file), false),
            Err(error) if !self.has_failed => {
                self.has_failed = true;
                let file = file::path(&self.data_dir);
                tracing::warn!(
                    file = %file.display(),
                    %error,
                    "cannot write the history of the counters; charts will have a gap after a restart"
                );
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_that_is_early_takes_no_second_sample_in_a_window() {
        let rest_ms = |now_ms| rest_of_window(20_000, now_ms).as_millis();
        let next_ms = 20_000 + FINE_MS;
        assert_eq!([next_ms - 2, next_ms, 5_000].map(rest_ms), [3, 0, 0]);
    }

    #[test]
    fn a_sample_is_taken_at_the_start_of_every_window() {
        assert_eq!(until_next_window_ms(20_000, 20_000), FINE_MS);
        assert_eq!(until_next_window_ms(20_000, 20_001), FINE_MS - 1);
        assert_eq!(until_next_window_ms(20_000, 29_999), 1);
        assert_eq!(until_next_window_ms(29_999, 30_004), 0, "an early sample");
        assert_eq!(until_next_window_ms(90_000, 0), FINE_MS, "a clock set back");
    }
}
