//! Gives the spills their part of the disks, and takes it back when the disks are nearly full. The leader does this.

use crate::{node::engine::Engine, streams::limits::droppable_bytes};
use raftmq_store::{
    Disk,
    queues::{
        DropPolicy, OwnSpill, OwnSpillRecord, Queues, Record, Records, SpillLimits, SpillRecord,
    },
};
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

/// `auto` leaves this part of a disk free, with the space that the streams and logs need.
const AUTO_FREE_PARTS: u64 = 10;
/// Nodes that share a disk each take this part of the rest, so that a replaced node and a backup fit.
const SHARED_PARTS: u64 = 4;
/// A fixed limit leaves this part of a disk free, beside the space that the streams need.
const FREE_PARTS: u64 = 50;
/// The free space changes all the time. A limit that differs by less than this part needs no record.
const CHANGE_PARTS: u64 = 64;
/// The time in which the nodes remove the files of one step, and report their free space again.
pub(super) const EVICTION_PAUSE: Duration = Duration::from_secs(2);
/// One step drops no further segment beyond this, so that an outdated report costs few messages.
const EVICTED_BYTES_MAX: u64 = 512 << 20;

static EVICTED: LogLimit = LogLimit::new(1);

/// The inputs of [`follow_disks`].
pub(crate) struct Offer<'a> {
    /// `mqtt.max_queued_disk`; `None` stands for `auto`.
    pub setting: Option<u64>,
    pub disks: &'a [Disk],
    /// The part of the space that connectors use for their unsent messages.
    pub borrowed_bytes: u64,
    /// The memory of all queues. With a disk below half of it, they would hold less than in memory alone.
    pub room_bytes: u64,
    /// See [`SpillLimits::memory_bytes`].
    pub memory_bytes: u64,
    /// Whether all members know the spills that share their files.
    pub may_share_files: bool,
    /// Whether a backup is being imported. It lies on a shared disk already, and may need the space that `auto` keeps for it.
    pub is_importing: bool,
}

impl Offer<'_> {
    /// The size of the spills and of the borrowed space that every disk can take. `None`: the disks are not known yet.
    fn bytes(&self, spilled_bytes: u64) -> Option<u64> {
        let used_bytes = spilled_bytes + self.borrowed_bytes;
        let of_disk = |disk: &Disk| {
            let total_bytes = disk.total_bytes.unwrap_or(0);
            let kept_bytes = match self.setting {
                None => (total_bytes / AUTO_FREE_PARTS).saturating_sub(disk.reserved_bytes),
                Some(_) => total_bytes / FREE_PARTS,
            };
            let all_bytes = (disk.nodes * used_bytes).saturating_add_signed(disk.usable_bytes);
            let available = all_bytes.saturating_sub(kept_bytes);
            match self.setting {
                Some(bytes) => bytes.min(available / disk.nodes),
                None if disk.nodes > 1 && !self.is_importing => {
                    available / SHARED_PARTS.max(disk.nodes + 1)
                }
                None => available / disk.nodes,
            }
        };
        self.disks.iter().map(of_disk).min()
    }

    /// The space that connectors may borrow: half of it, as far as the spills then stay below their mark.
    pub fn bytes_for_connectors(&self, spilled_bytes: u64) -> Option<u64> {
        let bytes = self.bytes(spilled_bytes)?;
        Some((bytes / 2).min(bytes.saturating_sub(spilled_bytes / 9 * 10)))
    }

    /// Whether the spills near a limit that more free space would raise.
    pub fn wants_space(&self, spilled_bytes: u64) -> bool {
        self.bytes(spilled_bytes).is_some_and(|bytes| {
            let is_near = spilled_bytes > bytes.saturating_sub(self.borrowed_bytes) / 4 * 3;
            is_near && self.setting.is_none_or(|setting| bytes < setting)
        })
    }

    fn limits(&self, present: SpillLimits, used_bytes: u64) -> Option<SpillLimits> {
        let offered = self.bytes(used_bytes)?.saturating_sub(self.borrowed_bytes);
        // A lower limit stops the spills where they are. With `oldest` it would otherwise drop them, segment by segment.
        let kept = (used_bytes + present.segment_bytes()) / 9 * 10 + 10;
        Some(SpillLimits {
            // Without its spill, a queue could have taken this much more memory, and as much disk for the snapshot.
            disk_bytes: (offered.max(self.room_bytes / 2)).max(kept.min(present.disk_bytes)),
            may_begin: offered >= self.room_bytes / 2,
            memory_bytes: self.memory_bytes,
        })
    }
}

/// Appends new limits if the disks or the settings have changed.
pub(crate) fn follow_disks(queues: &Queues, offer: &Offer<'_>, records: &mut Records) {
    let present = queues.spill_limits().or(queues.own_spill_limits());
    let present = present.unwrap_or_default();
    let shares_files = offer.may_share_files || queues.spill_limits().is_some();
    let limits = offer.limits(present, queues.spilled_file_bytes());
    let differs = |limits: &SpillLimits| {
        let has_moved = limits.disk_bytes.abs_diff(present.disk_bytes)
            > present.disk_bytes / CHANGE_PARTS
            || limits.memory_bytes != present.memory_bytes;
        let is_in_use = limits.may_begin || queues.has_spills();
        limits.may_begin != present.may_begin
            || (is_in_use && has_moved)
            || (shares_files && queues.spill_limits().is_none())
    };
    if let Some(limits) = limits.filter(differs) {
        records.push(&if shares_files {
            Record::Spill(SpillRecord::Limits(limits))
        } else {
            Record::OwnSpill(OwnSpillRecord::Limits(limits))
        });
    }
}

