//! Whether the cluster serves, and how many more failures it survives. When it does not serve, the finding here
//! stands for all nodes that are missing.

use raftmq_api_types::{Service, Severity};
use raftmq_store::health::{ClusterView, NodeHealth, NodeState, Outage};
use serde_json::{Value, json};

use super::Evidence;
use super::naming::{capital, list, nodes};
use super::peers;
use super::{Finding, Remedy};
use crate::cluster::evidence::{NodeEvidence, Silence, SilenceCause, answered, leadership};

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let service = evidence.service();
    let view = evidence.view();
    let finding = match view.outage() {
        Some(Outage::TooFewRunning) => Some(outage(evidence, &service)),
        Some(Outage::TooFewCurrent | Outage::NoLeader) => Some(interruption(evidence, &service)),
        Some(Outage::AllDrained) => {
            let finding = Finding::new(Severity::Critical, "all_drained", &service.text);
            with_undrain(finding, evidence, &view)
        }
        None => too_few_members(evidence, &service).or_else(|| last_taker(evidence, &view)),
    };
    finding.into_iter().collect()
}

/// The quorum has a reserve, but drains leave the clients only one.
fn last_taker(evidence: &Evidence, view: &ClusterView) -> Option<Finding> {
    let is_last = |id: &&u64| view.outage_without(**id) == Some(Outage::AllDrained);
    let id = view.voters.iter().find(is_last)?;
    let message = format!("Only node {id} takes clients: its failure stops the service.");
    let finding = Finding::new(Severity::Warning, "one_node_takes_clients", message);
    with_undrain(finding, evidence, view)
}

/// `None` if locked nodes are the only cause, because each has a finding of its own.
fn with_undrain(finding: Finding, evidence: &Evidence, view: &ClusterView) -> Option<Finding> {
    let drained = view.in_state(NodeState::Drained);
    if drained.is_empty() && !view.in_state(NodeState::Locked).is_empty() {
        return None;
    }
    let fix = evidence.words(Remedy::Undrain(&drained));
    Some(finding.shown_by("drained", drained).fixed_by(fix))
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
    let voters = evidence.view().voters;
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
        let reason = &silence.short_reason;
        json!({"node_id": node.id, "reason": reason})
    };
    let finding = Finding::new(Severity::Critical, "no_quorum", message)
        .shown_by("missing", missing.iter().map(reason).collect::<Vec<_>>())
        .fixed_by(bring_back(
            evidence,
            &missing,
            service.needed - service.running,
        ));
    counted(finding, service)
}

/// Instructions for starting the nodes that do not answer. `lacking` is the number needed for a majority.
fn starting(
    evidence: &Evidence,
    dead: &[(&NodeEvidence, &Silence)],
    lacking: usize,
) -> Option<String> {
    let (first, silence) = dead.first()?;
    let ids: Vec<_> = dead.iter().map(|(node, _)| node.id).collect();
    let enough = match lacking {
        _ if dead.len() <= lacking => String::new(),
        1 => " One of them is enough to serve again.".to_owned(),
        lacking => format!(" {lacking} of them are enough to serve again."),
    };
    let if_it_runs = match &silence.unresolved {
        Some(host) => format!(
            "Node {} has no address. {}",
            first.id,
            evidence.words(Remedy::ResolveName(host))
        ),
        None => evidence.words(Remedy::CheckNetwork(first.id)),
    };
    Some(format!(
        "{}{enough} {if_it_runs}",
        evidence.words(Remedy::Start(&ids))
    ))
}

