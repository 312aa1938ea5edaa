//! A port for other nodes that has a certificate, but still accepts connections without TLS.

use raftmq_api_types::Severity;

use super::{Evidence, naming};
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let optional: Vec<u64> = answered(&evidence.nodes)
        .filter(|(_, answer)| answer.rpc_certificate.is_some() && !answer.rpc_tls_required)
        .map(|(node, _)| node.id)
        .collect();
    if optional.is_empty() {
        return Vec::new();
    }
    let message = format!(
        "The port for nodes still accepts connections without TLS on {}.",
        naming::nodes(&optional)
    );
    let finding = Finding::new(Severity::Warning, "cluster_tls_not_required", message);
    vec![
        finding
            .shown_by("nodes", optional)
            .fixed_by(evidence.words(Remedy::RequireClusterTls)),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::testing::healthy_with;
    use super::*;
    use crate::node::CertificateState;

    #[test]
    fn a_certificate_is_not_enough_until_tls_is_required() {
        for (is_required, count) in [(false, 1), (true, 0)] {
            let found = findings(&healthy_with(2, |node| {
                node.rpc_certificate = Some(CertificateState::default());
                node.rpc_tls_required = is_required;
            }));
            assert_eq!(found.len(), count);
        }
    }
}
