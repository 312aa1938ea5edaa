//! Sessions, indexed by client identifier (hashed and sorted) and by their next deadline.

mod deadlines;
mod loader;

use std::ops::Bound;
use std::sync::Arc;

use raftmq_proto::v1::{self, ClientAttributes, Will};
use rustc_hash::FxHashMap;

use self::deadlines::{Deadlines, Times};
pub(super) use self::loader::SessionLoader;
use super::attributes::{Attributes, ConnectionKinds};
use super::candidates::Candidates;
use super::connections::Connections;
use super::reason::{Reason, Reasons};
use super::sorted::{Position, Sorted};
use super::user_sessions::{UserSessions, connected_on};
use super::{Direction, Epoch, NodeId, SessionId, Subscription, bytes::of_session};
use crate::collections::{Handle, Keyed, Paged, PagedMap};

/// The Session Expiry Interval that means "never expires" (MQTT 5 §3.1.2.11.2).
pub(super) const NEVER: u32 = u32::MAX;

/// The share group of a command's subscription.
pub(super) fn share_of(wanted: &v1::Subscription) -> Option<&str> {
    Some(&*wanted.share).filter(|share| !share.is_empty())
}

/// A session. With the counters of its `Arc` it fills the allocator's block of 160 bytes; the next has 192.
#[derive(Clone, Debug, PartialEq)]
pub struct Session {
    /// Its id, which a resuming claim keeps.
    pub id: SessionId,
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Node that owns it.
    pub node: NodeId,
    /// The claim by which that node owns it.
    pub epoch: Epoch,
    /// Whether the client is connected.
    pub connected: bool,
    /// Clean start of the last CONNECT.
    pub clean_start: bool,
    /// Whether the last CONNECT found a session.
    pub session_present: bool,
    /// Lifetime after the connection in seconds; 0: none, 0xFFFFFFFF: for ever.
    pub expiry_seconds: u32,
    /// Whether it was created with an expiry interval above 0. It then has a replicated queue until it ends.
    pub is_persistent: bool,
    /// Whether it comes from a backup, and has not been claimed since.
    pub is_restored: bool,
    /// Whether no login admitted its latest claim. `false` for a claim from before protocol version 9.
    pub is_unchecked: bool,
    /// Whether nobody has chosen its expiry interval, and it was never resumed: see `abandoned`.
    pub(super) may_end_early: bool,
    /// Whether packets are sent without waiting until its records are stored. Follows the latest claim.
    pub in_memory: bool,
    /// Unix milliseconds.
    pub created_at_ms: u64,
    /// Unix milliseconds; 0: connected.
    pub disconnected_at_ms: u64,
    /// The length of the cluster's outages before its disconnect. Only later ones move its deadline.
    pub(super) earlier_outages_seconds: u32,
    /// Why the last connection ended.
    pub disconnected_reason: Reason,
    pub(super) attributes: Attributes,
    pub(super) will: Option<Box<SessionWill>>,
    /// In order of (filter, share).
    pub(super) subscriptions: Sorted<Subscription>,
}

const _: () = assert!(size_of::<Session>() <= 144);

/// The will of the current connection, or a will that waits for its delay.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SessionWill {
    pub will: Will,
    /// When the will of an offline session is due, Unix milliseconds.
    pub due_ms: Option<u64>,
}

impl Session {
    /// Number of its subscriptions.
    pub fn subscription_count(&self) -> usize {
        self.subscriptions.len()
    }

    /// Its subscriptions, in order of (filter, share group).
    pub fn subscriptions(&self) -> &Sorted<Subscription> {
        &self.subscriptions
    }

    /// The client's attributes.
    pub fn attributes(&self) -> ClientAttributes {
        self.attributes.stored()
    }

    /// Its will: of the connection, or waiting for its delay.
    pub fn will(&self) -> Option<&Will> {
        self.will.as_ref().map(|will| &will.will)
    }

