//! Single nodes that do not answer, or answer and do not serve. In an outage, `quorum` reports the missing nodes.

use raftmq_api_types::Severity;
use raftmq_mqtt::text::shell_word;
use raftmq_store::health::{ClusterView, NodeState, Outage};

use super::naming::capital;
use super::{Evidence, Finding, Remedy, managed};
use crate::cluster::evidence::{self, NodeEvidence, Silence, SilenceCause};
use crate::cluster::queues;
use crate::cluster::service::margin_warning;
use crate::node::{DrainProgress, InspectReply};

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let view = evidence.view();
    if view.outage() == Some(Outage::TooFewRunning) {
        return Vec::new();
    }
    let nodes = evidence.nodes.iter();
    nodes
        .filter_map(|node| match &node.answer {
            Err(silence) => Some(missing(evidence, &view, node, silence)),
            Ok(answer) => answering(evidence, &view, node, answer),
        })
        .collect()
}

/// A finding about a node that the cluster has lost, with the consequence for the others.
fn lost(view: &ClusterView, id: u64, code: &'static str, message: String) -> Finding {
    let finding = match view.voters.contains(&id) && !view.survives_a_failure() {
        true => Finding::new(Severity::Critical, code, message + margin_warning(view)),
        false => Finding::new(Severity::Warning, code, message),
    };
    finding.at(id)
}

fn missing(
    evidence: &Evidence,
    view: &ClusterView,
    node: &NodeEvidence,
    silence: &Silence,
) -> Finding {
    let (id, address) = (node.id, node.address());
    let reason = silence.short_reason.clone();
    let start = [Remedy::Start(&[id]), Remedy::ReadLastLog(id)]
        .map(|step| evidence.words(step))
        .join(" ");
    let readdress = evidence.words(Remedy::Readdress(id));
    let (code, message, fix) = match (silence.cause, &silence.unresolved) {
        (SilenceCause::NotJoined, _) => (
            "node_not_joined",
            format!("Node {id} runs without its data directory, so it is not a member."),
            managed::admission(&evidence.nodes).unwrap_or_else(|| {
                format!(
                    "Start it with its old data directory. If that is lost, let the new one \
                     take its place: raftmq ctl join {id} {}.",
                    shell_word(address)
                )
            }),
        ),
        (SilenceCause::OtherProtocol, _) => (
            "protocol_differs",
            format!("{}.", capital(&node.health().problem)),
            format!("{}.", node.health().advice.unwrap_or_default()),
        ),
        (_, Some(host)) => (
            "name_unresolved",
            format!("Node {id} does not answer, and the name {host} does not resolve."),
            format!("{start} {} {readdress}", evidence.words(Remedy::ResolveName(host))),
        ),
        (SilenceCause::Tls, None) => (
            "node_unreachable",
            format!("Node {id} ({address}) runs, but cannot be reached: {reason}."),
            "Compare rpc.tls_ca, rpc.tls_names and rpc.tls_required of the nodes. On each machine, raftmq check \
             verifies the node's own certificate."
                .to_owned(),
        ),
        (_, None) => (
            "node_unreachable",
            format!("Node {id} ({address}) does not answer: {reason}."),
            format!("{start} {readdress}"),
        ),
    };
    lost(view, id, code, message)
        .shown_by(reason_name(code), reason)
        .fixed_by(fix)
}

/// The evidence key for the reason. API clients append "reason" to a message that lacks it, and only the message about
/// an unreachable node contains it.
fn reason_name(code: &str) -> &'static str {
    match code {
        "node_unreachable" => "reason",
        _ => "error",
    }
}

