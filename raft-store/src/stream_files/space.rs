//! How much of the disk the files of streams may take.
//!
//! With R as the reserve, at which a node stops, and S as the size of a snapshot:
//!
//! | free space below | effect |
//! | --- | --- |
//! | 4 R + S | the node refuses messages for streams. The queues go on, down to 2 R + S |
//! | 3 R + S | the writer stops if the other nodes have space, because they go on filling this node's log |
//! | 1.5 R | the writer always stops |

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_platform::disk;

use crate::clock::Moment;
use crate::storage::reserve::Reserve;

/// The reports of other nodes can be old. After this time of lacking space alone, a node believes them.
const CONFIRMATION: Duration = Duration::from_millis(400);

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
}

#[derive(Clone, Copy, Default)]
struct Findings {
    snapshot_bytes: u64,
    /// Whether this node is known to be needed for a majority with space.
    is_needed: bool,
    /// Since when only this node lacks space.
    alone_since: Option<Moment>,
}

impl Space {
    pub(super) fn new(data_dir: &Path, reserve: Reserve) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            reserve,
            findings: Mutex::default(),
            is_writer_stuck: AtomicBool::new(false),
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
    pub(crate) fn judge(&self, snapshot_bytes: u64, own: i64, majority: Option<i64>) {
        let (mut findings, margin) = (self.findings.lock(), self.margin_bytes());
        let is_alone = own < margin && majority.is_some_and(|spare| spare >= margin);
        *findings = Findings {
            snapshot_bytes,
            is_needed: majority.is_some_and(|spare| spare < margin),
            alone_since: is_alone.then(|| findings.alone_since.unwrap_or_else(Moment::now)),
        };
    }

    /// Whether a majority without this node stores the messages, so that this node can fetch them later.
    pub(super) fn may_leave_gaps(&self) -> bool {
        let since = self.findings.lock().alone_since;
        since.is_some_and(|since| Moment::now().since(since) >= CONFIRMATION)
    }

    /// The bytes that the writer may write now.
    pub(super) fn writable_bytes(&self) -> u64 {
        let (findings, reserve) = (*self.findings.lock(), self.reserve_bytes());
        let writable = match findings.is_needed {
            true => self.reserve.spare_bytes(0).saturating_add(reserve / 2),
            false => self
                .reserve
                .spare_bytes(findings.snapshot_bytes)
                .saturating_sub(reserve),
        };
        writable.try_into().unwrap_or(0)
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
