//! Versions and settings that differ between the nodes that answer.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_api_types::Severity;
use raftmq_proto::versions::{Spoken, UPGRADE_OF_OLDER};
use serde_json::json;

use super::Evidence;
use super::naming::{list, nodes};
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;

/// The value on each node. A node of another version may not know the setting.
type Values<'a> = BTreeMap<u64, Option<&'a str>>;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    version(evidence)
        .into_iter()
        .chain(protocol(evidence))
        .chain(settings(evidence))
        .collect()
}

/// The remedy beside a node that this program cannot work with. Going on node by node would cause an outage.
fn way_back(evidence: &Evidence) -> Option<String> {
    let mut answers = answered(&evidence.nodes);
    let has_older_node = answers.any(|(_, answer)| answer.protocol_version < Spoken::OWN.oldest);
    has_older_node
        .then(|| format!("Give each upgraded node its former release again. {UPGRADE_OF_OLDER}."))
}

fn version(evidence: &Evidence) -> Option<Finding> {
    let versions =
        answered(&evidence.nodes).map(|(node, answer)| (node.id, Some(answer.version.as_str())));
    let finding = Finding::new(
        Severity::Warning,
        "version_differs",
        "The nodes run different versions",
    )
    .fixed_by(way_back(evidence).unwrap_or_else(|| evidence.words(Remedy::FinishUpgrade)));
    differing(finding, versions.collect())
}

fn protocol(evidence: &Evidence) -> Option<Finding> {
    let spoken: Vec<_> = answered(&evidence.nodes)
        .map(|(node, answer)| (node.id, answer.protocol_version.to_string()))
        .collect();
    let message = "The nodes speak different protocol versions";
    let fix = way_back(evidence).unwrap_or_else(|| {
        "Finish the upgrade, and give cluster.max_protocol_version the same value on each node."
            .to_owned()
    });
    let finding = Finding::new(Severity::Warning, "protocol_differs", message).fixed_by(fix);
    differing(
        finding,
        spoken
            .iter()
            .map(|(id, version)| (*id, Some(version.as_str())))
            .collect(),
    )
}

fn settings(evidence: &Evidence) -> Vec<Finding> {
    let names: BTreeSet<&String> = answered(&evidence.nodes)
        .flat_map(|(_, answer)| answer.settings.keys())
        .collect();
    let of_name = |name: &String| {
        // A node of a version that knows the setting lacks it only if it is not given.
        let knowing: BTreeSet<&str> = answered(&evidence.nodes)
            .filter(|(_, answer)| answer.settings.contains_key(name))
            .map(|(_, answer)| answer.version.as_str())
            .collect();
        let values = answered(&evidence.nodes)
            .filter(|(_, answer)| knowing.contains(answer.version.as_str()))
            .map(|(node, answer)| (node.id, answer.settings.get(name).map(String::as_str)));
        let message = format!("The setting {name} differs between the nodes");
        let severity = match name.as_str() {
            "mqtt.allow_anonymous" => Severity::Critical,
            _ => Severity::Warning,
        };
        let finding = Finding::new(severity, "setting_differs", message)
            .shown_by("setting", name.as_str())
            .fixed_by(format!(
                "Give {name} the same value in the configuration of every node, check it \
                 with raftmq check -f FILE, and restart the nodes one after the other."
            ));
        differing(finding, values.collect())
    };
    names.into_iter().filter_map(of_name).collect()
}

/// Adds the values to the finding's evidence and message; `None` if they are all equal.
pub(super) fn differing(mut finding: Finding, values: Values<'_>) -> Option<Finding> {
    let different: BTreeSet<_> = values.values().collect();
    if different.len() < 2 {
        return None;
    }
    let mut nodes_by_value: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for (id, value) in &values {
        let value = value
            .filter(|value| !value.is_empty())
            .unwrap_or("no value");
        nodes_by_value.entry(value).or_default().push(*id);
    }
    let shown = nodes_by_value.iter();
    let shown = shown.map(|(value, ids)| format!("{value} on {}", nodes(ids)));
    finding.message += &format!(": {}.", list(&shown.collect::<Vec<_>>()));
    let values = values
        .iter()
        .map(|(id, value)| json!({"node_id": id, "value": value}));
    Some(finding.shown_by("values", values.collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;

    #[test]
    fn another_version_is_found() {
        let findings = findings(&healthy_with(2, |node| node.version = "0.2.0".into()));
        assert_eq!(codes(&findings), ["version_differs"]);
        assert_eq!(
            findings[0].evidence["values"][1],
            json!({"node_id": 2, "value": "0.2.0"})
        );
    }

    #[test]
    fn beside_an_older_protocol_the_upgrade_must_not_go_on() {
        let findings = findings(&healthy_with(2, |node| {
            node.version = "0.6.0".into();
            node.protocol_version = Spoken::OWN.oldest - 1;
        }));
        assert_eq!(codes(&findings), ["version_differs", "protocol_differs"]);
        for finding in findings {
            assert!(finding.fix.contains(UPGRADE_OF_OLDER), "{}", finding.fix);
        }
    }

    #[test]
    fn a_setting_that_differs_is_named_with_its_values() {
        let change = |node: &mut crate::node::InspectReply| {
            node.settings.insert("mqtt.max_qos".into(), "1".into());
        };
        let findings = findings(&healthy_with(3, change));
        assert_eq!(codes(&findings), ["setting_differs"]);
        assert_eq!(findings[0].evidence["setting"], "mqtt.max_qos");
        let expected = "The setting mqtt.max_qos differs between the nodes: 1 on node 3 and 2 \
             on nodes 1 and 2.";
        assert_eq!(findings[0].message, expected);
        assert_eq!(findings[0].evidence["values"][2]["value"], "1");
    }

    #[test]
    fn a_setting_that_a_node_does_not_know_yet_is_no_difference() {
        let evidence = healthy_with(3, |node| {
            node.version = "9.0.0".into();
            node.settings.insert("mqtt.new".into(), "1".into());
        });
        assert_eq!(codes(&findings(&evidence)), ["version_differs"]);
    }

    #[test]
    fn anonymous_access_on_one_node_alone_is_critical() {
        let evidence = healthy_with(3, |node| {
            node.settings
                .insert("mqtt.allow_anonymous".into(), "true".into());
        });
        let findings = findings(&evidence);
        assert_eq!(codes(&findings), ["setting_differs"]);
        assert_eq!(findings[0].severity, Severity::Critical);
    }
}
