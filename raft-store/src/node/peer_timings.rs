//! The timing settings of the other nodes, which differ while an operator changes them node by node.
//!
//! The leader keeps to the shortest. A node that expects quicker heartbeats would keep standing for election, and as the
//! next leader it would not wait out a longer lease.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_proto::v1::LeaseRequest;
use tokio::sync::Notify;

use crate::clock::Moment;
use crate::config::Timing;

#[derive(Debug)]
struct PeerTiming {
    heartbeat: Duration,
    lease: Duration,
    heard_at: Moment,
}

#[derive(Debug, Default)]
pub(crate) struct PeerTimings {
    peers: Mutex<BTreeMap<u64, PeerTiming>>,
    /// Notified when a node begins to need quicker heartbeats than this one's.
    pub(crate) quickened: Notify,
}

impl PeerTimings {
    pub(crate) fn note(&self, request: &LeaseRequest, own: &Timing) {
        if request.heartbeat_ms == 0 {
            return;
        }
        let timing = PeerTiming {
            heartbeat: Duration::from_millis(request.heartbeat_ms),
            lease: Duration::from_millis(request.lease_ms),
            heard_at: Moment::now(),
        };
        let is_quicker = timing.heartbeat < self.shortest(own).heartbeat;
        self.peers.lock().insert(request.node_id, timing);
        if is_quicker {
            self.quickened.notify_one();
        }
    }

    /// `own`, with the shortest heartbeat and lease among the nodes that run.
    pub(crate) fn shortest(&self, own: &Timing) -> Timing {
        let mut peers = self.peers.lock();
        peers.retain(|_, peer| Moment::now().since(peer.heard_at) < own.lease);
        peers.values().fold(own.clone(), |shortest, peer| Timing {
            heartbeat: shortest.heartbeat.min(peer.heartbeat),
            lease: shortest.lease.min(peer.lease),
            ..shortest
        })
    }
}
