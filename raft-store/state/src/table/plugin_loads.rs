//! The plugins that an operator has loaded or unloaded at run time, by node number.
//!
//! They belong to the number, so they outlast a node's disk and a recovery. They end when the node is removed. A number
//! that the table does not know gets those that all members share.

use std::collections::BTreeMap;

use raftmq_proto::v1::{self, PluginLoad};

use super::{NodeId, Outcome, Restored, Table};

/// The commands of each number, in ascending order of plugin. An empty list differs from none only in that its number
/// inherits nothing.
#[derive(Clone, Default)]
pub(super) struct PluginLoads(BTreeMap<NodeId, Vec<PluginLoad>>);

impl PluginLoads {
    pub fn stored(&self) -> impl Iterator<Item = v1::PluginLoads> {
        self.0.iter().map(|(node, all)| v1::PluginLoads {
            node_id: node.0,
            all: all.clone(),
        })
    }

    pub fn restore(&mut self, stored: v1::PluginLoads) {
        self.0.insert(NodeId(stored.node_id), stored.all);
    }

    pub fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Whether any number has a command.
    pub fn has_any(&self) -> bool {
        self.0.values().any(|all| !all.is_empty())
    }

    /// Keeps these members from counting as new numbers in a later cluster.
    pub fn record_members(&mut self, members: impl Iterator<Item = NodeId>) {
        if self.has_any() {
            for member in members {
                self.0.entry(member).or_default();
            }
        }
    }

    fn of(&self, node: NodeId) -> &[PluginLoad] {
        self.0.get(&node).map_or(&[], Vec::as_slice)
    }

    /// Adds the commands for the plugins that have none on this node. Returns whether there was such a command.
    fn add_missing(&mut self, node: NodeId, loads: &[PluginLoad]) -> bool {
        let all = self.0.entry(node).or_default();
        let count = all.len();
        for load in loads {
            if let Err(place) = place_of(all, &load.plugin) {
                all.insert(place, load.clone());
            }
        }
        all.len() > count
    }
}

fn place_of(all: &[PluginLoad], plugin: &str) -> Result<usize, usize> {
    all.binary_search_by(|known| known.plugin.as_str().cmp(plugin))
}

/// The commands that each of the lists has.
fn shared<'a>(mut lists: impl Iterator<Item = &'a [PluginLoad]>) -> Vec<PluginLoad> {
    let mut shared = lists.next().unwrap_or_default().to_vec();
    for list in lists {
        shared.retain(|load| {
            list.iter()
                .any(|other| other.plugin == load.plugin && other.is_loaded == load.is_loaded)
        });
    }
    shared
}

impl Table {
    /// The commands of a node number, in ascending order of plugin. `None` if the table has heard nothing of them.
    pub fn plugin_loads_of(&self, node: NodeId) -> Option<&[PluginLoad]> {
        self.plugin_loads.0.get(&node).map(Vec::as_slice)
    }

    pub(super) fn report_plugin_loads(
        &mut self,
        node: NodeId,
        report: &v1::ReportPluginLoads,
    ) -> Outcome {
        let all = self.plugin_loads.0.entry(node).or_default();
        all.retain(|known| {
            let is_changed = report.changed.iter().any(|new| new.plugin == known.plugin);
            !is_changed && !report.forgotten.contains(&known.plugin)
        });
        self.plugin_loads.add_missing(node, &report.changed);
        Outcome::Recorded
    }

    /// Gives a new number the commands that all members share. Call it before the node becomes one.
    pub(super) fn inherit_plugin_loads(&mut self, node: NodeId) {
        if self.nodes.contains_key(&node) || self.plugin_loads_of(node).is_some() {
            return;
        }
        let of_members = self.nodes.keys().map(|id| self.plugin_loads.of(*id));
        let inherited = shared(of_members);
        if !inherited.is_empty() {
            self.plugin_loads.add_missing(node, &inherited);
        }
    }

    /// Adds the commands of a backup, and replaces none. A member that the backup does not know counts as a new number.
    pub(super) fn restore_plugin_loads(&mut self, saved: &v1::BackupPluginLoads) -> Restored {
        let mut has_added = false;
        for of_node in &saved.nodes {
            has_added |= self
                .plugin_loads
                .add_missing(NodeId(of_node.node_id), &of_node.all);
        }
        let inherited = shared(saved.nodes.iter().map(|of_node| of_node.all.as_slice()));
        for member in self.nodes.keys() {
            if saved.nodes.iter().all(|known| known.node_id != member.0) {
                has_added |= self.plugin_loads.add_missing(*member, &inherited);
            }
        }
        if has_added {
            Restored::Added
        } else {
            Restored::Existing
        }
    }
}
