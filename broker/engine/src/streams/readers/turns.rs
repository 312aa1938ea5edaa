//! Decides when the first member in the line of this node takes numbers, and how many.
//!
//! Nodes take turns by the number of their members while there are fewer jobs than members. Otherwise the members nearest
//! to the leader would get all jobs.

use super::{
    Feeder,
    ordered::KeyOffer,
    task::{POLL, Stop, Task},
};
use crate::{
    session::stream_readers::{KnownLikeness, Skipping},
    streams::lines::{Line, Roster, Turn},
};
use raftmq_store::streams::{Likeness, StreamId, Taker};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a member leaves a message to the node whose turn it is.
pub(super) const TURN_WAIT: Duration = Duration::from_millis(25);
/// Counting visits each member. So the count of a large group is used for this long for each member.
const ROSTER_TIME_PER_MEMBER: Duration = Duration::from_micros(500);
/// After so many patrols without an acknowledgement, a member may be waiting for a whole batch. That is 1 to 2 s.
const BATCH_SILENT_SECONDS: u32 = 2;

/// The state of the group, less the numbers that the members of this node have asked for.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    /// The numbers at the group's position whose messages do not match its filter.
    pub foreign: u64,
    /// The returned numbers, and the new ones from `wanted` on.
    available: u64,
    /// The first new number behind the foreign ones.
    wanted: u64,
    /// The dropped numbers that the next booking skips.
    pub dropped: u64,
    /// The numbers that the stream has.
    pub first: u64,
    end: u64,
    /// `None`: the group keeps no order.
    pub keys: Option<KeyOffer>,
}

/// The result of a member's turn.
pub(super) enum Work {
    /// It books the foreign numbers, and at most this many others.
    Take(Offer, u64),
    /// It must finish its own jobs first.
    Withheld,
    /// The group has no position, or does not know a member with these rights.
    Join,
    /// Its rights are no longer those of the group, which may not know that yet.
    Unlike { is_listed: bool },
}

impl Task {
    pub(super) async fn wait_for_work(
        &self,
        stream: StreamId,
        line: &Line,
        turn: &mut Turn,
    ) -> Result<Work, Stop> {
        let mut waiting: Option<(u64, Instant)> = None;
        loop {
            let members = self.roster(turn).all;
            let offer = |feeder: &mut Feeder<'_>| {
                if feeder.reader_of(self)?.jobs.is_hung {
                    return Some(Err(Work::Withheld));
                }
                feeder.offer(self, stream, line, members)
            };
            let offer = match self.turn(offer)? {
                Ok(offer) => offer,
                Err(work) => return Ok(work),
            };
            if offer.available == 0 {
                if offer.foreign > 0 && line.interest.take_round() {
                    return Ok(Work::Take(offer, 0));
                }
                waiting = None;
                line.interest.changed().await;
                continue;
            }
            let Roster {
                before, own, all, ..
            } = self.roster(turn);
            let behind_first = (offer.wanted % all + all - before) % all;
            let place_in_line = if behind_first < own {
                0
            } else {
                all - behind_first
            };
            let is_overdue = offer.wanted < turn.overdue_before || offer.end == turn.overdue_before;
            if place_in_line < offer.available || is_overdue {
                return Ok(Work::Take(offer, offer.available.div_ceil(all)));
            }
            let since = waiting.filter(|(end, _)| offer.wanted < *end || offer.end == *end);
            let (end, due) =
                *waiting.insert(since.unwrap_or((offer.end, Instant::now() + TURN_WAIT)));
            if timeout_at(due, line.interest.changed()).await.is_err() || Instant::now() >= due {
                turn.overdue_before = end;
            }
        }
    }

    /// A hung member stays out of the line. Now and then it gets one job that the others have left, because it may only have
    /// forgotten an acknowledgement.
    pub(super) async fn wait_as_hung(&self, stream: StreamId, line: &Line) -> Result<Work, Stop> {
        tokio::time::sleep(POLL).await;
        let offer = self.turn(|feeder| feeder.offer(self, stream, line, 1))?;
        let claim = self.client.claim;
        let queues = self.engine.store.queues().read();
        let group = queues
            .stream(stream)
            .and_then(|stream| stream.reader(self.source.key(claim.session)));
        let holds_jobs = group.is_some_and(|group| group.held_by(claim).next().is_some());
        Ok(match offer {
            Ok(offer) if offer.available > 0 && !holds_jobs => Work::Take(offer, 1),
            Ok(_) => Work::Withheld,
            Err(work) => work,
        })
    }

    fn roster(&self, turn: &mut Turn) -> Roster {
        let table = self.engine.store.table().read();
        let (index, now) = (table.applied_index(), Instant::now());
        let is_recent = |it: &Roster| {
            it.counted.0 == index || now - it.counted.1 < ROSTER_TIME_PER_MEMBER * it.all as u32
        };
        if let Some(roster) = turn.roster.filter(is_recent) {
            return roster;
        }
        let mut roster = Roster {
            before: 0,
            own: 1,
            all: 1,
            counted: (index, now),
        };
        let members = table.share_members(&self.source.filter, &self.source.share);
        for other in members.filter(|it| it.connected && **it.client_id != *self.client.id) {
            roster.before += u64::from(u64::from(other.node) < self.engine.node_id);
            roster.own += u64::from(u64::from(other.node) == self.engine.node_id);
            roster.all += 1;
        }
        *turn.roster.insert(roster)
    }
}

