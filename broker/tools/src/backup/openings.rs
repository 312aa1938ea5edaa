//! The commands in a backup that would open the importing cluster: the unloads of access rules and of login plugins.

use raftmq_plugins::controls_access;
use raftmq_proto::v1::{BackupPluginLoads, PluginConfigured, PluginLoad};
use std::collections::BTreeSet;

/// Removes these commands. Returns the plugins that were inactive only because of them.
pub fn remove_openings(saved: &mut BackupPluginLoads) -> BTreeSet<String> {
    let opens = |load: &mut PluginLoad| !load.is_loaded && controls_access(&load.plugin);
    let nodes = saved.nodes.iter_mut();
    nodes
        .flat_map(|of_node| of_node.all.extract_if(.., opens))
        .filter(|load| load.configured() != PluginConfigured::Unspecified)
        .map(|load| load.plugin)
        .collect()
}

/// Tells the operator of a plugin that [`remove_openings`] has returned.
pub fn opening_warning(plugin: &str) -> String {
    format!(
        "{plugin} was unloaded in the cluster of the backup, but an import opens no cluster. If that is meant here, too: \
         raftmq ctl plugin unload {plugin}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_proto::v1::PluginLoads;

    #[test]
    fn only_the_unloads_of_rules_and_logins_are_left_out() {
        let load = |plugin: &str, is_loaded, configured: PluginConfigured| PluginLoad {
            plugin: plugin.to_owned(),
            is_loaded,
            configured: configured.into(),
        };
        let kept = [
            load("rmqtt-auth-file", true, PluginConfigured::Unspecified),
            load("rmqtt-retainer", false, PluginConfigured::ByName),
        ];
        let mut all = vec![
            load("rmqtt-acl", false, PluginConfigured::ByFile),
            load("rmqtt-auth-jwt", false, PluginConfigured::Unspecified),
        ];
        all.extend(kept.clone());
        let nodes = vec![PluginLoads { node_id: 1, all }];
        let mut saved = BackupPluginLoads { nodes };
        assert_eq!(Vec::from_iter(remove_openings(&mut saved)), ["rmqtt-acl"]);
        assert_eq!(saved.nodes[0].all, kept);
    }
}
