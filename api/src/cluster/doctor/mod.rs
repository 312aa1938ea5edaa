//! Findings for the operator, each with its evidence and a remedy.
//!
//! Each rule is a pure function of the evidence, in a file of its own: it queries no node and reads no clock. One cause
//! yields one finding, so a rule skips evidence that another rule explains. In an outage, for example, `quorum` reports
//! all missing nodes and `nodes` reports none. `remedy` words the steps that depend on the platform.

mod absent_members;
mod access;
mod backlog;
mod balance;
mod certificates;
mod clocks;
mod cluster_port;
mod connections;
mod connectors;
mod denials;
mod disks;
mod flushes;
mod lag;
mod lines;
mod links;
mod listeners;
mod logins;
mod losses;
mod managed;
mod memory;
mod name_server;
pub(crate) mod naming;
mod nodes;
mod non_member;
mod opened;
mod peers;
mod plugin_notices;
mod plugins;
mod publishers;
mod queues;
mod quorum;
mod remedy;
mod settings;
mod share_groups;
mod slow_nodes;
mod stalls;
mod storms;
mod streams;
mod table_hashes;
mod takeovers;
#[cfg(test)]
pub(crate) mod testing;
mod turned_away;

use raftmq_api_types::Service;
use raftmq_store::health::ClusterView;
use raftmq_telemetry::platform::Platform;

use super::connectors::Report;
use super::evidence::NodeEvidence;
use super::table_hashes::Comparison;

pub(crate) use self::balance::is_uneven;
pub(crate) use self::logins::Logins;
pub(crate) use self::remedy::{Remedy, as_typed_on};
pub(crate) use self::streams::Streams;

pub(crate) type Finding = raftmq_api_types::Finding<'static>;

/// The input of the rules.
#[derive(Debug, Clone)]
pub(crate) struct Evidence {
    pub(crate) nodes: Vec<NodeEvidence>,
    /// The tables side by side, or why they could not be compared.
    pub(crate) tables: Result<Comparison, String>,
    /// The same for the queues; `None` if no comparison was tried.
    pub(crate) queues: Option<Result<Comparison, String>>,
    pub(crate) logins: Logins,
    /// For how long each regular round has found the clients spread unevenly.
    pub(crate) uneven_for: std::time::Duration,
    /// `None`: there is no stream.
    pub(crate) streams: Option<Streams>,
    pub(crate) connectors: Vec<Report>,
    pub(crate) platform: Platform,
}

impl Evidence {
    fn view(&self) -> ClusterView {
        super::view::of(&self.nodes)
    }

    fn words(&self, remedy: Remedy<'_>) -> String {
        remedy.words(self.platform, &self.nodes)
    }

    fn service(&self) -> Service {
        super::service::service(&self.nodes)
    }
}

/// A state that has lasted less than this is not a fault yet: links open and queues empty shortly after a start.
const PASSING_MS: u64 = 2_000;

/// A rule maps evidence to findings.
type Rule = fn(&Evidence) -> Vec<Finding>;

/// Rules about the members and their shared state. The finding that explains the most comes first.
const OF_MEMBERS: [Rule; 18] = [
    quorum::findings,
    nodes::findings,
    slow_nodes::findings,
    lines::findings,
    name_server::findings,
    peers::findings,
    lag::findings,
    table_hashes::findings,
    clocks::findings,
    access::findings,
    logins::findings,
    settings::findings,
    listeners::findings,
    plugins::findings,
    links::findings,
    cluster_port::findings,
    streams::findings,
    connectors::findings,
];

/// Rules about single nodes and their clients.
const OF_NODES: [Rule; 19] = [
    opened::findings,
    flushes::findings,
    plugin_notices::findings,
    takeovers::findings,
    turned_away::findings,
    stalls::findings,
    denials::findings,
    losses::findings,
    disks::findings,
    queues::findings,
    memory::findings,
    backlog::findings,
    publishers::findings,
    connections::findings,
    storms::findings,
    balance::findings,
    certificates::findings,
    share_groups::findings,
    absent_members::findings,
];

/// The findings of all rules, by descending severity and then in the order of the rules.
pub(crate) fn diagnose(evidence: &Evidence) -> Vec<Finding> {
    let apply = |rules: &[Rule], evidence: &Evidence| -> Vec<Finding> {
        rules.iter().flat_map(|rule| rule(evidence)).collect()
    };
    let mut findings = match non_member::finding(evidence) {
        None => {
            let of_members = apply(&OF_MEMBERS, evidence).into_iter();
            of_members.chain(apply(&OF_NODES, evidence)).collect()
        }
        Some((node, finding)) => {
            let alone = Evidence {
                nodes: vec![node.clone()],
                tables: evidence.tables.clone(),
                queues: None,
                logins: evidence.logins.clone(),
                uneven_for: evidence.uneven_for,
                streams: None,
                connectors: Vec::new(),
                platform: evidence.platform,
            };
            let mut findings = apply(&OF_NODES, &alone);
            findings.insert(0, finding);
            findings
        }
    };
    for finding in &mut findings {
        finding.fix = as_typed_on(evidence.platform, std::mem::take(&mut finding.fix));
    }
    findings.sort_by_key(|finding| finding.severity);
    findings
}

#[cfg(test)]
mod tests {
    use super::testing::{codes, healthy, healthy_with, in_state, set_health, silent};
    use super::*;
    use raftmq_store::health::{NodeHealth, NodeState};

    #[test]
    fn a_healthy_cluster_has_no_findings() {
        assert_eq!(diagnose(&healthy()), []);
    }

    #[test]
    fn every_finding_has_evidence_and_a_remedy() {
        let mut evidence = healthy_with(2, |node| {
            set_health(node, NodeHealth::new(NodeState::Starting, "x"));
            node.version = "0".into();
            node.disk_free_bytes = 0;
            node.applied_index = 0;
        });
        evidence.nodes[2] = silent(3);
        let findings = diagnose(&evidence);
        assert!(findings.len() > 2, "{findings:?}");
        for finding in findings {
            assert!(!finding.evidence.is_empty(), "{finding:?}");
            assert!(!finding.fix.is_empty(), "{finding:?}");
        }
    }

    #[test]
    fn an_outage_is_one_finding() {
        let mut evidence = healthy_with(1, in_state(NodeState::NoQuorum, "cut off"));
        (evidence.nodes[1], evidence.nodes[2]) = (silent(2), silent(3));
        evidence.tables = Err("no leader".into());
        assert_eq!(codes(&diagnose(&evidence)), ["no_quorum"]);
    }

    #[test]
    fn the_most_severe_findings_come_first() {
        let mut evidence = healthy_with(2, |node| node.version = "0".into());
        evidence.nodes[2] = silent(3);
        assert_eq!(
            codes(&diagnose(&evidence)),
            ["node_unreachable", "version_differs"]
        );
    }
}
