//! Hands on the unsent jobs of the persistent members of share groups that are behind. Only a member's own shard knows
//! which jobs it has sent.
//!
//! Each patrol finds the members for which deliveries wait. Each tick then moves the jobs beyond their
//! [portions](super::pace) to members with room. While all members keep up, no job waits long enough for that.

use super::{
    behind_ordinary::OrdinaryDonors,
    heirs::{Heirs, ordinary_places},
    left_members::is_member,
    pace::Paces,
    reassign::{Fitness, Job, Member, reassign},
};
use crate::{
    access::members::MemberRules,
    session::entries::{SessionEntry, SessionKey},
    shard::deliver::Deliverer,
};
use raftmq_proto::versions::WITH_JOB_OFFERS;
use raftmq_store::{
    queues::{Claim, Delivery, Queue, Queues, Stage},
    table::Table,
};
use rustc_hash::FxHashSet;
use std::{cmp::Reverse, collections::VecDeque, time::Instant};

/// The most deliveries that one tick reads. That takes about a millisecond.
const TICK_STEPS: usize = 65_536;
/// A move costs about as much as reading so many deliveries. So a shard moves up to 40,000 jobs in a second.
const STEPS_PER_MOVE: usize = 8;

/// A connected client for which a patrol has found unsent messages.
#[derive(Clone, Copy)]
pub(crate) struct Suspect {
    pub key: SessionKey,
    /// The time since its last acknowledgement.
    pub silent_ms: u64,
}

/// A persistent member for which deliveries wait.
struct Donor {
    key: SessionKey,
    claim: Claim,
    /// The deliveries up to this number have been in its queue since `since`.
    mark: u64,
    since: Instant,
}

/// The members of this shard that may have to give up jobs.
#[derive(Default)]
pub(crate) struct Donors {
    /// They take turns.
    waiting: VecDeque<Donor>,
    paces: Paces,
    /// The jobs that an ordinary member may get until the next patrol.
    ordinary_places: usize,
    pub ordinary: OrdinaryDonors,
}

impl SessionEntry {
    /// Called at each patrol. Returns the earlier patrols since the last acknowledgement, while messages wait.
    pub(crate) fn count_silence(&mut self) -> Option<u8> {
        let has_backlog = self.has_unsent();
        let connection = self.connection.as_mut()?;
        if !has_backlog || self.session.outbound.inflight_len() == 0 || connection.paused {
            connection.end_silence();
            return has_backlog.then_some(0);
        }
        let patrols = &mut connection.extras().silent_patrols;
        Some(std::mem::replace(patrols, patrols.saturating_add(1)))
    }

    /// The deliveries of an ordinary session, sent or not.
    pub(super) fn held_deliveries(&self) -> usize {
        self.session.outbound.inflight_len() + self.session.outbound.queue_len()
    }

    fn has_unsent(&self) -> bool {
        self.session.outbound.has_waiting()
            || self.cursor.as_ref().is_some_and(|cursor| cursor.has_more)
    }
}

