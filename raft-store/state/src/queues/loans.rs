//! Remembers where fed deliveries came from, so that an offline session can give them back to their stream.
//!
//! Giving back removes the latest deliveries of a reader from the queue, and moves the reader to the first of them.

use std::collections::VecDeque;
use std::ops::Range;

use super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::streams::StreamId;
use super::{Delivery, Queue, Queues, SessionId};

/// Above the number of readers that a session can have at one time.
const LOANS_MAX: usize = 128;

/// The loans of one queue.
#[derive(Clone, Debug, Default)]
pub(super) struct Loans(Vec<Loan>);

/// The latest deliveries of one reader, or the jobs of all groups of one stream.
#[derive(Clone, Debug)]
struct Loan {
    stream: StreamId,
    /// Empty for jobs.
    filter: Box<str>,
    /// The reader's position behind the deliveries. If it has another one, it was moved.
    next: u64,
    runs: VecDeque<Run>,
}

/// Deliveries with consecutive numbers and positions.
#[derive(Clone, Copy, Debug)]
struct Run {
    number: u64,
    /// A reader at this position gets the first of them next; 0: none does.
    position: u64,
    count: u64,
}

impl Loans {
    /// Notes that a reader has moved through `passed`. `deliveries` has the number and the position of each delivery,
    /// and the queue now has `fed_count` from all streams.
    pub fn note(
        &mut self,
        (stream, filter): (StreamId, &str),
        passed: Range<u64>,
        deliveries: impl Iterator<Item = (u64, u64)>,
        fed_count: usize,
    ) {
        let known = (self.0.iter()).position(|it| it.stream == stream && *it.filter == *filter);
        let known = known.map(|at| self.0.remove(at));
        let mut loan = known
            .filter(|it| it.next == passed.start)
            .unwrap_or_else(|| Loan {
                stream,
                filter: filter.into(),
                next: 0,
                runs: VecDeque::new(),
            });
        loan.next = passed.end;
        for (number, position) in deliveries {
            match loan.runs.back_mut() {
                Some(run) if run.is_followed_by(number, position) => run.count += 1,
                _ => loan.runs.push_back(Run {
                    number,
                    position,
                    count: 1,
                }),
            }
        }
        loan.runs.drain(..loan.runs.len().saturating_sub(fed_count));
        self.0.extend((!loan.runs.is_empty()).then_some(loan));
        self.0.drain(..self.0.len().saturating_sub(LOANS_MAX));
    }

    fn runs_of_jobs(&self) -> impl Iterator<Item = &Run> {
        let of_jobs = self.0.iter().filter(|loan| loan.filter.is_empty());
        of_jobs.flat_map(|loan| &loan.runs)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn append_to(&self, out: &mut Vec<u8>) {
        for loan in &self.0 {
            put_u64(out, loan.stream.0);
            put_bytes(out, loan.filter.as_bytes());
            put_u64(out, loan.next);
            put_u64(out, loan.runs.len() as u64);
            let numbers = loan
                .runs
                .iter()
                .flat_map(|it| [it.number, it.position, it.count]);
            numbers.for_each(|number| put_u64(out, number));
        }
    }

    /// Reads all that is left of `from`.
    pub fn read(from: &mut Fields<'_>) -> Result<Loans, Malformed> {
        let mut loans = Vec::new();
        while !from.is_empty() {
            let (stream, filter, next) = (StreamId(from.u64()?), from.text()?.into(), from.u64()?);
            let runs = (0..from.u64()?).map(|_| {
                let (number, position, count) = (from.u64()?, from.u64()?, from.u64()?);
                let fits = number.max(position).checked_add(count).is_some();
                fits.then_some(Run {
                    number,
                    position,
                    count,
                })
                .ok_or(Malformed)
            });
            let runs = runs.collect::<Result<_, _>>()?;
            loans.push(Loan {
                stream,
                filter,
                next,
                runs,
            });
        }
        Ok(Loans(loans))
    }
}

impl Run {
    fn numbers(self) -> Range<u64> {
        self.number..self.number + self.count
    }

