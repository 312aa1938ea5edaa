//! `/stats`: each node's gauges, and those of the cluster.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{NodeStats, Row, StatsNode};
use raftmq_telemetry::counters::{Stat, Stats};
use schemars::JsonSchema;
use serde::Serialize;

use super::RUNNING;
use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::NodeSegment;
use crate::node::NodeError;
use crate::openapi::{Header, Operation};
use crate::reply::{self, Qualifiers};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/stats",
            list,
            Operation::json::<Vec<Row<NodeStats<'static, Stats>, MissingStats>>>(
                "get_stats",
                "Return the status data of each node",
            ),
        )
        .get(
            "/stats/sum",
            sum,
            Operation::json::<Sum>("get_stats_sum", "Summarize the status data of all nodes")
                .header(Header::UnreachableNodes),
        )
        .get(
            "/stats/{node}",
            one,
            Operation::json::<NodeStats<'static, Stats>>(
                "get_node_stats",
                "Return the status data of one node",
            ),
        )
        .get(
            "/stats/sys",
            list,
            Operation::json::<Vec<Row<NodeStats<'static, Stats>, MissingStats>>>(
                "get_sys_stats",
                "Return the same as /stats, under RMQTT's name for the data of the system",
            ),
        )
        .get(
            "/stats/sys/sum",
            sum,
            Operation::json::<Sum>("get_sys_stats_sum", "Return the same as /stats/sum")
                .header(Header::UnreachableNodes),
        )
        .get(
            "/stats/sys/{node}",
            one,
            Operation::json::<NodeStats<'static, Stats>>(
                "get_node_sys_stats",
                "Return the same as /stats/{node}",
            ),
        )
}

#[derive(Debug, Serialize, JsonSchema)]
struct MissingStats {
    node: MissingNode,
    error: String,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "MissingStatsNode")]
struct MissingNode {
    id: u64,
    name: String,
}

fn new(member: &Member, stats: Stats) -> NodeStats<'static, Stats> {
    let (id, name) = (member.id, member.name.clone());
    NodeStats {
        node: StatsNode {
            id,
            name,
            running: true,
            status: RUNNING,
        },
        stats,
    }
}

fn row(
    (member, answer): (Member, Result<Stats, NodeError>),
) -> Row<NodeStats<'static, Stats>, MissingStats> {
    match answer {
        Ok(stats) => Row::Answer(new(&member, stats)),
        Err(error) => Row::Missing(MissingStats {
            node: MissingNode {
                id: member.id,
                name: member.name,
            },
            error: error.to_string(),
        }),
    }
}

/// `/stats/sum`.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "StatsSum")]
struct Sum {
    nodes: BTreeMap<u64, SumNode>,
    stats: Stats,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "StatsSumNode")]
struct SumNode {
    name: String,
    #[serde(flatten)]
    state: SumState,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(inline)]
#[serde(untagged)]
enum SumState {
    Counted { running: bool, status: &'static str },
    Missing { error: String },
}

async fn ask(api: &Api) -> Vec<(Member, Result<Stats, NodeError>)> {
    api.ask_all(|node| Box::pin(async move { node.stats().await }))
        .await
}

async fn list(State(api): State<Api>) -> Response {
    let rows: Vec<_> = ask(&api).await.into_iter().map(row).collect();
    reply::json(&rows)
}

async fn one(State(api): State<Api>, NodeSegment(id): NodeSegment) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let answer = api
        .ask(&member, |node| Box::pin(async move { node.stats().await }))
        .await?;
    Ok(reply::json(&new(&member, answer)))
}

async fn sum(State(api): State<Api>) -> Response {
    let mut sum = Sum {
        nodes: BTreeMap::new(),
        stats: Stats::default(),
    };
    let mut qualifiers = Qualifiers::default();
    for (member, answer) in ask(&api).await {
        let state = match answer {
            Ok(stats) => {
                sum.stats.add(&stats);
                SumState::Counted {
                    running: true,
                    status: RUNNING,
                }
            }
            Err(error) => {
                qualifiers.unreachable.push(member.id);
                SumState::Missing {
                    error: error.to_string(),
                }
            }
        };
        sum.nodes.insert(
            member.id,
            SumNode {
                name: member.name,
                state,
            },
        );
    }
    count_replicated(&api, &mut sum.stats);
    qualifiers.attach(reply::json(&sum))
}

/// Corrects the sum of the nodes' gauges by this node's replicated state, from which the lists come, too. Without a
/// quorum no node is declared down, so no other node counts the sessions of a silent one.
pub(super) fn count_replicated(api: &Api, sum: &mut Stats) {
    let lists = api.replicated().lists();
    sum.set(Stat::Sessions, lists.sessions as u64);
    sum.set(Stat::Subscriptions, lists.subscriptions as u64);
    sum.set(Stat::SubscriptionsShared, lists.shared_subscriptions as u64);
    let reported = sum.count[Stat::MessageQueues as usize];
    sum.set(
        Stat::MessageQueues,
        reported.max(api.replicated().queued_for_offline()),
    );
}
