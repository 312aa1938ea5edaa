//! A group's limit on the deliveries of one job, and the jobs that have reached it.
//!
//! A worker that fails returns all its jobs, and only one of them is to blame. So a job has its last attempt alone: its
//! member holds no other. A dead letter is only a number, and its message stays in the stream.

use std::ops::Range;

use super::{Claim, Fields, Malformed, Reader, Span, Stream, put_u64};

/// With this many dead letters, further jobs keep coming back.
pub const DEAD_LETTERS_MAX: usize = 4096;
/// The lowest limit. The first attempt of a job is never alone.
pub const DELIVERIES_MIN: u32 = 2;

impl Reader {
    /// The limit on the deliveries of one job; 0: none.
    pub fn deliveries_max(&self) -> u32 {
        self.deliveries_max
    }

    /// The ascending numbers of the dead letters that the stream still has.
    pub fn dead_letters(&self, stream: &Stream) -> &[u64] {
        let dropped = self.dead_letters.partition_point(|it| *it < stream.first());
        &self.dead_letters[dropped..]
    }

    /// The count of the dead letters of a group or a bridge that the stream still has.
    pub fn dead_letter_count(&self, stream: &Stream) -> u64 {
        match self.bridge_letters() {
            Some(letters) => letters.count_from(stream.first()),
            None => self.dead_letters(stream).len() as u64,
        }
    }

    /// Their ascending numbers, from `lowest` on.
    pub fn dead_letters_from(&self, stream: &Stream, lowest: u64) -> impl Iterator<Item = u64> {
        let lowest = lowest.max(stream.first());
        let of_bridge = self
            .bridge_letters()
            .into_iter()
            .flat_map(move |letters| letters.numbers_from(lowest));
        let of_group = self.dead_letters.iter().copied();
        of_group
            .filter(move |number| *number >= lowest)
            .chain(of_bridge)
    }

    /// Whether the member must finish its jobs before it gets another.
    pub fn must_finish_first(&self, claim: Claim) -> bool {
        self.has_last_attempt_for(claim) && self.spans.iter().any(|it| it.holder == Some(claim))
    }

    /// The lowest number that the reader still needs.
    pub(in super::super) fn kept_from(&self) -> u64 {
        let letter = match self.bridge_letters().filter(|letters| letters.are_kept) {
            Some(letters) => letters.numbers_from(0).next(),
            None => self.dead_letters.first().copied(),
        };
        self.position().min(letter.unwrap_or(u64::MAX))
    }

    pub(in super::super) fn has_limit_or_letters(&self) -> bool {
        self.deliveries_max != 0 || !self.dead_letters.is_empty()
    }

    pub(super) fn is_last_attempt(&self, span: &Span) -> bool {
        self.deliveries_max != 0 && span.failures >= self.deliveries_max - 1
    }

    /// Whether a last attempt waits for any member, or is under way at this one.
    pub fn has_last_attempt_for(&self, claim: Claim) -> bool {
        let concerns = |span: &&Span| {
            span.holder
                .map_or(!span.is_lost_by(claim), |holder| holder == claim)
        };
        self.deliveries_max != 0
            && self
                .spans
                .iter()
                .filter(concerns)
                .any(|it| self.is_last_attempt(it))
    }

    /// Books one number, unless the member holds any. Returns whether it did.
    pub(super) fn take_last_attempt(&mut self, claim: Claim) -> bool {
        let waits = |span: &Span| {
            span.holder.is_none() && !span.is_lost_by(claim) && self.is_last_attempt(span)
        };
        let found = self.spans.iter().position(waits);
        let Some(at) = found.filter(|_| !self.must_finish_first(claim)) else {
            return false;
        };
        let span = self.spans[at];
        let end = span.first + 1;
        (self.spans[at].holder, self.spans[at].end) = (Some(claim), end);
        if end < span.end {
            self.spans.insert(at + 1, Span { first: end, ..span });
        }
        true
    }

    /// Counts a failure for each booking of the member. Returns whether its job has become a dead letter.
    pub(super) fn count_failure(&mut self, claim: Claim) -> bool {
        if self.deliveries_max == 0 {
            return false;
        }
        let is_own = |it: &Span| it.holder == Some(claim);
        let last = self
            .spans
            .iter()
            .position(|it| is_own(it) && self.is_last_attempt(it));
        let buried = last.filter(|_| self.dead_letters.len() < DEAD_LETTERS_MAX);
        if let Some(at) = buried {
            let number = self.spans.remove(at).first;
            self.add_dead_letters([number]);
        }
        for span in self.spans.iter_mut().filter(|it| is_own(it)) {
            span.failures = span.failures.saturating_add(1);
        }
        buried.is_some()
    }

    fn add_dead_letters(&mut self, numbers: impl IntoIterator<Item = u64>) {
        let mut all = Vec::from_iter(self.dead_letters.iter().copied().chain(numbers));
        all.sort_unstable();
        all.dedup();
        all.truncate(DEAD_LETTERS_MAX);
        self.dead_letters = all.into();
    }

    pub(super) fn keep_dead_letters(&mut self, numbers: Range<u64>) {
        if self.dead_letters.iter().any(|it| !numbers.contains(it)) {
            let kept = self.dead_letters.iter().filter(|it| numbers.contains(it));
            self.dead_letters = kept.copied().collect();
        }
    }