/// The remedy for missing nodes, by the cause of their silence.
fn bring_back(
    evidence: &Evidence,
    missing: &[(&NodeEvidence, &Silence)],
    lacking: usize,
) -> String {
    let mut dead = missing.to_vec();
    dead.retain(|(_, silence)| matches!(silence.cause, SilenceCause::NoAnswer | SilenceCause::Tls));
    let mut steps = Vec::from_iter(starting(evidence, &dead, lacking));
    let is_foreign = |(_, silence): &(_, &Silence)| silence.cause == SilenceCause::OtherProtocol;
    let foreign = missing.iter().copied().find(is_foreign);
    if let Some(advice) = foreign.and_then(|(node, _)| node.health().advice) {
        steps.push(format!("{advice}."));
    }
    for (node, silence) in missing {
        if silence.cause == SilenceCause::NotJoined {
            steps.push(format!(
                "Node {} runs without its data: start it with its old data directory, \
                 because no new one can join without a majority.",
                node.id
            ));
        }
    }
    if !missing.iter().all(is_foreign) {
        steps.push(evidence.words(Remedy::Recover));
    }
    steps.join(" ")
}

/// Enough nodes run, but they do not serve: for a moment, or because they do not reach each other.
fn interruption(evidence: &Evidence, service: &Service) -> Finding {
    let code = match leadership(&evidence.nodes).leader {
        Some(_) => "no_quorum",
        None => "no_leader",
    };
    let waiting = answered(&evidence.nodes).filter(|(node, _)| !node.state().takes_clients());
    let reasons: Vec<Value> = waiting
        .map(|(node, answer)| json!({"node_id": node.id, "reason": answer.not_ready}))
        .collect();
    let behind = evidence.view().in_state(NodeState::Behind);
    let finding = Finding::new(Severity::Critical, code, &service.text)
        .shown_by("term", leadership(&evidence.nodes).term)
        .shown_by("reasons", reasons)
        .fixed_by(match doubting(evidence) {
            Some((id, reason)) => format!("Node {id} says: {reason}."),
            None if behind.is_empty() => evidence.words(Remedy::AwaitElection),
            None => format!(
                "Start any node that is stopped, or wait for {} to catch up: raftmq ctl cluster shows the progress. \
                 If there is none, check the disks and the network.",
                nodes(&behind)
            ),
        });
    counted(finding, service)
}

/// A node that has started from a copy and waits for others, with its reason.
pub(super) fn doubting(evidence: &Evidence) -> Option<(u64, NodeHealth)> {
    let mut nodes = evidence.nodes.iter().map(|node| (node.id, node.health()));
    nodes.find(|(_, health)| health.state == NodeState::Restored)
}

