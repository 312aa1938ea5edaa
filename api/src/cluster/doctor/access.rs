//! Tokens, passwords and access rules that differ between the nodes: a client's rights then depend on its node.
//!
//! The findings name groups of nodes, and never show a fingerprint.

use std::collections::BTreeMap;

use raftmq_api_types::Severity;
use raftmq_mqtt::text::shell_word;

use super::Evidence;
use super::Finding;
use super::naming::nodes;
use crate::cluster::evidence::answered;

const TOKENS: [&str; 2] = ["http.bearer_token", "http.read_only_token"];

/// The nodes that have each fingerprint. The fingerprint 0 stands for "none".
struct Groups(BTreeMap<u64, Vec<u64>>);

impl Groups {
    /// `None` if all nodes that report the name agree.
    fn differing(evidence: &Evidence, name: &str) -> Option<Groups> {
        let mut groups: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (node, answer) in answered(&evidence.nodes) {
            if let Some(fingerprint) = answer.access_fingerprints.get(name) {
                groups.entry(*fingerprint).or_default().push(node.id);
            }
        }
        (groups.len() > 1).then_some(Groups(groups))
    }

    /// Orders the groups by node, because the order of the fingerprints would reveal something about them.
    fn finding(&self, code: &'static str, what: &str) -> Finding {
        let mut groups: Vec<_> = self
            .0
            .iter()
            .map(|(value, ids)| (ids.clone(), *value))
            .collect();
        groups.sort();
        let mut words = ["one"].into_iter();
        let told = groups.iter().map(|(ids, value)| match value {
            0 => format!("none on {}", nodes(ids)),
            _ => format!("{} on {}", words.next().unwrap_or("another"), nodes(ids)),
        });
        let message = format!(
            "{what} differs between the nodes: {}.",
            told.collect::<Vec<_>>().join("; ")
        );
        let alike: Vec<_> = groups.into_iter().map(|(ids, _)| ids).collect();
        Finding::new(Severity::Critical, code, message).shown_by("nodes_that_agree", alike)
    }
}

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let of_token = |name: &str| {
        let groups = Groups::differing(evidence, name)?;
        let fix = format!(
            "Give every node the same {name}, and restart the changed ones. Each answers for the whole cluster."
        );
        let finding = groups.finding("token_differs", &format!("The token {name}"));
        Some(finding.shown_by("setting", name).fixed_by(fix))
    };
    TOKENS.into_iter().filter_map(of_token).collect()
}

/// Whether the plugin controls access on some node.
pub(super) fn is_controlled_by(evidence: &Evidence, plugin: &str) -> bool {
    answered(&evidence.nodes).any(|(_, answer)| answer.access_fingerprints.contains_key(plugin))
}

/// The finding for a plugin whose users, secrets or rules differ.
pub(super) fn of_plugin(evidence: &Evidence, plugin: &str) -> Option<Finding> {
    let what = match plugin {
        "rmqtt-acl" => "list of access rules",
        "rmqtt-auth-file" => "password file",
        "rmqtt-auth-jwt" => "key",
        _ => "list of users",
    };
    let groups = Groups::differing(evidence, plugin)?;
    let fix = format!(
        "Give all nodes the same {what} and the same settings in {plugin}.toml. Then run \
         raftmq ctl plugin reload {plugin}.",
        plugin = shell_word(&plugin)
    );
    let finding = groups.finding("plugin_settings_differ", &format!("The {what} of {plugin}"));
    Some(finding.shown_by("plugin", plugin).fixed_by(fix))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy, node};
    use super::*;

    fn with_tokens(fingerprints: [Option<u64>; 3]) -> Vec<Finding> {
        let of_node = |(id, fingerprint): (u64, Option<u64>)| {
            let entry = fingerprint.map(|fingerprint| (TOKENS[0].to_owned(), fingerprint));
            node(id, |node| node.access_fingerprints.extend(entry))
        };
        let nodes = (1..).zip(fingerprints).map(of_node).collect();
        findings(&Evidence { nodes, ..healthy() })
    }

    #[test]
    fn other_tokens_are_named_by_their_nodes_and_a_node_without_a_fingerprint_is_no_difference() {
        assert_eq!(with_tokens([Some(7), Some(7), None]), []);
        let found = with_tokens([Some(9), Some(0), Some(7)]);
        assert_eq!(codes(&found), ["token_differs"]);
        let told = "nodes: one on node 1; none on node 2; another on node 3.";
        assert!(found[0].message.ends_with(told), "{found:?}");
    }
}