    fn is_followed_by(self, number: u64, position: u64) -> bool {
        let expected = if self.position == 0 {
            0
        } else {
            self.position + self.count
        };
        (number, position) == (self.number + self.count, expected)
    }
}

impl Loan {
    /// The number and the position of each delivery, the latest first.
    fn latest_first(&self) -> impl Iterator<Item = (u64, u64)> {
        self.runs.iter().rev().flat_map(|run| {
            let position = |at| {
                if run.position == 0 {
                    0
                } else {
                    run.position + at
                }
            };
            (0..run.count)
                .rev()
                .map(move |at| (run.number + at, position(at)))
        })
    }

    /// Adds the places in the queue of the deliveries that the stream can give again. Returns the reader's position
    /// before them. A delivery that is complete or must stay ends the search, because it would come twice.
    fn recall(&self, queue: &Queue, stream_first: u64, places: &mut Vec<usize>) -> Option<u64> {
        let mut earliest = None;
        for (number, position) in self.latest_first() {
            match queue.removable(number..=number).next() {
                Some((at, _)) if position >= stream_first => places.push(at),
                _ => break,
            }
            earliest = Some(position);
        }
        earliest
    }

    /// The end of the connection returns the jobs to their groups, so the queue has only copies.
    fn recall_jobs(&self, queue: &Queue, places: &mut Vec<usize>) {
        for run in &self.runs {
            let jobs = queue.removable(run.number..=(run.number + run.count).saturating_sub(1));
            places.extend(jobs.map(|(at, _)| at));
        }
    }
}

impl Queue {
    /// Whether a delivery is the copy of a job that a consumer group still has.
    pub(super) fn is_lent_job(&self, delivery: &Delivery) -> bool {
        let mut runs = self
            .fed_part()
            .into_iter()
            .flat_map(|part| part.loans.runs_of_jobs());
        delivery.is_fed() && runs.any(|run| run.numbers().contains(&delivery.number))
    }

    /// Members finish jobs in any order. Without this, [`Loans::note`] could forget an old job that is still open.
    pub(super) fn forget_finished_jobs(&mut self) {
        let Some(part) = self.fed_part_mut() else {
            return;
        };
        let mut loans = std::mem::take(&mut part.loans);
        let is_open = |run: &Run| {
            let next = self.after(run.number.saturating_sub(1)).next();
            next.is_some_and(|delivery| run.numbers().contains(&delivery.number))
        };
        for loan in loans.0.iter_mut().filter(|loan| loan.filter.is_empty()) {
            loan.runs.retain(is_open);
        }
        loans.0.retain(|loan| !loan.runs.is_empty());
        if let Some(part) = self.fed_part_mut() {
            part.loans = loans;
        }
    }
}

impl Queues {
    /// Follows the end of a connection, whose jobs return to their consumer groups. MQTT allows that for QoS 1 (§4.8.2).
    #[inline]
    pub(super) fn recall_jobs(&mut self, session: SessionId) {
        if self.messages.fed.weight > 0 && self.has_group_rules() {
            self.remove_jobs(session);
        }
    }

    #[inline(never)]
    fn remove_jobs(&mut self, session: SessionId) {
        let Some(queue) = self.sessions.get(&session) else {
            return;
        };
        let mut places = Vec::new();
        let loans = queue.fed_part().into_iter().flat_map(|part| &part.loans.0);
        for loan in loans.filter(|loan| loan.filter.is_empty()) {
            loan.recall_jobs(queue, &mut places);
        }
        places.sort_unstable();
        places.dedup();
        self.remove(session, &places, None, &mut ());
    }

    /// Follows the end of a connection. While others may need the memory, the session gives back all that it can.
    #[inline]
    pub(super) fn give_back_if_short(&mut self, session: SessionId) {
        if self.messages.fed.weight > 0 {
            self.give_back(session);
        }
    }

    #[inline(never)]
    fn give_back(&mut self, session: SessionId) {
        let queue = self.sessions.get(&session);
        let Some(queue) = queue.filter(|it| !it.is_connected() && !self.may_keep_fed(it)) else {
            return;
        };
        let mut places = Vec::new();
        for loan in queue.fed_part().into_iter().flat_map(|part| &part.loans.0) {
            if loan.filter.is_empty() {
                loan.recall_jobs(queue, &mut places);
                continue;
            }
            let recall = |stream_first| loan.recall(queue, stream_first, &mut places);
            self.streams
                .move_back((loan.stream, session, &loan.filter), loan.next, recall);
        }
        places.sort_unstable();
        places.dedup();
        self.remove(session, &places, None, &mut ());
    }
}
