//! The applied index of each node.
//!
//! Each node reports its applied index to the others when it grows (`Progress` streams). The leader also relays the
//! indexes with each lease, so a broken stream between two nodes causes only a short delay. Indexes only grow: a
//! restarted node reapplies its entries before it serves.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::watch;

/// Applied indexes of this node and of its peers.
#[derive(Debug)]
pub(crate) struct Progress {
    own: watch::Sender<u64>,
    peers: Mutex<BTreeMap<u64, u64>>,
    /// For each peer, the applied index and the ended incarnation of its latest report.
    ended: Mutex<BTreeMap<u64, (u64, u64)>>,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self {
            own: watch::Sender::new(0),
            peers: Mutex::default(),
            ended: Mutex::default(),
        }
    }

    pub(crate) fn own(&self) -> u64 {
        *self.own.borrow()
    }

    pub(crate) fn set_own(&self, index: u64) {
        self.own.send_if_modified(|own| {
            let grown = index > *own;
            *own = index.max(*own);
            grown
        });
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.own.subscribe()
    }

    /// Returns whether the index of that node has grown.
    pub(crate) fn set_peer(&self, node_id: u64, index: u64) -> bool {
        let mut peers = self.peers.lock();
        let known = peers.entry(node_id).or_default();
        let grown = index > *known;
        *known = index.max(*known);
        grown
    }

    /// Like [`Progress::set_peer`]. A claim that this report lets pass the fence also finds the end of the peer's life.
    pub(crate) fn note_report(&self, node_id: u64, index: u64, ended_incarnation: u64) -> bool {
        let mut ended = self.ended.lock();
        let known = ended.entry(node_id).or_default();
        *known = (index, ended_incarnation).max(*known);
        drop(ended);
        self.set_peer(node_id, index)
    }

    /// The latest life of a peer that has lost its clients; 0 if it is not known.
    pub(crate) fn ended_incarnation(&self, node_id: u64) -> u64 {
        self.ended
            .lock()
            .get(&node_id)
            .map_or(0, |(_, incarnation)| *incarnation)
    }

    pub(crate) fn peers(&self) -> BTreeMap<u64, u64> {
        self.peers.lock().clone()
    }

    /// The applied index of a node; 0 if it is not known.
    pub(crate) fn of(&self, node_id: u64, is_self: bool) -> u64 {
        if is_self {
            self.own()
        } else {
            self.peers.lock().get(&node_id).copied().unwrap_or(0)
        }
    }

    /// The lowest applied index among this node and `nodes`.
    pub(crate) fn floor<'a>(&self, nodes: impl IntoIterator<Item = &'a u64>) -> u64 {
        let peers = self.peers.lock();
        nodes
            .into_iter()
            .map(|node| peers.get(node).copied().unwrap_or(0))
            .fold(self.own(), u64::min)
    }
}
