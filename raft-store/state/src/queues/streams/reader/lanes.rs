//! The bookings of a group that keeps the order of each key.
//!
//! The state reads no file. So members first record the [`Lane`] of the next jobs, which makes each a span of its own. A
//! member then books the first waiting jobs of lanes that nobody holds. The group looks a bounded way ahead, so its memory
//! does not depend on the number of keys.

use std::ops::Range;

use super::super::{KeyOrder, Lane, Stream, Taker, group_change::decode_keyed};
use super::{Claim, Queues, Reader, Span};

/// The most unfinished jobs with a lane. If all of them wait for busy keys, later jobs wait, too.
const LOOKAHEAD_MAX: usize = 4_096;

/// A set of lanes.
struct Lanes {
    bits: [u64; 1 << 10],
    count: usize,
}

impl Lanes {
    const EMPTY: Lanes = Lanes {
        bits: [0; _],
        count: 0,
    };

    fn contains(&self, Lane(lane): Lane) -> bool {
        self.bits[usize::from(lane / 64)] >> (lane % 64) & 1 == 1
    }

    fn insert(&mut self, lane: Lane) {
        self.count += usize::from(!self.contains(lane));
        self.bits[usize::from(lane.0 / 64)] |= 1 << (lane.0 % 64);
    }
}

/// The next numbers whose lanes a member should record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unkeyed {
    /// The first of them.
    pub from: u64,
    /// The most jobs.
    pub count_max: usize,
}

impl Span {
    fn needs_lane(&self) -> bool {
        self.holder.is_none() && self.notes.lane == Lane::UNKNOWN
    }
}

impl Reader {
    /// Whether the group keeps the order of each key.
    pub fn is_ordered(&self) -> bool {
        self.rules.order != KeyOrder::NONE
    }

    /// `None`: the group has looked far enough ahead.
    pub fn unkeyed(&self, queues: &Queues, stream: &Stream) -> Option<Unkeyed> {
        let keyed = self
            .spans
            .iter()
            .filter(|span| span.notes.lane != Lane::UNKNOWN);
        let most = queues.spans_max(stream).min(LOOKAHEAD_MAX);
        let space = most.saturating_sub(keyed.count());
        // Such a job holds up all later ones, so it gets its lane also without space.
        let mut returned = self.spans.iter().filter(|span| span.needs_lane());
        let from = match returned.find(|span| span.end > stream.first()) {
            Some(span) => span.first,
            None if space > 0 && self.spans.len() < queues.spans_max(stream) => self.next,
            None => return None,
        };
        Some(Unkeyed {
            from: from.max(stream.first()),
            count_max: space.max(1),
        })
    }

    /// The number of jobs that have a lane and no holder.
    pub fn keyed_waiting(&self) -> u64 {
        let waiting = self.returned().filter(|span| !span.needs_lane());
        waiting.count() as u64
    }

    /// How many of `count` jobs a member would get.
    pub fn offer_in_order(&self, taker: Taker, count: u64) -> u64 {
        self.choose(taker, count).len() as u64
    }

