//! The facts about a group's jobs that protocol version 19 has added: their attempts, the members that have lost them as
//! hung, and their refusals.

use std::collections::VecDeque;
use std::ops::Range;

use super::super::super::fields::put_u16;
use super::super::{GroupChange, GroupRules, Lane};
use super::{Claim, Fields, Malformed, Reader, Span, put_u64};

/// A group lists this many of its latest refusals, and counts the others.
pub const REFUSALS_LISTED_MAX: usize = 1_024;
/// The memory of a listed refusal, with the spare capacity of the list.
const REFUSAL_BYTES: u64 = 24;
/// The value of [`Notes::lost_by`] after that member has recovered.
const RECOVERED: u64 = u64::MAX;

/// The facts about the jobs of a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Notes {
    /// How often they have returned to the group.
    returns: u16,
    pub lane: Lane,
    /// The epoch of the member that has lost them as hung; 0: none has.
    lost_by: u64,
}

/// Consecutive numbers that one member holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldJobs {
    /// The sequence numbers.
    pub numbers: Range<u64>,
    /// 1 for their first booking.
    pub attempt: u32,
    /// Whether it is one job of an ordered group.
    pub is_keyed: bool,
    /// Whether the member loses them if it hangs.
    pub may_move: bool,
}

/// A job that a member has refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedJob {
    /// Its sequence number.
    pub sequence: u64,
    /// That of the PUBACK.
    pub reason_code: u8,
}

/// The refused jobs of a group. They keep no message in the stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Refusals {
    count: u64,
    latest: VecDeque<RefusedJob>,
}

impl Refusals {
    pub fn bytes(&self) -> u64 {
        REFUSAL_BYTES * self.latest.len() as u64
    }
}

impl Span {
    pub(super) fn is_lost_by(&self, claim: Claim) -> bool {
        self.notes.lost_by == claim.epoch
    }
}

impl Reader {
    /// The settings of a group.
    pub fn rules(&self) -> GroupRules {
        self.rules
    }

    /// The number of jobs that members have refused.
    pub fn refused_count(&self) -> u64 {
        self.refusals.as_ref().map_or(0, |refusals| refusals.count)
    }

    /// The latest of them, in the order of their refusal.
    pub fn refused_jobs(&self) -> impl Iterator<Item = RefusedJob> {
        let all = self.refusals.iter().flat_map(|refusals| &refusals.latest);
        all.copied()
    }

    /// The bookings of one member, ascending.
    pub fn held_by(&self, claim: Claim) -> impl Iterator<Item = HeldJobs> {
        let own = self
            .spans
            .iter()
            .filter(move |span| span.holder == Some(claim));
        own.map(|span| HeldJobs {
            numbers: span.first..span.end,
            attempt: u32::from(span.notes.returns) + 1,
            is_keyed: span.notes.lane != Lane::UNKNOWN,
            may_move: span.notes.lost_by == 0,
        })
    }

    /// The waiting numbers from `lowest` on that a hung member has lost, and does not get again.
    pub fn lost_by(&self, claim: Claim, lowest: u64) -> u64 {
        let lost = self.returned().filter(|span| span.is_lost_by(claim));
        lost.map(|span| span.end.saturating_sub(span.first.max(lowest)))
            .sum()
    }

    /// Applies a change. The stream has the `available` numbers. Returns whether members may find other work.
    pub(in super::super) fn change(
        &mut self,
        change: GroupChange<'_>,
        available: Range<u64>,
        spans_max: usize,
    ) -> bool {
        match change {
            GroupChange::Configured(rules) => {
                if std::mem::replace(&mut self.rules, rules).order != rules.order {
                    self.forget_lanes();
                }
            }
            GroupChange::Keyed { order, .. } if order != self.rules.order => return false,
            GroupChange::Keyed {
                from, upto, jobs, ..
            } => {
                self.skip_to(available.start);
                self.set_lanes(from..upto.min(available.end), jobs, spans_max);
            }
            GroupChange::TakenInOrder { taker, count } => {
                self.skip_to(available.start);
                return self.take_in_order(taker, count);
            }
            GroupChange::Settled { claim, numbers } => self.settle(claim, numbers),
            GroupChange::Refused {
                sequence,
                reason_code,
            } => {
                self.note_refusal(RefusedJob {
                    sequence,
                    reason_code,
                });
                return self.finish(sequence, sequence, spans_max);
            }
            GroupChange::Hung(claim) => self.take_from_hung(claim),
            GroupChange::Recovered(claim) => self.recover(claim),
        }
        true
    }

    fn note_refusal(&mut self, job: RefusedJob) {
        let position = self.spans.partition_point(|span| span.end <= job.sequence);
        // Another member may have done the job meanwhile.
        if self
            .spans
            .get(position)
            .is_none_or(|span| span.first > job.sequence)
        {
            return;
        }
        let refusals = self.refusals.get_or_insert_default();
        refusals.count += 1;
        if refusals.latest.len() == REFUSALS_LISTED_MAX {
            refusals.latest.pop_front();
        }
        refusals.latest.push_back(job);
    }

    /// Counts an attempt for the jobs of a connection that ends.
    pub(in super::super) fn note_return(&mut self, claim: Claim) {
        for span in self
            .spans
            .iter_mut()
            .filter(|span| span.holder == Some(claim))
        {
            span.notes.returns = span.notes.returns.saturating_add(1);
        }
    }

