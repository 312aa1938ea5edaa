//! Remembers where fed deliveries came from, so that an offline session can give them back to their stream.
//!
//! Giving back removes the latest deliveries of a reader from the queue, and moves the reader to the first of them.

use std::collections::VecDeque;
use std::ops::Range;

use super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::streams::StreamId;
use super::{Queue, Queues, SessionId};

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

impl Queues {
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
