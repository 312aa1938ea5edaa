//! One durable reader: its position, and the numbers above it that members of a group have booked.
//!
//! Dropping a segment visits no reader. So a position can lie below [`Stream::first`] until the reader moves on.

mod dead_letters;
mod lanes;
mod notes;

use std::ops::Range;

pub use self::dead_letters::{DEAD_LETTERS_MAX, DELIVERIES_MIN};
pub use self::lanes::Unkeyed;
pub use self::notes::{HeldJobs, REFUSALS_LISTED_MAX, RefusedJob};
use self::notes::{Notes, Refusals};
use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::super::{Claim, Queues, SessionId};
use super::{BridgeLetters, GroupRules, Members, Standing, Stream};

/// The memory of a reader beside its texts: itself, its allocations, and its entries in the indexes.
const READER_BYTES: u64 = 224;
/// The memory of a [`Span`], with the spare capacity of its list.
const SPAN_BYTES: u64 = 80;
/// A group with this many spans books no new numbers. It bounds the time of a record, too.
const SPANS_MAX: usize = 8192;
/// The same limit while the readers of the stream have all the memory that they may have.
const SPANS_MAX_WHEN_SHORT: usize = 64;

/// Names a durable reader within its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReaderKey<'a> {
    /// One subscription of a persistent session.
    Session {
        /// The session.
        session: SessionId,
        /// The whole subscribed filter.
        filter: &'a str,
    },
    /// A share group.
    Group {
        /// The share name.
        name: &'a str,
        /// The filter behind the stream's name; may be empty.
        filter: &'a str,
    },
}

impl<'a> ReaderKey<'a> {
    /// Whether it is the position of a connector, which no client can share.
    pub fn is_of_connector(self) -> bool {
        matches!(self, ReaderKey::Group { name, .. } if super::connector_of(name).is_some())
    }

    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        match self {
            ReaderKey::Session { session, filter } => {
                out.push(0);
                put_u64(out, session.0);
                put_bytes(out, filter.as_bytes());
            }
            ReaderKey::Group { name, filter } => {
                out.push(1);
                put_bytes(out, name.as_bytes());
                put_bytes(out, filter.as_bytes());
            }
        }
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(match from.u8()? {
            0 => ReaderKey::Session {
                session: SessionId(from.u64()?),
                filter: from.text()?,
            },
            1 => ReaderKey::Group {
                name: from.text()?,
                filter: from.text()?,
            },
            _ => return Err(Malformed),
        })
    }
}

/// Consecutive sequence numbers that one connection has taken and not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Booking {
    /// The connection. An ordinary session's claim has its epoch as the session.
    pub claim: Claim,
    /// The lowest number.
    pub first: u64,
    /// The highest number.
    pub last: u64,
}

/// Consecutive unfinished numbers: a booking, or returned numbers that wait for a new holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    holder: Option<Claim>,
    first: u64,
    /// The number behind the last one.
    end: u64,
    /// The bookings that have ended without a result. Only a group with a limit counts them.
    failures: u32,
    notes: Notes,
}

impl Span {
    fn new(holder: Option<Claim>, numbers: Range<u64>) -> Span {
        Span {
            holder,
            first: numbers.start,
            end: numbers.end,
            failures: 0,
            notes: Notes::default(),
        }
    }
}

/// The position of a persistent session or of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// `None` for a group.
    session: Option<SessionId>,
    name: Box<str>,
    filter: Box<str>,
    pub(super) start: Box<str>,
    next: u64,
    missed: u64,
    pub(super) pending_gap: u64,
    pub(super) standing: Standing,
    /// Ascending, disjoint, and below `next`.
    spans: Vec<Span>,
    /// 0: no limit.
    deliveries_max: u32,
    /// Ascending, below `next`, and in no span.
    dead_letters: Box<[u64]>,
    rules: GroupRules,
    refusals: Option<Box<Refusals>>,
    /// `None` for a session, and for a group that no member has joined under protocol version 15.
    pub(super) members: Option<Box<Members>>,
    /// Only the session of a bridge has them.
    pub(super) bridge_letters: Option<Box<BridgeLetters>>,
}

impl Reader {
    pub(super) fn new(key: ReaderKey<'_>, next: u64, start: &str) -> Reader {
        let (session, name, filter) = match key {
            ReaderKey::Session { session, filter } => (Some(session), "", filter),
            ReaderKey::Group { name, filter } => (None, name, filter),
        };
        Reader {
            session,
            name: name.into(),
            filter: filter.into(),
            start: start.into(),
            next,
            missed: 0,
            pending_gap: 0,
            standing: Standing::Live,
            spans: Vec::new(),
            deliveries_max: 0,
            dead_letters: Box::default(),
            rules: GroupRules::default(),
            refusals: None,
            members: None,
            bridge_letters: None,
        }
    }

