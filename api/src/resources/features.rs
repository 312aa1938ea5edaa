//! `/features`: the features that each node offers its clients, and whether all nodes agree.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Row, SilentNode};
use schemars::JsonSchema;
use serde::Serialize;

use super::row_of;
use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::NodeSegment;
use crate::node::{FeaturesReply, NodeError};
use crate::openapi::Operation;
use crate::reply;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/features",
            all,
            Operation::json::<AllFeatures>(
                "get_features",
                "Return what each node offers its clients, and whether all offer the same",
            ),
        )
        .get(
            "/features/{node}",
            one,
            Operation::json::<OneNode>(
                "get_node_features",
                "Return what one node offers its clients",
            ),
        )
}

/// A node that does not answer is in `nodes` with its error, and has no say in `consistent`.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ClusterFeatures")]
struct AllFeatures {
    consistent: bool,
    node_count: usize,
    /// The features in which nodes differ.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conflicts: Vec<Conflict>,
    nodes: Vec<Row<NodeFeatures, SilentNode>>,
}

/// The node's fields, as RMQTT has them, beside those of a cluster of this one node.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "FeaturesOfNode")]
struct OneNode {
    #[serde(flatten)]
    node: NodeFeatures,
    #[serde(flatten)]
    cluster: AllFeatures,
}

/// A feature that some nodes offer and others do not.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "FeatureConflict")]
struct Conflict {
    feature: &'static str,
    /// First those that offer it.
    values: [Side; 2],
}

#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "FeatureValue")]
struct Side {
    value: bool,
    node_ids: Vec<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct NodeFeatures {
    node_id: u64,
    node_name: String,
    features: Features,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, JsonSchema)]
struct Features {
    retain: bool,
    message_storage: bool,
    session_storage: bool,
    delayed: bool,
    shared_subscription: bool,
    auto_subscription: bool,
}

impl From<FeaturesReply> for Features {
    fn from(reply: FeaturesReply) -> Self {
        Self {
            retain: reply.retain,
            message_storage: reply.message_storage,
            session_storage: reply.session_storage,
            delayed: reply.delayed,
            shared_subscription: reply.shared_subscription,
            auto_subscription: reply.auto_subscription,
        }
    }
}

impl Features {
    fn named(self) -> [(&'static str, bool); 6] {
        [
            ("retain", self.retain),
            ("message_storage", self.message_storage),
            ("session_storage", self.session_storage),
            ("delayed", self.delayed),
            ("shared_subscription", self.shared_subscription),
            ("auto_subscription", self.auto_subscription),
        ]
    }
}

/// The features in which nodes differ.
fn conflicts(all: &[(u64, Features)]) -> Vec<Conflict> {
    let names = Features::default().named();
    let conflict = |(at, (feature, _)): (usize, (&'static str, bool))| {
        let side = |value| Side {
            value,
            node_ids: all
                .iter()
                .filter(|(_, features)| features.named()[at].1 == value)
                .map(|(id, _)| *id)
                .collect(),
        };
        let values = [side(true), side(false)];
        let differs = values.iter().all(|side| !side.node_ids.is_empty());
        differs.then_some(Conflict { feature, values })
    };
    names.into_iter().enumerate().filter_map(conflict).collect()
}

fn of_node(member: &Member, reply: FeaturesReply) -> NodeFeatures {
    NodeFeatures {
        node_id: member.id,
        node_name: member.name.clone(),
        features: reply.into(),
    }
}

fn of_cluster(api: &Api, answers: Vec<(Member, Result<FeaturesReply, NodeError>)>) -> AllFeatures {
    let known: Vec<(u64, Features)> = answers
        .iter()
        .filter_map(|(member, answer)| Some((member.id, (*answer.as_ref().ok()?).into())))
        .collect();
    let conflicts = conflicts(&known);
    AllFeatures {
        consistent: conflicts.is_empty(),
        node_count: answers.len(),
        conflicts,
        nodes: answers
            .into_iter()
            .map(|a| row_of(api, a, of_node))
            .collect(),
    }
}

async fn all(State(api): State<Api>) -> Response {
    let answers = api.ask_all(|node| Box::pin(async move { node.features().await }));
    reply::json(&of_cluster(&api, answers.await))
}

async fn one(State(api): State<Api>, NodeSegment(id): NodeSegment) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let features = api
        .ask(&member, |node| {
            Box::pin(async move { node.features().await })
        })
        .await?;
    Ok(reply::json(&OneNode {
        node: of_node(&member, features),
        cluster: of_cluster(&api, vec![(member, Ok(features))]),
    }))
}
