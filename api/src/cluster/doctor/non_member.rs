//! The asked node is not a member of the cluster: it waits to join, or it was removed. It cannot judge the members, so
//! this is the one finding about the cluster.

use raftmq_api_types::Severity;
use raftmq_mqtt::text::shell_word;
use raftmq_proto::versions::REMEDY;
use raftmq_store::health::NodeState;

use super::Evidence;
use super::naming::{list, nodes};
use super::{Finding, Remedy};
use crate::cluster::evidence::{NodeEvidence, answered, leadership, members, outsider};
use crate::node::InspectReply;

/// The asked node and its finding; `None` if that node is a member.
pub(super) fn finding(evidence: &Evidence) -> Option<(&NodeEvidence, Finding)> {
    let nodes = &evidence.nodes;
    if let Some((node, _)) = outsider(nodes) {
        let finding = nameless(evidence, node).unwrap_or_else(|| waiting(node));
        return Some((node, finding.at(node.id)));
    }
    if let Some(found) = left_behind(nodes) {
        return Some(found);
    }
    // All other queried nodes are members, so a node that the leader does not know is the asked node.
    let is_member = |id: u64| members(nodes).iter().any(|member| member.node_id == id);
    let has_leader = leadership(nodes).leader.is_some() && !members(nodes).is_empty();
    let mut non_members = answered(nodes).filter(|(node, _)| has_leader && !is_member(node.id));
    let (node, answer) = non_members.next()?;
    Some((node, removed(evidence, node, answer).at(node.id)))
}

/// Every node that answers was removed, as the old members are after `raftmq recover`. They still list each other.
fn left_behind(all: &[NodeEvidence]) -> Option<(&NodeEvidence, Finding)> {
    let (first, answer) = answered(all).next()?;
    if !answered(all).all(|(node, _)| node.state() == NodeState::Removed) {
        return None;
    }
    let ids: Vec<_> = answered(all).map(|(node, _)| node.id).collect();
    let joins = answered(all).map(|(node, _)| {
        format!(
            "raftmq ctl join {} {}",
            node.id,
            shell_word(&node.address())
        )
    });
    let message = format!("The cluster goes on without the data of {}.", nodes(&ids));
    let finding = Finding::new(Severity::Critical, "node_removed", message)
        .shown_by("state", answer.not_ready.as_str())
        .fixed_by(format!(
            "Restart {} with an empty data directory. Then, on a node that serves: {}.",
            nodes(&ids),
            list(&joins.collect::<Vec<_>>())
        ));
    Some((first, finding.at(first.id)))
}

fn waiting(node: &NodeEvidence) -> Finding {
    let health = node.health();
    let what = health.problem;
    let message = format!(
        "Node {} is not part of a cluster, and takes no clients: {what}.",
        node.id
    );
    let remedy = health.advice.as_deref().unwrap_or(match health.state {
        NodeState::Incompatible => REMEDY,
        _ => {
            "Start every node that cluster.peers names: a new cluster forms when all of them answer"
        }
    });
    Finding::new(Severity::Critical, "node_not_ready", message)
        .shown_by("reason", what)
        .fixed_by(format!("{remedy}."))
}

/// Names in `cluster.peers` that the asked node cannot resolve explain why it waits.
fn nameless(evidence: &Evidence, node: &NodeEvidence) -> Option<Finding> {
    let unresolved = evidence.nodes.iter().filter_map(|other| {
        let silence = other.answer.as_ref().err()?;
        Some((other.id, silence.unresolved.as_deref()?))
    });
    let (_, first) = unresolved.clone().next()?;
    let names = unresolved
        .clone()
        .map(|(id, host)| format!("{host} (node {id})"));
    let message = format!(
        "Node {} does not find the other nodes: it knows no address for {}.",
        node.id,
        list(&names.collect::<Vec<_>>())
    );
    let hosts: Vec<_> = unresolved.map(|(_, host)| host).collect();
    let finding = Finding::new(Severity::Critical, "name_unresolved", message);
    Some(
        finding
            .shown_by("names", hosts)
            .fixed_by(evidence.words(Remedy::ResolvePeer(first))),
    )
}

fn removed(evidence: &Evidence, node: &NodeEvidence, answer: &InspectReply) -> Finding {
    let id = node.id;
    let message = format!("Node {id} was removed from the cluster, and still runs.");
    Finding::new(Severity::Warning, "node_removed", message)
        .shown_by("state", answer.not_ready.as_str())
        .fixed_by(evidence.words(Remedy::StopRemoved(id)))
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::super::testing::{codes, healthy, healthy_with, node, set_health, silent_because};
    use super::*;
    use crate::cluster::evidence::SilenceCause;
    use raftmq_store::health::NodeHealth;

    fn not_joined(problem: &str) -> NodeHealth {
        NodeHealth::new(NodeState::NotJoined, problem)
    }

    fn waits(health: NodeHealth, unresolved: Option<&str>) -> Finding {
        let cause = SilenceCause::AskerNotJoined;
        let mut evidence = healthy();
        evidence.nodes = vec![
            silent_because(1, cause, unresolved),
            silent_because(2, cause, None),
            node(4, |node| {
                set_health(node, health);
                (node.leader, node.members) = (0, Vec::new());
            }),
        ];
        evidence.tables = Err("this node is not serving".into());
        let mut found = diagnose(&evidence);
        assert_eq!((found.len(), found[0].node_id), (1, Some(4)), "{found:?}");
        found.remove(0)
    }

    #[test]
    fn a_node_that_waits_to_join_reports_only_on_itself() {
        let found = waits(
            not_joined("node 1 has a cluster").advising("To add this node: raftmq ctl join 4 d:7"),
            None,
        );
        assert_eq!(found.code, "node_not_ready");
        assert!(
            found
                .message
                .ends_with("takes no clients: node 1 has a cluster."),
            "{found:?}"
        );
        assert_eq!(found.fix, "To add this node: raftmq ctl join 4 d:7.");
        let found = waits(not_joined("node 2 does not answer"), None);
        assert!(found.fix.starts_with("Start every node"), "{}", found.fix);
    }

    #[test]
    fn a_name_that_does_not_resolve_is_the_one_finding() {
        let found = waits(not_joined("node 1 (mq1:7000) does not answer"), Some("mq1"));
        assert_eq!(found.code, "name_unresolved");
        assert!(found.message.contains("mq1 (node 1)"), "{}", found.message);
        assert!(found.fix.contains("getent hosts mq1"), "{}", found.fix);
    }

    #[test]
    fn a_removed_node_is_to_be_stopped_and_says_nothing_of_the_others() {
        let mut evidence = healthy_with(3, |node| {
            set_health(node, NodeHealth::new(NodeState::Removed, "removed"));
            node.links[0].up = false;
        });
        for node in &mut evidence.nodes {
            if let Ok(answer) = &mut node.answer {
                answer.members.truncate(2);
            }
        }
        evidence.tables = Err("this node is not serving".into());
        let found = diagnose(&evidence);
        assert_eq!(
            (codes(&found), found[0].node_id),
            (vec!["node_removed"], Some(3))
        );
    }
}
