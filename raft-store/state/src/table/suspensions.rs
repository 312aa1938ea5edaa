//! The subscriptions and wills that access rules deny at present.
//!
//! They are kept apart from their sessions, so routing, lists and counts do not see them. A subscription waits until its
//! grace time ends, and a will until its connection ends.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use raftmq_proto::v1::{self, SuspendedSubscription, TableSuspension, Will};

use super::{Table, bytes};

/// The memory of a session's entry in both indexes.
const SUSPENSION_BYTES: u64 = 160;

/// The suspended parts of one session.
#[derive(Clone, Debug, Default)]
pub struct Suspension {
    /// By filter and share group, each with the end of its grace time.
    subscriptions: Vec<(v1::Subscription, u64)>,
    pub(super) will: Option<Box<Will>>,
}

impl Suspension {
    /// The subscriptions, in order of filter and share group.
    pub fn subscriptions(&self) -> impl ExactSizeIterator<Item = &v1::Subscription> {
        self.subscriptions
            .iter()
            .map(|(subscription, _)| subscription)
    }

    /// The subscriptions, each with the end of its grace time.
    pub fn deadlines(&self) -> &[(v1::Subscription, u64)] {
        &self.subscriptions
    }

    /// The will of the present connection.
    pub fn will(&self) -> Option<&Will> {
        self.will.as_deref()
    }

    pub(super) fn insert(&mut self, subscription: v1::Subscription, until_ms: u64) {
        if let Err(at) = self.find(&subscription.filter, &subscription.share) {
            self.subscriptions.insert(at, (subscription, until_ms));
        }
    }

    fn find(&self, filter: &str, share: &str) -> Result<usize, usize> {
        self.subscriptions
            .binary_search_by(|(known, _)| (&*known.filter, &*known.share).cmp(&(filter, share)))
    }

    pub(super) fn remove(&mut self, named: &v1::Subscription) -> Option<v1::Subscription> {
        let at = self.find(&named.filter, &named.share).ok()?;
        Some(self.subscriptions.remove(at).0)
    }

    pub(super) fn truncate(&mut self, count: usize) {
        self.subscriptions.truncate(count);
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.subscriptions
            .retain(|(_, until_ms)| *until_ms > now_ms);
    }

    /// The first end of a grace time; `None`: only the will is suspended.
    pub fn due_ms(&self) -> Option<u64> {
        self.subscriptions
            .iter()
            .map(|(_, until_ms)| *until_ms)
            .min()
    }

    fn bytes(&self, client_id: &str) -> u64 {
        let each = self.subscriptions().map(|one| {
            bytes::allocated(
                size_of::<(v1::Subscription, u64)>() + one.filter.len() + one.share.len(),
            )
        });
        let will = self.will().and_then(|will| will.message.as_ref());
        SUSPENSION_BYTES
            + bytes::allocated(client_id.len())
            + each.sum::<u64>()
            + will.map_or(0, bytes::of_message)
    }
}

/// The suspensions of all sessions.
#[derive(Clone, Default)]
pub(super) struct Suspensions {
    all: BTreeMap<Arc<str>, Arc<Suspension>>,
    due: BTreeSet<(u64, Arc<str>)>,
    pub bytes: u64,
    /// See [`Table::suspension_changes`].
    changes: u64,
}

impl Suspensions {
    pub fn get(&self, client_id: &str) -> Option<&Suspension> {
        self.all.get(client_id).map(Arc::as_ref)
    }

    /// The next end of a grace time, with its client.
    pub fn first_due(&self) -> Option<&(u64, Arc<str>)> {
        self.due.first()
    }

    pub fn stored(&self) -> impl Iterator<Item = TableSuspension> {
        self.all
            .iter()
            .map(|(client_id, suspension)| TableSuspension {
                client_id: client_id.to_string(),
                subscriptions: suspension
                    .subscriptions
                    .iter()
                    .map(|(subscription, until_ms)| SuspendedSubscription {
                        subscription: Some(subscription.clone()),
                        until_ms: *until_ms,
                    })
                    .collect(),
                will: suspension.will().cloned(),
            })
    }
}

impl Table {
    /// The suspended parts of a session, if it has any.
    pub fn suspension_of(&self, client_id: &str) -> Option<&Suspension> {
        self.suspensions.get(client_id)
    }

    /// Whether a session has a suspended subscription to exactly this filter, in this share group.
    pub fn is_suspended(&self, client_id: &str, filter: &str, share: Option<&str>) -> bool {
        self.suspension_of(client_id)
            .is_some_and(|suspension| suspension.find(filter, share.unwrap_or_default()).is_ok())
    }

    /// The suspensions of the clients behind the identifier `after`, in ascending order.
    pub fn suspensions_after(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&Arc<str>, &Arc<Suspension>)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.suspensions
            .all
            .range::<str, _>((start, Bound::Unbounded))
    }

    /// Grows with each change of a suspension. It is in no snapshot, so it differs between nodes.
    pub fn suspension_changes(&self) -> u64 {
        self.suspensions.changes
    }

    /// The number of sessions with suspended parts.
    pub fn suspension_count(&self) -> usize {
        self.suspensions.all.len()
    }

    /// Removes the suspension of a session. To change it, put it back with [`Table::put_suspension`].
    #[inline]
    pub(super) fn take_suspension(&mut self, client_id: &str) -> Option<Suspension> {
        self.suspensions.get(client_id)?;
        let suspensions = Arc::make_mut(&mut self.suspensions);
        suspensions.changes += 1;
        let (client_id, suspension) = suspensions.all.remove_entry(client_id)?;
        suspensions.bytes -= suspension.bytes(&client_id);
        if let Some(due_ms) = suspension.due_ms() {
            suspensions.due.remove(&(due_ms, client_id));
        }
        Some(Arc::unwrap_or_clone(suspension))
    }

    pub(super) fn put_suspension(&mut self, client_id: &str, mut suspension: Suspension) {
        if suspension.subscriptions.is_empty() && suspension.will.is_none() {
            return;
        }
        let suspensions = Arc::make_mut(&mut self.suspensions);
        suspensions.changes += 1;
        suspension.subscriptions.shrink_to_fit();
        let client_id = Arc::<str>::from(client_id);
        suspensions.bytes += suspension.bytes(&client_id);
        suspensions.due.extend(
            suspension
                .due_ms()
                .map(|due_ms| (due_ms, client_id.clone())),
        );
        suspensions.all.insert(client_id, Arc::new(suspension));
    }

    /// Changes the suspension of a session, if it has one.
    pub(super) fn change_suspension(
        &mut self,
        client_id: &str,
        change: impl FnOnce(&mut Suspension),
    ) {
        if let Some(mut suspension) = self.take_suspension(client_id) {
            change(&mut suspension);
            self.put_suspension(client_id, suspension);
        }
    }

    pub(super) fn restore_suspension(&mut self, stored: TableSuspension) {
        let mut suspension = self.take_suspension(&stored.client_id).unwrap_or_default();
        suspension.will = stored.will.map(Box::new);
        for one in stored.subscriptions {
            suspension.insert(one.subscription.unwrap_or_default(), one.until_ms);
        }
        self.put_suspension(&stored.client_id, suspension);
    }
}