    /// When an offline session expires on the session clock. [`super::Table::expires_at_ms`] has the steady time.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        if self.connected || self.expiry_seconds == NEVER {
            return None;
        }
        let interval_ms = u64::from(self.expiry_seconds) * 1_000;
        let lag_ms = u64::from(self.earlier_outages_seconds) * 1_000;
        let end_ms = self.disconnected_at_ms.saturating_add(interval_ms);
        Some(end_ms.saturating_sub(lag_ms))
    }

    pub(super) fn will_due_ms(&self) -> Option<u64> {
        self.will.as_ref()?.due_ms
    }

    /// Whether it has a subscription to exactly this filter, in this share group.
    pub fn is_subscribed(&self, filter: &str, share: Option<&str>) -> bool {
        self.find(filter, share).is_ok()
    }

    /// Whether subscribing to `wanted` would replace a subscription by an equal one.
    pub fn has_exactly(&self, wanted: &v1::Subscription) -> bool {
        self.find(&wanted.filter, share_of(wanted)).is_ok_and(|at| {
            let known = &self.subscriptions[at];
            (u32::from(known.options), known.id, known.limit())
                == (wanted.options, wanted.id, wanted.limit)
        })
    }

    pub(super) fn find(&self, filter: &str, share: Option<&str>) -> Result<Position, Position> {
        self.subscriptions.find(|known| {
            let known_share = || known.share().map(|share| &**share);
            let order = (*known.filter).cmp(filter);
            order.then_with(|| known_share().cmp(&share))
        })
    }
}

impl Keyed for Arc<Session> {
    type Key = str;

    #[inline]
    fn key(&self) -> &str {
        &self.client_id
    }
}

/// The sessions of a frozen table.
pub(super) struct FrozenSessions {
    all: Paged<Arc<Session>>,
    order: Sorted<Handle>,
}

impl FrozenSessions {
    /// By client identifier.
    pub fn in_order(&self) -> impl Iterator<Item = &Session> {
        self.order.iter().map(|handle| &*self.all[*handle])
    }

    /// Faster than [`FrozenSessions::in_order`], but the order differs between nodes.
    pub fn unordered(&self) -> impl Iterator<Item = &Session> {
        self.all.iter().map(Arc::as_ref)
    }
}

#[derive(Clone, Default)]
pub(super) struct Sessions {
    all: PagedMap<Arc<Session>>,
    /// By client identifier.
    order: Sorted<Handle>,
    due: Deadlines,
    /// Set while a snapshot is loaded. `due` is empty then.
    is_loading: bool,
    on_nodes: FxHashMap<NodeId, usize>,
    persistent: usize,
    /// Without the subscriptions.
    bytes: u64,
    pub kinds: ConnectionKinds,
    pub reasons: Reasons,
    pub users: UserSessions,
    pub connections: Connections,
    /// Every method that can change a session notes it here.
    pub candidates: Candidates,
}

impl Sessions {
    pub fn get(&self, client_id: &str) -> Option<&Session> {
        self.all.get(client_id).map(Arc::as_ref)
    }

    /// For changing subscriptions only: this does not update the indexes.
    pub fn get_mut(&mut self, client_id: &str) -> Option<&mut Session> {
        let handle = self.all.find(client_id)?;
        Some(self.at_mut(handle))
    }

    fn at_mut(&mut self, handle: Handle) -> &mut Session {
        let session = &mut self.all[handle];
        self.candidates.note(&session.client_id);
        Arc::make_mut(session)
    }

    /// Changes a session and updates the indexes.
    pub fn update<T>(
        &mut self,
        client_id: &str,
        change: impl FnOnce(&mut Session) -> T,
    ) -> Option<T> {
        let handle = self.all.find(client_id)?;
        let session = self.at_mut(handle);
        let before = (Times::of(session), session.node, session.is_persistent);
        let bytes_before = of_session(session);
        let from = connected_on(session);
        let connection = session.connection();
        let result = change(session);
        let moved_connection = (session.connection() != connection)
            .then(|| (session.connection(), session.client_id.clone()));
        let to = connected_on(session);
        let moved_user =
            (from != to && session.is_of_table_user()).then(|| session.user_name().to_owned());
        let bytes_after = of_session(session);
        let after = (Times::of(session), session.node, session.is_persistent);
        if after != before {
            self.count(Some(before.1), Some(after.1));
            self.move_due(before.0, after.0, handle);
            self.persistent += usize::from(after.2);
            self.persistent -= usize::from(before.2);
        }
        if let Some((after, client_id)) = moved_connection {
            self.connections.replace(connection, after, &client_id);
        }
        if let Some(name) = moved_user {
            self.users.move_connection(&name, from, to);
        }
        self.bytes = self.bytes + bytes_after - bytes_before;
        Some(result)
    }

    /// Inserts a session, replacing any with the same client identifier. Returns the new session.
    pub fn insert(&mut self, session: Session) -> Arc<Session> {
        self.insert_shared(Arc::new(session))
    }

