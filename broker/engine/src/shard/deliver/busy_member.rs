//! Hands a job on from a share group member that is stalled or full, or whose roles deny the job.
//!
//! Only the member's own shard knows the load of a session without a replicated queue. So that shard passes the job to
//! the next member, whose shard decides in the same way. A job counts its hops, so it comes to rest when all members
//! are busy. A full member hands on for more hops than a stalled one, so the job rests where there is room.

use super::Deliverer;
use crate::{
    account::Account,
    scheduler,
    shard::sessions::{SessionEntry, SessionKey},
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    share::{Backlog, Load},
};

/// The most members that are examined to learn how many others are connected. Any further ones count as connected.
const EXAMINED_MAX: usize = 128;

impl Deliverer<'_> {
    /// Takes over a job for the member `key` if another member should get it. Returns `false` if the caller should
    /// deliver it as usual.
    pub(super) fn hand_on_if_busy(&mut self, key: SessionKey, job: &Publication<'_>) -> bool {
        let entry = self.sessions.get(key);
        if entry.is_some_and(|entry| !entry.may_read(job.topic)) && self.hand_on_if_denied(job) {
            return true;
        }
        let load = entry.map_or(Load::Free, |entry| self.load_of(entry, job));
        load != Load::Free && self.hand_on(load, job)
    }

    /// Routes leave out the members whose roles deny a job. But the table chooses the member for a will, and a job can be
    /// on its way while the roles change.
    #[cold]
    fn hand_on_if_denied(&self, job: &Publication<'_>) -> bool {
        let Some(target) = job.target else {
            return false;
        };
        let filter = target
            .group
            .split_once('/')
            .map_or("", |(_, filter)| filter);
        let table = self.engine.store.table().read();
        if Account::admits_member(
            self.engine,
            &table,
            (target.client_id, filter),
            Some(job.topic),
        ) {
            return false;
        }
        let (me, member) = (self.me.clone(), target.client_id.to_owned());
        let job = Stored::new(job, self.clock.steady_ms());
        scheduler::spawn(async move {
            me.enter(|shard| shard.publishing().reassign(&member, &job.publication()));
        });
        true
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
    fn hand_on(&mut self, load: Load, job: &Publication<'_>) -> bool {
        let Some(target) = job
            .target
            .filter(|_| !self.extensions.share_strategy.pins())
        else {
            return false;
        };
        let Some((share, filter)) = target.group.split_once('/') else {
            return false;
        };
        let table = self.engine.store.table().read();
        let mut members = table.share_members(filter, share);
        let examined = members.by_ref().take(EXAMINED_MAX);
        let others = examined.filter(|it| it.connected && **it.client_id != *target.client_id);
        let others = others.count() + members.next().map_or(0, |_| EXAMINED_MAX);
        if target.hops() >= load.hops_max(others) {
            return false;
        }
        // A later turn, because this handler cannot route.
        let (me, job) = (self.me.clone(), Stored::new(job, self.clock.steady_ms()));
        scheduler::spawn(async move {
            me.enter(|shard| shard.publishing().pass_to_next_member(&job.publication()));
        });
        true
    }
}
