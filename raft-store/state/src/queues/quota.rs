//! Limits the queues of one user together, so that it cannot take the memory of other users.

use std::sync::Arc;

use super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::messages::{DELIVERY_BYTES, MESSAGE_BYTES};
use super::{Effects, Queue, Queues, SessionId};
use crate::collections::BytesByName;

/// The queue of a client that keeps up takes messages until its user has this multiple of the quota. So the user's
/// abandoned sessions do not stop its connected clients.
const KEEPING_UP_FACTOR: u64 = 2;

/// The limit that a queue shares with the other queues of its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota<'a> {
    /// The user name.
    pub user: &'a str,
    /// The limit for the sum of [`Queue::bytes`]; above 0.
    pub bytes: u64,
}

impl<'a> Quota<'a> {
    pub(super) fn append(quota: Option<Self>, out: &mut Vec<u8>) {
        put_bytes(out, quota.map_or("", |quota| quota.user).as_bytes());
        put_u64(out, quota.map_or(0, |quota| quota.bytes));
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Option<Self>, Malformed> {
        let (user, bytes) = (from.text()?, from.u64()?);
        Ok((bytes > 0).then_some(Quota { user, bytes }))
    }
}

/// A [`Quota`] as its queue stores it.
#[derive(Clone, Debug)]
pub(super) struct StoredQuota {
    pub user: Arc<str>,
    bytes: u64,
}

impl Queue {
    /// The quota of the latest [`Record::Quota`](super::Record::Quota).
    pub fn quota(&self) -> Option<Quota<'_>> {
        self.quota.as_deref().map(|stored| Quota {
            user: &stored.user,
            bytes: stored.bytes,
        })
    }

    pub(super) fn set_quota(&mut self, quota: Option<Quota<'_>>) {
        self.quota = quota.map(|Quota { user, bytes }| {
            let user = user.into();
            Box::new(StoredQuota { user, bytes })
        });
    }
}

/// The bytes of the queues that have a quota, by user. A user without messages has no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct UserBytes(BytesByName);

impl UserBytes {
    #[inline(never)]
    pub fn add(&mut self, quota: &StoredQuota, bytes: u64) {
        if bytes > 0 {
            self.0.add(quota.user.clone(), bytes);
        }
    }

    #[inline(never)]
    pub fn subtract(&mut self, quota: &StoredQuota, bytes: u64) {
        self.0.subtract(&quota.user, bytes);
    }
}

/// The bytes that a message with a frame of this length adds to a queue, without subscription identifiers.
pub(super) fn weight_of(frame_bytes: u64) -> u64 {
    frame_bytes + MESSAGE_BYTES + DELIVERY_BYTES
}

impl Queues {
    /// The sum of [`Queue::bytes`] over the queues that have a quota of this user, with the allowed part of their spills.
    pub fn bytes_of_user(&self, user: &str) -> u64 {
        self.sums.users.0.get(user) + self.spilled_bytes_of_user(user)
    }

    /// A lower quota drops nothing that the queue holds already.
    pub(super) fn set_quota(
        &mut self,
        session: SessionId,
        quota: Option<Quota<'_>>,
        effects: &mut dyn Effects,
    ) {
        if let Some(queue) = self.sessions.get_mut(&session) {
            self.withheld.subtract(session, queue);
            self.sums.change(queue, |queue| queue.set_quota(quota));
            self.withheld.add(session, queue);
            effects.quota_set(session);
        }
    }

    /// Whether the queue's user has no room for a message with a frame of this length.
    #[inline]
    pub(super) fn exceeds_quota(&self, queue: &Queue, frame_bytes: u64, now_ms: u64) -> bool {
        let Some(quota) = queue.quota() else {
            return false;
        };
        let bytes = self.live_bytes_of_user(quota.user) + weight_of(frame_bytes);
        self.quota_bytes(queue, now_ms)
            .is_some_and(|most| bytes > most)
    }

    /// The bytes that the queue's user may have with the queue's next message; `None`: any number.
    pub(super) fn quota_bytes(&self, queue: &Queue, now_ms: u64) -> Option<u64> {
        let quota = queue.quota()?;
        match queue.is_up_to_date(now_ms, &self.messages) {
            true if queue.delivery_count() == 0 => None,
            true => Some(quota.bytes.saturating_mul(KEEPING_UP_FACTOR)),
            false => Some(quota.bytes),
        }
    }
}