    #[inline]
    fn insert_shared(&mut self, session: Arc<Session>) -> Arc<Session> {
        let key = session.client_id.clone();
        let after = Times::of(&session);
        let node = session.node;
        self.candidates.note(&key);
        let (handle, old) = match self.all.find(&*key) {
            Some(handle) => {
                let old = std::mem::replace(&mut self.all[handle], session.clone());
                (handle, Some(old))
            }
            None => (self.all.insert(session.clone()), None),
        };
        let before = old.as_deref().map(Times::of).unwrap_or_default();
        let connection = old.as_ref().and_then(|old| old.connection());
        (self.connections).replace(connection, session.connection(), &key);
        self.count(old.as_ref().map(|old| old.node), Some(node));
        self.move_due(before, after, handle);
        self.persistent += usize::from(session.is_persistent);
        self.bytes += of_session(&session);
        if let Some(old) = old {
            self.users.remove(&old);
            self.bytes -= of_session(&old);
            self.persistent -= usize::from(old.is_persistent);
        } else if let Err(at) = self.find_in_order(&key) {
            self.order.insert(at, handle);
        }
        self.users.add(&session);
        session
    }

    pub fn remove(&mut self, client_id: &str) -> Option<Arc<Session>> {
        let handle = self.all.find(client_id)?;
        self.move_due(Times::of(&self.all[handle]), Times::default(), handle);
        if let Ok(at) = self.find_in_order(client_id) {
            self.order.remove(at);
        }
        let session = self.all.remove(handle);
        self.candidates.note(&session.client_id);
        self.users.remove(&session);
        (self.connections).replace(session.connection(), None, &session.client_id);
        self.bytes -= of_session(&session);
        self.persistent -= usize::from(session.is_persistent);
        self.count(Some(session.node), None);
        Some(session)
    }

    /// The number of sessions of each node, also of nodes that were removed.
    pub fn on_nodes(&self) -> impl Iterator<Item = (NodeId, usize)> {
        self.on_nodes.iter().map(|(node, count)| (*node, *count))
    }

    /// Number of persistent sessions.
    pub fn persistent(&self) -> usize {
        self.persistent
    }

    fn count(&mut self, left: Option<NodeId>, joined: Option<NodeId>) {
        if left == joined {
            return;
        }
        if let Some(count) = left.and_then(|node| self.on_nodes.get_mut(&node)) {
            *count -= 1;
        }
        if let Some(node) = joined {
            *self.on_nodes.entry(node).or_default() += 1;
        }
    }

    /// See [`super::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// The sessions following `after`, ordered by client identifier.
    pub fn behind<'a>(
        &'a self,
        direction: Direction,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Session> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let is_reached = |handle: &Handle| direction.reaches(from, &self.all[*handle].client_id);
        let start = self.order.start(direction, is_reached);
        let handles = self.order.iter_at(direction, start);
        handles.map(|handle| &*self.all[*handle])
    }

    /// All sessions. Faster than [`Sessions::behind`], but the order differs between nodes.
    pub fn unordered(&self) -> impl Iterator<Item = &Session> {
        self.all.values().iter().map(Arc::as_ref)
    }

    /// The earliest steady time of any session expiry or will. `lag_ms` is that of the session clock.
    pub fn first_due_ms(&self, lag_ms: u64) -> Option<u64> {
        self.due.firsts(lag_ms).map(|(at_ms, _)| at_ms).min()
    }

    /// As [`Sessions::first_due_ms`], without the wills.
    pub fn first_expiry_ms(&self, lag_ms: u64) -> Option<u64> {
        let firsts = self.due.first_expiries(lag_ms);
        firsts.map(|(at_ms, _)| at_ms).min()
    }

    /// The first session whose expiry or will is due at `now_ms`.
    pub fn first_due(&self, now_ms: u64, lag_ms: u64) -> Option<Arc<str>> {
        let firsts = self.due.firsts(lag_ms);
        let firsts = firsts.map(|(at_ms, session)| (at_ms, &self.all[session].client_id));
        let (at_ms, client_id) = firsts.min()?;
        (at_ms <= now_ms).then(|| client_id.clone())
    }

    /// The offline sessions that may end early, the oldest first.
    pub fn that_may_end_early(&self) -> impl Iterator<Item = &Session> {
        let handles = self.due.that_may_end_early();
        handles.map(|handle| &*self.all[handle])
    }

    /// Shares the sessions, and copies 4 bytes for each.
    pub fn freeze(&self) -> FrozenSessions {
        FrozenSessions {
            all: self.all.values().clone(),
            order: self.order.clone(),
        }
    }

    fn find_in_order(&self, client_id: &str) -> Result<Position, Position> {
        (self.order).find(|known| (*self.all[*known].client_id).cmp(client_id))
    }

    fn move_due(&mut self, before: Times, after: Times, session: Handle) {
        if before == after || self.is_loading {
            return;
        }
        let client_id = |handle: Handle| &*self.all[handle].client_id;
        self.due.replace(session, before, after, client_id);
    }
}