impl Deliverer<'_> {
    /// Called at each patrol. Picks the members of share groups from the `suspects`.
    pub(crate) fn find_members_behind(&mut self, donors: &mut Donors, suspects: Vec<Suspect>) {
        donors.paces.forget_old(self.clock.now);
        donors.ordinary.paces.forget_old(self.clock.now);
        donors.ordinary.behind.clear();
        if suspects.is_empty()
            || !self.engine.lease.is_held()
            || self.extensions.share_strategy.pins()
        {
            return;
        }
        donors.ordinary_places = ordinary_places(self.engine);
        let known = FxHashSet::from_iter(donors.waiting.iter().map(|donor| donor.claim.session));
        let mut ordinary = Vec::new();
        {
            let queues = self.engine.store.queues().read();
            let table = self.engine.store.table().read();
            for suspect in suspects {
                let Some(entry) = self.sessions.get(suspect.key) else {
                    continue;
                };
                let Some(cursor) = &entry.cursor else {
                    if is_member(&table, &entry.client_id) {
                        ordinary.push(suspect);
                    }
                    continue;
                };
                let queue = queues.served(cursor.claim);
                let Some(queue) = queue.filter(|_| !known.contains(&cursor.claim.session)) else {
                    continue;
                };
                // A member that has unsubscribed, or is suspended, can still have jobs.
                let next = queue.after(cursor.read_upto).next();
                if next.is_some_and(Delivery::is_job) || is_member(&table, &entry.client_id) {
                    donors.waiting.push_back(Donor {
                        key: suspect.key,
                        claim: cursor.claim,
                        mark: queue.last_number(),
                        since: self.clock.now,
                    });
                }
            }
        }
        self.find_ordinary_behind(&mut donors.ordinary, ordinary);
    }

    fn find_ordinary_behind(&mut self, donors: &mut OrdinaryDonors, mut members: Vec<Suspect>) {
        let has_offers = self.engine.store.uses_protocol(WITH_JOB_OFFERS);
        let mut hung = Vec::new();
        members.sort_by_key(|member| Reverse(member.silent_ms));
        for Suspect { key, silent_ms } in members {
            let entry = self.sessions.get(key);
            let Some(oldest) = entry.and_then(|entry| entry.session.outbound.queue().next()) else {
                continue;
            };
            let since_ms = oldest.message().kept_at_ms();
            let waited_ms = self.clock.steady_ms().saturating_sub(since_ms);
            let member = Member::Behind {
                for_ms: waited_ms.max(silent_ms),
                silent_ms,
            };
            let Some(worst) = reassign(member, Job::default()).heir() else {
                continue;
            };
            if has_offers {
                donors.behind.push_back(key);
            }
            if worst > Fitness::Idle {
                hung.push(key);
            }
        }
        self.send_jobs_round(hung);
    }

    /// Called at each tick. `patrol_ms` is the time between two patrols.
    pub(crate) fn fill_portions(&mut self, donors: &mut Donors, patrol_ms: u64) {
        if donors.waiting.is_empty() || !self.engine.lease.is_held() {
            return;
        }
        let queues = self.engine.store.queues().read();
        let table = self.engine.store.table().read();
        if !queues.is_live_first() {
            return;
        }
        let now = self.clock.now;
        let now_ms = self.clock.steady_ms();
        let rules = MemberRules::new(self.engine, &table);
        let places = std::mem::take(&mut donors.ordinary_places);
        let mut round = Round {
            queues: &queues,
            table: &table,
            heirs: Heirs::new(&queues, &table, &rules, now_ms, places),
            steps_left: TICK_STEPS,
        };
        round.heirs.paces = Some((&mut donors.paces, now));
        let job = Job {
            is_pinned: self.extensions.share_strategy.pins(),
            ..Job::default()
        };
        for _ in 0..donors.waiting.len() {
            let Some(mut donor) = donors.waiting.pop_front_if(|_| round.steps_left > 0) else {
                break;
            };
            let entry = self.sessions.get_mut(donor.key);
            let Some((entry, queue)) = entry.zip(queues.served(donor.claim)) else {
                continue;
            };
            let Some(sent_upto) = entry.sent_upto().filter(|_| entry.has_unsent()) else {
                continue;
            };
            let (Some(cursor), Some(connection)) = (&mut entry.cursor, &mut entry.connection)
            else {
                continue;
            };
            if cursor.claim != donor.claim {
                continue;
            }
            if sent_upto >= donor.mark && !queue.has_spill() {
                donor.mark = queue.last_number();
                donor.since = now;
            }
            let member = Member::Behind {
                for_ms: now.duration_since(donor.since).as_millis() as u64,
                // The count includes the patrol that began it.
                silent_ms: u64::from(connection.extras().silent_patrols.saturating_sub(1))
                    * patrol_ms,
            };
            // The pace is measured from the start, so that it is known when the member is behind.
            round.heirs.pace_of(donor.claim.session, queue);
            if let Some(worst) = reassign(member, job).heir()
                && !cursor.is_stalled(self.records)
                && !cursor.awaits_begun
                && let Some((first, moves)) = round.moves_of(donor.claim, queue, sent_upto, worst)
            {
                cursor.hand_on(donor.key, (first, &moves), now_ms, self.records);
                self.output.wake();
            }
            donors.waiting.push_back(donor);
        }
    }
}

/// The work of one tick.
struct Round<'s> {
    queues: &'s Queues,
    table: &'s Table,
    heirs: Heirs<'s>,
    steps_left: usize,
}

impl Round<'_> {
    /// The moves of the oldest unsent jobs beyond a member's portion, with the number of the first.
    fn moves_of(
        &mut self,
        claim: Claim,
        queue: &Queue,
        sent_upto: u64,
        worst: Fitness,
    ) -> Option<(u64, Vec<u8>)> {
        let subscriptions = self.table.subscriptions_of(queue.client_id());
        let group_count = subscriptions.filter(|held| held.share().is_some()).count();
        let sent = queue.after(0).len() - queue.after(sent_upto).len();
        // After the death of a node, thousands of jobs count as possibly sent. Those with QoS 1 may come twice.
        let may_move_begun = self.queues.spill_limits().is_some();
        let may_move = |job: &Delivery| match job.stage {
            Stage::Waiting => true,
            Stage::MaybeSent => may_move_begun && job.options().qos == 1,
            Stage::Sent | Stage::Received => false,
        };
        let mut kept = None;
        let mut first = None;
        let mut moves = Vec::new();
        let mut full_groups = Vec::new();
        for (position, job) in (sent..).zip(queue.after(sent_upto)) {
            if self.steps_left == 0 || full_groups.len() >= group_count.max(1) {
                break;
            }
            self.steps_left -= 1;
            let group = job.options().group;
            if !job.is_job()
                || !may_move(job)
                || full_groups.contains(&group)
                || position < *kept.get_or_insert_with(|| self.kept(claim, queue, job, worst))
            {
                continue;
            }
            if self
                .heirs
                .append_move(claim.session, job, worst, &mut moves)
            {
                first.get_or_insert(job.number);
                self.steps_left = self.steps_left.saturating_sub(STEPS_PER_MOVE);
            } else {
                full_groups.push(group);
            }
        }
        Some((first?, moves))
    }

    /// The number of deliveries at the front of its queue that a member keeps.
    fn kept(&mut self, claim: Claim, queue: &Queue, job: &Delivery, worst: Fitness) -> usize {
        let Some(pace) = self.heirs.pace_of(claim.session, queue) else {
            return 0;
        };
        // It keeps as much as it would take, so no job swings back.
        let portion = if worst == Fitness::Idle {
            pace.portion()
        } else if self.heirs.are_all_silent(job) {
            pace.portion_in_silence()
        } else {
            0
        };
        // The rest of its portion comes from the disk. The head can be smaller than a portion.
        let on_disk = self.queues.spilled(queue) as usize;
        let half_of_head = queue.after(0).len() / 2;
        portion
            .saturating_sub(on_disk)
            .max(portion.min(half_of_head))
    }
}
