//! A port for other nodes that accepts connections without TLS.

use raftmq_api_types::Severity;

use super::{Evidence, naming};
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;
use crate::node::InspectReply;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let nodes = |concerns: fn(&InspectReply) -> bool| -> Vec<u64> {
        let concerned = answered(&evidence.nodes).filter(|(_, answer)| concerns(answer));
        concerned.map(|(node, _)| node.id).collect()
    };
    let optional = nodes(|node| node.rpc_certificate.is_some() && !node.rpc_tls_required);
    if !optional.is_empty() {
        let message = format!(
            "The port for nodes still accepts connections without TLS on {}.",
            naming::nodes(&optional)
        );
        let finding = Finding::new(Severity::Warning, "cluster_tls_not_required", message);
        return vec![
            finding
                .shown_by("nodes", optional)
                .fixed_by(evidence.words(Remedy::RequireClusterTls)),
        ];
    }
    let plain = nodes(|node| !node.plain_remote_peers.is_empty());
    if plain.is_empty() {
        return Vec::new();
    }
    let message = format!(
        "Traffic between machines has no TLS: everybody who reaches the port for nodes on {} can read messages and \
         change the cluster.",
        naming::nodes(&plain)
    );
    // A private network is a valid protection, so the cluster stays healthy.
    let finding = Finding::new(Severity::Notice, "cluster_without_tls", message);
    vec![
        finding
            .shown_by("nodes", plain)
            .fixed_by(evidence.words(Remedy::EnableClusterTls)),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::super::testing::{codes, healthy_with};
    use super::*;
    use crate::node::CertificateState;

    #[test]
    fn plain_traffic_between_machines_leaves_the_cluster_healthy() {
        let found = diagnose(&healthy_with(2, |node| {
            node.plain_remote_peers = vec![1, 3]
        }));
        assert_eq!(codes(&found), ["cluster_without_tls"]);
        assert_eq!(found[0].severity, Severity::Notice);
    }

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
