//! Delayed messages, indexed by log position and by due time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use raftmq_proto::v1::{Message, TableDelayed};

use super::{NodeId, bytes::of_message};
use crate::collections::{BytesByName, Paged, PagedMap};

/// A message that is to be published later.
#[derive(Clone, Debug, PartialEq)]
pub struct DelayedMessage {
    /// The log position of its command, or for a will that of its claim; see [`super::Epoch`].
    pub id: u64,
    /// When it is due, Unix milliseconds.
    pub due_ms: u64,
    /// The message, with its final topic.
    pub message: Arc<Message>,
    /// Whether it came by the HTTP API.
    pub by_api: bool,
    /// Whether it is a will.
    pub is_will: bool,
    /// The user name of the publisher, for streams and for its limit; empty: none.
    pub user: Box<str>,
    pub(super) due: Due,
}

/// Whether a message is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Later,
    /// Due, and assigned to the given node; `None` if no node was up.
    Now(Option<NodeId>),
}

/// Limit on the messages that one entry makes due, so that applying it stays fast. The rest wait for the next `Tick`.
const DUE_AT_ONCE_MAX: usize = 4096;

/// The publication order: (due time, log position).
type Order = BTreeSet<(u64, u64)>;

#[derive(Clone, Default)]
pub(super) struct Delayed {
    all: PagedMap<(u64, Arc<DelayedMessage>)>,
    waiting: Order,
    due: BTreeMap<Option<NodeId>, Order>,
    bytes: u64,
    /// The number of messages of each user.
    of_users: BytesByName,
    /// The last entry that changed `waiting`; `None` until that entry has been applied.
    pub changed_at: Option<u64>,
}

impl Delayed {
    /// Adds a message; one with the same id is replaced.
    pub fn insert(&mut self, message: DelayedMessage) {
        self.remove(message.id);
        self.bytes += message.bytes();
        self.of_users.add(&*message.user, 1);
        self.order_of(message.due)
            .insert((message.due_ms, message.id));
        self.all.insert((message.id, Arc::new(message)));
    }

    fn remove(&mut self, id: u64) -> Option<Arc<DelayedMessage>> {
        let handle = self.all.find(&id)?;
        let (_, message) = self.all.remove(handle);
        self.order_of(message.due)
            .remove(&(message.due_ms, message.id));
        self.due.retain(|_, order| !order.is_empty());
        self.bytes -= message.bytes();
        self.of_users.subtract(&message.user, 1);
        Some(message)
    }

    /// Removes a message if its state equals `due`. Returns whether it was removed.
    pub fn remove_if(&mut self, id: u64, due: Due) -> bool {
        let is_so = self.get(id).is_some_and(|message| message.due == due);
        is_so && self.remove(id).is_some()
    }

    /// Marks a message as due and assigns it to one of the nodes in `up`.
    pub fn set_due(&mut self, id: u64, up: &[NodeId]) {
        let Some(message) = self.remove(id) else {
            return;
        };
        let at = publisher_number(&message.message.client_id).checked_rem(up.len() as u64);
        let node = at.and_then(|at| up.get(at as usize)).copied();
        self.insert(DelayedMessage {
            due: Due::Now(node),
            ..(*message).clone()
        });
    }

    /// The ids of the first waiting messages whose time has come at `now_ms`, in publication order.
    pub fn waiting_until(&self, now_ms: u64) -> Vec<u64> {
        let due = self.waiting.range(..=(now_ms, u64::MAX));
        due.take(DUE_AT_ONCE_MAX).map(|(_, id)| *id).collect()
    }

    /// The waiting messages following `after`, in publication order.
    pub fn waiting_behind(
        &self,
        after: Option<(u64, u64)>,
    ) -> impl Iterator<Item = &Arc<DelayedMessage>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let waiting = self.waiting.range((from, Bound::Unbounded));
        waiting.filter_map(|(_, id)| self.get(*id))
    }

    /// The ids of the due messages whose assigned node passes `is_wanted`, in publication order.
    pub fn due_where(&self, is_wanted: impl Fn(Option<NodeId>) -> bool) -> Vec<u64> {
        let wanted = self.due.iter().filter(|(node, _)| is_wanted(**node));
        let mut found: Vec<_> = wanted.flat_map(|(_, order)| order).collect();
        found.sort_unstable();
        found.into_iter().map(|(_, id)| *id).collect()
    }

    /// The due messages assigned to `node`, in publication order.
    pub fn due_for(&self, node: NodeId) -> impl Iterator<Item = &Arc<DelayedMessage>> {
        let order = self.due.get(&Some(node)).into_iter().flatten();
        order.filter_map(|(_, id)| self.get(*id))
    }

    pub fn get(&self, id: u64) -> Option<&Arc<DelayedMessage>> {
        self.all.get(&id).map(|(_, message)| message)
    }

    pub fn first_due_ms(&self) -> Option<u64> {
        self.waiting.first().map(|(due_ms, _)| *due_ms)
    }

    /// See [`super::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn count_of(&self, user: &str) -> u64 {
        self.of_users.get(user)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn unordered(&self) -> &Paged<(u64, Arc<DelayedMessage>)> {
        self.all.values()
    }

    fn order_of(&mut self, due: Due) -> &mut Order {
        match due {
            Due::Later => {
                self.changed_at = None;
                &mut self.waiting
            }
            Due::Now(node) => self.due.entry(node).or_default(),
        }
    }
}

/// A hash that is stable across nodes and versions (FNV-1a, 64 bits).
fn publisher_number(client_id: &str) -> u64 {
    client_id.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

impl DelayedMessage {
    fn bytes(&self) -> u64 {
        of_message(&self.message) + self.user.len() as u64
    }

    pub(super) fn stored(&self) -> TableDelayed {
        let publishing_node = match self.due {
            Due::Now(Some(node)) => node.0,
            Due::Now(None) | Due::Later => 0,
        };
        TableDelayed {
            id: self.id,
            due_ms: self.due_ms,
            message: Some((*self.message).clone()),
            by_api: self.by_api,
            is_will: self.is_will,
            publishing_node,
            is_due: self.due != Due::Later,
            user: self.user.to_string(),
        }
    }

    pub(super) fn restored(stored: TableDelayed) -> Option<DelayedMessage> {
        let node = stored.publishing_node;
        Some(DelayedMessage {
            id: stored.id,
            due_ms: stored.due_ms,
            message: Arc::new(stored.message?),
            by_api: stored.by_api,
            is_will: stored.is_will,
            user: stored.user.into(),
            due: match stored.is_due {
                true => Due::Now((node != 0).then_some(NodeId(node))),
                false => Due::Later,
            },
        })
    }
}