/// The own spills that give way, each with the bytes of all its segments but the newest. A queue that refuses keeps its own.
fn evictable(queues: &Queues) -> impl Iterator<Item = (&OwnSpill, u64)> {
    queues.own_spills().iter().filter_map(|spill| {
        let policy = queues.queue(spill.session())?.limits().policy;
        let bytes = spill.file_bytes() - spill.segments().back()?.bytes;
        (policy != DropPolicy::Refuse).then_some((spill, bytes))
    })
}

pub(super) fn evictable_own_bytes(queues: &Queues) -> u64 {
    evictable(queues).map(|(_, bytes)| bytes).sum()
}

/// The space that the spills of both kinds can free for streams and logs. `swept_bytes` is the finding of the sweep.
pub(crate) fn evictable_bytes(queues: &Queues, swept_bytes: Option<u64>) -> u64 {
    let own_bytes: u64 = queues.own_spills().iter().map(OwnSpill::file_bytes).sum();
    let shared_bytes = queues.spilled_file_bytes() - own_bytes;
    evictable_own_bytes(queues) + shared_bytes.min(swept_bytes.unwrap_or(u64::MAX))
}

/// The bytes that a majority of the disks lacks.
#[derive(Clone, Copy)]
pub(crate) struct Shortage {
    /// To keep the streams well away from their limit.
    pub of_spills: u64,
    /// To keep them from dropping messages. It is less.
    pub of_streams: u64,
    /// To compact the logs, which may end the shortage. It is the least.
    pub of_snapshots: u64,
    /// The bytes that the streams could drop.
    pub droppable_bytes: u64,
}

impl Shortage {
    /// `None`: the disks have enough space, or would have without the unsent messages of connectors.
    pub fn of(engine: &Engine, queues: &Queues) -> Option<Shortage> {
        let log = engine.store.queues();
        let unsent_bytes = engine.queue_duties.unsent_bytes.load(Ordering::Relaxed);
        let of_spills = log.spill_shortfall_bytes().saturating_sub(unsent_bytes);
        (of_spills > 0).then(|| Shortage {
            of_spills,
            of_streams: log.stream_shortfall_bytes().saturating_sub(unsent_bytes),
            of_snapshots: log.snapshot_shortfall_bytes(),
            droppable_bytes: droppable_bytes(queues),
        })
    }

    /// The bytes that the spills give up in one step. If even with the streams they cannot end the shortage, something
    /// else has filled the disks, and the spills stay.
    pub fn bytes_to_evict(self, evictable_bytes: u64) -> Option<u64> {
        let freeable = 1..=evictable_bytes + self.droppable_bytes;
        let mut missing = [self.of_spills, self.of_streams].into_iter();
        let missing_bytes = missing.find(|bytes| freeable.contains(bytes))?;
        let step_bytes = match self.of_snapshots {
            0 => missing_bytes,
            bytes => missing_bytes.min(bytes),
        };
        Some(step_bytes.min(EVICTED_BYTES_MAX))
    }
}

pub(super) fn warn_of_eviction() {
    if EVICTED.admit(Instant::now()).is_some() {
        tracing::warn!(
            "disk space is short, so the largest backlogs drop their oldest messages; free some space"
        );
    }
}

/// Frees the disk space of own spills in steps.
#[derive(Default)]
pub(crate) struct Eviction {
    last_step_at: Option<Instant>,
}

impl Eviction {
    /// Drops the oldest segments of the largest spills.
    pub fn step(
        &mut self,
        queues: &Queues,
        shortage: Shortage,
        now: Instant,
        records: &mut Records,
    ) {
        let has_paused = self
            .last_step_at
            .is_none_or(|at| now - at >= EVICTION_PAUSE);
        let missing_bytes = shortage.bytes_to_evict(evictable_bytes(queues, None));
        let Some(missing_bytes) = missing_bytes.filter(|_| has_paused) else {
            return;
        };
        let mut all = Vec::from_iter(evictable(queues).map(|(spill, bytes)| (spill, bytes, 0)));
        let mut freed_bytes = 0;
        while freed_bytes < missing_bytes
            && let Some((spill, left @ 1.., dropped)) =
                all.iter_mut().max_by_key(|(_, left, _)| *left)
        {
            let bytes = spill.segments()[*dropped].bytes;
            (*left, *dropped, freed_bytes) = (*left - bytes, *dropped + 1, freed_bytes + bytes);
        }
        for (spill, _, dropped) in all.into_iter().filter(|(.., dropped)| *dropped > 0) {
            self.last_step_at = Some(now);
            records.push(&Record::OwnSpill(OwnSpillRecord::Evicted {
                spill: spill.id(),
                before: spill.segments()[dropped].first,
            }));
        }
        if freed_bytes > 0 {
            warn_of_eviction();
        }
    }
}

#[cfg(test)]
mod tests;