    /// The positions of the spans that a member gets next, ascending.
    fn choose(&self, taker: Taker, count: u64) -> Vec<usize> {
        let claim = taker.claim;
        let [mut all, mut own, mut closed] = [Lanes::EMPTY; 3];
        for span in self
            .spans
            .iter()
            .filter(|span| span.notes.lane != Lane::UNKNOWN)
        {
            let lane = span.notes.lane;
            all.insert(lane);
            if span.holder == Some(claim) {
                if self.is_last_attempt(span) {
                    return Vec::new();
                }
                own.insert(lane);
            }
            if span.holder.is_some_and(|holder| holder != claim) {
                closed.insert(lane);
            }
        }
        let holds_jobs = own.count > 0;
        let lanes_max = all.count.div_ceil(taker.members.max(1) as usize);
        // A member that could always extend its lanes would keep them for ever, however slow it is.
        let extended_max = if taker.members <= 1 || taker.is_silent {
            lanes_max
        } else {
            0
        };
        if own.count > extended_max {
            for lane in self.awaited_among(&own).into_iter().skip(extended_max) {
                closed.insert(Lane(lane));
            }
        }
        let mut chosen = Vec::new();
        let keyed = self.spans.iter().take_while(|span| !span.needs_lane());
        for (position, span) in keyed.enumerate() {
            let lane = span.notes.lane;
            if chosen.len() as u64 >= count {
                break;
            }
            if span.holder.is_some() || closed.contains(lane) {
                continue;
            }
            let is_first_of_lane = !own.contains(lane);
            let is_last_attempt = self.is_last_attempt(span);
            if span.is_lost_by(claim)
                || (is_first_of_lane && own.count >= lanes_max)
                || (is_last_attempt && !is_first_of_lane)
            {
                closed.insert(lane);
            } else if is_last_attempt {
                // A last attempt comes alone.
                return Vec::from_iter((!holds_jobs).then_some(position));
            } else {
                own.insert(lane);
                chosen.push(position);
            }
        }
        chosen
    }

    /// Those of the `lanes` that have a waiting job.
    fn awaited_among(&self, lanes: &Lanes) -> Vec<u16> {
        let waiting = self.returned().map(|span| span.notes.lane);
        let mut seen = Lanes::EMPTY;
        let mut awaited = Vec::new();
        for lane in waiting.filter(|lane| lanes.contains(*lane)) {
            if !seen.contains(lane) {
                seen.insert(lane);
                awaited.push(lane.0);
            }
        }
        // So a member extends the same lanes each time, and the others become free.
        awaited.sort_unstable();
        awaited
    }

    /// Returns whether the group has changed.
    pub(super) fn take_in_order(&mut self, taker: Taker, count: u64) -> bool {
        let chosen = self.choose(taker, count);
        for position in &chosen {
            self.spans[*position].holder = Some(taker.claim);
        }
        !chosen.is_empty()
    }

    /// Replaces the waiting `numbers` that lack a lane by the `jobs` among them.
    pub(super) fn set_lanes(&mut self, numbers: Range<u64>, jobs: &[[u8; 10]], spans_max: usize) {
        if numbers.contains(&self.next) && self.spans.len() < spans_max {
            self.spans.push(Span::new(None, self.next..numbers.end));
            self.next = numbers.end;
        }
        let mut jobs = jobs.iter().map(decode_keyed).peekable();
        let mut spans = Vec::with_capacity(self.spans.len() + jobs.len());
        for &span in &self.spans {
            let first = span.first.max(numbers.start);
            let end = span.end.min(numbers.end);
            if !span.needs_lane() || first >= end {
                spans.push(span);
                continue;
            }
            spans.extend((span.first < first).then_some(Span { end: first, ..span }));
            let mut lowest = first;
            while let Some((number, lane)) = jobs.next_if(|(number, _)| *number < end) {
                if number >= lowest {
                    lowest = number + 1;
                    let mut job = Span {
                        first: number,
                        end: lowest,
                        ..span
                    };
                    job.notes.lane = lane;
                    spans.push(job);
                }
            }
            spans.extend((end < span.end).then_some(Span { first: end, ..span }));
        }
        self.spans = spans;
        debug_assert!(self.has_sorted_numbers());
    }

    /// Finishes the jobs with these ascending numbers, unless another member holds them.
    pub(super) fn settle(&mut self, claim: Claim, numbers: &[[u8; 8]]) {
        let mut numbers = numbers.iter().copied().map(u64::from_le_bytes).peekable();
        self.spans.retain(|span| {
            while numbers.next_if(|number| *number < span.first).is_some() {}
            let is_named = numbers.peek() == Some(&span.first) && span.end == span.first + 1;
            !is_named || span.holder.is_some_and(|holder| holder != claim)
        });
        self.free_spare_spans();
    }

    pub(super) fn forget_lanes(&mut self) {
        for span in &mut self.spans {
            span.notes.lane = Lane::UNKNOWN;
        }
    }
}

#[cfg(test)]
mod tests;
