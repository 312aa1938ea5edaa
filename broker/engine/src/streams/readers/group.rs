//! Members of groups. A member books sequence numbers in the replicated state, and delivers their messages as *jobs*.
//!
//! An acknowledgement finishes a job. The end of the connection returns the other numbers to the group.

use super::{
    Feeder,
    select::Position,
    task::{Stop, Task},
    turns::{TURN_WAIT, Work},
};
use crate::{
    session::stream_readers::{Skipping, StagedJobs},
    streams::lines::Line,
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::streams::{StreamId, StreamRecord};
use std::{convert::Infallible, ops::Range};

/// The most jobs of one member, whatever its window. A slow member keeps no more than these from the others.
const JOBS_MAX: usize = 256;
/// The most numbers of one booking. A member takes more numbers than jobs if its filter skips messages.
const BOOKING_MAX: u64 = 4096;
/// The most numbers of other topics that a booking has beside them.
const FOREIGN_MAX: u64 = 1 << 16;

const OTHER_RIGHTS: &str =
    "the worker may not read a job that another member of its group may read";
const RULES_CHANGED: &str = "its access rules have changed, and not all users of its group have connected with the same ones";

impl Task {
    pub(super) async fn read_as_member(&self, stream: StreamId) -> Result<Infallible, Stop> {
        self.turn(|feeder| {
            let reader = feeder.reader_of(self)?;
            (reader.booked_in, reader.jobs, reader.staged) = (Some(stream), Vec::new(), None);
            Some(())
        })?;
        let group = self.source.key(self.client.claim.session);
        self.engine.streaming.joined_groups.add(stream, group);
        let line = {
            let (readers, queues) = (
                &self.engine.streaming.readers,
                self.engine.store.queues().read(),
            );
            let name = (&*self.source.share, &*self.source.topics);
            readers
                .lines
                .join(&readers.interests, &queues, stream, name)
        };
        let Err(stop) = self.work(stream, &line).await;
        match self.turn(|feeder| Some(feeder.reader_of(self)?.skipping)) {
            Ok(Skipping::Needed) => Err(Stop::Failed(ReasonCode::NotAuthorized, OTHER_RIGHTS)),
            _ => Err(stop),
        }
    }

    async fn work(&self, stream: StreamId, line: &Line) -> Result<Infallible, Stop> {
        let (mut at, mut numbers_per_job) = (Position::at(0), 1);
        loop {
            let room = self.room_for_jobs().await?;
            if self.client.is_persistent {
                // A member that booked jobs without room for them would keep them from the others.
                self.room_in_queue().await?;
            }
            let mut turn = line.turn.lock().await;
            let (offer, share) = match self.wait_for_work(stream, line, &mut turn).await? {
                Work::Take(offer, share) => (offer, share),
                other => {
                    drop(turn);
                    match other {
                        Work::Join => _ = self.place_anew(stream).await?,
                        Work::Unlike { is_listed } => {
                            if is_listed {
                                self.warn_of_refusal(RULES_CHANGED);
                            } else {
                                self.place_anew(stream).await?;
                            }
                            tokio::time::sleep(super::task::POLL).await;
                        }
                        _ => tokio::time::sleep(TURN_WAIT).await,
                    }
                    continue;
                }
            };
            let foreign = offer.foreign.min(FOREIGN_MAX);
            let count = foreign + share.min(room * numbers_per_job).min(BOOKING_MAX);
            let staged = line.stage(count);
            drop(turn);
            let bookings = self.take(stream, count).await?;
            drop(staged);
            let (mut numbers, mut jobs) = (0, 0);
            for booking in bookings {
                if booking.start == offer.first {
                    at.gap += offer.dropped;
                }
                (at.next, at.end) = (
                    line.interest.wanted_from(booking.start).min(booking.end),
                    booking.end,
                );
                if at.next > booking.start {
                    self.turn(|feeder| feeder.add_jobs(self, booking.start..at.next, []))?;
                }
                numbers += at.end - at.next;
                jobs += self.deliver_booking(stream, &mut at).await?;
            }
            numbers_per_job = match numbers.checked_div(jobs) {
                Some(ratio) => ratio,
                None => (2 * numbers).clamp(1, BOOKING_MAX),
            };
        }
    }

    /// Waits until the member can take jobs, and returns how many.
    async fn room_for_jobs(&self) -> Result<u64, Stop> {
        loop {
            let changed = self.signals.room.notified();
            let room = self.turn(|feeder| {
                let jobs = feeder.reader_of(self)?.jobs.len();
                let entry = feeder.deliverer.sessions.get(self.client.key)?;
                let window = usize::from(entry.connection.as_ref()?.window.size());
                Some(window.min(JOBS_MAX).saturating_sub(jobs))
            })?;
            if room > 0 {
                return Ok(room as u64);
            }
            changed.await;
        }
    }

    /// Books up to `count` numbers, and returns those that it got.
    async fn take(&self, stream: StreamId, count: u64) -> Result<Vec<Range<u64>>, Stop> {
        let claim = self.client.claim;
        let reader = self.source.key(claim.session);
        let (mut held, applied) = self.turn(|feeder| {
            let jobs = feeder.reader_of(self)?.jobs.iter();
            let held = Vec::from_iter(jobs.map(|job| job.sequences.clone()));
            let taken = StreamRecord::Taken {
                stream,
                reader,
                claim,
                count,
            };
            Some((held, feeder.stage(taken)))
        })?;
        applied.await?;
        held.sort_unstable_by_key(|range| range.start);
        let queues = self.engine.store.queues().read();
        let group = queues.stream(stream).and_then(|it| it.reader(reader));
        let bookings = group.into_iter().flat_map(|group| group.bookings());
        let own = bookings.filter(|booking| booking.claim == claim);
        Ok(without(
            own.map(|booking| booking.first..booking.last + 1),
            &held,
        ))
    }

    /// Delivers the messages from `at.next` to `at.end`. Returns the number of jobs.
    async fn deliver_booking(&self, stream: StreamId, at: &mut Position) -> Result<u64, Stop> {
        let added = || self.turn(|feeder| Some(feeder.reader_of(self)?.jobs_added));
        let (before, mut messages) = (added()?, JOBS_MAX);
        while at.next < at.end {
            match self.client.is_persistent {
                true => self.feed_jobs(stream, at).await?,
                false => self.send_some(stream, at, &mut messages).await?,
            }
        }
        Ok(added()? - before)
    }

    /// The queue assigns the packet identifiers of a persistent session, so its jobs must pass through the queue.
    async fn feed_jobs(&self, stream: StreamId, at: &mut Position) -> Result<(), Stop> {
        let (_feeding, from, gap) = (self.signals.feeding.lock().await, at.next, at.gap);
        let feed = self.next_feed(stream, at).await?;
        let passed = from..at.next;
        if feed.sequences.is_empty() {
            return self.turn(|feeder| feeder.add_jobs(self, passed, []));
        }
        let applied = self.turn(|feeder| {
            let queues = self.engine.store.queues().read();
            let after_number = queues.served(self.client.claim)?.fed().last_number;
            drop(queues);
            feeder.reader_of(self)?.staged = Some(StagedJobs {
                after_number,
                passed,
                delivered: feed.sequences.clone(),
            });
            feeder.stage_feed(self, stream, "", 0..0, &feed)
        })?;
        applied.await?;
        let uncounted = self.turn(|feeder| {
            feeder.deliverer.finish_stream_jobs(self.client.key);
            Some(feeder.reader_of(self)?.staged.take())
        })?;
        // Other readers have taken the room meanwhile, or the session has a later claim.
        if uncounted.is_some() {
            (at.next, at.gap) = (from, gap);
        }
        Ok(())
    }
}

impl Feeder<'_> {
    /// See [`RunningReader::add_jobs`](crate::session::stream_readers::RunningReader::add_jobs). Finishes those that need no acknowledgement.
    pub(super) fn add_jobs(
        &mut self,
        task: &Task,
        passed: Range<u64>,
        deliveries: impl IntoIterator<Item = (u64, u64)>,
    ) -> Option<()> {
        self.reader_of(task)?.add_jobs(passed, deliveries);
        self.deliverer.finish_stream_jobs(task.client.key);
        Some(())
    }
}

/// The parts of `ranges` outside `held`. Both ascend.
fn without(ranges: impl Iterator<Item = Range<u64>>, held: &[Range<u64>]) -> Vec<Range<u64>> {
    let mut parts = Vec::new();
    for Range { mut start, end } in ranges {
        for hole in held.iter().take_while(|hole| hole.start < end) {
            parts.extend((start < hole.start).then_some(start..hole.start));
            start = start.max(hole.end);
        }
        parts.extend((start < end).then_some(start..end));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_booking_leaves_out_the_jobs_that_the_member_holds() {
        let bookings = [1..4, 6..12, 20..21].into_iter();
        let held = [1..2, 2..4, 7..9, 11..14];
        assert_eq!(without(bookings, &held), [6..7, 9..11, 20..21]);
    }
}
