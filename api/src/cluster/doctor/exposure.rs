//! An HTTP API that is open to the network without a token: anyone can publish, subscribe and disconnect clients.

use std::net::SocketAddr;

use raftmq_api_types::Severity;

use super::Evidence;
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let open = answered(&evidence.nodes).filter(|(_, answer)| {
        let address: Option<SocketAddr> = answer.http_address.parse().ok();
        !answer.http_has_token && !address.is_some_and(|address| address.ip().is_loopback())
    });
    // Without the node in the message, `raftmq ctl doctor` prints it once for all nodes.
    let finding = |address: &str, id: u64| {
        let message = format!("The HTTP API asks for no token and listens on {address}.");
        Finding::new(Severity::Warning, "http_without_token", message)
            .at(id)
            .shown_by("http_address", address)
            .fixed_by(evidence.words(Remedy::SetHttpToken))
    };
    open.map(|(node, answer)| finding(&answer.http_address, node.id))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;

    fn listening(address: &str, has_token: bool) -> Vec<Finding> {
        findings(&healthy_with(2, |node| {
            node.http_address = address.into();
            node.http_has_token = has_token;
        }))
    }

    #[test]
    fn an_open_api_beyond_loopback_is_found() {
        for address in ["0.0.0.0:6060", "[::]:6060", "10.1.2.3:6060"] {
            assert_eq!(
                codes(&listening(address, false)),
                ["http_without_token"],
                "{address}"
            );
            assert_eq!(listening(address, true), []);
        }
    }

    #[test]
    fn on_loopback_no_token_is_needed() {
        assert_eq!(listening("127.9.9.9:6060", false), []);
        assert_eq!(listening("[::1]:6060", false), []);
    }
}