/// The cluster is healthy, but has too few members to survive a failure.
fn too_few_members(evidence: &Evidence, service: &Service) -> Option<Finding> {
    let grow = evidence.words(Remedy::Grow);
    let finding = match service.members {
        // Nodes that were meant to be members are a finding of their own.
        1 if peers::non_members(evidence).next().is_none() => {
            let message = "The cluster has one node: it survives no failure.";
            Finding::new(Severity::Notice, "single_node", message)
                .fixed_by(format!("Add a second and a third node. {grow}"))
        }
        2 if service.serving == 2 => {
            let message = "The cluster has only 2 nodes: the failure of one stops the service.";
            let fix = match peers::non_members(evidence).next() {
                Some(non_member) => {
                    peers::join_advice(evidence, "Add a third node:", &[non_member])
                }
                None => format!("Add a third node. {grow}"),
            };
            Finding::new(Severity::Critical, "no_spare_node", message).fixed_by(fix)
        }
        _ => return None,
    };
    Some(counted(finding, service))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{
        codes, drained, healthy, in_state, node, of_another_version, set_health, silent,
        silent_because,
    };
    use super::*;
    use raftmq_proto::versions::{REMEDY, UPGRADE_OF_OLDER};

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
        let last = node(1, in_state(NodeState::NoQuorum, CUT_OFF));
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
        let expected = "Start node 2: systemctl start raftmq on its machine. If node 2 runs, check the way to its \
             rpc port: nc -z n2 7000. If the data of these nodes is lost";
        assert!(fix.starts_with(expected), "{fix}");
    }

    /// A single node was upgraded although the versions have to be the same.
    #[test]
    fn an_outage_from_a_version_mismatch_does_not_advise_starting_nodes() {
        let upgraded = node(1, in_state(NodeState::NoQuorum, CUT_OFF));
        let found = of(vec![upgraded, of_another_version(2), of_another_version(3)]);
        let expected = "Out of service: 1 of 3 nodes runs, 2 are needed. Node 2 (n2:7000) and \
             node 3 (n3:7000) run another version.";
        assert_eq!(
            (codes(&found), &*found[0].message),
            (vec!["no_quorum"], expected)
        );
        assert_eq!(found[0].fix, format!("{REMEDY}. {UPGRADE_OF_OLDER}."));
    }

    #[test]
    fn an_outage_has_a_remedy_for_each_cause() {
        let last = node(1, in_state(NodeState::NoQuorum, CUT_OFF));
        let empty = silent_because(2, SilenceCause::NotJoined, None);
        let unknown = silent_because(3, SilenceCause::NoAnswer, Some("mq3"));
        let fix = of(vec![last, empty, unknown])[0].fix.clone();
        assert!(
            fix.contains("old data directory") && fix.contains("getent hosts mq3"),
            "{fix}"
        );
        assert!(fix.ends_with("raftmq recover --data-dir DIR."), "{fix}");
        assert!(
            fix.starts_with("Start node 3:") && !fix.contains("ctl join"),
            "{fix}"
        );
    }

    #[test]
    fn nodes_without_a_leader_have_to_wait_or_to_reach_each_other() {
        let found = of((1..=3).map(|id| node(id, |node| node.leader = 0)).collect());
        assert_eq!(codes(&found), ["no_leader"]);
        let waits = |id| node(id, in_state(NodeState::Starting, "it catches up"));
        let found = of((1..=3).map(waits).collect());
        assert_eq!(codes(&found), ["no_quorum"]);
        assert_eq!(found[0].evidence["reasons"][0]["reason"], "it catches up");
        assert!(!found[0].fix.contains("systemctl"), "{}", found[0].fix);
    }

    #[test]
    fn a_copy_that_waits_for_another_node_is_named_instead_of_the_network() {
        let down = |node: &mut crate::node::InspectReply, health| {
            set_health(node, health);
            node.links.iter_mut().for_each(|link| link.up = false);
        };
        let copy = NodeHealth::new(NodeState::Restored, "it is a copy").advising("Start node 1");
        let waiting = NodeHealth::new(NodeState::Starting, "it waits for a leader");
        let mut evidence = healthy();
        evidence.nodes = vec![
            silent(1),
            node(2, |node| down(node, copy)),
            node(3, |node| down(node, waiting)),
        ];
        let fix = &findings(&evidence)[0].fix;
        assert!(
            fix.starts_with("Node 2 says") && fix.ends_with("Start node 1."),
            "{fix}"
        );
        assert_eq!(super::super::links::findings(&evidence), []);
    }

    #[test]
    fn drains_that_leave_one_node_or_none_name_undrain() {
        for (third, code) in [
            (node(3, |_| {}), "one_node_takes_clients"),
            (silent(3), "all_drained"),
        ] {
            let found = of(vec![
                drained(1, NodeState::Drained),
                drained(2, NodeState::Drained),
                third,
            ]);
            assert_eq!(codes(&found), [code]);
            assert!(found[0].fix.contains("raftmq ctl undrain 1"), "{found:?}");
        }
    }

    #[test]
    fn an_outage_that_waits_for_a_drained_node_names_it() {
        let found = of(vec![
            node(1, |_| {}),
            silent(2),
            drained(3, NodeState::Behind),
        ]);
        assert!(found[0].message.ends_with("Node 3 is behind."), "{found:?}");
        assert!(found[0].fix.contains("node 3 to catch up"), "{found:?}");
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
