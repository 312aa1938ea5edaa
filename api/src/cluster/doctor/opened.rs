//! Nodes whose API required a token, and that run without it although no setting says so. A node that has lost its logins
//! is locked, which `nodes` reports.

use std::collections::BTreeMap;

use raftmq_api_types::Severity;

use super::naming::{capital, nodes};
use super::{Evidence, Finding};
use crate::cluster::evidence::answered;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let mut by_setting = BTreeMap::new();
    for (node, answer) in answered(&evidence.nodes) {
        for lost in &answer.lost_protections {
            by_setting
                .entry(&lost.setting)
                .or_insert((lost, Vec::new()))
                .1
                .push(node.id);
        }
    }
    let findings = by_setting.into_values().map(|(lost, ids)| {
        let message = format!(
            "{} restarted with less protection. {}",
            capital(&nodes(&ids)),
            lost.message
        );
        Finding::new(Severity::Critical, "cluster_opened", message)
            .shown_by("setting", lost.setting.as_str())
            .shown_by("nodes", ids)
            .fixed_by(lost.fix.clone())
    });
    findings.collect()
}
