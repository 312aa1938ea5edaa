//! Which clients have moved from one node to another, and where ended sessions were.
//!
//! The table forgets an ordinary session with its connection, but messages of that connection can still be on their
//! way. So each node keeps this memory for itself, from the table's events. No replicated state depends on it.

use parking_lot::RwLock;
use raftmq_store::{
    queues::Recent,
    table::{Countable, NodeId, TableEvent},
};
use raftmq_telemetry::clock::steady_ms;
use std::{
    hash::{BuildHasher, RandomState},
    sync::atomic::{AtomicU64, Ordering},
};

/// The recent moves of all clients of the cluster. It takes at most 9 MiB.
#[derive(Default)]
pub struct Moves {
    hasher: RandomState,
    clients: RwLock<Recent<Whereabouts>>,
    /// The log index of the latest move.
    latest: AtomicU64,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Whereabouts {
    node: NodeId,
    /// The log index of the claim that brought the client to this node from another one; 0: none is known.
    moved_at: u64,
    /// When its last session ended, Unix milliseconds; 0: none has ended on this node.
    ended_at_ms: u64,
}

impl Moves {
    /// Notes the events of the entry `index`. Returns whether it has moved a client.
    pub fn follow(&self, index: u64, events: &[TableEvent]) -> bool {
        for event in events {
            match event {
                TableEvent::SessionTaken {
                    client_id,
                    previous_node,
                    node,
                    ..
                } if node != previous_node => {
                    self.note_move(client_id, *node, index);
                }
                TableEvent::Counted {
                    what: Countable::SessionCreated(session),
                    ..
                } if self
                    .of(&session.client_id)
                    .is_some_and(|last| last.node != session.node) =>
                {
                    self.note_move(&session.client_id, session.node, index);
                }
                TableEvent::SessionEnded {
                    client_id, node, ..
                } => {
                    let ended = Whereabouts {
                        node: *node,
                        ended_at_ms: steady_ms(),
                        ..self.of(client_id).unwrap_or_default()
                    };
                    self.write(client_id, ended);
                }
                _ => {}
            }
        }
        self.latest.load(Ordering::Relaxed) == index
    }

    /// Whether any client has moved after the entry `index`.
    pub fn has_any_after(&self, index: u64) -> bool {
        self.latest.load(Ordering::Acquire) > index
    }

    /// The log index of the client's latest move; 0: none is known.
    pub fn moved_at(&self, client_id: &str) -> u64 {
        self.of(client_id).map_or(0, |last| last.moved_at)
    }

    /// The node on which the client's last session has ended, and the time in Unix milliseconds.
    pub fn last_end(&self, client_id: &str) -> Option<(NodeId, u64)> {
        self.of(client_id).map(|last| (last.node, last.ended_at_ms))
    }

    fn note_move(&self, client_id: &str, node: NodeId, moved_at: u64) {
        self.write(
            client_id,
            Whereabouts {
                node,
                moved_at,
                ended_at_ms: 0,
            },
        );
        self.latest.store(moved_at, Ordering::Release);
    }

    fn of(&self, client_id: &str) -> Option<Whereabouts> {
        self.clients.read().get(self.hasher.hash_one(client_id))
    }

    fn write(&self, client_id: &str, whereabouts: Whereabouts) {
        self.clients
            .write()
            .insert(self.hasher.hash_one(client_id), whereabouts);
    }
}
