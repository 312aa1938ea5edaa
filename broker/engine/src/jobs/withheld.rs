//! Gives the withheld jobs of share groups to members that may read them. A job without such a member stays withheld.
//!
//! A *pass* reads all withheld deliveries, in rounds of one slice. No pass begins
//! while the [`Validity`] of the last one lasts.

use super::{
    heirs::Heirs,
    reassign::{Job, Member, reassign},
};
use crate::{
    access::members::{Admission, MemberRules},
    durable::{
        idle::{Revision, Validity},
        walk::Walk,
    },
};
use raftmq_store::{
    Slice,
    queues::{Claim, Queue, Queues, Record, Records, SessionId},
    table::Table,
};
use rustc_hash::FxHashMap;

/// The shortest pause between two passes.
const PAUSE_MS: u64 = 1_000;
/// The pause lasts a millisecond for so many queues and withheld deliveries, so passes take a few percent of a core.
const STEPS_PER_MS: usize = 200;

#[derive(Default)]
pub(crate) struct WithheldJobs {
    walk: Walk,
    /// The queues that wait for their visit, each with the number of unread deliveries at its end. The next is last.
    pending: Vec<(SessionId, usize)>,
    /// See [`Heirs::places`]. They count for a whole pass.
    places: FxHashMap<SessionId, usize>,
    next_pass_ms: u64,
    validity: Validity,
}

impl WithheldJobs {
    /// Appends the records of one round, which must be applied before the next. Returns whether the pass goes on.
    pub fn round(
        &mut self,
        (queues, table): (&Queues, &Table),
        revision: Revision,
        members: &MemberRules<'_>,
        ordinary_places: usize,
        now_ms: u64,
        records: &mut Records,
    ) -> bool {
        let steps = queues.iter().len() + queues.withheld_count();
        let pause_ms = PAUSE_MS.max((steps / STEPS_PER_MS) as u64);
        if !self.walk.is_running() {
            // The clock may have been set back.
            let is_paused = (now_ms..=now_ms + pause_ms).contains(&self.next_pass_ms);
            if queues.withheld_count() == 0
                || !queues.is_live_first()
                || is_paused
                || self.validity.lasts(revision, now_ms)
            {
                return false;
            }
            self.validity = Validity::after_scan_of(revision, now_ms);
            self.places.clear();
            self.walk.begin();
        }
        let mut heirs = Heirs::new(queues, table, members, now_ms, ordinary_places);
        // Otherwise two members that are both denied a job would pass it back and forth.
        heirs.admission_max = Admission::Allowed;
        heirs.places = std::mem::take(&mut self.places);
        let mut slice = Slice::default();
        while slice.has_room() && self.walk.is_running() {
            let Some((session, unread)) = self.pending.pop() else {
                self.walk.advance(queues, &mut slice, |session, queue| {
                    if queue.withheld_count() > 0 {
                        self.pending.push((session, queue.withheld_count()));
                    }
                });
                continue;
            };
            let Some(queue) = queues.queue(session) else {
                continue;
            };
            let moves = self.read(session, queue, unread, &mut heirs, &mut slice);
            if !moves.is_empty() {
                records.push(&Record::HandedOn {
                    claim: Claim {
                        session,
                        epoch: queue.epoch(),
                    },
                    at_ms: now_ms,
                    moves: &moves,
                });
            }
        }
        self.places = heirs.places;
        self.next_pass_ms = now_ms + pause_ms;
        self.walk.is_running()
    }

    /// Returns the moves for the last `unread` withheld deliveries, as far as the slice reaches.
    fn read(
        &mut self,
        session: SessionId,
        queue: &Queue,
        unread: usize,
        heirs: &mut Heirs<'_>,
        slice: &mut Slice,
    ) -> Vec<u8> {
        let mut moves = Vec::new();
        let count = queue.withheld_count();
        for (at, withheld) in queue
            .withheld()
            .enumerate()
            .skip(count.saturating_sub(unread))
        {
            if !slice.has_room() {
                self.pending.push((session, count - at));
                break;
            }
            slice.spend(1);
            if !withheld.delivery.options().group.is_empty()
                && let Some(worst) = reassign(Member::Denied, Job::default()).heir()
            {
                heirs.append_move(session, &withheld.delivery, worst, &mut moves);
            }
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        jobs::stale::tests::{length, member, revision},
        node::router::testing::Cluster,
    };

    /// A member whose three jobs are withheld.
    fn denied_member(cluster: &mut Cluster) -> Claim {
        let claim = member(cluster, "denied", 3, None);
        cluster.record(Record::Withheld {
            claim,
            until_ms: 60_000,
            numbers: &[1, 2, 3].map(u64::to_le_bytes),
        });
        claim
    }

    /// Runs a pass, and applies its records twice, as with two leaders.
    fn pass(cluster: &mut Cluster) {
        let mut records = Records::default();
        let states = (&cluster.queues, &cluster.table);
        WithheldJobs::default().round(
            states,
            revision(cluster),
            &MemberRules::default(),
            1,
            1,
            &mut records,
        );
        cluster.apply(&records);
        cluster.apply(&records);
    }

    #[test]
    fn a_withheld_job_waits_for_another_member_and_goes_there_once() {
        let mut cluster = Cluster::up().formed();
        cluster.record(Record::LiveFirst);
        let denied = denied_member(&mut cluster);
        pass(&mut cluster);
        assert_eq!(cluster.queues.withheld_count(), 3);
        let other = member(&mut cluster, "other", 0, None);
        pass(&mut cluster);
        assert_eq!(length(&cluster, other), 3);
        assert_eq!(cluster.queues.withheld_count(), 0);
        assert_eq!(
            cluster.queues.queue(denied.session).map(Queue::bytes),
            Some(0)
        );
    }

    #[test]
    fn withheld_jobs_outlive_their_session_except_in_the_log_of_an_earlier_protocol() {
        for (gate, orphans) in [(None, 0), (Some(Record::LiveFirst), 3)] {
            let mut cluster = Cluster::up().formed();
            gate.into_iter().for_each(|record| cluster.record(record));
            let denied = denied_member(&mut cluster);
            cluster.record(Record::Ended(denied.session));
            assert_eq!(cluster.queues.orphans().count(), orphans);
        }
    }
}
