//! Hands on the unsent jobs of the members of share groups that acknowledge nothing. Only a member's own shard knows
//! which jobs it has sent.
//!
//! The jobs of a persistent member go to idle members. Those of an ordinary member go round the group as
//! [new jobs do](super::busy_member), and return if the others are stalled, too.

use super::{
    busy_member::count_others,
    heirs::{Heirs, ORDINARY_PASS_BYTES, ordinary_places},
    left_members::{is_in_target_group, is_member},
    reassign::{Fitness, Job, Member, reassign},
};
use crate::{
    access::members::MemberRules,
    node::stored::is_shared,
    session::{
        cursor::Cursor,
        entries::{SessionEntry, SessionKey},
    },
    shard::deliver::Deliverer,
};
use raftmq_mqtt::{codec::QoS, session::Waiting};
use raftmq_store::{queues::Queue, table::Table};
use rustc_hash::FxHashMap;

/// The most jobs of ordinary members that one patrol sends round. It bounds the work if all members are merely slow.
const ROUND_JOBS_MAX: usize = 1_024;

impl SessionEntry {
    /// Called at each patrol. Returns the earlier patrols since the last acknowledgement, while messages wait.
    pub(crate) fn count_silence(&mut self) -> Option<u8> {
        let connection = self.connection.as_mut()?;
        let outbound = &self.session.outbound;
        let has_backlog = self
            .cursor
            .as_ref()
            .map_or(outbound.queue_len() > 0, |cursor| cursor.has_more);
        if !has_backlog || outbound.inflight_len() == 0 || connection.paused {
            connection.end_silence();
            return None;
        }
        let patrols = &mut connection.extras().silent_patrols;
        Some(std::mem::replace(patrols, patrols.saturating_add(1)))
    }
}

impl Deliverer<'_> {
    /// `silent` are the clients that a patrol has found, each with the length of its silence.
    pub(crate) fn hand_on_hung_jobs(&mut self, mut silent: Vec<(SessionKey, u64)>) {
        let job = Job {
            is_pinned: self.extensions.share_strategy.pins(),
            hops_and_others: None,
        };
        // The longest silence comes first, so that each member gets its turn.
        silent.sort_by_key(|(_, for_ms)| std::cmp::Reverse(*for_ms));
        let heir = |(key, for_ms)| Some((key, reassign(Member::Silent { for_ms }, job).heir()?));
        let hung = Vec::from_iter(silent.into_iter().map_while(heir));
        if hung.is_empty() || !self.engine.lease.is_held() {
            return;
        }
        let queues = self.engine.store.queues().read();
        let table = self.engine.store.table().read();
        if !queues.is_live_first() {
            return;
        }
        let now_ms = self.clock.steady_ms();
        let rules = MemberRules::new(self.engine, &table);
        let places = ordinary_places(self.engine);
        let mut heirs = Heirs::new(&queues, &table, &rules, now_ms, places);
        let mut allowance = Allowance {
            jobs: places.min(ROUND_JOBS_MAX),
            bytes: ORDINARY_PASS_BYTES,
        };
        for (key, worst) in hung {
            let Some(entry) = self.sessions.get_mut(key).filter(|entry| {
                is_member(&table, &entry.client_id)
                    || table.suspension_of(&entry.client_id).is_some()
            }) else {
                continue;
            };
            if let Some(cursor) = &mut entry.cursor {
                let queue = queues
                    .served(cursor.claim)
                    .filter(|_| !cursor.is_stalled(self.records));
                let moves = queue.map(|queue| moves_of(cursor, queue, worst, &mut heirs));
                if let Some(moves) = moves.filter(|moves| !moves.is_empty()) {
                    cursor.hand_on(key, now_ms, &moves, self.records);
                    self.output.wake();
                }
            } else if self.memory.has_plenty_for_queues {
                // With less memory, a queue may refuse a job that returns.
                for job in allowance.take_newest(entry, &table) {
                    // Its first hop does not count, so its last one leads back.
                    self.pass_later(&job.message().publication(), 0);
                }
            }
        }
    }
}

/// The moves of the jobs after the cursor that the queue takes to be in flight. The leader moves the later ones.
fn moves_of(cursor: &Cursor, queue: &Queue, worst: Fitness, heirs: &mut Heirs<'_>) -> Vec<u8> {
    let unread = queue.after(cursor.read_upto);
    let in_flight = queue.after(0).len() - unread.len();
    let mut moves = Vec::new();
    let mut busy_groups = Vec::new();
    for job in unread.take(usize::from(queue.limits().window).saturating_sub(in_flight)) {
        let group = job.options().group;
        if !group.is_empty()
            && !busy_groups.contains(&group)
            && !heirs.append_move(cursor.claim.session, job, worst, &mut moves)
        {
            busy_groups.push(group);
        }
    }
    moves
}

/// How much this patrol may still send round.
struct Allowance {
    jobs: usize,
    bytes: usize,
}

impl Allowance {
    /// Takes jobs from the end of an ordinary member's queue. So they keep their order if they return.
    fn take_newest(&mut self, entry: &mut SessionEntry, table: &Table) -> Vec<Waiting> {
        let Some(connection) = entry
            .connection
            .as_mut()
            .filter(|_| self.jobs > 0 && self.bytes > 0)
        else {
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
