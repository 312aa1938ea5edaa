//! Listeners that differ between the nodes, as after half a roll-out. A client then works on some nodes only.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use raftmq_api_types::Severity;
use raftmq_proto::v1::ListenerReport;

use super::settings::differing;
use super::{Evidence, Finding, Remedy};
use crate::cluster::evidence::answered;

/// The values of each property of one listener, by node.
type Properties<'a> = BTreeMap<&'a str, BTreeMap<u64, String>>;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    // A node that is drained for good needs no listeners.
    let nodes = answered(&evidence.nodes).filter(|(_, answer)| answer.drain.is_none());
    let nodes = Vec::from_iter(nodes.map(|(node, answer)| (node.id, &answer.listeners[..])));
    let listeners = nodes.iter().flat_map(|(_, listeners)| *listeners);
    let mut findings = Vec::new();
    for name in BTreeSet::from_iter(listeners.map(|listener| listener.name.as_str())) {
        let mut properties = properties(&nodes, name);
        if may_share_a_machine(evidence) {
            properties.remove("port");
        }
        for (property, values) in properties {
            let message =
                format!("The listener {name} differs between the nodes in its {property}");
            let finding = Finding::new(Severity::Warning, "listeners_differ", message)
                .shown_by("listener", name)
                .shown_by("property", property)
                .fixed_by(format!(
                    "Give all nodes the same listeners. {}",
                    evidence.words(Remedy::FinishRollout)
                ));
            let values = values.iter().map(|(id, value)| (*id, Some(value.as_str())));
            findings.extend(differing(finding, values.collect()));
        }
    }
    findings
}

fn properties<'a>(nodes: &[(u64, &'a [ListenerReport])], name: &str) -> Properties<'a> {
    let mut properties = Properties::new();
    for (id, listeners) in nodes {
        let mut add = |property, value: &str| {
            properties
                .entry(property)
                .or_default()
                .insert(*id, value.to_owned());
        };
        let Some(listener) = listeners.iter().find(|listener| listener.name == name) else {
            add("state", "missing");
            continue;
        };
        add("state", "configured");
        add("port", &listener.port.to_string());
        for (property, value) in &listener.properties {
            add(property, value);
        }
    }
    properties
}

/// Nodes on one machine need different ports.
fn may_share_a_machine(evidence: &Evidence) -> bool {
    let addresses = evidence.nodes.iter().map(|node| node.address());
    let remote = addresses.filter(|address| {
        !address
            .parse::<SocketAddr>()
            .is_ok_and(|address| address.ip().is_loopback())
    });
    let hosts = remote.filter_map(|address| Some(address.rsplit_once(':')?.0));
    BTreeSet::from_iter(hosts).len() < evidence.nodes.len()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{healthy, node};
    use super::*;
    use crate::node::InspectReply;

    /// The messages if node 3 has this change.
    fn messages(change: fn(&mut InspectReply)) -> Vec<String> {
        let nodes = (1..=3).map(|id| {
            node(id, |node| {
                node.listeners = vec![ListenerReport {
                    name: "tls".into(),
                    port: 8883,
                    ..Default::default()
                }];
                if id == 3 {
                    change(node);
                }
            })
        });
        let found = findings(&Evidence {
            nodes: nodes.collect(),
            ..healthy()
        });
        found.into_iter().map(|finding| finding.message).collect()
    }

    #[test]
    fn another_port_on_another_machine_is_found() {
        let expected = "The listener tls differs between the nodes in its port: 443 on node 3 and 8883 on nodes 1 and 2.";
        assert_eq!(messages(|node| node.listeners[0].port = 443), [expected]);
    }

    #[test]
    fn only_a_drained_node_may_lack_a_listener() {
        assert_eq!(messages(|node| node.listeners.clear()).len(), 1);
        assert!(
            messages(|node| (node.listeners, node.drain) = (Vec::new(), Some(Default::default())))
                .is_empty()
        );
    }
}
