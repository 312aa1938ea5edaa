//! Each node's settings for queues and expiry. The report of a node that is down stays until the node is removed, so
//! the others go on keeping what that node would keep.

use std::{collections::BTreeMap, sync::Arc};

use raftmq_proto::v1::NodeSettings;

use super::{NodeId, Outcome, Table};

/// The latest report of each node that has made one.
pub type SettingsReports = BTreeMap<NodeId, NodeSettings>;

impl Table {
    /// The reports. While a caller holds a clone, each new report gives the table another allocation.
    pub fn node_settings(&self) -> &Arc<SettingsReports> {
        &self.node_settings
    }

    pub(super) fn set_node_settings(&mut self, report: NodeSettings) -> Outcome {
        Arc::make_mut(&mut self.node_settings).insert(NodeId(report.node_id), report);
        Outcome::Recorded
    }
}
