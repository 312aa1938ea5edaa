//! Hands on the unsent jobs of the ordinary members of share groups that are behind.
//!
//! No other shard knows the load of such a member. So its newest jobs go round the group as
//! [new jobs do](super::busy_member), and come to rest at a member that keeps up.

use super::{
    behind::Suspect,
    busy_member::count_others,
    heirs::{ORDINARY_PASS_BYTES, ordinary_places},
    left_members::{is_in_target_group, is_member},
    reassign::{Fitness, Job, Member, reassign},
};
use crate::{
    node::{router::Recipient, stored::is_shared},
    session::entries::SessionEntry,
    shard::deliver::Deliverer,
};
use raftmq_mqtt::{codec::QoS, session::Waiting};
use raftmq_store::table::{ShareMember, Table};
use rustc_hash::FxHashMap;
use std::cmp::Reverse;

/// The most jobs that one patrol sends round. It bounds the work if all members are behind.
const ROUND_JOBS_MAX: usize = 1_024;

impl Deliverer<'_> {
    /// Called at each patrol, with the ordinary sessions for which messages wait.
    pub(super) fn send_jobs_round(&mut self, mut suspects: Vec<Suspect>) {
        // With less memory, a queue may refuse a job that returns.
        if !self.memory.has_plenty_for_queues {
            return;
        }
        let job = Job {
            is_pinned: self.extensions.share_strategy.pins(),
            ..Job::default()
        };
        let table = self.engine.store.table().read();
        let mut allowance = Allowance {
            jobs: ordinary_places(self.engine).min(ROUND_JOBS_MAX),
            bytes: ORDINARY_PASS_BYTES,
        };
        suspects.sort_by_key(|suspect| Reverse((suspect.silent_ms, suspect.waiting)));
        for suspect in suspects {
            let entry = self.sessions.get_mut(suspect.key);
            let Some(entry) = entry.filter(|entry| is_member(&table, &entry.client_id)) else {
                continue;
            };
            let oldest = entry.session.outbound.queue().next();
            let since_ms = oldest.map_or(u64::MAX, |oldest| oldest.message().kept_at_ms());
            let waited_ms = self.clock.steady_ms().saturating_sub(since_ms);
            let member = Member::Behind {
                for_ms: waited_ms.max(suspect.silent_ms),
                silent_ms: suspect.silent_ms,
            };
            let Some(worst) = reassign(member, job).heir() else {
                continue;
            };
            for job in allowance.take_newest(entry, &table, worst) {
                // Its first hop does not count, so its last one leads back.
                self.pass_later(&job.message().publication(), 0);
            }
        }
    }
}

/// How much this patrol may still send round.
struct Allowance {
    jobs: usize,
    bytes: usize,
}

impl Allowance {
    /// Takes jobs from the end of a member's queue. So they keep their order if they return.
    fn take_newest(
        &mut self,
        entry: &mut SessionEntry,
        table: &Table,
        worst: Fitness,
    ) -> Vec<Waiting> {
        if self.jobs == 0 || self.bytes == 0 {
            return Vec::new();
        }
        // A member that works keeps half. It needs another ordinary one, because a persistent member returns no job.
        let is_hung = worst > Fitness::Idle;
        let may_take = |member: &ShareMember<'_>| {
            member.connected && (is_hung || !Recipient::of(table, member.client_id).is_persistent)
        };
        let outbound = &mut entry.session.outbound;
        let waiting = outbound.queue_len();
        let offered = if is_hung {
            waiting
        } else {
            waiting.div_ceil(2)
        };
        let newest = outbound
            .queue()
            .enumerate()
            .skip(waiting - offered.min(ROUND_JOBS_MAX));
        let jobs: Vec<_> = newest
            .filter(|(_, job)| job.qos() != QoS::AtMostOnce && is_shared(job.message()))
            .collect();
        let mut has_others = FxHashMap::default();
        let mut positions = Vec::new();
        for (at, job) in jobs.into_iter().rev() {
            let job = job.message().publication();
            let Some(target) = job.target.filter(|_| self.jobs > 0 && self.bytes > 0) else {
                break;
            };
            let can_go_round = || {
                is_in_target_group(table, &entry.client_id, &job)
                    && count_others(table, target, may_take) > 0
            };
            if *has_others.entry(target.group).or_insert_with(can_go_round) {
                positions.push(at);
                self.jobs -= 1;
                self.bytes = self.bytes.saturating_sub(job.frame_len());
            }
        }
        if positions.is_empty() {
            return Vec::new();
        }
        let mut all = 0..;
        outbound.take_queued(|_| {
            let at = all.next();
            positions.pop_if(|next| Some(*next) == at).is_some()
        })
    }
}
