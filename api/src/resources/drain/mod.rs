//! `/nodes/{node}/drain`: gradually moves a node's clients to the other nodes.
//!
//! The request is written to the replicated table, so any node accepts it for any node, and all nodes show it. The
//! draining node itself reports the progress. `dry_run=true` returns a forecast instead.

mod connection;
mod forecast;
mod rebalance;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, DrainAnswer, DrainForecast, DrainRow, DrainStatus, StayBehind};
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::{Api, Member};
use crate::cluster::evidence;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::http::segment::NodeSegment;
use crate::node::{DrainProgress, DrainReply};
use crate::openapi::{Operation, query};
use crate::replicated::{DrainOrder, DrainRefusal, KnownDrain, KnownNode};
use crate::reply;
use crate::resources::drain::forecast::drain_forecast;
use crate::time;

/// Default number of clients disconnected per second.
const CLIENTS_PER_SECOND: u32 = 100;
const CLIENTS_PER_SECOND_MAX: u32 = 100_000;

const RATE_DESCRIPTION: &str = "Clients to disconnect per second; 0: they stay, and only \
    new ones are refused.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let endpoints = endpoints
        .get(
            "/nodes/{node}/drain",
            status,
            Operation::json::<DrainStatus>(
                "get_node_drain",
                "Return whether a node is draining, and how far it is",
            ),
        )
        .put(
            "/nodes/{node}/drain",
            order,
            Operation::json::<Ordered>("drain_node", "Send a node's clients to the other nodes")
                .detail("With dry_run=true nothing is done, and the answer is a forecast.")
                .query([
                    query::number(
                        "clients_per_second",
                        CLIENTS_PER_SECOND_MAX.into(),
                        RATE_DESCRIPTION,
                    )
                    .default(CLIENTS_PER_SECOND),
                    query::boolean("dry_run", "Report the effect and change nothing.")
                        .default(false),
                ])
                .fails([Code::NoOtherNode, Code::NoLeader]),
        )
        .delete(
            "/nodes/{node}/drain",
            take_back,
            Operation::json::<DrainStatus>(
                "undrain_node",
                "Let a draining node take clients again",
            )
            .fails([Code::NoLeader]),
        );
    connection::endpoints(rebalance::endpoints(endpoints))
}

/// The answer to an order: how far it is, or what it would mean.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "DrainOrdered")]
enum Ordered {
    Status(DrainStatus),
    Forecast(DrainForecast),
}

pub(super) fn drain_row<'a>(order: KnownDrain, progress: &'a DrainProgress) -> DrainRow<'a> {
    DrainRow {
        step: &progress.step,
        reason: &progress.reason,
        clients: progress.clients,
        sent_away: progress.sent_away,
        clients_per_second: order.clients_per_second,
        since: time::local(order.since_ms),
        automatic: progress.is_automatic,
        standby: progress.is_standby,
    }
}

pub(crate) fn stay_behind(reply: &DrainReply) -> StayBehind {
    StayBehind {
        sessions: reply.offline_sessions,
        with_messages: reply.offline_with_messages,
        messages: reply.offline_messages,
    }
}

fn drain_answer(reply: DrainReply, order: Option<KnownDrain>) -> DrainAnswer {
    let pace = order.map_or(0, |order| order.clients_per_second);
    DrainAnswer {
        leads: reply.leads,
        clients: reply.clients,
        seconds_left: (pace > 0).then(|| seconds(reply.clients, pace)),
        stay_behind: stay_behind(&reply),
        sent_away: reply.progress.as_ref().map(|progress| progress.sent_away),
        reason: reply
            .progress
            .as_ref()
            .map(|progress| progress.reason.clone())
            .filter(|reason| !reason.is_empty()),
        automatic: reply.progress.iter().any(|progress| progress.is_automatic),
        step: reply.progress.map(|progress| progress.step),
    }
}

/// Seconds needed to disconnect `clients` at this rate, which is not 0.
fn seconds(clients: u64, clients_per_second: u32) -> u64 {
    clients.div_ceil(u64::from(clients_per_second.max(1)))
}

fn known(api: &Api, id: u64) -> Option<KnownNode> {
    let nodes = api.replicated().nodes();
    nodes.into_iter().find(|node| node.id == id)
}

async fn describe(api: &Api, member: &Member) -> DrainStatus {
    let drain = known(api, member.id).and_then(|node| node.drain);
    let answer = api
        .ask(member, |node| Box::pin(async move { node.drain().await }))
        .await;
    let (answer, error) = match answer {
        Ok(reply) => (Some(drain_answer(reply, drain)), None),
        Err(error) => (None, Some(error.to_string())),
    };
    DrainStatus {
        node_id: member.id,
        node_name: member.name.clone(),
        draining: drain.is_some(),
        since: drain.map(|drain| time::local(drain.since_ms)),
        clients_per_second: drain.map(|drain| drain.clients_per_second),
        answer,
        error,
    }
}

async fn status(
    State(api): State<Api>,
    NodeSegment(id): NodeSegment,
) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    Ok(reply::json(&describe(&api, &member).await))
}

async fn order(
    State(api): State<Api>,
    NodeSegment(id): NodeSegment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let pace = pace(&parameters)?;
    if parameters.boolean("dry_run")?.unwrap_or(false) {
        return foretell(&api, &member, pace).await;
    }
    let order = DrainOrder {
        clients_per_second: pace,
    };
    let ordered = api.replicated().set_drain(id, Some(order)).await;
    ordered.map_err(|refusal| refused(id, refusal))?;
    let status = describe(&api, &member).await;
    Ok(reply::json(&Ordered::Status(status)))
}

async fn take_back(
    State(api): State<Api>,
    NodeSegment(id): NodeSegment,
) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let taken_back = api.replicated().set_drain(id, None).await;
    taken_back.map_err(|refusal| refused(id, refusal))?;
    Ok(reply::json(&describe(&api, &member).await))
}

fn pace(parameters: &Parameters) -> Result<u32, ApiError> {
    let pace = parameters.number("clients_per_second")?;
    let pace = pace.unwrap_or(CLIENTS_PER_SECOND);
    if pace > CLIENTS_PER_SECOND_MAX {
        let message =
            format!("clients_per_second is at most {CLIENTS_PER_SECOND_MAX}; 0 lets clients stay.");
        return Err(ApiError::new(Code::InvalidParameter, message));
    }
    Ok(pace)
}

async fn foretell(api: &Api, member: &Member, pace: u32) -> Result<Response, ApiError> {
    let load = api
        .ask(member, |node| Box::pin(async move { node.drain().await }))
        .await?;
    let nodes = evidence::collect(api).await;
    let known = api.replicated().nodes();
    let forecast = drain_forecast(member, &load, pace, &nodes, &known);
    Ok(reply::json(&Ordered::Forecast(forecast)))
}

fn refused(id: u64, refusal: DrainRefusal) -> ApiError {
    match refusal {
        DrainRefusal::UnknownNode => ApiError::unknown_node(id),
        DrainRefusal::NoOtherNode => ApiError::new(
            Code::NoOtherNode,
            format!(
                "No other node is up and takes clients: node {id} cannot drain. Start another node, or DELETE the drain of one."
            ),
        ),
        DrainRefusal::NotReplicated(why) => ApiError::new(Code::NoLeader, why),
    }
}
