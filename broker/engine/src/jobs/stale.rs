//! Looks through the queues that nobody reads: for expired messages, and for the jobs of offline members that another
//! member of their share group can do.
//!
//! A *pass* visits each such queue once, in rounds of one slice. It reads a delivery of a long queue again only if
//! the notes of an earlier pass say that there is work. No pass begins
//! while the [`Validity`] of the last one lasts.

use super::{
    heirs::{Heirs, ORDINARY_PASS_BYTES},
    reassign::{Fitness, HUNG_MS, Job, Member, Step, reassign},
};
use crate::{
    access::members::MemberRules,
    durable::{
        expiry::QueueTimes,
        idle::{PageValidity, Revision, Validity},
        walk::Walk,
    },
    node::stored::publication_in,
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    Slice,
    queues::{Claim, Delivery, Queue, Queues, Record, Records, SessionId},
    table::Table,
};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;

/// The shortest pause between two passes.
const PAUSE_MS: u64 = 1_000;
/// The pause lasts a millisecond for so many queues, so that passes take a few percent of a core with any number.
const QUEUES_PER_MS: u64 = 200;
/// An offline queue up to this length is read in each pass. Notes would need more memory than the queue.
const SHORT_DELIVERIES: u64 = 8;
/// Reading a queue again for expired messages waits a millisecond for so many deliveries: about 1 % of a core.
const DELIVERIES_PER_MS: u64 = 100;

/// The leader's settings.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    /// Whether jobs stay with their member.
    pub pins: bool,
    /// The most jobs that an ordinary member gets in one pass.
    pub ordinary_places: usize,
}

#[derive(Default)]
pub(crate) struct StaleSearch {
    pages: Vec<Page>,
    /// The page of the `pending` queues, and the notes from its last visit.
    page: usize,
    earlier_notes: BTreeMap<SessionId, Notes>,
    walk: Walk,
    /// The queues that the walk has passed, and that wait for their visit. The next is last.
    pending: Vec<SessionId>,
    next_pass_ms: u64,
    /// Whether the next pass begins without a pause, because a spill has refilled a queue with jobs.
    pub is_hurried: bool,
    times: QueueTimes,
    /// When `given` was last cleared. Hurried passes share it, so an ordinary member gets no more jobs through them.
    given_since_ms: u64,
    validity: Validity,
    /// The jobs and bytes that each ordinary member has got in this pass.
    given: FxHashMap<SessionId, (usize, usize)>,
}

/// The findings of the last visit of a page of queues.
#[derive(Default)]
struct Page {
    validity: PageValidity,
    notes: BTreeMap<SessionId, Notes>,
}

/// The findings of earlier passes about one queue. A connect or disconnect of its client resets them.
#[derive(Default)]
struct Notes {
    /// The epoch, and whether the client is connected.
    connection: (u64, bool),
    /// When a pass first saw `connection`.
    seen_ms: u64,
    /// The number of the last delivery in flight, and since when it is that.
    window_end: (u64, u64),
    /// The deliveries up to this number are read.
    read_upto: u64,
    /// Whether the last round ended within this queue.
    is_unfinished: bool,
    /// When the first of the read messages expires.
    expiry_ms: Option<u64>,
    /// When the reading began at the front.
    started_ms: u64,
    /// The share groups of the read messages, each with one of its topics.
    groups: FxHashMap<Box<str>, Box<str>>,
}

impl StaleSearch {
    /// Begins anew if the times have changed, because the notes know when messages expire.
    pub fn follow(&mut self, times: QueueTimes) {
        if times != self.times {
            *self = StaleSearch {
                times,
                ..StaleSearch::default()
            };
        }
    }

