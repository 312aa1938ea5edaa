//! Hands on the unsent jobs of the members of share groups that acknowledge nothing. Only a member's own shard knows
//! which jobs it has sent.
//!
//! The jobs of a persistent member go to idle members. Those of an ordinary member go round the group as
//! [new jobs do](super::busy_member), and return if the others are stalled, too.

use super::{
    busy_member::count_others,
    heirs::{Fitness, Heirs, ORDINARY_PASS_BYTES, ordinary_places},
    left_members::{is_in_target_group, is_member},
};
use crate::{
    access::members::MemberRules,
    node::stored::is_shared,
    session::entries::{SessionEntry, SessionKey},
    shard::deliver::Deliverer,
};
use raftmq_mqtt::{codec::QoS, session::Waiting};
use raftmq_store::{
    queues::{Queue, SessionId},
    table::Table,
};
use rustc_hash::FxHashMap;

/// A client hangs at this patrol without an acknowledgement, which is after 3 to 4 s.
const HUNG_PATROLS: u8 = 4;
/// The most jobs of ordinary members that one patrol sends round. It bounds the work if all members are merely slow.
const ROUND_JOBS_MAX: usize = 1_024;

impl SessionEntry {
    /// Called at each patrol. Returns whether the client hangs while messages wait for it.
    pub(crate) fn count_silence(&mut self) -> bool {
        let Some(connection) = &mut self.connection else {
            return false;
        };
        let outbound = &self.session.outbound;
        let has_backlog = self
            .cursor
            .as_ref()
            .map_or(outbound.queue_len() > 0, |cursor| cursor.has_more);
        if !has_backlog || outbound.inflight_len() == 0 || connection.paused {
            connection.end_silence();
            return false;
        }
        let patrols = &mut connection.extras().silent_patrols;
        *patrols = patrols.saturating_add(1);
        *patrols >= HUNG_PATROLS
    }
}

impl Deliverer<'_> {
    /// `hung` are the clients that a patrol has found.
    pub(crate) fn relieve_hung_members(&mut self, mut hung: Vec<SessionKey>) {
        if hung.is_empty() || self.extensions.share_strategy.pins() || !self.engine.lease.is_held()
        {
            return;
        }
        let queues = self.engine.store.queues().read();
        let table = self.engine.store.table().read();
        if !queues.is_live_first() {
            return;
        }
        hung.retain(|key| {
            self.sessions.get(*key).is_some_and(|entry| {
                is_member(&table, &entry.client_id)
                    || table.suspension_of(&entry.client_id).is_some()
            })
        });
        // The longest silence comes first, so that each member gets its turn.
        hung.sort_by_key(|key| {
            Some(
                u8::MAX
                    - self
                        .sessions
                        .get(*key)?
                        .connection
                        .as_ref()?
                        .extras
                        .as_ref()?
                        .silent_patrols,
            )
        });
        let now_ms = self.clock.steady_ms();
        let rules = MemberRules::new(self.engine, &table);
        let places = ordinary_places(self.engine);
        let mut heirs = Heirs::new(&queues, &table, &rules, now_ms, places);
        let mut allowance = Allowance {
            jobs: places.min(ROUND_JOBS_MAX),
            bytes: ORDINARY_PASS_BYTES,
        };
        for key in hung {
            let Some(entry) = self.sessions.get_mut(key) else {
                continue;
            };
            if let Some(cursor) = &mut entry.cursor {
                let queue = queues
                    .served(cursor.claim)
                    .filter(|_| !cursor.is_stalled(self.records));
                let moves = queue.map(|queue| {
                    moves_of(cursor.claim.session, queue, cursor.read_upto, &mut heirs)
                });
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

/// The moves of the jobs after `read_upto` that the queue takes to be in flight. The leader moves the later ones.
fn moves_of(session: SessionId, queue: &Queue, read_upto: u64, heirs: &mut Heirs<'_>) -> Vec<u8> {
    let unread = queue.after(read_upto);
    let in_flight = queue.after(0).len() - unread.len();
    let mut moves = Vec::new();
    let mut busy_groups = Vec::new();
    for job in unread.take(usize::from(queue.limits().window).saturating_sub(in_flight)) {
        let group = job.options().group;
        if !group.is_empty()
            && !busy_groups.contains(&group)
            && !heirs.append_move(session, job, Fitness::Idle, &mut moves)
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
