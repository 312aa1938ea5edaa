//! The oldest messages of a stream that its limits, or planned ones, do not allow.
//!
//! A stream drops whole segments, and only when their last message is due. Segments are a sixteenth of a limit, but one
//! that was written under a higher limit can exceed all of the present one. Such a segment stays while the limit needs it
//! to keep its fifteen sixteenths.

use super::{Limits, Segment, Stream};
use crate::rules::QueueRules;

/// The beginning of a stream that exceeds some limits. The state knows no single messages, so the exact end lies in
/// [`Excess::segment`], and only that file can tell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excess {
    /// The oldest segment that stays. All earlier messages are excess. It is empty if no segment stays.
    pub segment: Segment,
    /// This many of its first bytes exceed the size.
    bytes: u64,
    /// No message from this number on goes for its size.
    droppable_before: u64,
    /// Its messages before this time of the calendar are too old.
    before_ms: u64,
}

impl Excess {
    /// Whether it includes a message of [`Excess::segment`], which begins at `offset` in the file.
    pub fn includes(&self, sequence: u64, offset: u64, at_ms: u64) -> bool {
        let is_too_much = offset < self.bytes && sequence < self.droppable_before;
        is_too_much || at_ms < self.before_ms
    }

    /// Whether it ends inside of [`Excess::segment`].
    pub fn splits_segment(&self) -> bool {
        self.segment.count > 0 && self.includes(self.segment.first, 0, self.segment.first_ms)
    }
}

impl Stream {
    /// The first message that stays under a limit of size. The open segment always stays.
    pub(super) fn first_by_size(&self, limits: Limits, rules: QueueRules) -> u64 {
        let droppable_before = self.droppable_under(limits);
        let mut later_bytes = self.bytes;
        for segment in &self.segments {
            later_bytes -= segment.bytes;
            let counted_bytes = if rules.drops_only_excess() && segment.count > 1 {
                segment.bytes.min(limits.segment_bytes())
            } else {
                segment.bytes
            };
            let fits = counted_bytes + later_bytes <= limits.max_bytes;
            if fits || later_bytes == 0 || segment.end() > droppable_before {
                return segment.first;
            }
        }
        self.next
    }

    /// The first message that stays under a limit of age, at the steady time `now_ms`.
    pub fn first_by_age(&self, limits: Limits, now_ms: u64) -> u64 {
        let is_young = |segment: &&Segment| {
            let age_ms = now_ms.saturating_sub(segment.last_steady_ms());
            limits.max_age_ms == 0 || age_ms < limits.max_age_ms
        };
        let kept = self.segments.iter().find(is_young);
        kept.map_or(self.next, |segment| segment.first)
    }

    /// Whether the unread messages leave less than a segment of `capacity_bytes` free.
    pub fn is_filled_by_unread(&self, capacity_bytes: u64) -> bool {
        let position = self.lowest_position().unwrap_or(self.next);
        let limits = Limits {
            max_bytes: capacity_bytes,
            ..self.limits
        };
        self.bytes_from(position) + limits.segment_bytes() > capacity_bytes
    }

    pub(super) fn excess(&self, limits: Limits, rules: QueueRules, now_ms: u64) -> Excess {
        let by_size = self.first_by_size(limits, rules);
        let first = by_size.max(self.first_by_age(limits, now_ms));
        let segment = self.segment_of(first).copied().unwrap_or(Segment {
            first,
            ..Segment::default()
        });
        let due_ms = now_ms.checked_sub(limits.max_age_ms);
        let before_ms = match due_ms {
            Some(due_ms) if limits.max_age_ms > 0 => {
                (due_ms + 1).saturating_add_signed(segment.offset_ms)
            }
            _ => 0,
        };
        Excess {
            segment,
            bytes: self.bytes_from(first).saturating_sub(limits.max_bytes),
            // The newest message stays, even if it exceeds the size alone.
            droppable_before: self.droppable_under(limits).min(self.next - 1),
            before_ms,
        }
    }
}
