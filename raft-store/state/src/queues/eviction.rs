//! Withheld deliveries give way before a live message is dropped or refused for lack of memory.
//!
//! The rule is the same for the room and for a user's quota: while the limit is in the way, the queue with the most
//! withheld bytes under that limit loses its oldest withheld delivery. So a flood costs its own queue first. The rule
//! applies from [`Record::LiveFirst`](super::Record::LiveFirst) on.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::messages::Slot;
use super::quota::weight_of;
use super::{Effects, Growth, Loss, Queue, Queues, SessionId, Target};
use crate::collections::BytesByName;

/// The most deliveries that give way in one step, so that it holds the lock for a few milliseconds.
const EVICTED_MAX: usize = 8_192;

/// A limit on memory that several queues share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Limit {
    Room,
    QuotaOf(Arc<str>),
}

/// The queues with withheld deliveries. It is derived from the queues, and is in no snapshot.
///
/// Every change of a queue's withheld deliveries or quota stands between `subtract` and `add`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct WithheldIndex {
    count: usize,
    bytes: u64,
    bytes_by_user: BytesByName,
    /// Each queue with its withheld bytes, once for each of its limits.
    sizes: Arc<BTreeSet<(Limit, u64, SessionId)>>,
}

impl WithheldIndex {
    #[inline]
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn add(&mut self, session: SessionId, queue: &Queue) {
        let bytes = queue.withheld_bytes();
        if bytes == 0 {
            return;
        }
        self.count += queue.withheld_count();
        self.bytes += bytes;
        let sizes = Arc::make_mut(&mut self.sizes);
        sizes.insert((Limit::Room, bytes, session));
        if let Some(quota) = &queue.quota {
            self.bytes_by_user.add(quota.user.clone(), bytes);
            sizes.insert((Limit::QuotaOf(quota.user.clone()), bytes, session));
        }
    }

    pub fn subtract(&mut self, session: SessionId, queue: &Queue) {
        let bytes = queue.withheld_bytes();
        if bytes == 0 {
            return;
        }
        self.count -= queue.withheld_count();
        self.bytes -= bytes;
        let sizes = Arc::make_mut(&mut self.sizes);
        let was_indexed = sizes.remove(&(Limit::Room, bytes, session));
        debug_assert!(was_indexed, "a queue has changed without its index");
        if let Some(quota) = &queue.quota {
            self.bytes_by_user.subtract(&quota.user, bytes);
            sizes.remove(&(Limit::QuotaOf(quota.user.clone()), bytes, session));
        }
    }

    fn largest_under(&self, limit: &Limit) -> Option<SessionId> {
        let end = (limit.clone(), u64::MAX, SessionId(0));
        let (found, _, session) = self.sizes.range(..end).next_back()?;
        (found == limit).then_some(*session)
    }
}

impl Queue {
    /// Whether more deliveries are withheld than the queue's fixed limit allows for live ones.
    fn withholds_too_many(&self) -> bool {
        let most = self.limits.waiting_max as usize + usize::from(self.limits.window);
        // The jobs of a whole burst can wait here until the leader gives them to other members.
        let has_jobs = self
            .withheld()
            .next()
            .is_some_and(|oldest| !oldest.delivery.options().group.is_empty());
        let factor = if has_jobs {
            super::queue::BURST_FACTOR
        } else {
            1
        };
        self.limits.growth != Growth::Auto && self.withheld_count() > most * factor
    }
}

impl Queues {
    /// Whether a withheld delivery can give way. Meanwhile the room costs no live message.
    #[inline]
    pub(super) fn can_evict(&self) -> bool {
        self.withheld.count > 0 && self.streams.rules.evicts_withheld()
    }

    /// Whether withheld deliveries take room that live messages may need next. A [`Record::Room`](super::Record::Room)
    /// then evicts some.
    pub fn must_evict(&self) -> bool {
        self.can_evict() && self.is_crowded()
    }

    /// [`Queues::bytes`] without the deliveries that can give way. Too low if these share their messages.
    pub(super) fn live_bytes(&self) -> u64 {
        match self.can_evict() {
            true => self.bytes().saturating_sub(self.withheld.bytes),
            false => self.bytes(),
        }
    }

    /// [`Queues::bytes_of_user`] without the deliveries that can give way.
    pub(super) fn live_bytes_of_user(&self, user: &str) -> u64 {
        match self.can_evict() {
            true => self.bytes_of_user(user) - self.withheld.bytes_by_user.get(user),
            false => self.bytes_of_user(user),
        }
    }

    /// Frees the memory that a message needs to enter the queue of its target.
    #[cold]
    pub(super) fn evict_for(&mut self, slot: Slot, target: Target<'_>, effects: &mut dyn Effects) {
        let frame_bytes = self.messages.get(slot).frame.len() as u64;
        let now_ms = self.messages.get(slot).at_ms;
        if self
            .queue(target.session)
            .is_some_and(Queue::withholds_too_many)
        {
            self.drop_withheld(target.session, 1, Loss::Evicted, effects);
        }
        // Nothing gives way to a message that the quota has no place for even then.
        if let Some(queue) = self.queue(target.session)
            && let Some(most) = self.quota_bytes(queue, now_ms)
            && !self.exceeds_quota(queue, frame_bytes, now_ms)
        {
            self.evict_of_user(target.session, most - weight_of(frame_bytes), effects);
        }
        self.evict_while(&Limit::Room, effects, |queues| {
            let lacks_room =
                |queue| queues.lacks_room(queue, frame_bytes, target.options.qos, now_ms);
            queues.is_crowded() || queues.queue(target.session).is_some_and(lacks_room)
        });
    }

    /// Evicts until the queues of the session's user have at most `bytes`.
    pub(super) fn evict_of_user(
        &mut self,
        session: SessionId,
        bytes: u64,
        effects: &mut dyn Effects,
    ) {
        if let Some(quota) = self.queue(session).and_then(|queue| queue.quota.as_ref()) {
            let user = quota.user.clone();
            self.evict_while(&Limit::QuotaOf(user.clone()), effects, |queues| {
                queues.bytes_of_user(&user) > bytes
            });
        }
    }

    #[cold]
    pub(super) fn evict_while_crowded(&mut self, effects: &mut dyn Effects) {
        self.evict_while(&Limit::Room, effects, Queues::is_crowded);
    }

    fn evict_while(
        &mut self,
        limit: &Limit,
        effects: &mut dyn Effects,
        is_short: impl Fn(&Queues) -> bool,
    ) {
        let mut evicted = 0;
        while evicted < EVICTED_MAX
            && self.can_evict()
            && is_short(self)
            && let Some(session) = self.withheld.largest_under(limit)
        {
            self.drop_withheld(session, 1, Loss::Evicted, effects);
            evicted += 1;
        }
    }
}
