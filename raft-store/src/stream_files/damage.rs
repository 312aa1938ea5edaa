//! The segments whose files are missing, incomplete or damaged on this node.

use std::collections::BTreeMap;

use super::SegmentKey;
use super::folder::Sizes;

/// A segment that needs repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DamagedSegment {
    pub(crate) key: SegmentKey,
    /// A copy of this many bytes from the start of the file repairs it. They end with a whole entry.
    pub(crate) bytes: u64,
}

#[derive(Default)]
pub(super) struct Damages {
    all: BTreeMap<SegmentKey, Damage>,
    /// Whether the node has caught up since it loaded a snapshot. Until then, the log may still drop a missing segment.
    is_settled: bool,
    /// The number of segments that were reported.
    found: u64,
}

struct Damage {
    bytes: u64,
    reason: String,
    is_reported: bool,
    /// Whether all members have answered that they lack an intact copy.
    is_lost: bool,
    /// The end of the last gap that the writer has left. This node has those messages only in its log.
    gap_end: u64,
    /// A majority without this node has this many bytes of the segment.
    secured_bytes: u64,
}

impl Damages {
    pub(super) fn note(&mut self, key: SegmentKey, bytes: u64, reason: &str) {
        let damage = self.all.entry(key).or_insert_with(|| Damage {
            bytes,
            reason: reason.to_owned(),
            is_reported: false,
            is_lost: false,
            gap_end: 0,
            secured_bytes: 0,
        });
        damage.bytes = damage.bytes.max(bytes);
        if self.is_settled {
            self.found += damage.report(key);
        }
    }

    /// Notes that the writer has left out the bytes of a segment before `end`.
    pub(super) fn note_gap(&mut self, key: SegmentKey, end: u64) {
        self.all.entry(key).and_modify(|it| it.gap_end = end);
    }

    pub(super) fn note_lost(&mut self, key: SegmentKey) {
        self.all
            .entry(key)
            .and_modify(|damage| damage.is_lost = true);
    }

    /// Whether readers pass the damaged messages. They never pass a gap of the writer, whose messages still exist.
    pub(super) fn is_lost(&self, key: SegmentKey) -> bool {
        self.all
            .get(&key)
            .is_some_and(|damage| damage.is_lost && damage.gap_end == 0)
    }

    pub(super) fn secure(&mut self, key: SegmentKey, bytes: u64) {
        let raise = |it: &mut Damage| it.secured_bytes = it.secured_bytes.max(bytes);
        self.all.entry(key).and_modify(raise);
    }

    /// The ends of the gaps for which this node must keep its log.
    pub(super) fn unsecured(&self) -> Sizes {
        let open = self
            .all
            .iter()
            .filter(|(_, it)| it.secured_bytes < it.gap_end);
        open.map(|(key, it)| (*key, it.gap_end)).collect()
    }

    /// Whether this gap is secured, repaired or dropped.
    pub(super) fn is_settled_up_to(&self, key: SegmentKey, end: u64) -> bool {
        let damage = self.all.get(&key);
        damage.is_none_or(|it| it.secured_bytes >= end.min(it.gap_end))
    }

    pub(super) fn forget(&mut self, key: SegmentKey) {
        self.all.remove(&key);
    }

    /// Notes that the first `bytes` of the file are intact. Returns whether the whole file is.
    pub(super) fn repaired(&mut self, key: SegmentKey, bytes: u64) -> bool {
        let is_whole = self.all.get(&key).is_none_or(|it| it.bytes <= bytes);
        if is_whole {
            self.forget(key);
        }
        is_whole
    }

    pub(super) fn contains(&self, key: SegmentKey) -> bool {
        self.all.contains_key(&key)
    }

    /// A snapshot with these segments replaces the state and the log.
    pub(super) fn reset(&mut self, named: &Sizes) {
        self.all.retain(|key, _| named.contains_key(key));
        self.all.values_mut().for_each(|it| it.gap_end = 0);
        self.is_settled = false;
    }

    pub(super) fn settle(&mut self) {
        if !std::mem::replace(&mut self.is_settled, true) {
            let reported = self.all.iter_mut().map(|(key, it)| it.report(*key));
            self.found += reported.sum::<u64>();
        }
    }

    /// Also those that are not reported yet.
    pub(super) fn keys(&self) -> Vec<SegmentKey> {
        self.all.keys().copied().collect()
    }

    pub(super) fn reported(&self) -> Vec<DamagedSegment> {
        let reported = self.all.iter().filter(|(_, it)| it.is_reported);
        let segments = reported.map(|(&key, &Damage { bytes, .. })| DamagedSegment { key, bytes });
        segments.collect()
    }

    pub(super) fn found(&self) -> u64 {
        self.found
    }
}

impl Damage {
    /// Returns the number of new reports.
    fn report(&mut self, key: SegmentKey) -> u64 {
        if std::mem::replace(&mut self.is_reported, true) {
            return 0;
        }
        tracing::error!(
            file = key.file_name(),
            reason = self.reason,
            "a segment of a stream is damaged or missing; this node fetches it from another node that has it"
        );
        1
    }
}