    /// Appends the records of one round, which must be applied before the next. Returns whether the pass goes on.
    pub fn round(
        &mut self,
        (queues, table): (&Queues, &Table),
        revision: Revision,
        members: &MemberRules<'_>,
        rules: Rules,
        now_ms: u64,
        records: &mut Records,
    ) -> bool {
        let pause_ms = PAUSE_MS.max(queues.iter().len() as u64 / QUEUES_PER_MS);
        if !self.walk.is_running() {
            // The clock may have been set back.
            let is_paused = (now_ms..=now_ms + pause_ms).contains(&self.next_pass_ms);
            if (is_paused && !std::mem::take(&mut self.is_hurried))
                || self.validity.lasts(revision, now_ms)
            {
                return false;
            }
            self.validity = Validity::after_scan_of(revision, now_ms);
            if !is_paused || now_ms.abs_diff(self.given_since_ms) >= PAUSE_MS {
                self.given.clear();
                self.given_since_ms = now_ms;
            }
            self.walk.begin();
        }
        let mut round = Round {
            queues,
            table,
            heirs: Heirs::new(queues, table, members, now_ms, rules.ordinary_places),
            rules,
            times: &self.times,
            now_ms,
            slice: Slice::default(),
            given: &mut self.given,
            deadline_ms: u64::MAX,
            records,
        };
        let given = round.given.iter();
        let left = given.map(|(session, given)| (*session, places_after(*given, rules)));
        round.heirs.places.extend(left);
        while round.slice.has_room()
            && let Some(next_page) = self.walk.next_page()
        {
            if let Some(&session) = self.pending.last() {
                round.slice.spend(1);
                let notes = &mut self.pages[self.page].notes;
                let is_done = queues.queue(session).is_none_or(|queue| {
                    round.visit_short(session, queue).unwrap_or_else(|| {
                        let earlier = || self.earlier_notes.remove(&session).unwrap_or_default();
                        round.visit(session, queue, notes.entry(session).or_insert_with(earlier))
                    })
                });
                if is_done {
                    self.pending.pop();
                }
            } else {
                self.page = next_page;
                if self.pages.len() <= next_page {
                    self.pages.resize_with(next_page + 1, Page::default);
                }
                let page = &mut self.pages[next_page];
                let version = queues.page_version(next_page);
                if queues.page(next_page).is_some() && page.validity.lasts(version, now_ms) {
                    self.walk.skip(&mut round.slice);
                } else {
                    page.validity = PageValidity(Validity::after_scan_of(version, now_ms));
                    self.earlier_notes = std::mem::take(&mut page.notes);
                    round.read_page(&mut self.walk, &mut self.pending);
                }
            }
            let PageValidity(validity) = &mut self.pages[self.page].validity;
            validity.end_by(std::mem::replace(&mut round.deadline_ms, u64::MAX));
            self.validity.end_by(validity.deadline_ms());
        }
        self.next_pass_ms = now_ms + pause_ms;
        self.walk.is_running()
    }
}

fn places_after((jobs, bytes): (usize, usize), rules: Rules) -> usize {
    match bytes < ORDINARY_PASS_BYTES {
        true => rules.ordinary_places.saturating_sub(jobs),
        false => 0,
    }
}

/// A QoS 2 job that its member may have seen never moves [MQTT-4.8.2-5].
fn movable_begun_jobs(queue: &Queue) -> impl Iterator<Item = &Delivery> {
    queue.begun_jobs().filter(|job| job.options().qos == 1)
}

struct Round<'s, 'r> {
    queues: &'s Queues,
    table: &'s Table,
    heirs: Heirs<'s>,
    rules: Rules,
    times: &'r QueueTimes,
    now_ms: u64,
    slice: Slice,
    given: &'r mut FxHashMap<SessionId, (usize, usize)>,
    /// The first deadline that the present step has seen.
    deadline_ms: u64,
    records: &'r mut Records,
}

