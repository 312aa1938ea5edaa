//! Hands a job on from a share group member that is stalled or full, or that is denied the job.
//!
//! Only the member's own shard knows the load of a session without a replicated queue. So that shard passes the job to
//! the next member, whose shard decides in the same way. A job counts its hops, so it stops when all members
//! are busy. A full member hands on for more hops than a stalled one, so the job stays where there is room.

use super::reassign::{Job, Member, reassign};
use crate::{
    scheduler,
    session::entries::{SessionEntry, SessionKey},
    shard::deliver::Deliverer,
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored, Target},
    share::{Backlog, Load},
};
use raftmq_store::table::{ShareMember, Table};

/// The most members that are examined to learn how many others are connected. Any further ones count as connected.
const EXAMINED_MAX: usize = 128;

impl Deliverer<'_> {
    /// Takes over a job for the member `key` if another member should get it. Returns `false` if the caller should
    /// deliver it as usual.
    pub(crate) fn hand_on_if_busy(&mut self, key: SessionKey, job: &Publication<'_>) -> bool {
        let member = match self.sessions.get(key) {
            // Routes leave such members out. But the table chooses the member for a will, and the rules can change.
            Some(entry) if !entry.may_read(job.topic) => Member::Denied,
            Some(entry) => Member::Chosen(self.load_of(entry, job)),
            None => return false,
        };
        member != Member::Chosen(Load::Free) && self.hand_on(member, job)
    }

    /// Hands on the jobs that new rules have taken from the queue of the member `key`.
    pub(crate) fn hand_on_denied_jobs(&mut self, key: SessionKey) {
        let jobs = self
            .sessions
            .get_mut(key)
            .map(SessionEntry::take_denied_jobs);
        for job in jobs.into_iter().flatten() {
            self.hand_on(Member::Denied, &job.message().publication());
        }
    }

    /// Passes a job to the next member in a later turn, because this handler cannot route.
    pub(super) fn pass_later(&self, job: &Publication<'_>, hops: usize) {
        let me = self.me.clone();
        let job = Stored::new(job, self.clock.steady_ms());
        scheduler::spawn(async move {
            me.enter(|shard| {
                shard
                    .publishing()
                    .pass_to_next_member(&job.publication(), hops)
            });
        });
    }

    fn load_of(&self, entry: &SessionEntry, job: &Publication<'_>) -> Load {
        let Some(connection) = entry.connection.as_deref() else {
            return Load::Free;
        };
        let is_qos_0 = job.qos == QoS::AtMostOnce || job.target.is_some_and(|it| it.is_qos_0());
        if is_qos_0 {
            // Such jobs come too fast for a long search.
            return match connection.is_congested() {
                true => Load::Stalled,
                false => Load::Free,
            };
        }
        let outbound = &entry.session.outbound;
        let oldest = outbound
            .unacknowledged()
            .next()
            .or_else(|| outbound.queue().next());
        let now_ms = self.clock.steady_ms();
        let backlog = Backlog {
            oldest_ms: oldest.map_or(0, |it| now_ms.saturating_sub(it.message().kept_at_ms())),
            waiting: outbound.queue_len(),
            is_full: outbound.is_full(),
        };
        backlog.load()
    }

    #[cold]
    fn hand_on(&self, member: Member, job: &Publication<'_>) -> bool {
        let Some(target) = job.target else {
            return false;
        };
        let others = count_others(&self.engine.store.table().read(), target, |other| {
            other.connected || member == Member::Denied
        });
        let facts = Job {
            is_pinned: self.extensions.share_strategy.pins(),
            hops_and_others: Some((target.hops(), others)),
            ..Job::default()
        };
        let moves = reassign(member, facts).heir().is_some();
        if moves {
            self.pass_later(job, target.hops() + 1);
        }
        moves
    }
}

/// The number of other members in the target's group for which `counts` holds.
pub(super) fn count_others(
    table: &Table,
    target: Target<'_>,
    counts: impl Fn(&ShareMember<'_>) -> bool,
) -> usize {
    let Some((share, filter)) = target.group.split_once('/') else {
        return 0;
    };
    let mut members = table.share_members(filter, share);
    let examined = members.by_ref().take(EXAMINED_MAX);
    let others =
        examined.filter(|member| counts(member) && **member.client_id != *target.client_id);
    others.count() + members.next().map_or(0, |_| EXAMINED_MAX)
}
