//! `/nodes`: the readiness, the memory, the clients and the machine of each node.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{NodeStatus, Row, SilentNode};

use super::RUNNING;
use super::row_of;
use crate::api::{Api, Asked, Member};
use crate::cluster::evidence::{NodeEvidence, delay_of};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::NodeSegment;
use crate::node::{Node, NodeDelay, NodeReply, VitalsReply};
use crate::openapi::Operation;
use crate::replicated::KnownNode;
use crate::reply;
use crate::time;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/nodes",
            list,
            Operation::json::<Vec<Row<NodeStatus, SilentNode>>>(
                "get_nodes",
                "Return the status of all nodes in the cluster",
            ),
        )
        .get(
            "/nodes/{node}",
            one,
            Operation::json::<NodeStatus>("get_node", "Return the status of one node"),
        )
}

fn question(node: Arc<dyn Node>) -> Asked<(NodeReply, VitalsReply)> {
    Box::pin(async move { futures::try_join!(node.node(), node.vitals()) })
}

fn node_status(
    api: &Api,
    member: &Member,
    (reply, vitals): (NodeReply, VitalsReply),
    known: &[KnownNode],
    delays: &[NodeDelay],
) -> NodeStatus<'static> {
    let drains = |node: &KnownNode| node.id == member.id && node.drain.is_some();
    let node = NodeEvidence::of_vitals(api, member, Ok(&vitals));
    let delay = delay_of(member.id, delays);
    let machine = reply.machine.unwrap_or_default();
    let used = machine
        .memory_total_bytes
        .saturating_sub(machine.memory_free_bytes);
    NodeStatus {
        boottime: time::local(machine.boot_time_ms),
        boottime_ms: machine.boot_time_ms,
        connections: reply.connections,
        delay_ms: delay.delay_us / 1_000,
        disk_free: machine.disk_free_bytes,
        disk_total: machine.disk_total_bytes,
        draining: known.iter().any(drains),
        load1: machine.load1,
        load15: machine.load15,
        load5: machine.load5,
        memory_free: machine.memory_free_bytes,
        memory_total: machine.memory_total_bytes,
        memory_used: used,
        node_id: member.id,
        node_memory_budget: vitals.memory.map_or(0, |memory| memory.budget_bytes),
        node_memory_used: vitals.resident_memory_bytes,
        node_name: member.name.clone(),
        node_status: RUNNING,
        ready: node.state().takes_clients(),
        reason: Some(vitals.not_ready).filter(|reason| !reason.is_empty()),
        running: true,
        rustc_version: reply.rustc_version,
        slow: delay.is_slow,
        state: node.state_row(api),
        uptime: time::uptime(reply.uptime_seconds),
        uptime_seconds: reply.uptime_seconds,
        version: reply.version,
    }
}

async fn list(State(api): State<Api>) -> Response {
    let answers = api.ask_all(question).await;
    let known = api.replicated().nodes();
    let answered = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let delays = Vec::from_iter(answered.flat_map(|(_, vitals)| vitals.delays.clone()));
    let row = |member: &Member, answer| node_status(&api, member, answer, &known, &delays);
    let rows: Vec<_> = answers
        .into_iter()
        .map(|answer| row_of(&api, answer, row))
        .collect();
    reply::json(&rows)
}

async fn one(State(api): State<Api>, NodeSegment(id): NodeSegment) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let answer = api.ask(&member, question).await?;
    let known = api.replicated().nodes();
    let own = api.local().vitals().await?;
    let delays = [own.delays, answer.1.delays.clone()].concat();
    Ok(reply::json(&node_status(
        &api, &member, answer, &known, &delays,
    )))
}