    /// A job that merely takes long would hang each member in turn, so it moves only once.
    fn take_from_hung(&mut self, claim: Claim) {
        let may_move = |span: &&mut Span| span.holder == Some(claim) && span.notes.lost_by == 0;
        for span in self.spans.iter_mut().filter(may_move) {
            span.holder = None;
            span.notes.lost_by = claim.epoch;
            span.notes.returns = span.notes.returns.saturating_add(1);
        }
    }

    fn recover(&mut self, claim: Claim) {
        for span in self.spans.iter_mut().filter(|span| span.is_lost_by(claim)) {
            // A job that no other member holds has not moved.
            span.notes.lost_by = if span.holder.is_some() { RECOVERED } else { 0 };
        }
    }

    /// Whether a snapshot needs [`Reader::append_notes_to`].
    pub(in super::super) fn has_notes(&self) -> bool {
        self.rules != GroupRules::default()
            || self.refusals.is_some()
            || self.spans.iter().any(|span| span.notes != Notes::default())
    }

    /// The part of a snapshot that follows the reader: the rules, the notes of each span, and the refusals.
    pub(in super::super) fn append_notes_to(&self, out: &mut Vec<u8>) {
        self.rules.append_to(out);
        for Span { notes, .. } in &self.spans {
            put_u16(out, notes.returns);
            put_u16(out, notes.lane.0);
            put_u64(out, notes.lost_by);
        }
        put_u64(out, self.refused_count());
        for job in self.refused_jobs() {
            put_u64(out, job.sequence);
            out.push(job.reason_code);
        }
    }

    pub(in super::super) fn read_notes(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        self.rules = GroupRules::read(from)?;
        for span in &mut self.spans {
            span.notes = Notes {
                returns: from.u16()?,
                lane: Lane(from.u16()?),
                lost_by: from.u64()?,
            };
        }
        let mut refusals = Refusals {
            count: from.counter()?,
            latest: VecDeque::new(),
        };
        while !from.is_empty() {
            refusals.latest.push_back(RefusedJob {
                sequence: from.u64()?,
                reason_code: from.u8()?,
            });
        }
        self.refusals = (refusals.count > 0).then(|| Box::new(refusals));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ReaderKey, SessionId};
    use super::*;

    const NUMBERS: Range<u64> = 1..2_000;

    fn claim(epoch: u64) -> Claim {
        let session = SessionId(epoch);
        Claim { session, epoch }
    }

    fn group_with_holder(count: u64) -> Reader {
        let key = ReaderKey::Group {
            name: "g",
            filter: "",
        };
        let mut group = Reader::new(key, 1, "");
        group.take(claim(1), count, NUMBERS, 100);
        group
    }

    fn held(group: &Reader, epoch: u64) -> Vec<(Range<u64>, u32)> {
        let all = group.held_by(claim(epoch));
        all.map(|jobs| (jobs.numbers, jobs.attempt)).collect()
    }

    #[test]
    fn the_jobs_of_a_hung_member_move_once_to_another_one_and_that_is_no_failure() {
        let mut group = group_with_holder(2);
        group.limit(2, &[]);
        group.change(GroupChange::Hung(claim(1)), NUMBERS, 100);
        group.take(claim(1), 1, NUMBERS, 100);
        assert_eq!(held(&group, 1), [(3..4, 1)]);
        // A last attempt would come alone.
        group.take(claim(2), 3, NUMBERS, 100);
        assert_eq!(held(&group, 2), [(1..3, 2), (4..5, 1)]);
        group.change(GroupChange::Hung(claim(2)), NUMBERS, 100);
        assert_eq!(held(&group, 2), [(1..3, 2)]);
    }

    #[test]
    fn a_member_that_recovers_gets_the_jobs_that_nobody_has_taken() {
        let mut group = group_with_holder(2);
        group.change(GroupChange::Hung(claim(1)), NUMBERS, 100);
        assert_eq!(group.lost_by(claim(1), 1), 2);
        group.change(GroupChange::Recovered(claim(1)), NUMBERS, 100);
        group.take(claim(1), 2, NUMBERS, 100);
        assert_eq!(held(&group, 1), [(1..3, 2)]);
    }

    #[test]
    fn a_refused_job_counts_once_and_keeps_no_message_and_a_snapshot_has_it() {
        let mut group = group_with_holder(1_500);
        for sequence in (1..=1_100).chain([7]) {
            let reason_code = 0x97;
            group.change(
                GroupChange::Refused {
                    sequence,
                    reason_code,
                },
                NUMBERS,
                100,
            );
        }
        assert_eq!(group.refused_count(), 1_100);
        assert!(group.refused_jobs().map(|job| job.sequence).eq(77..=1_100));
        assert_eq!(group.kept_from(), 1_101);
        group.change(GroupChange::Hung(claim(1)), NUMBERS, 100);
        let mut head = Vec::new();
        group.append_to(&mut head);
        let mut notes = Vec::new();
        group.append_notes_to(&mut notes);
        let mut read = Reader::read(&mut Fields(&head)).expect("a reader");
        read.read_notes(&mut Fields(&notes)).expect("notes");
        assert_eq!(read, group);
    }
}