fn answering(
    evidence: &Evidence,
    view: &ClusterView,
    node: &NodeEvidence,
    answer: &InspectReply,
) -> Option<Finding> {
    let id = node.id;
    let health = node.health();
    if health.state == NodeState::Locked {
        let message = format!("Node {id} takes no clients: {}.", health.problem);
        let finding = Finding::new(Severity::Critical, "node_locked", message).at(id);
        let fix = format!("{}.", health.advice.unwrap_or_default());
        return Some(finding.shown_by("reason", health.problem).fixed_by(fix));
    }
    // Without a quorum no node serves, and a slow leader makes healthy nodes unready for moments.
    let is_victim = !view.has_quorum()
        || (answer.leader != id && super::slow_nodes::is_slow(evidence, answer.leader));
    let has_own_cause = match health.state {
        NodeState::Isolated | NodeState::NotJoined | NodeState::Removed | NodeState::Failed => true,
        NodeState::Behind => !view.has_quorum(),
        _ => false,
    };
    if health.state.is_current() || (is_victim && !has_own_cause) {
        // `slow_nodes` reports an automatic drain, and `quorum` the drains that cause an outage.
        let progress = answer.drain.as_ref().filter(|drain| !drain.is_automatic)?;
        return (view.outage() != Some(Outage::AllDrained)).then(|| draining(id, progress));
    }
    let problem = health.problem;
    let fix = match health.advice {
        Some(advice) => format!("{advice}."),
        None if health.state == NodeState::Incompatible => {
            format!(
                "Give node {id} the release of the others, or stop all nodes and give each the same."
            )
        }
        None => evidence.words(Remedy::AwaitReady(id)),
    };
    let of_queues = answer
        .queues
        .as_ref()
        .map_or(0, |replica| queues::lag(&evidence.nodes, replica));
    let lag = evidence::lag(&evidence.nodes, answer) + of_queues;
    let finding = if answer.drain.is_some() {
        let message =
            format!("Node {id} is drained, and its copy of the data is not current: {problem}.");
        Finding::new(
            Severity::Warning,
            "drained_node_behind",
            message + margin_warning(view),
        )
        .at(id)
        .fixed_by(format!("{fix} Stop no other node meanwhile."))
    } else {
        let message = format!("Node {id} runs, but does not serve clients: {problem}.");
        lost(view, id, "node_not_ready", message).fixed_by(fix)
    };
    Some(finding.shown_by("reason", problem).shown_by("lag", lag))
}

