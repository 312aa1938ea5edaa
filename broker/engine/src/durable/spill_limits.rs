//! Gives the spills their part of the disks, and takes it back when the disks are nearly full. The leader does this.

use raftmq_store::{
    Disk,
    queues::{DropPolicy, Queues, Record, Records, Spill, SpillLimits, SpillRecord},
};
use raftmq_telemetry::log_limit::LogLimit;
use std::time::{Duration, Instant};

/// `auto` takes this part of a disk, because compose puts three nodes on one, and leaves as much of it free.
const AUTO_PARTS: u64 = 5;
/// A fixed limit leaves this part of a disk free, beside the space that the streams need.
const FREE_PARTS: u64 = 50;
/// The free space changes all the time. A limit that differs by less than this part needs no record.
const CHANGE_PARTS: u64 = 64;
/// The time in which the nodes remove the files of one step, and report their free space again.
const EVICTION_PAUSE: Duration = Duration::from_secs(2);
/// One step drops no further segment beyond this, so that an outdated report costs few messages.
const EVICTED_BYTES_MAX: u64 = 512 << 20;

static EVICTED: LogLimit = LogLimit::new(1);

/// The inputs of [`follow_disks`].
pub(crate) struct Offer<'a> {
    /// `mqtt.max_queued_disk`; `None` stands for `auto`.
    pub setting: Option<u64>,
    pub disks: &'a [Disk],
    /// The memory of all queues. A smaller part of the disk would not be worth a spill.
    pub room_bytes: u64,
    /// See [`SpillLimits::memory_bytes`].
    pub memory_bytes: u64,
}

impl Offer<'_> {
    /// The size of the spills that every disk can take. `None`: the disks are not known yet.
    fn bytes(&self, used_bytes: u64) -> Option<u64> {
        let of_disk = |disk: &Disk| {
            let part = |parts| disk.total_bytes.map(|total| total / parts);
            let (most, kept) = match self.setting {
                None => (part(AUTO_PARTS).unwrap_or(u64::MAX), part(AUTO_PARTS)),
                Some(bytes) => (bytes, part(FREE_PARTS)),
            };
            let available = used_bytes.saturating_add_signed(disk.usable_bytes);
            available.saturating_sub(kept.unwrap_or(0)).min(most)
        };
        self.disks.iter().map(of_disk).min()
    }

    fn limits(&self, present: SpillLimits, used_bytes: u64) -> Option<SpillLimits> {
        let offered = self.bytes(used_bytes)?;
        // A lower limit stops the spills where they are. With `oldest` it would otherwise drop them, segment by segment.
        let kept = (used_bytes + present.segment_bytes()) / 9 * 10 + 10;
        Some(SpillLimits {
            // Without its spill, a queue could have taken this much more memory, and as much disk for the snapshot.
            disk_bytes: (offered.max(self.room_bytes / 2)).max(kept.min(present.disk_bytes)),
            may_begin: offered >= self.room_bytes,
            memory_bytes: self.memory_bytes,
        })
    }
}

/// Appends new limits if the disks or the settings have changed.
pub(crate) fn follow_disks(queues: &Queues, offer: &Offer<'_>, records: &mut Records) {
    let present = queues.spill_limits().unwrap_or_default();
    let limits = offer.limits(present, queues.spilled_file_bytes());
    let differs = |limits: &SpillLimits| {
        let has_moved = limits.disk_bytes.abs_diff(present.disk_bytes)
            > present.disk_bytes / CHANGE_PARTS
            || limits.memory_bytes != present.memory_bytes;
        let is_in_use = limits.may_begin || !queues.spills().is_empty();
        limits.may_begin != present.may_begin || (is_in_use && has_moved)
    };
    if let Some(limits) = limits.filter(differs) {
        records.push(&Record::Spill(SpillRecord::Limits(limits)));
    }
}

/// The spills that give way, each with the bytes of all its segments but the newest. A queue that refuses keeps its own.
fn evictable(queues: &Queues) -> impl Iterator<Item = (&Spill, u64)> {
    queues.spills().iter().filter_map(|spill| {
        let policy = queues.queue(spill.session())?.limits().policy;
        let bytes = spill.file_bytes() - spill.segments().back()?.bytes;
        (policy != DropPolicy::Refuse).then_some((spill, bytes))
    })
}

/// The space that the spills can free for streams and logs.
pub(crate) fn evictable_bytes(queues: &Queues) -> u64 {
    evictable(queues).map(|(_, bytes)| bytes).sum()
}

/// The bytes that a majority of the disks lacks.
#[derive(Clone, Copy)]
pub(crate) struct Shortage {
    /// To keep the streams well away from their limit.
    pub of_spills: u64,
    /// To keep them from dropping messages. It is less.
    pub of_streams: u64,
    /// The bytes that the streams could drop.
    pub droppable_bytes: u64,
}

/// Frees disk space in steps.
#[derive(Default)]
pub(crate) struct Eviction {
    last_step_at: Option<Instant>,
}

impl Eviction {
    /// Drops the oldest segments of the largest spills. If even with the streams they cannot end a shortage, something
    /// else has filled the disks, and the spills stay.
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
        let freeable = 1..=evictable_bytes(queues) + shortage.droppable_bytes;
        let mut missing = [shortage.of_spills, shortage.of_streams].into_iter();
        let Some(missing_bytes) = missing.find(|bytes| has_paused && freeable.contains(bytes))
        else {
            return;
        };
        let mut all = Vec::from_iter(evictable(queues).map(|(spill, bytes)| (spill, bytes, 0)));
        let mut freed_bytes = 0;
        while freed_bytes < missing_bytes.min(EVICTED_BYTES_MAX)
            && let Some((spill, left @ 1.., dropped)) =
                all.iter_mut().max_by_key(|(_, left, _)| *left)
        {
            let bytes = spill.segments()[*dropped].bytes;
            (*left, *dropped, freed_bytes) = (*left - bytes, *dropped + 1, freed_bytes + bytes);
        }
        for (spill, _, dropped) in all.into_iter().filter(|(.., dropped)| *dropped > 0) {
            self.last_step_at = Some(now);
            records.push(&Record::Spill(SpillRecord::Evicted {
                spill: spill.id(),
                before: spill.segments()[dropped].first,
            }));
        }
        if freed_bytes > 0 && EVICTED.admit(now).is_some() {
            tracing::warn!(
                freed_bytes,
                "the disks are nearly full, so the largest backlogs drop their oldest messages; free some space"
            );
        }
    }
}

#[cfg(test)]
mod tests;
