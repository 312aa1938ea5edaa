//! Plugins that are loaded on some of the nodes only, or with different settings: a client that a load balancer
//! sends elsewhere finds other rules.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_api_types::Severity;
use raftmq_mqtt::text::shell_word;
use serde_json::json;

use super::Finding;
use super::naming::nodes;
use super::{Evidence, access};
use crate::cluster::evidence::answered;

/// Hashes of a plugin's settings by node; `None`: it is not loaded there.
type States = BTreeMap<u64, Option<u64>>;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let names: BTreeSet<&String> = answered(&evidence.nodes)
        .flat_map(|(_, answer)| answer.plugins.keys())
        .collect();
    let of_name = |name: &String| {
        let states = answered(&evidence.nodes)
            .map(|(node, answer)| (node.id, answer.plugins.get(name).copied()));
        let states: States = states.collect();
        let severity = match access::is_controlled_by(evidence, name) {
            true => Severity::Critical,
            false => Severity::Warning,
        };
        missing(name, &states, severity)
            .or_else(|| access::of_plugin(evidence, name))
            .or_else(|| {
                by_version(evidence, &states).find_map(|alike| other_settings(name, &alike))
            })
    };
    names.into_iter().filter_map(of_name).collect()
}

/// A hash includes the defaults, so a version with a new setting has another hash for the same file.
fn by_version(evidence: &Evidence, states: &States) -> impl Iterator<Item = States> {
    let mut groups = BTreeMap::<&str, States>::new();
    for (node, answer) in answered(&evidence.nodes) {
        if let Some(state) = states.get(&node.id) {
            groups
                .entry(&answer.version)
                .or_default()
                .insert(node.id, *state);
        }
    }
    groups.into_values()
}

fn missing(name: &str, states: &States, severity: Severity) -> Option<Finding> {
    let nodes_where = |is_loaded: bool| -> Vec<u64> {
        let states = states.iter();
        let wanted = states.filter(|(_, state)| state.is_some() == is_loaded);
        wanted.map(|(id, _)| *id).collect()
    };
    let (loaded, without) = (nodes_where(true), nodes_where(false));
    if without.is_empty() {
        return None;
    }
    let message = format!(
        "The plugin {name} is loaded on {}, but not on {}.",
        nodes(&loaded),
        nodes(&without)
    );
    Some(
        Finding::new(severity, "plugin_differs", message)
            .shown_by("plugin", name)
            .shown_by("at_work", loaded)
            .shown_by("not_at_work", without)
            .fixed_by(format!(
                "Load it on all nodes: raftmq ctl plugin load {name}. Or on none: raftmq \
                 ctl plugin unload {name}.",
                name = shell_word(&name)
            )),
    )
}

fn other_settings(name: &str, states: &States) -> Option<Finding> {
    let different: BTreeSet<_> = states.values().collect();
    if different.len() < 2 {
        return None;
    }
    let hash = |hash: &Option<u64>| hash.map(|hash| format!("{hash:016x}"));
    let hashes = states
        .iter()
        .map(|(id, state)| json!({"node_id": id, "hash": hash(state)}));
    let message = format!("The plugin {name} has different settings on different nodes.");
    Some(
        Finding::new(Severity::Warning, "plugin_settings_differ", message)
            .shown_by("plugin", name)
            .shown_by("hashes", hashes.collect::<Vec<_>>())
            .fixed_by(format!(
                "Compare the settings: raftmq ctl plugin config {name}. Then give all \
                 nodes the same {name}.toml, and run raftmq ctl plugin reload {name}.",
                name = shell_word(&name)
            )),
    )
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;

    #[test]
    fn a_plugin_that_one_node_lacks_is_named_with_the_nodes() {
        let evidence = healthy_with(3, |node| {
            node.plugins = [
                ("rmqtt-acl".to_owned(), 5),
                ("rmqtt-retainer".to_owned(), 7),
            ]
            .into();
        });
        let findings = findings(&evidence);
        assert_eq!(codes(&findings), ["plugin_differs"]);
        let shown = &findings[0].evidence;
        assert_eq!(shown["plugin"], "rmqtt-acl");
        assert_eq!(
            (&shown["at_work"], &shown["not_at_work"]),
            (&json!([3]), &json!([1, 2]))
        );
    }

    #[test]
    fn other_settings_are_shown_as_hashes() {
        let change = |node: &mut crate::node::InspectReply| {
            node.plugins.insert("rmqtt-retainer".into(), 8);
        };
        let findings = findings(&healthy_with(2, change));
        assert_eq!(codes(&findings), ["plugin_settings_differ"]);
        assert_eq!(
            findings[0].evidence["hashes"][1],
            json!({"node_id": 2, "hash": "0000000000000008"})
        );
    }

    #[test]
    fn the_hash_of_another_version_is_no_difference() {
        let evidence = healthy_with(2, |node| {
            node.version = "0.0.1".into();
            node.plugins.insert("rmqtt-retainer".into(), 8);
        });
        assert_eq!(findings(&evidence), []);
    }
}