fn draining(id: u64, progress: &DrainProgress) -> Finding {
    let message = format!("Node {id} is draining: it takes no clients.");
    Finding::new(Severity::Notice, "node_draining", message)
        .at(id)
        .shown_by("step", progress.step.as_str())
        .shown_by("clients", progress.clients)
        .fixed_by(format!(
            "When it is to take clients again: raftmq ctl undrain {id}."
        ))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{
        codes, drained, healthy, healthy_with, in_state, node, of_another_version, set_health,
        silent, silent_because,
    };
    use super::*;
    use raftmq_proto::versions::{REMEDY, UPGRADE_OF_OLDER};
    use raftmq_store::health::NodeHealth;

    fn with_third(third: NodeEvidence) -> Finding {
        let mut evidence = healthy();
        evidence.nodes[2] = third;
        let mut found = findings(&evidence);
        assert_eq!((found.len(), found[0].node_id), (1, Some(3)), "{found:?}");
        found.remove(0)
    }

    #[test]
    fn an_unreachable_node_is_reported_with_the_error_and_the_consequence() {
        let found = with_third(silent(3));
        assert_eq!(
            (found.code, found.severity),
            ("node_unreachable", Severity::Critical)
        );
        let expected = "Node 3 (n3:7000) does not answer: connection refused. The next failure \
             stops the service.";
        assert_eq!(found.message, expected);
        assert_eq!(found.evidence["reason"], "connection refused");
        assert!(
            found.fix.contains("systemctl start raftmq"),
            "{}",
            found.fix
        );
    }

    #[test]
    fn a_locked_node_is_reported_with_its_own_words() {
        let health = NodeHealth::new(NodeState::Locked, "it has no rules").advising("Write them");
        let found = with_third(node(3, |answer| set_health(answer, health.clone())));
        assert_eq!(
            (found.code, found.severity),
            ("node_locked", Severity::Critical)
        );
        assert_eq!(found.message, "Node 3 takes no clients: it has no rules.");
        assert_eq!(found.fix, "Write them.");
    }

    #[test]
    fn one_of_five_nodes_may_be_missing() {
        let member = |node_id| crate::node::MemberState {
            node_id,
            is_voter: true,
            is_up: true,
            last_contact_ms: None,
        };
        let mut evidence = healthy();
        let five = |id| node(id, |node| node.members = (1..=5).map(member).collect());
        evidence.nodes = (1..=4).map(five).chain([silent(5)]).collect();
        let found = findings(&evidence);
        assert_eq!(
            (codes(&found), found[0].severity),
            (vec!["node_unreachable"], Severity::Warning)
        );
        assert!(
            found[0]
                .message
                .ends_with("does not answer: connection refused."),
            "{found:?}"
        );
    }

    #[test]
    fn the_remedy_for_a_node_with_an_empty_disk_is_the_join_command() {
        let found = with_third(silent_because(3, SilenceCause::NotJoined, None));
        assert_eq!(found.code, "node_not_joined");
        assert!(
            found.fix.contains("raftmq ctl join 3 n3:7000"),
            "{}",
            found.fix
        );
        assert!(!found.fix.contains("systemctl"), "it runs: {}", found.fix);
    }

    #[test]
    fn a_node_with_another_protocol_is_not_called_unreachable() {
        let found = with_third(of_another_version(3));
        assert_eq!(found.code, "protocol_differs");
        let expected = "Node 3 (RaftMQ 0.5.0) speaks versions 4 to 17 of the protocol between nodes, and node 1 \
                        (RaftMQ 0.7.0) speaks version 18. The next failure stops the service.";
        assert_eq!(found.message, expected);
        assert_eq!(found.fix, format!("{REMEDY}. {UPGRADE_OF_OLDER}."));
    }

    #[test]
    fn a_name_that_does_not_resolve_is_named() {
        let found = with_third(silent_because(3, SilenceCause::NoAnswer, Some("mq3")));
        assert_eq!(found.code, "name_unresolved");
        assert!(
            found.message.contains("the name mq3 does not resolve"),
            "{}",
            found.message
        );
    }

    #[test]
    fn a_node_that_does_not_serve_is_named_with_its_reason_and_its_command() {
        let found = with_third(node(3, in_state(NodeState::Starting, "it catches up")));
        assert_eq!(
            (found.code, found.severity),
            ("node_not_ready", Severity::Critical)
        );
        assert!(
            found
                .message
                .contains("does not serve clients: it catches up."),
            "{found:?}"
        );
        assert!(found.fix.starts_with("Wait"), "{}", found.fix);
        let moved = NodeHealth::new(NodeState::Isolated, "the leader does not reach it")
            .advising("If it has moved: raftmq ctl join 3 new:7000");
        let found = with_third(node(3, |node| set_health(node, moved)));
        assert!(
            found.fix.ends_with("raftmq ctl join 3 new:7000."),
            "{}",
            found.fix
        );
    }

    #[test]
    fn a_drained_node_that_is_behind_is_a_warning() {
        let found = with_third(drained(3, NodeState::Behind));
        assert_eq!(
            (found.code, found.severity),
            ("drained_node_behind", Severity::Warning)
        );
    }

    #[test]
    fn a_draining_node_is_only_a_notice() {
        let findings = findings(&healthy_with(3, |node| {
            set_health(node, NodeHealth::new(NodeState::Drained, "draining"));
            node.drain = Some(DrainProgress {
                step: "sending_away".into(),
                clients: 7,
                ..Default::default()
            });
        }));
        assert_eq!(codes(&findings), ["node_draining"]);
        assert_eq!(findings[0].severity, Severity::Notice);
        assert_eq!(findings[0].evidence["clients"], 7);
    }

    #[test]
    fn in_an_outage_no_node_has_a_finding_of_its_own() {
        let mut evidence = healthy_with(1, in_state(NodeState::NoQuorum, "cut off"));
        (evidence.nodes[1], evidence.nodes[2]) = (silent(2), silent(3));
        assert_eq!(findings(&evidence), []);
    }
}
