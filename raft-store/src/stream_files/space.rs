//! How much of the disk the files of streams may take.
//!
//! With R as the reserve, at which a node stops, and S as the size of a snapshot:
//!
//! | free space below | effect |
//! | --- | --- |
//! | 4 R + S | the node refuses messages for streams. The queues go on, down to 2 R + S |
//! | 3 R + S | the writer stops if the other nodes have space, because they go on filling this node's log |
//! | 1.25 R | the writer always stops, as snapshots do |

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_platform::disk;

use crate::clock::Moment;
use crate::storage::reserve::Reserve;

/// The time that a node's report may take to reach the leader.
const TRANSIT: Duration = Duration::from_millis(400);

/// The leader's word on the disks of a majority.
#[derive(Clone, Copy)]
pub(crate) struct MajoritySpace {
    pub(crate) spare_bytes: i64,
    /// The reports behind it can be this old.
    pub(crate) age: Duration,
}

/// The disk of a data directory. Each value is `u64::MAX` if the file system has no size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Its size.
    pub total_bytes: u64,
    /// Its free space.
    pub free_bytes: u64,
    /// The part of the free space that streams may take.
    pub usable_bytes: u64,
}

pub(crate) struct Space {
    data_dir: PathBuf,
    reserve: Reserve,
    findings: Mutex<Findings>,
    is_writer_stuck: AtomicBool,
    /// A snapshot has long been waiting for gaps, so further messages would only lengthen the log.
    is_log_pinned: AtomicBool,
    /// The writer's finding between two calls of [`Space::judge`]. A message for several streams takes more of the disk
    /// than its proposer counts.
    is_short: AtomicBool,
    /// The bytes that the start has cut off, less those that were written since.
    cut_bytes: AtomicU64,
}

#[derive(Clone, Copy, Default)]
struct Findings {
    snapshot_bytes: u64,
    /// Whether this node is known to be needed for a majority with space.
    is_needed: bool,
    /// Since when only this node lacks space.
    alone_since: Option<Moment>,
    /// Whether the others have had space after that. Disks can fill at the same moment, so an older report proves nothing.
    is_confirmed: bool,
}

impl Space {
    pub(super) fn new(data_dir: &Path, reserve: Reserve) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            reserve,
            findings: Mutex::default(),
            is_writer_stuck: AtomicBool::new(false),
            is_log_pinned: AtomicBool::new(false),
            is_short: AtomicBool::new(false),
            cut_bytes: AtomicU64::new(0),
        }
    }

    /// The part of [`Reserve::spare_bytes`] that streams leave to the queues.
    pub(crate) fn margin_bytes(&self) -> i64 {
        self.reserve_bytes().saturating_mul(2)
    }

    fn reserve_bytes(&self) -> i64 {
        i64::try_from(self.reserve.bytes()).unwrap_or(i64::MAX)
    }

    /// Takes the [spare bytes](Reserve::spare_bytes) of this node, and those of a majority if a recent report has them.
    pub(crate) fn judge(&self, snapshot_bytes: u64, own: i64, majority: Option<MajoritySpace>) {
        let (mut findings, margin, now) =
            (self.findings.lock(), self.margin_bytes(), Moment::now());
        self.is_short.store(own < margin, Ordering::Relaxed);
        let others = majority.filter(|it| own < margin && it.spare_bytes >= margin);
        let since = findings.alone_since.unwrap_or(now);
        *findings = Findings {
            snapshot_bytes,
            is_needed: majority.is_some_and(|it| it.spare_bytes < margin),
            alone_since: others.map(|_| since),
            is_confirmed: others.is_some_and(|it| now.since(since) >= it.age + TRANSIT),
        };
    }

    /// Whether a majority without this node has space for the messages, so that this node can fetch them later.
    pub(super) fn may_leave_gaps(&self) -> bool {
        self.findings.lock().is_confirmed
    }

    /// Measures the disk. Returns how much of the backlog the writer may write.
    pub(super) fn writable_bytes(&self, backlog_bytes: u64) -> u64 {
        let (findings, reserve) = (*self.findings.lock(), self.reserve_bytes());
        let without_snapshot = self.reserve.spare_bytes(0);
        let spare = without_snapshot.saturating_sub_unsigned(findings.snapshot_bytes);
        if spare.saturating_sub_unsigned(backlog_bytes) < self.margin_bytes() {
            self.is_short.store(true, Ordering::Relaxed);
        }
        let [usual, most] = [
            spare.saturating_sub(reserve),
            without_snapshot.saturating_add(reserve / 4 * 3),
        ]
        .map(|bytes| u64::try_from(bytes).unwrap_or(0));
        match findings.is_needed {
            true => most,
            false => usual.max(self.cut_bytes.load(Ordering::Relaxed)).min(most),
        }
    }

    /// Lets the replay of the log use the space again that the start has freed. It runs before any node reports.
    pub(super) fn note_cut(&self, bytes: u64) {
        self.cut_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Only the writer calls this.
    pub(super) fn note_written(&self, bytes: u64) {
        self.note_cut(self.cut_bytes.load(Ordering::Relaxed).saturating_sub(bytes));
    }

    /// Whether this node's own disk or writer calls for refusing messages.
    pub(crate) fn refuses(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
            || self.is_writer_stuck()
            || self.is_log_pinned.load(Ordering::Relaxed)
    }

    /// Whether no snapshot is possible until other nodes have the messages for which this disk has no space.
    pub(crate) fn awaits_others(&self) -> bool {
        let is_blocked = self.is_writer_stuck() || self.is_log_pinned.load(Ordering::Relaxed);
        is_blocked && !self.findings.lock().is_needed
    }

    /// Returns whether the value has changed.
    pub(super) fn set_log_pinned(&self, is_pinned: bool) -> bool {
        self.is_log_pinned.swap(is_pinned, Ordering::Relaxed) != is_pinned
    }

    pub(crate) fn is_writer_stuck(&self) -> bool {
        self.is_writer_stuck.load(Ordering::Relaxed)
    }

    pub(super) fn set_writer_stuck(&self, is_stuck: bool) {
        self.is_writer_stuck.store(is_stuck, Ordering::Relaxed);
    }

    pub(super) fn measure(&self) -> DiskSpace {
        let snapshot_bytes = self.findings.lock().snapshot_bytes;
        let free_bytes = disk::free_bytes(&self.data_dir);
        let kept_bytes = self
            .reserve
            .bytes()
            .saturating_mul(4)
            .saturating_add(snapshot_bytes);
        DiskSpace {
            total_bytes: disk::total_bytes(&self.data_dir),
            free_bytes,
            usable_bytes: match free_bytes {
                u64::MAX => u64::MAX,
                _ => free_bytes.saturating_sub(kept_bytes),
            },
        }
    }
}
