//! A reserve of free disk space. sled does not recover well from a write to a full disk, so the node stops earlier,
//! with all acknowledged data intact.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use raftmq_platform::disk::free_bytes;

/// A disk with this much space beyond the reserve is not measured again for `AMPLE_TIME`, in which no writer can fill it.
const AMPLE_BYTES: u64 = 1 << 30;
const AMPLE_TIME: Duration = Duration::from_millis(10);
/// Each further `AMPLE_BYTES` add that time again, up to this many in all.
const AMPLE_TIMES_MAX: u64 = 20;

/// The disk of one data directory, and how much of it has to stay free.
#[derive(Clone, Debug)]
pub(crate) struct Reserve {
    data_dir: PathBuf,
    bytes: u64,
    ample_until: Option<Instant>,
}

impl Reserve {
    pub(crate) fn new(data_dir: &Path, bytes: u64) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            bytes,
            ample_until: None,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// `None`: the file system has no size.
    pub(crate) fn total_bytes(&self) -> Option<u64> {
        Some(raftmq_platform::disk::total_bytes(&self.data_dir)).filter(|bytes| *bytes != u64::MAX)
    }

    /// See [`raftmq_platform::disk::identity`].
    pub(crate) fn disk_id(&self) -> Option<u64> {
        raftmq_platform::disk::identity(&self.data_dir)
    }

    fn free_bytes(&self) -> u64 {
        free_bytes(&self.data_dir)
    }

    /// The space for new messages; negative if some is missing. They must leave space for a snapshot, without which the
    /// log only grows, and a second reserve for the records that empty the queues.
    pub(crate) fn spare_bytes(&self, snapshot_bytes: u64) -> i64 {
        let free = i64::try_from(self.free_bytes()).unwrap_or(i64::MAX);
        free.saturating_sub_unsigned(self.bytes.saturating_mul(2).saturating_add(snapshot_bytes))
    }

    /// Whether the snapshots fit that were counted in `spare_bytes`. They may use most of the second reserve.
    pub(crate) fn allows_snapshots(&self, spare_bytes: i64) -> bool {
        spare_bytes.saturating_add_unsigned(self.bytes / 4 * 3) >= 0
    }

    /// Whether the log may grow by `entry_bytes`. It stays above the reserve, so the node keeps running.
    ///
    /// A node that cannot compact yet passes the size of its snapshot. If that fits now, it must still fit afterwards,
    /// or the node could never recover.
    pub(crate) fn admits(&self, entry_bytes: u64, snapshot_bytes: Option<u64>) -> bool {
        self.admits_with(self.spare_bytes(0), entry_bytes, snapshot_bytes)
    }

    fn admits_with(&self, spare_bytes: i64, entry_bytes: u64, snapshot_bytes: Option<u64>) -> bool {
        let left_bytes = spare_bytes.saturating_sub_unsigned(entry_bytes);
        let fits = |bytes: &u64| self.allows_snapshots(spare_bytes.saturating_sub_unsigned(*bytes));
        match snapshot_bytes.filter(fits) {
            Some(bytes) => left_bytes.saturating_sub_unsigned(bytes) >= 0,
            // An eighth of the second reserve is left to the table, and to the entries that are being written.
            None => left_bytes.saturating_add_unsigned(self.bytes / 8 * 7) >= 0,
        }
    }

    /// Fails with a message for the operator if less than the reserve is free. Succeeds if the free space is unknown:
    /// the write itself will then report a full disk.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.check_free(self.free_bytes())
    }

    /// Like [`Reserve::check`], for a caller that checks before each flush.
    pub(crate) fn check_cached(&mut self, now: Instant) -> Result<(), String> {
        self.check_with(now, Self::free_bytes)
    }

    fn check_with(&mut self, now: Instant, measure: impl Fn(&Self) -> u64) -> Result<(), String> {
        if self.ample_until.is_some_and(|end| now < end) {
            return Ok(());
        }
        let free = measure(self);
        let times = (free.saturating_sub(self.bytes) / AMPLE_BYTES).min(AMPLE_TIMES_MAX);
        self.ample_until = Some(now + AMPLE_TIME * times as u32);
        self.check_free(free)
    }

    fn check_free(&self, free: u64) -> Result<(), String> {
        if free >= self.bytes {
            return Ok(());
        }
        Err(format!(
            "the disk of {} is full: {free} bytes are free, {} are kept in reserve",
            self.data_dir.display(),
            self.bytes
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_full_when_less_than_the_reserve_is_free() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        assert_eq!(Reserve::new(dir.path(), 0).check(), Ok(()));
        let full = Reserve::new(dir.path(), u64::MAX).check();
        assert!(full.is_err_and(|reason| reason.contains("is full")));
    }

    #[test]
    fn the_log_stays_above_the_reserve_and_leaves_the_space_of_an_awaited_snapshot() {
        let reserve = Reserve::new(Path::new("data"), 16);
        let admits = |free: i64, entry, snapshot| reserve.admits_with(free - 32, entry, snapshot);
        assert!(admits(19, 1, None) && !admits(19, 2, None));
        assert!(admits(50, 8, Some(10)) && !admits(50, 9, Some(10)));
        assert!(!admits(30, 1, Some(10)), "the snapshot still fits");
        assert!(admits(29, 1, Some(10)), "later entries may free space");
    }

    #[test]
    fn only_ample_space_spares_the_next_measurements() {
        let (mut reserve, now) = (Reserve::new(Path::new("data"), 100), Instant::now());
        let mut passes = |after, free| reserve.check_with(now + after, |_| free).is_ok();
        assert!(passes(Duration::ZERO, 99 + AMPLE_BYTES) && !passes(Duration::ZERO, 99));
        assert!(passes(Duration::ZERO, 100 + AMPLE_BYTES) && passes(AMPLE_TIME / 2, 99));
        assert!(!passes(AMPLE_TIME, 99));
        assert!(passes(AMPLE_TIME, 100 + 3 * AMPLE_BYTES) && passes(AMPLE_TIME * 3, 99));
        assert!(!passes(AMPLE_TIME * 4, 99));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_system_without_a_size_is_never_full() {
        assert_eq!(Reserve::new(Path::new("/proc"), 1 << 20).check(), Ok(()));
    }
}
