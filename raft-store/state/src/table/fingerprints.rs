//! The fingerprints of each node's plugin files. The report of a node that is down stays until the node is removed.

use std::sync::Arc;

use raftmq_proto::v1::{Fingerprint, Fingerprints};

use super::{NodeId, Outcome, Table};

impl Table {
    /// The latest report of a node, in ascending order of part. `None` if the node has made none.
    pub fn fingerprints_of(&self, node: NodeId) -> Option<&[Fingerprint]> {
        Some(&self.fingerprints.get(&node)?.all)
    }

    /// Whether any node has reported. None does in a cluster without such files.
    pub fn has_fingerprints(&self) -> bool {
        !self.fingerprints.is_empty()
    }

    pub(super) fn set_fingerprints(&mut self, report: Fingerprints) -> Outcome {
        self.fingerprints
            .insert(NodeId(report.node_id), Arc::new(report));
        Outcome::Recorded
    }
}
