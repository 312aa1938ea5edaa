//! Whether the cluster serves, and how many more failures it survives. When it does not serve, the finding here
//! stands for all nodes that are missing.

use raftmq_api_types::{Service, Severity};
use raftmq_proto::versions::REMEDY;
use raftmq_store::LOG_DOUBTED;
use serde_json::{Value, json};

use super::Evidence;
use super::Finding;
use super::naming::{capital, list, nodes};
use super::non_member::resolving;
use super::peers;
use crate::cluster::evidence::{NodeEvidence, Silence, SilenceCause, answered, leadership};
use crate::cluster::service::voters;

const INTERRUPTION_FIX: &str = "Wait a few seconds: after a start or a failure the nodes elect a \
    leader and catch up. If it lasts, the nodes do not reach each other: test each connection with \
    nc -z HOST 5363.";

const RECOVERY: &str = "If the data of these nodes is lost for good: stop the node with the latest \
    data, and make it a new cluster with raftmq recover --data-dir DIR.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let service = evidence.service();
    let finding = if service.running < service.needed {
        Some(outage(evidence, &service))
    } else if !service.available {
        Some(interruption(evidence, &service))
    } else {
        too_few_members(evidence, &service)
    };
    finding.into_iter().collect()
}

fn counted(finding: Finding, service: &Service) -> Finding {
    finding
        .shown_by("voters", service.members)
        .shown_by("running", service.running)
        .shown_by("serving", service.serving)
        .shown_by("needed", service.needed)
}

/// So many members are missing that no majority is left.
fn outage(evidence: &Evidence, service: &Service) -> Finding {
    let voters = voters(&evidence.nodes);
    let missing = evidence
        .nodes
        .iter()
        .filter(|node| voters.contains(&node.id));
    let missing: Vec<_> = missing
        .filter_map(|node| Some((node, node.answer.as_ref().err()?)))
        .collect();
    let (foreign, silent): (Vec<_>, Vec<_>) = missing
        .iter()
        .partition(|(_, silence)| silence.cause == SilenceCause::OtherProtocol);
    let mut message = service.text.clone();
    for (nodes, one, several) in [
        (silent, "does not answer", "do not answer"),
        (foreign, "runs another version", "run another version"),
    ] {
        let named = nodes
            .iter()
            .map(|(node, _)| format!("node {} ({})", node.id, node.address()));
        let named: Vec<_> = named.collect();
        if !named.is_empty() {
            let verb = if named.len() == 1 { one } else { several };
            message += &format!(" {} {verb}.", capital(&list(&named)));
        }
    }
    let reason = |(node, silence): &(&NodeEvidence, &Silence)| {
        let reason = silence.short_reason();
        json!({"node_id": node.id, "reason": reason})
    };
    let finding = Finding::new(Severity::Critical, "no_quorum", message)
        .shown_by("missing", missing.iter().map(reason).collect::<Vec<_>>())
        .fixed_by(bring_back(&missing, service.needed - service.running));
    counted(finding, service)
}

/// Instructions for starting the nodes that do not answer. `lacking` is the number needed for a majority.
fn starting(dead: &[&NodeEvidence], lacking: usize) -> Option<String> {
    let first = dead.first()?;
    let ids: Vec<_> = dead.iter().map(|node| node.id).collect();
    let enough = match lacking {
        _ if dead.len() <= lacking => String::new(),
        1 => " One of them is enough to serve again.".to_owned(),
        lacking => format!(" {lacking} of them are enough to serve again."),
    };
    let (machines, they_run, them) = match dead.len() {
        1 => ("its machine", "it runs", "it"),
        _ => ("their machines", "they run", "them"),
    };
    let (host, port) = first.address().rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Some(format!(
        "Start {}: systemctl start raftmq on {machines}.{enough} If {they_run}, \
         this node is cut off from {them}: nc -z {host} {port} tests the \
         connection.",
        nodes(&ids)
    ))
}