impl Feeder<'_> {
    fn likeness(&mut self, task: &Task, id: StreamId) -> Option<Likeness> {
        let reader = self.reader_of(task)?;
        let access = task.source.access(reader.granted);
        let mut known = reader.likeness.take();
        let entry = self.deliverer.sessions.get(task.client.key)?;
        let identity = &entry.connection.as_ref()?.identity;
        let extensions = self.deliverer.extensions;
        let table = task.engine.store.table().read();
        let captured = &table.stream_by_id(id)?.filters;
        let mut likeness = known
            .as_ref()
            .and_then(|known| known.get(identity, extensions, access.qos, captured));
        if likeness.is_none() {
            likeness = access
                .applicant(entry, extensions, captured)
                .map(|applicant| applicant.likeness);
            // The shard may not have seen the last reload yet.
            let current = task.engine.extensions.current();
            known = likeness
                .filter(|_| std::ptr::eq(current.as_ref(), extensions))
                .map(|found| {
                    Box::new(KnownLikeness::new(
                        found, identity, &current, access.qos, captured,
                    ))
                });
        }
        self.reader_of(task)?.likeness = known;
        likeness
    }

    fn offer(
        &mut self,
        task: &Task,
        id: StreamId,
        line: &Line,
        member_count: u64,
    ) -> Option<Result<Offer, Work>> {
        self.reader_of(task)?;
        let source = &*task.source;
        let likeness = self.likeness(task, id);
        let entry = self.deliverer.sessions.get(task.client.key)?;
        let queues = task.engine.store.queues().read();
        let stream = queues.stream(id);
        let Some((stream, group)) =
            stream.and_then(|it| Some((it, it.reader(source.key(entry.id()))?)))
        else {
            return Some(Err(Work::Join));
        };
        let members = group.members();
        if let Some((members, likeness)) = members.zip(likeness) {
            let is_listed = !queues.are_streams_salted() || members.have_listed(likeness);
            if !members.are_like(likeness) {
                return Some(Err(Work::Unlike { is_listed }));
            }
            if !is_listed {
                return Some(Err(Work::Join));
            }
        }
        if queues.are_readers_budgeted()
            && !members
                .zip(likeness)
                .is_some_and(|(all, it)| all.include(it))
        {
            return Some(Err(Work::Join));
        }
        self.reader_of(task)?.skipping = match members.is_none_or(|it| it.have_equal_rights()) {
            true => Skipping::Allowed,
            false => Skipping::Forbidden,
        };
        let claim = task.client.claim;
        let (first, end) = (stream.first(), stream.next());
        let dropped = group.missed_in(stream) - group.missed();
        // A last attempt must come alone, and the state does not know the jobs that a hung member still has.
        if group.has_last_attempt_for(claim)
            && group.held_by(claim).next().is_none()
            && self.reader_of(task)?.jobs.has_any()
        {
            return Some(Err(Work::Withheld));
        }
        if group.is_ordered() {
            let taker = Taker {
                claim,
                members: member_count as u32,
                is_silent: self.reader_of(task)?.jobs.silent_seconds >= BATCH_SILENT_SECONDS,
            };
            let keys = KeyOffer::new(&queues, (stream, group), taker);
            let from = keys.unkeyed.map_or(end, |unkeyed| unkeyed.from);
            let wanted = line.interest.wanted_from(from).min(end);
            // Returned numbers hold up the later ones until they have lanes, also if none is a job.
            let unkeyed = (end - wanted).max((from < group.next()).into());
            let available = (keys.available + unkeyed).saturating_sub(line.staged());
            // The members behind it in the line may get the waiting jobs.
            if available == 0 && keys.waiting > 0 && self.reader_of(task)?.jobs.has_any() {
                return Some(Err(Work::Withheld));
            }
            return Some(Ok(Offer {
                foreign: wanted - from,
                available,
                wanted,
                dropped,
                first,
                end,
                keys: Some(keys),
            }));
        }
        if group.must_finish_first(claim) {
            return Some(Err(Work::Withheld));
        }
        let (next, staged) = (group.next().max(first), line.staged());
        // A booking begins with the returned numbers.
        let returned = group.unleased(stream) - (end - next) - group.lost_by(claim, first);
        let from = match group.has_work(&queues, stream) {
            true => end.min(next + staged.saturating_sub(returned)),
            false => end,
        };
        let wanted = line.interest.wanted_from(from).min(end);
        let returned = returned.saturating_sub(staged);
        Some(Ok(Offer {
            foreign: if returned > 0 { 0 } else { wanted - from },
            available: returned + (end - wanted),
            wanted,
            dropped,
            first,
            end,
            keys: None,
        }))
    }
}
