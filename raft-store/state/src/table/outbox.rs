//! Due wills, due delayed messages and presence events on their way to streams and the queues of persistent sessions.
//!
//! The leader of the queues carries them over in the order of their places, and then proposes `ForgetOutgoing`. The
//! queues remember the last place, so each message arrives once, whichever node leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_proto::v1::{Message, TableOutgoing};

use super::{RestoreError, Table, bytes::of_message};
use crate::collections::Chunked;

/// A message in the outbox.
#[derive(Clone, Debug, PartialEq)]
pub struct Outgoing {
    /// Its position: from 1, without gaps, and never reused.
    pub place: u64,
    /// The message.
    pub message: Arc<Message>,
    /// Where it came from.
    pub kind: OutgoingKind,
    /// One or more encoded [`Target`](crate::queues::Target)s, fixed by the entry that made the message due.
    pub targets: Bytes,
}

/// The origin of a message in the outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutgoingKind {
    /// A will.
    Will,
    /// A delayed message of a client.
    Delayed,
    /// A delayed message from the HTTP API.
    DelayedByApi,
    /// The begin or the end of a connection.
    Presence,
}

/// A point in the sequence of published wills.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WillPosition {
    /// The log entry of the last will; 0: there was none since the table was loaded.
    pub index: u64,
    /// The place of the last will that has entered the outbox; 0: none.
    pub place: u64,
}

impl Table {
    /// The position behind all published wills.
    pub fn last_will(&self) -> WillPosition {
        self.outbox.last_will
    }

    /// A position behind all published wills of the connections that have ended with their node.
    pub fn last_lost_will(&self) -> WillPosition {
        self.outbox.last_lost_will
    }

    /// The messages of the outbox that follow `place`, in order.
    pub fn outbox_after(&self, place: u64) -> impl Iterator<Item = &Outgoing> {
        let messages = &self.outbox.messages;
        let first = messages.partition_point(|outgoing| outgoing.place <= place);
        messages.range(first..messages.len())
    }

    /// The place of a client's latest will, while that is in the outbox.
    pub fn last_outgoing_will(&self, client_id: &str) -> Option<u64> {
        self.outbox.wills.get(client_id).copied()
    }
}

#[derive(Clone, Default)]
pub(super) struct Outbox {
    /// The place before the first message.
    forgotten: u64,
    messages: Chunked<Outgoing>,
    /// The place of each client's latest will.
    wills: BTreeMap<String, u64>,
    /// No snapshot has these two, and no command depends on them.
    pub last_will: WillPosition,
    last_lost_will: WillPosition,
    bytes: u64,
}

impl Outbox {
    pub fn empty_after(forgotten: u64) -> Outbox {
        Outbox {
            forgotten,
            ..Outbox::default()
        }
    }

    /// Appends a message, unless it has no target.
    pub fn push(&mut self, message: Arc<Message>, kind: OutgoingKind, targets: &[u8]) {
        if targets.is_empty() {
            return;
        }
        let place = self.last_place().saturating_add(1);
        if kind == OutgoingKind::Will {
            self.wills.insert(message.client_id.clone(), place);
            self.last_will.place = place;
        }
        // The many wills of a dead node mostly have the same targets, and then share them.
        let targets = match self.messages.iter().next_back() {
            Some(last) if *last.targets == *targets => last.targets.clone(),
            _ => {
                self.bytes += targets.len() as u64;
                Bytes::copy_from_slice(targets)
            }
        };
        self.bytes += of_message(&message);
        self.messages.push_back(Outgoing {
            place,
            message,
            kind,
            targets,
        });
    }

    /// Call this after ending connections of a node's past life.
    pub fn note_lost_connections(&mut self) {
        self.last_lost_will = self.last_will;
    }

    /// Removes the messages up to and including a place.
    pub fn forget(&mut self, upto: u64) {
        let messages = &mut self.messages;
        let count = messages.partition_point(|outgoing| outgoing.place <= upto);
        for _ in 0..count {
            let Some(outgoing) = messages.remove(0) else {
                break;
            };
            let is_shared = |next: &Outgoing| next.targets.as_ptr() == outgoing.targets.as_ptr();
            if !messages.front().is_some_and(is_shared) {
                self.bytes -= outgoing.targets.len() as u64;
            }
            self.bytes -= of_message(&outgoing.message);
            self.forgotten = outgoing.place;
            let client_id = &outgoing.message.client_id;
            if self.wills.get(client_id) == Some(&outgoing.place) {
                self.wills.remove(client_id);
            }
        }
        if messages.is_empty() {
            messages.shrink_head_to(0);
        }
    }

    /// The last place that was given; 0: none.
    pub fn last_place(&self) -> u64 {
        self.forgotten.saturating_add(self.messages.len() as u64)
    }

    /// See [`super::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn forgotten(&self) -> u64 {
        self.forgotten
    }

    pub fn shared(&self) -> Chunked<Outgoing> {
        self.messages.clone()
    }

    /// Appends the next message of a snapshot.
    pub fn restore(&mut self, stored: TableOutgoing) -> Result<(), RestoreError> {
        let kind = match (stored.is_will, stored.by_api) {
            _ if stored.is_presence => OutgoingKind::Presence,
            (true, _) => OutgoingKind::Will,
            (false, false) => OutgoingKind::Delayed,
            (false, true) => OutgoingKind::DelayedByApi,
        };
        if let Some(message) = stored.message {
            self.push(Arc::new(message), kind, &stored.targets);
        }
        match self.last_place() == stored.place {
            true => Ok(()),
            false => Err(RestoreError::Record("a gap in the outbox".into())),
        }
    }
}

impl Outgoing {
    pub(super) fn stored(&self) -> TableOutgoing {
        TableOutgoing {
            place: self.place,
            message: Some((*self.message).clone()),
            is_will: self.kind == OutgoingKind::Will,
            by_api: self.kind == OutgoingKind::DelayedByApi,
            is_presence: self.kind == OutgoingKind::Presence,
            targets: self.targets.clone(),
        }
    }
}