/// The remedy for missing nodes, by the cause of their silence.
fn bring_back(missing: &[(&NodeEvidence, &Silence)], lacking: usize) -> String {
    let is_dead =
        |silence: &Silence| silence.cause == SilenceCause::NoAnswer && silence.unresolved.is_none();
    let dead = missing.iter().filter(|(_, silence)| is_dead(silence));
    let dead: Vec<_> = dead.map(|(node, _)| *node).collect();
    let mut steps: Vec<String> = starting(&dead, lacking).into_iter().collect();
    let is_foreign = |(_, silence): &(_, &Silence)| silence.cause == SilenceCause::OtherProtocol;
    if missing.iter().any(is_foreign) {
        steps.push(format!("{REMEDY}."));
    }
    for (node, silence) in missing {
        if let Some(host) = &silence.unresolved {
            steps.push(format!("Node {}: {}", node.id, resolving(host)));
        } else if silence.cause == SilenceCause::NotJoined {
            steps.push(format!(
                "Node {} runs without its data: start it with its old data directory, \
                 because no new one can join without a majority.",
                node.id
            ));
        }
    }
    if !missing.iter().all(is_foreign) {
        steps.push(RECOVERY.to_owned());
    }
    steps.join(" ")
}

/// Enough nodes run, but they do not serve: for a moment, or because they do not reach each other.
fn interruption(evidence: &Evidence, service: &Service) -> Finding {
    let code = match leadership(&evidence.nodes).leader {
        Some(_) => "no_quorum",
        None => "no_leader",
    };
    let waiting = answered(&evidence.nodes).filter(|(_, answer)| !answer.not_ready.is_empty());
    let reasons: Vec<Value> = waiting
        .map(|(node, answer)| json!({"node_id": node.id, "reason": answer.not_ready}))
        .collect();
    let finding = Finding::new(Severity::Critical, code, &service.text)
        .shown_by("term", leadership(&evidence.nodes).term)
        .shown_by("reasons", reasons)
        .fixed_by(match doubting(evidence) {
            Some((id, reason)) => format!("Node {id} says: {reason}."),
            None => INTERRUPTION_FIX.to_owned(),
        });
    counted(finding, service)
}

/// A node that has started from a copy and waits for others, with its reason.
pub(super) fn doubting(evidence: &Evidence) -> Option<(u64, &str)> {
    let mut reasons = answered(&evidence.nodes).map(|(node, answer)| (node.id, &*answer.not_ready));
    reasons.find(|(_, reason)| reason.starts_with(LOG_DOUBTED))
}

