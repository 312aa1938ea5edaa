//! `/health/check`: whether the cluster serves, as seen from this node, and whether each node does.
//!
//! The status is 200 if `running` is true, and otherwise 503 with the same fields, because probes read only the status.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::Code;
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::NodeSegment;
use crate::node::{NodeError, VitalsReply};
use crate::openapi::Operation;
use crate::reply;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/health/check",
            all,
            Operation::json::<Health>(
                "check_health",
                "Check whether the cluster and each of its nodes serve",
            )
            .unavailable_with::<Unhealthy>(),
        )
        .get(
            "/health/check/{node}",
            one,
            Operation::json::<Health>("check_node_health", "Check whether one node serves")
                .unavailable_with::<Unhealthy>(),
        )
}

#[derive(Debug, Serialize, JsonSchema)]
struct Health {
    running: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    descr: Option<String>,
    /// Only in the check of one node.
    #[serde(skip_serializing_if = "Option::is_none")]
    node_id: Option<u64>,
    /// Only in the check of one node: the leader that it knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_id: Option<u64>,
    nodes: Vec<NodeHealth>,
}

/// An error, with the result of the check if the check has run.
#[derive(Debug, Serialize, JsonSchema)]
struct Unhealthy {
    code: &'static str,
    message: String,
    #[serde(flatten)]
    health: Option<Health>,
}

impl Health {
    fn respond(self, failure: Code) -> Response {
        let Some(message) = self.descr.clone() else {
            return reply::json(&self);
        };
        let mut response = reply::json(&Unhealthy {
            code: failure.name(),
            message,
            health: Some(self),
        });
        *response.status_mut() = failure.status();
        response
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
struct NodeHealth {
    node_id: u64,
    running: bool,
    /// The leader that this node knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_id: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    descr: Option<String>,
}

impl NodeHealth {
    fn new((member, answer): (Member, Result<VitalsReply, NodeError>)) -> Self {
        let (leader_id, why_not) = match answer {
            Ok(vitals) => (vitals.leader_id, vitals.not_ready),
            Err(error) => (None, error.to_string()),
        };
        Self {
            node_id: member.id,
            running: why_not.is_empty(),
            leader_id,
            descr: Some(why_not).filter(|why| !why.is_empty()),
        }
    }
}

/// Why the cluster does not serve; `None` if a majority of its nodes serves and knows a leader. A leader reported by a
/// node without a lease does not count.
fn why_not(nodes: &[NodeHealth]) -> Option<String> {
    let serving: Vec<_> = nodes.iter().filter(|node| node.running).collect();
    let needed = nodes.len() / 2 + 1;
    if serving.len() < needed {
        let (serving, all) = (serving.len(), nodes.len());
        return Some(format!(
            "out of service: {serving} of {all} nodes serve, {needed} needed"
        ));
    }
    let leads = serving.iter().any(|node| node.leader_id.is_some());
    (!leads).then(|| "out of service: the nodes elect a leader".to_owned())
}

async fn all(State(api): State<Api>) -> Response {
    let answers = api.ask_all(|node| Box::pin(async move { node.vitals().await }));
    let nodes: Vec<_> = answers.await.into_iter().map(NodeHealth::new).collect();
    let descr = why_not(&nodes);
    let health = Health {
        running: descr.is_none(),
        descr,
        node_id: None,
        leader_id: None,
        nodes,
    };
    health.respond(Code::NotReady)
}

async fn one(State(api): State<Api>, NodeSegment(id): NodeSegment) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let answer = api
        .ask(&member, |node| Box::pin(async move { node.vitals().await }))
        .await;
    let failure = match answer {
        Ok(_) => Code::NotReady,
        Err(_) => Code::NodeUnreachable,
    };
    let node = NodeHealth::new((member, answer));
    let health = Health {
        running: node.running,
        descr: node.descr.clone(),
        node_id: Some(id),
        leader_id: node.leader_id,
        nodes: vec![node],
    };
    Ok(health.respond(failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node_id: u64, running: bool, leader_id: Option<u64>) -> NodeHealth {
        NodeHealth {
            node_id,
            running,
            leader_id,
            descr: None,
        }
    }

    #[test]
    fn a_cluster_serves_with_a_majority_that_knows_a_leader() {
        let (yes, no) = (node(1, true, Some(1)), node(2, false, None));
        assert_eq!(why_not(&[yes.clone(), yes.clone(), no.clone()]), None);
        assert_eq!(why_not(std::slice::from_ref(&yes)), None);
        assert!(why_not(&[yes.clone(), no.clone(), no.clone()]).is_some());
        assert!(why_not(&[yes.clone(), no.clone()]).is_some());
        assert!(why_not(&[]).is_some());
    }

    #[test]
    fn a_leader_known_only_to_a_node_without_a_lease_does_not_count() {
        let leaderless = node(1, true, None);
        let stale = node(3, false, Some(3));
        assert!(why_not(&[leaderless.clone(), leaderless, stale]).is_some());
    }
}
