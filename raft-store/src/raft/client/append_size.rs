//! Adapts the size of AppendEntries requests to each peer.
//!
//! openraft counts only entries. A large request keeps the connection busy and delays heartbeats. On a slow link it would always time out, so the
//! peer would never catch up. The size limit is halved when the size of a request adds more than two heartbeats to its
//! round trip, and grows again with faster answers. A slow flush delays requests of every size, so it does not count.

use std::time::Duration;

use crate::config::Timing;
use crate::storage::log::{REPLICATION_BYTES_MAX, entry_bytes};
use crate::types::LogEntry;

/// The lowest size limit. Below it, size is not the cause of a late answer.
const BYTES_MIN: usize = 4 << 10;

/// The bytes that one request to a peer may carry.
#[derive(Debug)]
pub(super) struct AppendSize {
    bytes_max: usize,
    /// The part of a round trip that a smaller request would not save: latency and the peer's flush.
    overhead: Duration,
    /// The time that the size of a request may add to `overhead`.
    transfer_max: Duration,
    /// A slower answer is late whatever the overhead, because twice the size could time out.
    round_trip_max: Duration,
}

impl AppendSize {
    pub(super) fn new(timing: &Timing) -> Self {
        Self {
            bytes_max: REPLICATION_BYTES_MAX,
            overhead: Duration::ZERO,
            transfer_max: timing.heartbeat * 2,
            round_trip_max: timing.answer() / 2,
        }
    }

    /// Truncates `entries` to the size limit, but keeps at least one. Returns the size of the remaining entries.
    pub(super) fn cut(&self, entries: &mut Vec<LogEntry>) -> usize {
        let mut bytes = 0;
        let fitting = entries.iter().take_while(|entry| {
            let with_this = bytes + entry_bytes(entry);
            let fits = bytes == 0 || with_this <= self.bytes_max;
            if fits {
                bytes = with_this;
            }
            fits
        });
        let count = fitting.count();
        entries.truncate(count);
        bytes
    }

    /// Whether a further request may follow those in flight, which have `bytes`. Larger ones fill a flush by themselves,
    /// and would delay the heartbeats on a slow link.
    pub(super) fn has_room_beside(&self, bytes: usize) -> bool {
        bytes < self.bytes_max / 8
    }

    /// Records that a request of size `bytes` got no answer.
    pub(super) fn timed_out(&mut self, bytes: usize) {
        if bytes > BYTES_MIN {
            self.bytes_max = (bytes / 2).clamp(BYTES_MIN, self.bytes_max);
        }
    }

    /// Records the round trip of a request with `count` entries of total size `bytes`.
    pub(super) fn answered(&mut self, count: usize, bytes: usize, took: Duration) {
        // A heartbeat measures neither the bandwidth nor the disk.
        if count == 0 {
            return;
        }
        let is_smallest = count == 1 || bytes <= BYTES_MIN;
        if is_smallest || took < self.overhead {
            self.overhead = took;
        }
        let allowed = (self.overhead + self.transfer_max).min(self.round_trip_max);
        if took > allowed && bytes > BYTES_MIN {
            self.bytes_max = (self.bytes_max / 2).max(BYTES_MIN);
        } else if bytes > self.bytes_max / 2 {
            self.bytes_max = (self.bytes_max + self.bytes_max / 4).min(REPLICATION_BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Command, log_id};

    fn entries(count: u64, bytes: usize) -> Vec<LogEntry> {
        let entry = |index| LogEntry {
            log_id: log_id(1, 1, index),
            payload: EntryPayload::Normal(Command {
                only_in_term: 0,
                entry: vec![0; bytes].into(),
            }),
        };
        (0..count).map(entry).collect()
    }

    #[test]
    fn requests_shrink_until_they_arrive_and_grow_again() {
        let mut append_size = AppendSize::new(&Timing::default());
        let mut sent = entries(100, 10_000);
        let all = append_size.cut(&mut sent);
        assert_eq!(sent.len(), 100);
        append_size.timed_out(all);
        let mut sent = entries(100, 10_000);
        let half = append_size.cut(&mut sent);
        assert!(half <= all / 2 && sent.len() == 50, "{}", sent.len());
        for _ in 0..10 {
            let mut sent = entries(200, 10_000);
            let bytes = append_size.cut(&mut sent);
            append_size.answered(sent.len(), bytes, Duration::ZERO);
        }
        let mut sent = entries(200, 10_000);
        assert!(append_size.cut(&mut sent) > REPLICATION_BYTES_MAX - 20_000);
    }

    #[test]
    fn a_single_entry_is_sent_whatever_its_size() {
        let mut append_size = AppendSize::new(&Timing::default());
        while append_size.bytes_max > BYTES_MIN {
            append_size.timed_out(append_size.bytes_max);
        }
        let mut sent = entries(3, 100_000);
        append_size.cut(&mut sent);
        assert_eq!(sent.len(), 1);
    }

    /// Sends a backlog, with fast heartbeats in between. Returns the sizes of the requests after they have adapted.
    fn adapted_sizes(bytes_per_entry: usize, round_trip: impl Fn(usize) -> Duration) -> Vec<usize> {
        let timing = Timing::default();
        let mut append_size = AppendSize::new(&timing);
        let backlog = entries((2 << 20) / bytes_per_entry as u64, bytes_per_entry);
        let mut sizes = Vec::new();
        for _ in 0..80 {
            let mut sent = backlog.clone();
            let bytes = append_size.cut(&mut sent);
            match round_trip(bytes) {
                took if took > timing.answer() => append_size.timed_out(bytes),
                took => append_size.answered(sent.len(), bytes, took),
            }
            append_size.answered(0, 0, Duration::ZERO);
            sizes.push(bytes);
        }
        sizes.split_off(50)
    }

    #[test]
    fn late_small_requests_do_not_shrink_the_limit() {
        let mut append_size = AppendSize::new(&Timing::default());
        for (count, bytes) in [(0, 0), (1, 100), (10, BYTES_MIN)] {
            append_size.answered(count, bytes, Duration::from_secs(1));
            append_size.timed_out(bytes);
            assert_eq!(append_size.bytes_max, REPLICATION_BYTES_MAX);
        }
    }

    #[test]
    fn a_slow_disk_gets_full_requests() {
        for bytes_per_entry in [1_000, 50_000] {
            let sizes = adapted_sizes(bytes_per_entry, |_| Duration::from_millis(300));
            assert!(sizes.iter().all(|bytes| *bytes > 900_000), "{sizes:?}");
        }
    }

    #[test]
    fn a_slow_link_gets_small_requests() {
        let at_200_kb_per_second = |bytes| Duration::from_micros(5 * bytes as u64);
        for bytes_per_entry in [1_000, 50_000] {
            let sizes = adapted_sizes(bytes_per_entry, at_200_kb_per_second);
            assert!(sizes.iter().all(|bytes| *bytes < 110_000), "{sizes:?}");
        }
    }
}