/// The cluster is healthy, but has too few members to survive a failure.
fn too_few_members(evidence: &Evidence, service: &Service) -> Option<Finding> {
    let join = "start it with cluster.join = true and --peers naming itself and a \
         member, then raftmq ctl join N HOST:5363";
    let finding = match service.members {
        // Nodes that were meant to be members are a finding of their own.
        1 if peers::non_members(evidence).next().is_none() => {
            let message = "The cluster has one node: it survives no failure.";
            Finding::new(Severity::Notice, "single_node", message)
                .fixed_by(format!("Add a second and a third node. For each: {join}."))
        }
        2 if service.serving == 2 => {
            let message = "The cluster has only 2 nodes: the failure of one stops the service.";
            let fix = match peers::non_members(evidence).next() {
                Some(non_member) => {
                    format!("Add a third node: {}.", peers::join_advice(&[non_member]))
                }
                None => format!("Add a third node: {join}."),
            };
            Finding::new(Severity::Critical, "no_spare_node", message).fixed_by(fix)
        }
        _ => return None,
    };
    Some(counted(finding, service))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy, node, of_another_version, silent, silent_because};
    use super::*;

    const CUT_OFF: &str = "this node has no contact with a majority";

    fn of(nodes: Vec<NodeEvidence>) -> Vec<Finding> {
        let mut evidence = healthy();
        evidence.nodes = nodes;
        findings(&evidence)
    }

    #[test]
    fn three_members_survive_a_failure() {
        assert_eq!(findings(&healthy()), []);
        assert_eq!(of(vec![node(1, |_| {}), node(2, |_| {}), silent(3)]), []);
    }

    #[test]
    fn an_outage_names_the_dead_nodes_and_how_to_start_them() {
        let last = node(1, |node| node.not_ready = CUT_OFF.into());
        let found = of(vec![last, silent(2), silent(3)]);
        assert_eq!(codes(&found), ["no_quorum"]);
        let expected = "Out of service: 1 of 3 nodes runs, 2 are needed. Node 2 (n2:7000) and \
             node 3 (n3:7000) do not answer.";
        assert_eq!(found[0].message, expected);
        let fix = &found[0].fix;
        assert!(
            fix.starts_with(
                "Start nodes 2 and 3: systemctl start raftmq on their machines. One of \
             them is enough to serve again."
            ),
            "{fix}"
        );
        assert!(!fix.contains("restart") && !fix.contains("node 1"), "{fix}");
        assert_eq!(found[0].evidence["running"], 1);
        assert_eq!(found[0].evidence["missing"][1]["node_id"], 3);
    }

    #[test]
    fn an_outage_says_how_many_nodes_are_enough() {
        let member = |node_id| crate::node::MemberState {
            node_id,
            is_voter: true,
            is_up: true,
            last_contact_ms: None,
        };
        let last = node(1, |node| node.members = (1..=5).map(member).collect());
        let dead = (2..=5).map(silent);
        let fix = of(std::iter::once(last).chain(dead).collect())[0]
            .fix
            .clone();
        assert!(
            fix.contains(" 2 of them are enough to serve again."),
            "{fix}"
        );
        let two = |id| node(id, |node| node.members.truncate(2));
        let fix = of(vec![two(1), silent(2)])[0].fix.clone();
        let expected = "Start node 2: systemctl start raftmq on its machine. If it runs, this \
             node is cut off from it: nc -z n2 7000 tests the connection.";
        assert_eq!(fix, format!("{expected} {RECOVERY}"));
    }

    /// A single node was upgraded although the versions have to be the same.
    #[test]
    fn an_outage_from_a_version_mismatch_does_not_advise_starting_nodes() {
        let upgraded = node(1, |node| node.not_ready = CUT_OFF.into());
        let found = of(vec![upgraded, of_another_version(2), of_another_version(3)]);
        let expected = "Out of service: 1 of 3 nodes runs, 2 are needed. Node 2 (n2:7000) and \
             node 3 (n3:7000) run another version.";
        assert_eq!(
            (codes(&found), &*found[0].message),
            (vec!["no_quorum"], expected)
        );
        assert_eq!(found[0].fix, format!("{REMEDY}."));
    }

    #[test]
    fn an_outage_has_a_remedy_for_each_cause() {
        let last = node(1, |node| node.not_ready = CUT_OFF.into());
        let empty = silent_because(2, SilenceCause::NotJoined, None);
        let unknown = silent_because(3, SilenceCause::NoAnswer, Some("mq3"));
        let fix = of(vec![last, empty, unknown])[0].fix.clone();
        assert!(
            fix.contains("old data directory") && fix.contains("getent hosts mq3"),
            "{fix}"
        );
        assert!(fix.ends_with("raftmq recover --data-dir DIR."), "{fix}");
        assert!(
            !fix.contains("systemctl") && !fix.contains("ctl join"),
            "{fix}"
        );
    }

    #[test]
    fn nodes_without_a_leader_have_to_wait_or_to_reach_each_other() {
        let found = of((1..=3).map(|id| node(id, |node| node.leader = 0)).collect());
        assert_eq!(codes(&found), ["no_leader"]);
        let waits = |id| node(id, |node| node.not_ready = "it catches up".into());
        let found = of((1..=3).map(waits).collect());
        assert_eq!(codes(&found), ["no_quorum"]);
        assert_eq!(found[0].evidence["reasons"][0]["reason"], "it catches up");
        assert!(!found[0].fix.contains("systemctl"), "{}", found[0].fix);
    }

    #[test]
    fn a_copy_that_waits_for_another_node_is_named_instead_of_the_network() {
        let down = |node: &mut crate::node::InspectReply, reason: String| {
            node.not_ready = reason;
            node.links.iter_mut().for_each(|link| link.up = false);
        };
        let mut evidence = healthy();
        evidence.nodes = vec![
            silent(1),
            node(2, |node| down(node, format!("{LOG_DOUBTED}. Start node 1"))),
            node(3, |node| down(node, "it waits for a leader".into())),
        ];
        let fix = &findings(&evidence)[0].fix;
        assert!(
            fix.starts_with("Node 2 says") && fix.ends_with("Start node 1."),
            "{fix}"
        );
        assert_eq!(super::super::links::findings(&evidence), []);
    }

    #[test]
    fn one_member_is_a_notice_and_two_are_critical() {
        let of_members = |count: usize| {
            let member = |id| node(id, |node| node.members.truncate(count));
            of((1..=count as u64).map(member).collect())
        };
        let alone = of_members(1);
        assert_eq!(
            (codes(&alone), alone[0].severity),
            (vec!["single_node"], Severity::Notice)
        );
        let two = of_members(2);
        assert_eq!(
            (codes(&two), two[0].severity),
            (vec!["no_spare_node"], Severity::Critical)
        );
        assert!(two[0].fix.starts_with("Add a third node"), "{}", two[0].fix);
    }
}
