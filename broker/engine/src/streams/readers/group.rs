//! Members of groups. A member books sequence numbers in the replicated state, and delivers their messages as *jobs*.
//!
//! An acknowledgement finishes a job. The end of the connection returns the other numbers to the group.

use super::{
    Feeder,
    select::Position,
    task::{POLL, Stop, Task},
    turns::{Offer, TURN_WAIT, Work},
};
use crate::{
    session::{
        member_jobs::{MemberJobs, StagedJobs},
        stream_readers::Skipping,
    },
    streams::lines::Line,
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::streams::{StreamId, StreamRecord};
use std::{convert::Infallible, ops::Range};

/// The most jobs of one member, whatever its window. A slow member keeps no more than these from the others.
pub(super) const JOBS_MAX: usize = 256;
/// The most numbers of one booking. A member takes more numbers than jobs if its filter skips messages.
const BOOKING_MAX: u64 = 4096;
/// The most numbers of other topics that a booking has beside them.
const FOREIGN_MAX: u64 = 1 << 16;

const OTHER_RIGHTS: &str =
    "the worker may not read a job that another member of its group may read";
const RULES_CHANGED: &str = "its access rules have changed, and not all users of its group have connected with the same ones";

impl Task {
    pub(super) async fn read_as_member(&self, stream: StreamId) -> Result<Infallible, Stop> {
        self.finish_earlier_jobs(stream).await?;
        self.turn(|feeder| {
            let reader = feeder.reader_of(self)?;
            reader.booked_in = Some(stream);
            reader.jobs = MemberJobs::default();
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

    /// A member that has subscribed again may still work on the keys of its earlier subscription.
    async fn finish_earlier_jobs(&self, stream: StreamId) -> Result<(), Stop> {
        if self.turn(|feeder| Some(feeder.reader_of(self)?.booked_in))? != Some(stream) {
            return Ok(());
        }
        self.turn(|feeder| Some(feeder.deliverer.records.barrier()))?
            .await?;
        let has_open_jobs = |feeder: &mut Feeder<'_>| {
            feeder.deliverer.finish_stream_jobs(self.client.key);
            Some(!feeder.reader_of(self)?.jobs.open().is_empty())
        };
        while self.turn(has_open_jobs)? {
            _ = tokio::time::timeout(POLL, self.signals.room.notified()).await;
        }
        let claim = self.client.claim;
        let reader = self.source.key(claim.session);
        let returned = StreamRecord::Returned {
            stream,
            reader,
            claim,
        };
        Ok(self.turn(|feeder| Some(feeder.stage(returned)))?.await?)
    }

    async fn work(&self, stream: StreamId, line: &Line) -> Result<Infallible, Stop> {
        let (mut at, mut numbers_per_job) = (Position::at(0), 1);
        loop {
            let room = self.room_for_jobs().await?;
            if self.client.is_persistent {
                // A member that booked jobs without room for them would keep them from the others.
                self.room_in_queue().await?;
            }
            let mut turn = None;
            let work = if self.turn(|feeder| Some(feeder.reader_of(self)?.jobs.is_hung))? {
                self.wait_as_hung(stream, line).await?
            } else {
                let turn = turn.insert(line.turn.lock().await);
                self.wait_for_work(stream, line, turn).await?
            };
            let (offer, share) = match work {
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
                            tokio::time::sleep(POLL).await;
                        }
                        _ => {
                            _ = tokio::time::timeout(TURN_WAIT, self.signals.room.notified()).await
                        }
                    }
                    continue;
                }
            };
            let count = match offer.keys {
                Some(_) => share.min(room),
                None => {
                    offer.foreign.min(FOREIGN_MAX)
                        + share.min(room * numbers_per_job).min(BOOKING_MAX)
                }
            };
            let staged = line.stage(count);
            drop(turn);
            let bookings = self.take(stream, line, offer, count).await?;
            drop(staged);
            let mut numbers = 0;
            let mut jobs = 0;
            at.is_sparse = offer.keys.is_some();
            for booking in bookings {
                if booking.start == offer.first {
                    at.gap += offer.dropped;
                }
                at.next = line.interest.wanted_from(booking.start).min(booking.end);
                at.end = booking.end;
                if at.next > booking.start {
                    self.turn(|feeder| feeder.add_jobs(self, at.next, []))?;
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
                let jobs = feeder.reader_of(self)?.jobs.open().len();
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

    /// Books up to `count` numbers, and returns the parts of the stream that have them.
    async fn take(
        &self,
        stream: StreamId,
        line: &Line,
        offer: Offer,
        count: u64,
    ) -> Result<Vec<Range<u64>>, Stop> {
        let claim = self.client.claim;
        let reader = self.source.key(claim.session);
        let taken = match offer.keys {
            Some(keys) => self.prepare_in_order(stream, line, keys, count).await?,
            None => StreamRecord::Taken {
                stream,
                reader,
                claim,
                count,
            },
        };
        let (mut had, applied) = self.turn(|feeder| {
            let jobs = feeder.reader_of(self)?.jobs.open().iter();
            let had = Vec::from_iter(jobs.map(|job| job.sequences.clone()));
            Some((had, feeder.stage(taken)))
        })?;
        applied.await?;
        had.sort_unstable_by_key(|range| range.start);
        let mut parts = self.turn(|feeder| {
            let jobs = &mut feeder.reader_of(self)?.jobs;
            let queues = self.engine.store.queues().read();
            let group = queues
                .stream(stream)
                .and_then(|stream| stream.reader(reader));
            jobs.book(
                group.into_iter().flat_map(|group| group.held_by(claim)),
                &had,
            );
            jobs.are_keys_awaited =
                offer.keys.is_some() && group.is_some_and(|group| group.keyed_waiting() > 0);
            if jobs.is_hung {
                jobs.silent_seconds = 0;
            }
            Some(Vec::from_iter(
                jobs.booked().map(|held| held.numbers.clone()),
            ))
        })?;
        // The jobs of an ordered group are scattered, and one pass over the file finds them all.
        if offer.keys.is_some()
            && let Some(end) = parts.last().map(|last| last.end)
        {
            parts.truncate(1);
            parts[0].end = end;
        }
        Ok(parts)
    }

    /// Delivers the booked messages from `at.next` to `at.end`. Returns the number of jobs.
    async fn deliver_booking(&self, stream: StreamId, at: &mut Position) -> Result<u64, Stop> {
        let added = || self.turn(|feeder| Some(feeder.reader_of(self)?.jobs.added));
        let next_booked = |feeder: &mut Feeder<'_>| {
            let next = feeder.reader_of(self)?.jobs.booked().next();
            Some(next.map_or(u64::MAX, |held| held.numbers.start))
        };
        let before = added()?;
        let mut messages = JOBS_MAX;
        loop {
            at.next = at.next.max(self.turn(next_booked)?);
            if at.next >= at.end {
                break;
            }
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
        if feed.sequences.is_empty() {
            return self.turn(|feeder| feeder.add_jobs(self, at.next, []));
        }
        let applied = self.turn(|feeder| {
            let queues = self.engine.store.queues().read();
            let after_number = queues.served(self.client.claim)?.fed().last_number;
            drop(queues);
            feeder.reader_of(self)?.jobs.staged = Some(StagedJobs {
                after_number,
                passed_upto: at.next,
                delivered: feed.sequences.clone(),
            });
            feeder.stage_feed(self, stream, "", 0..0, &feed)
        })?;
        applied.await?;
        let uncounted = self.turn(|feeder| {
            feeder.deliverer.finish_stream_jobs(self.client.key);
            Some(feeder.reader_of(self)?.jobs.staged.take())
        })?;
        // Other readers have taken the room meanwhile, or the session has a later claim.
        if uncounted.is_some() {
            (at.next, at.gap) = (from, gap);
        }
        Ok(())
    }
}

impl Feeder<'_> {
    /// See [`MemberJobs::add`]. Finishes the jobs that need no acknowledgement.
    pub(super) fn add_jobs(
        &mut self,
        task: &Task,
        end: u64,
        deliveries: impl IntoIterator<Item = (u64, u64)>,
    ) -> Option<()> {
        self.reader_of(task)?.jobs.add(end, deliveries);
        self.deliverer.finish_stream_jobs(task.client.key);
        Some(())
    }
}
