//! `/dashboard/nodes`: the name of the cluster, and the address of each node's page. A page that has lost its node shows them.

use std::net::SocketAddr;

use axum::extract::State;
use axum::response::Response;
use raftmq_telemetry::platform::Platform;
use serde::Serialize;

use super::PLACE;
use crate::api::Api;
use crate::cluster::evidence::{answered, collect};
use crate::node::InspectReply;
use crate::reply;

#[derive(Debug, Serialize)]
struct Pages {
    /// The node that serves this request.
    node_id: u64,
    cluster_name: Option<String>,
    /// One page for each reachable node. None in containers, whose names and ports a browser does not reach.
    pages: Vec<Page>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Page {
    node_id: u64,
    url: String,
}

pub(super) async fn list(State(api): State<Api>) -> Response {
    let nodes = match Platform::of_this_process() {
        Platform::Machine | Platform::Development => collect(&api).await,
        _ => Vec::new(),
    };
    let pages = answered(&nodes).filter_map(|(node, answer)| {
        let url = url(&node.name, answer)?;
        let node_id = node.id;
        Some(Page { node_id, url })
    });
    reply::json(&Pages {
        node_id: api.own_id(),
        cluster_name: api.cluster_name(),
        pages: pages.collect(),
    })
}

/// The address of a page. A node that listens on all addresses is reached by the host that the other nodes use.
fn url(node_name: &str, answer: &InspectReply) -> Option<String> {
    let listening: SocketAddr = answer.http_address.parse().ok()?;
    let scheme = match answer.http_certificate {
        Some(_) => "https",
        None => "http",
    };
    let authority = match listening.ip().is_unspecified() {
        false => listening.to_string(),
        true => {
            let (_, address) = node_name.split_once('@')?;
            let (host, _) = address.rsplit_once(':')?;
            format!("{host}:{}", listening.port())
        }
    };
    Some(format!("{scheme}://{authority}{PLACE}/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::CertificateState;

    fn url_of(http_address: &str, http_certificate: Option<CertificateState>) -> Option<String> {
        let answer = InspectReply {
            http_address: http_address.into(),
            http_certificate,
            ..Default::default()
        };
        url("2@mq2.example.org:5363", &answer)
    }

    #[test]
    fn a_page_is_where_its_node_listens() {
        for (http_address, expected) in [
            ("10.0.0.2:6060", Some("http://10.0.0.2:6060/dashboard/")),
            ("[::1]:6060", Some("http://[::1]:6060/dashboard/")),
            ("0.0.0.0:80", Some("http://mq2.example.org:80/dashboard/")),
            ("[::]:80", Some("http://mq2.example.org:80/dashboard/")),
            ("", None),
        ] {
            assert_eq!(
                url_of(http_address, None).as_deref(),
                expected,
                "{http_address}"
            );
        }
        let encrypted = url_of("10.0.0.2:443", Some(CertificateState::default()));
        assert_eq!(
            encrypted.as_deref(),
            Some("https://10.0.0.2:443/dashboard/")
        );
    }
}
