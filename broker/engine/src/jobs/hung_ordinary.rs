//! Hands on the unsent jobs of the ordinary members of share groups that acknowledge nothing.
//!
//! They go round the group as [new jobs do](super::busy_member), and return if the others are stalled, too.

use super::{
    busy_member::count_others,
    heirs::{ORDINARY_PASS_BYTES, ordinary_places},
    left_members::is_in_target_group,
};
use crate::{
    node::stored::is_shared,
    session::entries::{SessionEntry, SessionKey},
    shard::deliver::Deliverer,
};
use raftmq_mqtt::{codec::QoS, session::Waiting};
use raftmq_store::table::Table;
use rustc_hash::FxHashMap;

/// The most jobs that one patrol sends round. It bounds the work if all members are merely slow.
const ROUND_JOBS_MAX: usize = 1_024;

impl Deliverer<'_> {
    /// Called at each patrol, with the ordinary members that hang, the longest silence first.
    pub(super) fn send_jobs_round(&mut self, hung: Vec<SessionKey>) {
        // With less memory, a queue may refuse a job that returns.
        if !self.memory.has_plenty_for_queues {
            return;
        }
        let table = self.engine.store.table().read();
        let mut allowance = Allowance {
            jobs: ordinary_places(self.engine).min(ROUND_JOBS_MAX),
            bytes: ORDINARY_PASS_BYTES,
        };
        for key in hung {
            let Some(entry) = self.sessions.get_mut(key) else {
                continue;
            };
            for job in allowance.take_newest(entry, &table) {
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
    fn take_newest(&mut self, entry: &mut SessionEntry, table: &Table) -> Vec<Waiting> {
        let has_allowance = self.jobs > 0 && self.bytes > 0;
        let Some(connection) = entry.connection.as_mut().filter(|_| has_allowance) else {
            return Vec::new();
        };
        connection.end_silence();
        let outbound = &mut entry.session.outbound;
        let newest = outbound
            .queue()
            .enumerate()
            .skip(outbound.queue_len().saturating_sub(ROUND_JOBS_MAX));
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
                    && count_others(table, target, |member| member.connected) > 0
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
