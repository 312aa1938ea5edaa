//! Members of groups. A member leases sequence numbers in the replicated state, and delivers their messages as *jobs*.
//!
//! An acknowledgement finishes a job. The end of the connection returns the other numbers to the group.

use super::{
    Feeder,
    select::Position,
    state::StagedJobs,
    task::{Stop, Task},
};
use crate::scheduler;
use raftmq_store::streams::{StreamId, StreamRecord};
use std::{convert::Infallible, ops::Range, time::Duration};
use tokio::time::timeout;

/// The most jobs of one member, whatever its window. A slow member keeps no more than these from the others.
const JOBS_MAX: usize = 256;
/// The most numbers of one lease. A member takes more numbers than jobs if its filter skips messages.
const LEASE_MAX: u64 = 4096;
/// How often an idle member looks for numbers that others have returned.
const RETURNED_POLL: Duration = Duration::from_millis(200);
/// How long a member leaves a message to the member whose turn it is.
const TURN_WAIT: Duration = Duration::from_millis(25);

/// The state of the group.
#[derive(Clone, Copy)]
struct Offer {
    /// The numbers that a member can lease.
    available: u64,
    /// The lowest number that was never leased.
    next: u64,
    /// The dropped numbers that the next lease skips.
    dropped: u64,
    /// The numbers that the stream has.
    first: u64,
    end: u64,
}

impl Task {
    pub(super) async fn read_as_member(&self, stream: StreamId) -> Result<Infallible, Stop> {
        self.turn(|feeder| {
            let reader = feeder.reader_of(self)?;
            (reader.leased_in, reader.jobs, reader.staged) = (Some(stream), Vec::new(), None);
            Some(())
        })?;
        let (mut at, mut numbers_per_job) = (Position::at(0), 1);
        loop {
            let room = self.room_for_jobs().await?;
            let (offer, share) = self.wait_for_work(stream).await?;
            let count = share.min(room * numbers_per_job).min(LEASE_MAX);
            let (mut numbers, mut jobs) = (0, 0);
            for lease in self.take(stream, count).await? {
                if lease.start == offer.first {
                    at.gap += offer.dropped;
                }
                numbers += lease.end - lease.start;
                (at.next, at.end) = (lease.start, lease.end);
                jobs += self.deliver_lease(stream, &mut at).await?;
            }
            numbers_per_job = match numbers.checked_div(jobs) {
                Some(ratio) => ratio,
                None => (2 * numbers).clamp(1, LEASE_MAX),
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
                let window = usize::from(entry.connection.as_ref()?.window);
                Some(window.min(JOBS_MAX).saturating_sub(jobs))
            })?;
            if room > 0 {
                return Ok(room as u64);
            }
            changed.await;
        }
    }

    /// Waits until there are numbers for this member, and returns its share of them. Members take turns while there are
    /// fewer numbers than members. Otherwise the one nearest to the leader would get all of them.
    async fn wait_for_work(&self, stream: StreamId) -> Result<(Offer, u64), Stop> {
        let mut overdue = None;
        loop {
            let Some(offer) = self.offer(stream) else {
                self.place_anew(stream).await?;
                continue;
            };
            let (rank, members) = self.rank();
            let place_in_line = (rank + members - offer.next % members) % members;
            let pause = match offer.available {
                0 => RETURNED_POLL,
                available if place_in_line < available || overdue == Some(offer.next) => {
                    return Ok((offer, available.div_ceil(members)));
                }
                _ => TURN_WAIT,
            };
            let grown = timeout(pause, self.files().wait_for(stream, offer.end)).await;
            let has_grown = grown.ok().transpose()?.is_some();
            overdue = (!has_grown && offer.available > 0).then_some(offer.next);
            // The files can be ahead of the state, and then nothing above waits.
            scheduler::yield_now().await;
        }
    }

    /// `None` if the group has no position.
    fn offer(&self, stream: StreamId) -> Option<Offer> {
        let queues = self.engine.store.queues().read();
        let stream = queues.stream(stream)?;
        let group = stream.reader(self.source.key(self.client.claim.session))?;
        Some(Offer {
            available: match group.has_work(stream) {
                true => group.unleased(stream),
                false => 0,
            },
            next: group.next(),
            dropped: group.missed_in(stream) - group.missed(),
            first: stream.first(),
            end: stream.next(),
        })
    }

    /// The number of connected members before this one, and of all of them.
    fn rank(&self) -> (u64, u64) {
        let table = self.engine.store.table().read();
        let members = table.share_members(&self.source.filter, &self.source.share);
        let others = members.filter(|it| it.connected && **it.client_id != *self.client.id);
        others.fold((0, 1), |(rank, count), other| {
            (
                rank + u64::from(**other.client_id < *self.client.id),
                count + 1,
            )
        })
    }

    /// Leases up to `count` numbers, and returns those that it got.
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
        let leases = group.into_iter().flat_map(|group| group.leases());
        let own = leases.filter(|lease| lease.claim == claim);
        Ok(without(own.map(|lease| lease.first..lease.last + 1), &held))
    }

    /// Delivers the messages from `at.next` to `at.end`. Returns the number of jobs.
    async fn deliver_lease(&self, stream: StreamId, at: &mut Position) -> Result<u64, Stop> {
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
        let (_feeding, from) = (self.signals.feeding.lock().await, at.next);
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
        self.turn(|feeder| {
            feeder.deliverer.finish_stream_jobs(self.client.key);
            // Otherwise a later claim has kept the record from counting.
            feeder.reader_of(self)?.staged.is_none().then_some(())
        })
    }
}

impl Feeder<'_> {
    /// See [`Reader::add_jobs`](super::state::Reader::add_jobs). Finishes those that need no acknowledgement.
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
    fn a_new_lease_leaves_out_the_jobs_that_the_member_holds() {
        let leases = [1..4, 6..12, 20..21].into_iter();
        let held = [1..2, 2..4, 7..9, 11..14];
        assert_eq!(without(leases, &held), [6..7, 9..11, 20..21]);
    }
}
