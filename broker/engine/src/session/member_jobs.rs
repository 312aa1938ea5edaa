//! The jobs of one member of a consumer group, from their booking to their acknowledgement.

use raftmq_mqtt::session::Outbound;
use raftmq_store::streams::HeldJobs;
use std::{collections::VecDeque, ops::Range};

/// One delivery to a member of a group.
pub(crate) struct Job {
    /// Its number in the session; 0: all these messages were skipped.
    pub number: u64,
    /// The skipped messages before it, and then its own.
    pub sequences: Range<u64>,
    /// See [`HeldJobs::is_keyed`].
    pub is_keyed: bool,
}

/// Jobs on their way into the queue of a persistent session. The client may acknowledge them before their task learns
/// that the record is applied.
pub(crate) struct StagedJobs {
    /// The number of the last fed delivery before them.
    pub after_number: u64,
    /// The sequence number behind the jobs, and behind the skipped messages around them.
    pub passed_upto: u64,
    /// The sequence number of each job.
    pub delivered: Vec<u64>,
}

/// Call [`MemberJobs::book`], then [`MemberJobs::add`] as the member passes these numbers, then
/// [`MemberJobs::take_finished`].
#[derive(Default)]
pub(crate) struct MemberJobs {
    /// The booked numbers that the member has not passed yet, ascending.
    booked: VecDeque<HeldJobs>,
    pub staged: Option<StagedJobs>,
    /// By ascending number.
    open: Vec<Job>,
    /// The number of all jobs so far.
    pub added: u64,
    /// The time for which it has had jobs, and has acknowledged none.
    pub silent_seconds: u32,
    /// Whether it has lost jobs to the deadline, and has acknowledged none since.
    pub is_hung: bool,
    /// Whether further jobs of an ordered group waited at its last booking. They may wait for its keys.
    pub are_keys_awaited: bool,
}

impl MemberJobs {
    /// The jobs that take a place in the member's window, also those that it has lost.
    pub fn open(&self) -> &[Job] {
        &self.open
    }

    pub fn booked(&self) -> impl Iterator<Item = &HeldJobs> {
        self.booked.iter()
    }

    /// Whether the client has jobs, or is about to get some.
    pub fn has_any(&self) -> bool {
        !self.open.is_empty() || self.staged.is_some()
    }

    pub fn heap_bytes(&self) -> usize {
        self.open.capacity() * size_of::<Job>() + self.booked.capacity() * size_of::<HeldJobs>()
    }

    /// Takes the member's `bookings` in the state, less the numbers that it `had` when it asked for more. Both ascend.
    pub fn book(&mut self, bookings: impl Iterator<Item = HeldJobs>, had: &[Range<u64>]) {
        self.booked = without(bookings, had);
    }

    /// Notes that the member has passed the numbers below `end`, with the number and the sequence number of each delivery.
    pub fn add(&mut self, end: u64, deliveries: impl IntoIterator<Item = (u64, u64)>) {
        for (number, sequence) in deliveries {
            // The member may have lost the booking meanwhile.
            let mut job = Job {
                number,
                sequences: sequence..sequence + 1,
                is_keyed: true,
            };
            while let Some(passed) = self.pass(sequence + 1) {
                if passed.sequences.end > sequence {
                    job = Job { number, ..passed };
                } else {
                    self.open.push(passed);
                }
            }
            self.added += 1;
            self.open.push(job);
        }
        while let Some(passed) = self.pass(end) {
            self.open.push(passed);
        }
    }

    /// Takes the next booked numbers below `end`, as skipped ones.
    fn pass(&mut self, end: u64) -> Option<Job> {
        let next = self
            .booked
            .front_mut()
            .filter(|next| next.numbers.start < end)?;
        let sequences = next.numbers.start..next.numbers.end.min(end);
        next.numbers.start = sequences.end;
        let is_keyed = next.is_keyed;
        self.booked.pop_front_if(|next| next.numbers.is_empty());
        Some(Job {
            number: 0,
            sequences,
            is_keyed,
        })
    }

