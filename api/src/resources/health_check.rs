//! `/health/check`: whether the cluster serves, as seen from this node, and whether each node does.
//!
//! The status is 200 if `running` is true, and otherwise 503 with the same fields, because probes read only the status.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::Code;
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::Api;
use crate::cluster::evidence::{self, NodeEvidence};
use crate::cluster::service::service;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::NodeSegment;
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
    fn new(node: &NodeEvidence) -> Self {
        let health = node.health();
        let running = health.state.takes_clients();
        let leader = node.answer.as_ref().ok().map(|answer| answer.leader);
        Self {
            node_id: node.id,
            running,
            leader_id: leader.filter(|id| *id != 0),
            descr: (!running).then(|| health.to_string()),
        }
    }
}

async fn all(State(api): State<Api>) -> Response {
    let nodes = evidence::collect_vitals(&api).await;
    let service = service(&nodes);
    let descr = (!service.available).then(|| lowercase_first(&service.text));
    let nodes = nodes.iter().map(NodeHealth::new).collect();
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
    let node = NodeHealth::new(&NodeEvidence::of_vitals(&api, &member, answer.as_ref()));
    let health = Health {
        running: node.running,
        descr: node.descr.clone(),
        node_id: Some(id),
        leader_id: node.leader_id,
        nodes: vec![node],
    };
    Ok(health.respond(failure))
}

/// Monitors match "out of service".
fn lowercase_first(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}
