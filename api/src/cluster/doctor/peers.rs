//! Nodes in `cluster.peers` that are not members. That list adds no node to an existing cluster.

use std::collections::BTreeMap;

use raftmq_api_types::Severity;
use raftmq_mqtt::text::shell_word;

use super::Evidence;
use super::naming::{list, nodes};
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;

/// With so few members the others were probably meant to be members, too.
const FEW_MEMBERS: usize = 2;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let members = evidence.service().members;
    // With two members, `quorum` already reports the missing third one and how to add it.
    if members == FEW_MEMBERS {
        return Vec::new();
    }
    let mut by_non_members: BTreeMap<&[String], Vec<u64>> = BTreeMap::new();
    for (node, answer) in answered(&evidence.nodes) {
        if !answer.peers_outside.is_empty() {
            let named = by_non_members.entry(&answer.peers_outside).or_default();
            named.push(node.id);
        }
    }
    let severity = match members < FEW_MEMBERS {
        true => Severity::Warning,
        false => Severity::Notice,
    };
    let found = by_non_members.into_iter();
    found
        .map(|(non_members, named_by)| finding(evidence, severity, non_members, &named_by))
        .collect()
}

/// Nodes that a list names and that are not members, as "ID@HOST:PORT".
pub(super) fn non_members(evidence: &Evidence) -> impl Iterator<Item = &str> {
    let answers = answered(&evidence.nodes);
    answers.flat_map(|(_, answer)| answer.peers_outside.iter().map(String::as_str))
}

/// Instructions for adding these nodes to the cluster, or giving them up. `lead` begins the sentence with the commands.
pub(super) fn join_advice(evidence: &Evidence, lead: &str, non_members: &[&str]) -> String {
    let joins = non_members.iter().filter_map(|name| name.split_once('@'));
    let joins: Vec<_> = joins
        .map(|(id, address)| {
            format!(
                "raftmq ctl join {id} {address}",
                address = shell_word(&address)
            )
        })
        .collect();
    let start = match non_members.len() {
        1 => "start it with an empty data directory",
        _ => "start them with empty data directories",
    };
    let join = super::managed::admission(&evidence.nodes)
        .unwrap_or_else(|| format!("{lead} {start}, then {}.", list(&joins)));
    format!("{join} {}", evidence.words(Remedy::Unlist))
}

fn finding(
    evidence: &Evidence,
    severity: Severity,
    non_members: &[String],
    named_by: &[u64],
) -> Finding {
    let ids = non_members
        .iter()
        .filter_map(|name| name.split('@').next()?.parse().ok());
    let ids: Vec<u64> = ids.collect();
    let (are, them) = match ids.len() {
        1 => ("which is not a member", "it"),
        _ => ("which are not members", "them"),
    };
    let message = format!(
        "cluster.peers of {} names {}, {are} of the cluster.",
        nodes(named_by),
        nodes(&ids)
    );
    let names: Vec<_> = non_members.iter().map(String::as_str).collect();
    let finding = Finding::new(severity, "peers_not_members", message)
        .shown_by("peers", non_members)
        .shown_by("named_by", named_by)
        .fixed_by(join_advice(evidence, &format!("To add {them},"), &names));
    match named_by {
        [one] => finding.at(*one),
        _ => finding,
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy, node};
    use super::super::{diagnose, quorum};
    use super::*;

    #[test]
    fn a_single_node_whose_peers_never_joined_reports_how_to_add_them() {
        let mut evidence = healthy();
        evidence.nodes = vec![node(1, |node| {
            node.members.truncate(1);
            node.peers_outside = vec!["2@b:7000".into(), "3@c:7000".into()];
        })];
        let found = findings(&evidence);
        assert_eq!(
            (codes(&found), found[0].severity),
            (vec!["peers_not_members"], Severity::Warning)
        );
        let expected =
            "cluster.peers of node 1 names nodes 2 and 3, which are not members of the cluster.";
        assert_eq!(found[0].message, expected);
        let fix = &found[0].fix;
        assert!(
            fix.contains("raftmq ctl join 2 b:7000 and raftmq ctl join 3 c:7000"),
            "{fix}"
        );
        assert_eq!(quorum::findings(&evidence), [], "one cause, one finding");
        assert_eq!(diagnose(&evidence).len(), 1);
    }

    #[test]
    fn a_removed_node_that_is_still_listed_yields_one_notice() {
        let mut evidence = healthy();
        for node in &mut evidence.nodes {
            if let Ok(answer) = &mut node.answer {
                answer.peers_outside = vec!["4@d:7000".into()];
            }
        }
        let found = findings(&evidence);
        assert_eq!(
            (codes(&found), found[0].severity),
            (vec!["peers_not_members"], Severity::Notice)
        );
        assert_eq!(found[0].node_id, None);
        for node in &mut evidence.nodes {
            if let Ok(answer) = &mut node.answer {
                answer.members.truncate(2);
            }
        }
        evidence.nodes.truncate(2);
        let found = diagnose(&evidence);
        assert_eq!(codes(&found), ["no_spare_node"]);
        assert!(
            found[0].fix.contains("raftmq ctl join 4 d:7000."),
            "{}",
            found[0].fix
        );
    }
}