    /// Gives staged jobs their numbers, if the queue's last fed delivery shows that it has them.
    pub fn number_staged(&mut self, last_fed: u64) {
        if let Some(staged) = self.staged.take_if(|staged| staged.after_number < last_fed) {
            let first = (last_fed + 1).saturating_sub(staged.delivered.len() as u64);
            self.add(staged.passed_upto, (first..).zip(staged.delivered));
        }
    }

    /// Takes the jobs up to the number `sent_upto` that are not in flight: the client has acknowledged them, or the session
    /// has dropped them.
    pub fn take_finished(
        &mut self,
        outbound: &Outbound,
        sent_upto: u64,
    ) -> impl Iterator<Item = Job> {
        let mut in_flight = outbound.numbers_in_flight().peekable();
        self.open.extract_if(.., move |job| {
            while in_flight.next_if(|number| *number < job.number).is_some() {}
            job.number <= sent_upto && in_flight.peek() != Some(&job.number)
        })
    }

    /// Forgets the `lost` numbers, as far as the connection has not sent them. Returns their numbers in the session. The
    /// sent ones keep their places until the client acknowledges them.
    pub fn forget_unsent(&mut self, lost: &[Range<u64>], sent_upto: u64) -> Vec<u64> {
        self.booked = without(self.booked.drain(..), lost);
        let is_lost = |job: &Job| {
            lost.iter()
                .any(|range| range.contains(&(job.sequences.end - 1)))
        };
        let unsent = self
            .open
            .extract_if(.., |job| job.number > sent_upto && is_lost(job));
        unsent.map(|job| job.number).collect()
    }
}

/// The parts of `all` outside the `holes`. Both ascend.
fn without(all: impl Iterator<Item = HeldJobs>, holes: &[Range<u64>]) -> VecDeque<HeldJobs> {
    let mut parts = VecDeque::new();
    for jobs in all {
        let Range { mut start, end } = jobs.numbers;
        let part =
            |numbers: Range<u64>| (!numbers.is_empty()).then_some(HeldJobs { numbers, ..jobs });
        let later = &holes[holes.partition_point(|hole| hole.end <= start)..];
        for hole in later.iter().take_while(|hole| hole.start < end) {
            parts.extend(part(start..hole.start));
            start = start.max(hole.end);
        }
        parts.extend(part(start..end));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn booked(bookings: &[Range<u64>], had: &[Range<u64>]) -> MemberJobs {
        let held = bookings.iter().map(|numbers| HeldJobs {
            numbers: numbers.clone(),
            attempt: 1,
            is_keyed: false,
            may_move: true,
        });
        let mut jobs = MemberJobs::default();
        jobs.book(held, had);
        jobs
    }

    #[test]
    fn a_new_booking_leaves_out_the_jobs_that_the_member_holds() {
        let jobs = booked(&[1..4, 6..12, 20..21], &[1..2, 2..4, 7..9, 11..14]);
        let numbers = Vec::from_iter(jobs.booked().map(|jobs| jobs.numbers.clone()));
        assert_eq!(numbers, [6..7, 9..11, 20..21]);
    }

    #[test]
    fn a_member_passes_only_its_own_numbers() {
        let mut jobs = booked(&[1..3, 5..9, 12..20], &[]);
        jobs.add(14, [(70, 6)]);
        let open = Vec::from_iter(
            jobs.open()
                .iter()
                .map(|job| (job.number, job.sequences.clone())),
        );
        assert_eq!(open, [(0, 1..3), (70, 5..7), (0, 7..9), (0, 12..14)]);
    }

    #[test]
    fn a_member_that_loses_jobs_keeps_the_places_of_the_sent_ones() {
        let mut jobs = booked(&[1..9, 9..10], &[]);
        jobs.add(4, [(70, 1), (71, 2), (72, 3)]);
        assert_eq!(jobs.forget_unsent(&[1..3, 4..9], 70), [71]);
        assert!(jobs.open().iter().map(|job| job.number).eq([70, 72]));
        assert!(jobs.booked().map(|jobs| jobs.numbers.start).eq([9]));
    }
}