    /// Its key.
    pub fn key(&self) -> ReaderKey<'_> {
        let (name, filter) = (&*self.name, &*self.filter);
        match self.session {
            Some(session) => ReaderKey::Session { session, filter },
            None => ReaderKey::Group { name, filter },
        }
    }

    /// Whether a full stream waits for it.
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// The members that a group has had.
    pub fn members(&self) -> Option<&Members> {
        self.members.as_deref()
    }

    /// The dead letters of a bridge.
    pub fn bridge_letters(&self) -> Option<&BridgeLetters> {
        self.bridge_letters.as_deref()
    }

    /// The start that its subscription named last; empty: none.
    pub fn start(&self) -> &str {
        &self.start
    }

    /// The lowest unfinished number. The stream may have dropped it.
    pub fn position(&self) -> u64 {
        self.spans.first().map_or(self.next, |span| span.first)
    }

    /// The lowest number that was never handed out.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The number of dropped messages that the reader has skipped. See also [`Reader::missed_in`].
    pub fn missed(&self) -> u64 {
        self.missed
    }

    /// The dropped messages before the position of a session, which its next delivery must tell of.
    pub fn pending_gap(&self) -> u64 {
        self.pending_gap
    }

    /// [`Reader::missed`], and the dropped messages that the reader has yet to skip.
    pub fn missed_in(&self, stream: &Stream) -> u64 {
        let letters = self.bridge_letters().map_or(0, |letters| {
            letters.count_from(0) - letters.count_from(stream.first())
        });
        self.missed
            .saturating_add(self.unleased_below(stream.first()) + letters)
    }

    /// The bookings, ascending.
    pub fn bookings(&self) -> impl Iterator<Item = Booking> {
        self.spans.iter().filter_map(|span| {
            Some(Booking {
                claim: span.holder?,
                first: span.first,
                last: span.end - 1,
            })
        })
    }

    /// Whether a [`StreamRecord::Taken`](super::StreamRecord::Taken) would book a number.
    pub fn has_work(&self, queues: &Queues, stream: &Stream) -> bool {
        let first = stream.first();
        let kept = |span: &&Span| span.holder.is_some() || span.end > first;
        let has_new = self.next.max(first) < stream.next();
        self.returned().any(|span| span.end > first)
            || (has_new && self.spans.iter().filter(kept).count() < queues.spans_max(stream))
    }

    /// The number of the stream's messages that are neither booked nor finished.
    pub fn unleased(&self, stream: &Stream) -> u64 {
        let first = stream.first();
        let returned = self
            .returned()
            .map(|span| span.end.saturating_sub(span.first.max(first)));
        returned.sum::<u64>() + stream.next().saturating_sub(self.next.max(first))
    }

    pub(super) fn bytes(&self) -> u64 {
        let texts = self.name.len() + self.filter.len() + self.start.len();
        READER_BYTES
            + (texts + size_of_val(&*self.dead_letters)) as u64
            + SPAN_BYTES * self.spans.len() as u64
            + self.refusals.as_deref().map_or(0, Refusals::bytes)
            + self.members().map_or(0, Members::bytes)
            + self.bridge_letters().map_or(0, BridgeLetters::bytes)
    }

    /// Whether the invariants of `spans` and `dead_letters` hold.
    fn has_sorted_numbers(&self) -> bool {
        self.spans
            .is_sorted_by(|lower, higher| lower.end <= higher.first)
            && self.spans.last().is_none_or(|span| span.end <= self.next)
            && self.dead_letters.is_sorted()
            && self
                .dead_letters
                .last()
                .is_none_or(|last| *last < self.next)
    }

    fn returned(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter().filter(|span| span.holder.is_none())
    }

    fn unleased_below(&self, first: u64) -> u64 {
        let returned = self
            .returned()
            .map(|span| span.end.min(first).saturating_sub(span.first));
        let letters = self.dead_letters.partition_point(|it| *it < first);
        returned.sum::<u64>() + first.saturating_sub(self.next) + letters as u64
    }

    /// Ends all bookings.
    pub(super) fn move_to(&mut self, next: u64) {
        (self.next, self.spans) = (next, Vec::new());
        self.pending_gap = 0;
        self.keep_dead_letters(0..next);
    }

    /// Moves on behind `delivered` messages. They may have been read before the stream dropped them.
    pub(super) fn feed(&mut self, next: u64, delivered: u64, stream_first: u64) {
        let dropped = next.min(stream_first).saturating_sub(self.next);
        let undelivered = (next - self.next).saturating_sub(delivered);
        self.missed = self.missed.saturating_add(dropped.min(undelivered));
        if delivered > 0 {
            self.pending_gap = 0;
        }
        self.next = next;
        if let Some(letters) = &mut self.bridge_letters {
            self.missed = self
                .missed
                .saturating_add(letters.forget_below(stream_first));
        }
    }

    /// Skips the dropped numbers that nobody holds.
    fn skip_to(&mut self, first: u64) {
        self.missed = self.missed.saturating_add(self.unleased_below(first));
        self.next = self.next.max(first);
        self.keep_dead_letters(first..u64::MAX);
        self.spans.retain_mut(|span| {
            if span.holder.is_none() {
                span.first = span.first.max(first);
            }
            span.first < span.end
        });
    }

    /// Books up to `count` of the `available` numbers. Returns whether there were any.
    pub(super) fn take(
        &mut self,
        claim: Claim,
        count: u64,
        available: Range<u64>,
        spans_max: usize,
    ) -> bool {
        // The member has not seen the new order yet.
        if self.is_ordered() {
            return false;
        }
        self.skip_to(available.start);
        if self.has_last_attempt_for(claim) {
            return self.take_last_attempt(claim);
        }
        let (holder, mut wanted, mut at) = (Some(claim), count, 0);
        while wanted > 0
            && let Some(&span) = self.spans.get(at)
        {
            if span.holder.is_none() && !span.is_lost_by(claim) {
                let end = match self.spans.len() < 2 * spans_max {
                    true => span.end.min(span.first.saturating_add(wanted)),
                    false => span.end,
                };
                self.spans[at] = Span {
                    holder,
                    end,
                    ..span
                };
                if end < span.end {
                    self.spans.insert(at + 1, Span { first: end, ..span });
                }
                wanted = wanted.saturating_sub(end - span.first);
            }
            at += 1;
        }
        let (first, end) = (
            self.next,
            available.end.min(self.next.saturating_add(wanted)),
        );
        let takes_new = first < end && self.spans.len() < spans_max;
        if takes_new {
            self.spans.push(Span::new(holder, first..end));
            self.next = end;
        }
        debug_assert!(self.has_sorted_numbers());
        takes_new || wanted < count
    }

    /// Like [`Reader::finish`], and counts the numbers that it has finished as missed.
    pub(super) fn miss(&mut self, first: u64, last: u64, spans_max: usize) -> bool {
        let unfinished = |spans: &[Span]| spans.iter().map(|it| it.end - it.first).sum::<u64>();
        let before = unfinished(&self.spans);
        let has_new_work = self.finish(first, last, spans_max);
        self.missed = (self.missed).saturating_add(before - unfinished(&self.spans));
        has_new_work
    }

    /// Finishes the numbers `first` to `last`. Returns whether members may find work that they did not find before.
    pub(super) fn finish(&mut self, first: u64, last: u64, spans_max: usize) -> bool {
        let (end, count) = (last.saturating_add(1), self.spans.len());
        let from = self.spans.partition_point(|span| span.end <= first);
        let to = self.spans.partition_point(|span| span.first < end);
        if first > last || from >= to {
            return false;
        }
        let (lowest, highest) = (self.spans[from], self.spans[to - 1]);
        let below = (lowest.first < first).then_some(Span {
            end: first,
            ..lowest
        });
        let above = (end < highest.end).then_some(Span {
            first: end,
            ..highest
        });
        if from + 1 == to && below.is_some() && above.is_some() && count >= 2 * spans_max {
            // There is no room to note the hole. Delivering the span again loses nothing, and blocks nothing.
            self.spans[from].holder = None;
            return true;
        }
        self.spans.splice(from..to, below.into_iter().chain(above));
        self.free_spare_spans();
        debug_assert!(self.has_sorted_numbers());
        self.is_ordered() || (count >= spans_max && self.spans.len() < count)
    }

    fn free_spare_spans(&mut self) {
        if self.spans.capacity() > 2 * self.spans.len() + 4 {
            self.spans.shrink_to_fit();
        }
    }

    /// Ends the bookings of a connection. Returns whether it had any.
    pub(super) fn give_back(&mut self, claim: Claim) -> bool {
        let has_buried = self.count_failure(claim);
        let held = self
            .spans
            .iter_mut()
            .filter(|span| span.holder == Some(claim));
        held.map(|span| span.holder = None).count() > 0 || has_buried
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        self.key().append_to(out);
        put_u64(out, self.next);
        put_bytes(out, self.start.as_bytes());
        put_u64(out, self.missed);
        for span in &self.spans {
            put_u64(out, span.first);
            put_u64(out, span.end);
            out.push(span.holder.is_some().into());
            if let Some(claim) = span.holder {
                claim.append_to(out);
            }
        }
    }

    /// Reads all that is left of `from`.
    pub(super) fn read(from: &mut Fields<'_>) -> Result<Reader, Malformed> {
        let mut reader = Reader::new(ReaderKey::read(from)?, from.u64()?, from.text()?);
        reader.missed = from.u64()?;
        while !from.is_empty() {
            let (first, end) = (from.u64()?, from.u64()?);
            let holder = (from.u8()? != 0).then(|| Claim::read(from)).transpose()?;
            let lowest = reader.spans.last().map_or(1, |previous| previous.end);
            if first < lowest || first >= end || end > reader.next {
                return Err(Malformed);
            }
            reader.spans.push(Span::new(holder, first..end));
        }
        Ok(reader)
    }
}

impl Queues {
    /// The number of spans from which a reader of this stream books no new numbers. Holes may double it.
    pub(super) fn spans_max(&self, stream: &Stream) -> usize {
        match self.are_positions_short(stream) {
            false => SPANS_MAX,
            true => SPANS_MAX_WHEN_SHORT,
        }
    }
}
