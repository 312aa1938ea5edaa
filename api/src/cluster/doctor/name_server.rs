//! Names of running nodes whose lookup fails or is slow. `nodes` reports the name of a node that does not answer.

use raftmq_api_types::Severity;

use super::{Evidence, Finding};
use crate::cluster::evidence::answered;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    // Docker and Kubernetes withdraw the name of a stopped container.
    let runs = |host: &str| {
        answered(&evidence.nodes).any(|(node, _)| {
            node.address()
                .rsplit_once(':')
                .is_some_and(|(own, _)| own == host)
        })
    };
    let finding = answered(&evidence.nodes).find_map(|(node, answer)| {
        let trouble = answer.name_troubles.iter().find(|trouble| runs(&trouble.host))?;
        let message = format!(
            "DNS fails or is slow on node {} for {}: {}. The node uses the last known address, but needs DNS after a restart.",
            node.id, trouble.host, trouble.reason
        );
        let finding = Finding::new(Severity::Warning, "name_lookup_fails", message).at(node.id);
        Some(finding.shown_by("host", trouble.host.as_str()).fixed_by("Check each name server in /etc/resolv.conf of that node."))
    });
    finding.into_iter().collect()
}
