//! The lives that the local table shows as up. They determine which nodes the fence waits for, and whether this node's
//! own life continues.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

/// A life of a node: (node id, incarnation).
pub(crate) type LifeId = (u64, u64);

/// The latest life of a node that the table knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Life {
    pub(crate) incarnation: u64,
    pub(crate) is_up: bool,
}

/// By node id.
pub(crate) type Lives = BTreeMap<u64, Life>;

/// The lives as of the last applied entry. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct LivesView {
    lives: Arc<watch::Sender<Arc<Lives>>>,
}

impl LivesView {
    pub(crate) fn new() -> Self {
        Self {
            lives: Arc::new(watch::Sender::new(Arc::default())),
        }
    }

    /// Returns whether anything changed.
    pub(crate) fn set(&self, lives: Lives) -> bool {
        self.lives.send_if_modified(|current| {
            let changed = **current != lives;
            if changed {
                *current = Arc::new(lives);
            }
            changed
        })
    }

    pub(crate) fn get(&self) -> Arc<Lives> {
        Arc::clone(&self.lives.borrow())
    }

    pub(crate) fn up(&self) -> Vec<LifeId> {
        self.get()
            .iter()
            .filter(|(_, life)| life.is_up)
            .map(|(id, life)| (*id, life.incarnation))
            .collect()
    }

    pub(crate) fn is_up(&self, (node_id, incarnation): LifeId) -> bool {
        self.get().get(&node_id)
            == Some(&Life {
                incarnation,
                is_up: true,
            })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Lives>> {
        self.lives.subscribe()
    }
}