impl<'s> Round<'s, '_> {
    fn end_by(&mut self, deadline_ms: u64) {
        self.deadline_ms = self.deadline_ms.min(deadline_ms);
    }

    /// Ends the grace times on the walk's next page, and lists its queues that have waiting messages, or jobs in flight to nobody.
    fn read_page(&mut self, walk: &mut Walk, pending: &mut Vec<SessionId>) {
        let at_ms = self.now_ms;
        walk.advance(self.queues, &mut self.slice, |session, queue| {
            let oldest = queue.withheld().next();
            let lapse_ms = oldest.map_or(u64::MAX, |withheld| withheld.until_ms);
            self.deadline_ms = self.deadline_ms.min(lapse_ms);
            if lapse_ms <= at_ms {
                self.records.push(&Record::Lapsed { session, at_ms });
            }
            let has_begun_jobs =
                || !queue.is_connected() && movable_begun_jobs(queue).next().is_some();
            if queue.epoch() != 0 && (queue.counts().waiting > 0 || has_begun_jobs()) {
                pending.push(session);
            }
        });
    }

    /// Like [`Round::visit`], for the usual queue of a sleeping device: a few messages, and no job. `None` for any other.
    fn visit_short(&mut self, session: SessionId, queue: &'s Queue) -> Option<bool> {
        if queue.is_connected() || queue.counts().deliveries() > SHORT_DELIVERIES {
            return None;
        }
        let queue_time = self.times.of_client(queue.client_id(), self.table);
        let mut has_expired = false;
        for delivery in queue.after(0) {
            if !delivery.options().group.is_empty() {
                return None;
            }
            self.slice.spend(1);
            // `read` reports a damaged message, but here that would repeat in each pass.
            let message = self.queues.message(delivery);
            match queue_time
                .of(delivery)
                .expiry_of_frame(message.at_ms, &message.frame)
            {
                Some(expiry_ms) if expiry_ms <= self.now_ms => has_expired = true,
                Some(expiry_ms) => self.end_by(expiry_ms),
                None => {}
            }
        }
        let notes = || Notes {
            connection: (queue.epoch(), false),
            ..Notes::default()
        };
        Some(!has_expired || self.visit(session, queue, &mut notes()))
    }

    /// Returns whether this pass is done with the queue.
    fn visit(&mut self, session: SessionId, queue: &'s Queue, notes: &mut Notes) -> bool {
        let connection = (queue.epoch(), queue.is_connected());
        if notes.connection != connection {
            *notes = Notes {
                connection,
                seen_ms: self.now_ms,
                ..Notes::default()
            };
        }
        let offline = Member::Offline {
            for_ms: self.now_ms.abs_diff(notes.seen_ms),
        };
        let job = Job {
            is_pinned: self.rules.pins,
            ..Job::default()
        };
        // The shard of a connected member moves its jobs, and drops the expired messages that the client reaches.
        let step = if !queue.is_connected() {
            reassign(offline, job)
        } else if self.silence_ms(queue, notes) < HUNG_MS {
            Step::Wait
        } else {
            Step::Keep
        };
        // An ended session keeps its jobs, so that they keep their order as orphans.
        let known = self.table.session(queue.client_id());
        if step == Step::Wait || known.is_none_or(|known| known.id != session) {
            self.end_by(self.now_ms);
            return true;
        }
        let worst = step.heir();
        if !notes.is_unfinished && self.has_work(queue, notes, worst) {
            (notes.read_upto, notes.expiry_ms, notes.started_ms) = (0, None, self.now_ms);
            notes.groups.clear();
        }
        let claim = Claim {
            session,
            epoch: queue.epoch(),
        };
        if !queue.is_connected() && !notes.is_unfinished {
            let begun = Job {
                is_begun: true,
                ..job
            };
            self.move_begun_jobs(claim, queue, reassign(offline, begun));
        }
        self.read(claim, queue, notes, worst);
        // The places of the other members change with each pass, so a waiting job needs the next one.
        self.end_by(match notes.groups.is_empty() {
            true => notes.expiry_ms.unwrap_or(u64::MAX),
            false => self.now_ms,
        });
        !notes.is_unfinished
    }

    /// Executes the `step` for the QoS 1 jobs that were in flight when their member disconnected.
    fn move_begun_jobs(&mut self, claim: Claim, queue: &'s Queue, step: Step) {
        // The nodes of protocol version 18 would ignore the record.
        if step == Step::Keep || self.queues.spill_limits().is_none() {
            return;
        }
        let mut moves = Vec::new();
        // Any further ones count as unsent.
        for job in movable_begun_jobs(queue).take(queue.limits().window.into()) {
            self.end_by(self.now_ms);
            let Some(worst) = step.heir() else {
                return;
            };
            self.slice.spend(1);
            if let Some(publication) = publication_in(self.queues.message(job)) {
                self.append_move(claim, (job, &publication), worst, &mut moves);
            }
        }
        if !moves.is_empty() {
            self.records.push(&Record::HandedOn {
                claim,
                at_ms: self.now_ms,
                moves: &moves,
            });
        }
    }

    /// Appends the move of a job, if a member is at least as fit as `worst`.
    fn append_move(
        &mut self,
        claim: Claim,
        (job, publication): (&Delivery, &Publication<'_>),
        worst: Fitness,
        moves: &mut Vec<u8>,
    ) {
        let group = job.options().group;
        let Some(heir) = self.heirs.take(group, publication.topic, worst, job.number) else {
            return;
        };
        let session = heir.recipient.session;
        debug_assert_ne!(session, claim.session);
        moves.extend(job.number.to_le_bytes());
        heir.append_target(group, publication, moves);
        if !heir.is_queued() {
            let given = self.given.entry(session).or_default();
            *given = (given.0 + 1, given.1 + self.queues.message(job).frame.len());
            self.heirs
                .places
                .insert(session, places_after(*given, self.rules));
        }
    }

    /// The time since the largest window of the client has moved.
    fn silence_ms(&self, queue: &Queue, notes: &mut Notes) -> u64 {
        let last = usize::from(queue.limits().window).saturating_sub(1);
        let number = queue
            .after(0)
            .nth(last)
            .map_or(0, |delivery| delivery.number);
        if notes.window_end.0 != number {
            notes.window_end = (number, self.now_ms);
        }
        self.now_ms.saturating_sub(notes.window_end.1)
    }

    /// Whether a delivery that was read before needs a record now.
    fn has_work(&mut self, queue: &Queue, notes: &Notes, worst: Option<Fitness>) -> bool {
        let due_ms = notes.started_ms + queue.counts().waiting / DELIVERIES_PER_MS;
        self.slice.spend(notes.groups.len());
        let mut groups = notes.groups.iter();
        notes
            .expiry_ms
            .is_some_and(|expiry_ms| expiry_ms.max(due_ms) <= self.now_ms)
            || worst.is_some_and(|worst| {
                groups.any(|(group, topic)| self.heirs.has_any(group, topic, worst))
            })
    }

    fn read(&mut self, claim: Claim, queue: &'s Queue, notes: &mut Notes, worst: Option<Fitness>) {
        let (mut expired, mut moves) = (Vec::new(), Vec::new());
        let queue_time = self.times.of_client(queue.client_id(), self.table);
        let mut unsent = queue.unsent(notes.read_upto + 1..=u64::MAX).peekable();
        while let Some((_, delivery)) = unsent.next_if(|_| self.slice.admit(1)) {
            notes.read_upto = delivery.number;
            let message = self.queues.message(delivery);
            let Some(publication) = publication_in(message) else {
                continue;
            };
            let expiry_ms = queue_time
                .of(delivery)
                .expiry_ms(message.at_ms, &publication);
            if expiry_ms.is_some_and(|expiry_ms| expiry_ms <= self.now_ms) {
                expired.push(delivery.number.to_le_bytes());
                continue;
            }
            notes.expiry_ms = notes.expiry_ms.into_iter().chain(expiry_ms).min();
            let group = delivery.options().group;
            let Some(worst) = worst.filter(|_| !group.is_empty()) else {
                continue;
            };
            if !notes.groups.contains_key(group) {
                notes.groups.insert(group.into(), publication.topic.into());
            }
            self.append_move(claim, (delivery, &publication), worst, &mut moves);
        }
        notes.is_unfinished = unsent.peek().is_some();
        if !expired.is_empty() {
            self.records.push(&Record::Expired {
                claim,
                numbers: &expired,
            });
        }
        if !moves.is_empty() {
            self.records.push(&Record::Moved {
                claim,
                at_ms: self.now_ms,
                moves: &moves,
            });
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