    /// A new limit counts all attempts anew. Of the `dead_letters`, which come from a backup, it takes the finished ones.
    pub(in super::super) fn limit(&mut self, deliveries_max: u32, dead_letters: &[[u8; 8]]) {
        let deliveries_max = match deliveries_max {
            0 => 0,
            _ => deliveries_max.max(DELIVERIES_MIN),
        };
        if std::mem::replace(&mut self.deliveries_max, deliveries_max) != deliveries_max {
            self.spans.iter_mut().for_each(|span| span.failures = 0);
        }
        let (numbers, finished) = (dead_letters.iter().copied(), 1..self.position());
        self.add_dead_letters(
            numbers
                .map(u64::from_le_bytes)
                .filter(|it| finished.contains(it)),
        );
    }

    pub(in super::super) fn resend_dead_letters(&mut self) {
        let returned = |number: u64| Span::new(None, number..number + 1);
        let letters = std::mem::take(&mut self.dead_letters);
        self.spans.extend(letters.into_iter().map(returned));
        self.spans.sort_unstable_by_key(|span| span.first);
    }

    pub(in super::super) fn discard_dead_letters(&mut self) {
        self.dead_letters = Box::default();
    }

    /// The part of a snapshot that follows the reader: the limit, the failures of each span, and the dead letters.
    pub(in super::super) fn append_limit_to(&self, out: &mut Vec<u8>) {
        let counts = self.spans.iter().map(|span| span.failures);
        for count in [self.deliveries_max].into_iter().chain(counts) {
            put_u64(out, count.into());
        }
        self.dead_letters.iter().for_each(|it| put_u64(out, *it));
    }

    pub(in super::super) fn read_limit(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let mut count = || u32::try_from(from.u64()?).map_err(|_| Malformed);
        self.deliveries_max = count()?;
        for span in &mut self.spans {
            span.failures = count()?;
        }
        let mut letters = Vec::new();
        while !from.is_empty() {
            let (number, lowest) = (from.u64()?, letters.last().map_or(1, |it| it + 1));
            let at = self.spans.partition_point(|span| span.end <= number);
            let is_open = self.spans.get(at).is_some_and(|it| it.first <= number);
            if is_open || !(lowest..self.next).contains(&number) {
                return Err(Malformed);
            }
            letters.push(number);
        }
        self.dead_letters = letters.into();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ReaderKey, SessionId};
    use super::*;

    fn claim(epoch: u64) -> Claim {
        let session = SessionId(epoch);
        Claim { session, epoch }
    }

    /// Members take all of the numbers 1 to 10 that they get, and fail at `bad`. Returns the deliveries of that job.
    fn work(group: &mut Reader, bad: u64) -> u32 {
        let (mut epoch, mut attempts) = (1, 0);
        while group.take(claim(epoch), 100, 1..11, 100) {
            let bookings = Vec::from_iter(group.bookings());
            if bookings
                .iter()
                .any(|it| (it.first..=it.last).contains(&bad))
            {
                group.give_back(claim(epoch));
                (epoch, attempts) = (epoch + 1, attempts + 1);
                continue;
            }
            for booking in bookings {
                group.finish(booking.first, booking.last, 100);
            }
        }
        attempts
    }

    fn group(deliveries_max: u32) -> Reader {
        let (name, filter) = ("g", "");
        let mut group = Reader::new(ReaderKey::Group { name, filter }, 1, "");
        group.limit(deliveries_max, &[]);
        group
    }

    #[test]
    fn only_the_job_that_fails_alone_becomes_a_dead_letter_and_can_be_sent_again() {
        let mut group = group(3);
        assert_eq!(work(&mut group, 4), 3);
        assert_eq!(
            (&*group.dead_letters, group.position(), group.kept_from()),
            (&[4][..], 11, 4)
        );
        group.resend_dead_letters();
        assert_eq!(group.position(), 4);
        assert_eq!(work(&mut group, 0), 0);
        assert_eq!((group.kept_from(), group.missed()), (11, 0));
    }

    #[test]
    fn a_member_with_a_last_attempt_gets_nothing_else_and_a_snapshot_knows_that() {
        let mut group = group(2);
        group.take(claim(1), 2, 1..11, 100);
        group.give_back(claim(1));
        group.take(claim(2), 100, 1..11, 100);
        group.give_back(claim(2));
        assert!(group.take(claim(3), 100, 1..11, 100));
        assert!(!group.take(claim(3), 100, 1..11, 100));
        assert!(group.take(claim(4), 100, 1..11, 100));
        assert_eq!(
            Vec::from_iter(group.bookings().map(|it| (it.first, it.last))),
            [(2, 2), (3, 10)]
        );
        let (mut head, mut tail) = (Vec::new(), Vec::new());
        group.append_to(&mut head);
        group.append_limit_to(&mut tail);
        let mut read = Reader::read(&mut Fields(&head)).expect("a reader");
        read.read_limit(&mut Fields(&tail)).expect("a limit");
        assert_eq!(read, group);
    }

    #[test]
    fn a_dead_letter_that_the_stream_drops_counts_as_missed() {
        let mut group = group(2);
        work(&mut group, 4);
        group.take(claim(9), 1, 5..11, 100);
        assert_eq!((group.dead_letters.len(), group.missed()), (0, 1));
    }
}
