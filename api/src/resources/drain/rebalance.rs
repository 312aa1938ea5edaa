//! `/cluster/rebalance`: evens out the clients. The asked node makes the plan, and each node with a surplus drains it.

use std::cmp::Reverse;

use axum::extract::State;
use axum::response::Response;
use futures::future::join_all;
use raftmq_api_types::{Balance, Code, NodeBalance};
use raftmq_telemetry::event::administrator;

use super::{CLIENTS_PER_SECOND, CLIENTS_PER_SECOND_MAX, seconds};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::{RebalanceOrder, Selection};
use crate::openapi::{Header, Operation, query};
use crate::reply::{self, Qualifiers};

const PATH: &str = "/cluster/rebalance";
/// Twice the time in which slow load balancers notice a change: 5 checks, 30 s apart.
const STEER_SECONDS_MAX: u32 = 300;

const DETAIL: &str = "Replaces a running rebalance. Sessions are kept. The load balancer, or the client, chooses the \
    new node.";
const STEER: &str = "For a load balancer that does not prefer the node with the fewest connections: /ready of a node \
    with a surplus answers 503 from this long before its first disconnect until this long after its last. It still \
    accepts clients.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let showing =
        Operation::json::<Balance>("get_rebalance", "Return how even the clients are spread")
            .header(Header::UnreachableNodes);
    let starting =
        Operation::json::<Balance>("start_rebalance", "Even out the clients of the nodes")
            .detail(DETAIL)
            .query([
                query::number(
                    "clients_per_second",
                    CLIENTS_PER_SECOND_MAX.into(),
                    "For all nodes together; 0: none is moved.",
                )
                .default(CLIENTS_PER_SECOND),
                query::number("steer_seconds", STEER_SECONDS_MAX.into(), STEER).default(0),
                query::boolean("dry_run", "Report the effect and change nothing.").default(false),
            ])
            .header(Header::UnreachableNodes)
            .destructive()
            .asks_a_node();
    let stopping = Operation::json::<Balance>("stop_rebalance", "Stop a running rebalance")
        .header(Header::UnreachableNodes)
        .asks_a_node();
    endpoints
        .get(PATH, show, showing)
        .put(PATH, start, starting)
        .delete(PATH, stop, stopping)
}

fn surplus(node: &NodeBalance) -> u64 {
    node.clients.saturating_sub(node.target)
}

/// The fullest nodes keep the remainder of the division, so that the fewest clients move.
fn set_targets(nodes: &mut [NodeBalance]) {
    let total: u64 = nodes.iter().map(|node| node.clients).sum();
    let count = nodes.len() as u64;
    nodes.sort_by_key(|node| Reverse(node.clients));
    for (rank, node) in (0..).zip(nodes.iter_mut()) {
        node.target = total / count + u64::from(rank < total % count);
    }
    nodes.sort_by_key(|node| node.node_id);
}

async fn survey(api: &Api, pace: u32) -> (Balance, Qualifiers) {
    let mut qualifiers = Qualifiers::default();
    let mut balance = Balance::default();
    for (member, answer) in api
        .ask_all(|node| Box::pin(async move { node.drain().await }))
        .await
    {
        if answer.is_err() {
            qualifiers.unreachable.push(member.id);
        }
        let state = answer.ok().and_then(|load| load.rebalance);
        let Some(state) = state.filter(|state| state.takes_clients) else {
            balance.left_out.push(member.id);
            continue;
        };
        balance.running |= state.pending.is_some();
        balance.pending += state.pending.unwrap_or(0);
        balance.nodes.push(NodeBalance {
            node_id: member.id,
            clients: state.clients,
            target: state.clients,
        });
    }
    if pace > 0 {
        set_targets(&mut balance.nodes);
    }
    balance.surplus = balance.nodes.iter().map(surplus).sum();
    balance.seconds = seconds(balance.surplus, pace);
    (balance, qualifiers)
}

/// Gives each node its order, also if another node fails.
async fn send(
    api: &Api,
    balance: &Balance,
    order_of: impl Fn(&NodeBalance) -> RebalanceOrder,
) -> Result<(), ApiError> {
    let mut sending = Vec::new();
    for node in &balance.nodes {
        let member = api.known_member(node.node_id)?;
        let selection = Selection::Rebalance(order_of(node));
        sending.push(async move {
            api.ask(&member, |node| {
                Box::pin(async move { node.disconnect(selection).await })
            })
            .await
        });
    }
    Ok(join_all(sending)
        .await
        .into_iter()
        .collect::<Result<(), _>>()?)
}

async fn show(State(api): State<Api>) -> Response {
    let (balance, qualifiers) = survey(&api, CLIENTS_PER_SECOND).await;
    qualifiers.attach(reply::json(&balance))
}

async fn start(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let pace = super::pace(&parameters)?;
    let steer_seconds: u32 = parameters.number("steer_seconds")?.unwrap_or(0);
    if steer_seconds > STEER_SECONDS_MAX {
        let message = format!("steer_seconds is at most {STEER_SECONDS_MAX}.");
        return Err(ApiError::new(Code::InvalidParameter, message));
    }
    let (mut balance, qualifiers) = survey(&api, pace).await;
    if balance.surplus > 0 {
        balance.seconds += 2 * u64::from(steer_seconds);
    }
    if parameters.boolean("dry_run")?.unwrap_or(false) {
        return Ok(qualifiers.attach(reply::json(&balance)));
    }
    let takers: Vec<_> = balance
        .nodes
        .iter()
        .filter(|node| node.clients < node.target)
        .map(|node| node.node_id)
        .collect();
    let order_of = |node: &NodeBalance| RebalanceOrder {
        clients: surplus(node),
        duration_ms: balance.surplus * 1_000 / u64::from(pace.max(1)),
        steer_seconds,
        takers: takers.clone(),
    };
    let from = administrator().map(tracing::field::display);
    tracing::info!(
        clients = balance.surplus,
        from,
        "an administrator rebalances the clients"
    );
    send(&api, &balance, order_of).await?;
    balance.running = balance.surplus > 0;
    balance.pending = balance.surplus;
    Ok(qualifiers.attach(reply::json(&balance)))
}

async fn stop(State(api): State<Api>) -> Result<Response, ApiError> {
    let (balance, _) = survey(&api, CLIENTS_PER_SECOND).await;
    send(&api, &balance, |_| RebalanceOrder::default()).await?;
    Ok(show(State(api)).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moves(clients: &[u64]) -> Vec<u64> {
        let node = |(node_id, &clients)| NodeBalance {
            node_id,
            clients,
            target: 0,
        };
        let mut nodes: Vec<_> = (1..).zip(clients).map(node).collect();
        set_targets(&mut nodes);
        nodes.iter().map(surplus).collect()
    }

    #[test]
    fn only_the_surplus_moves() {
        assert_eq!(moves(&[0, 31, 31]), [0, 10, 10]);
        assert_eq!(moves(&[31, 0, 31, 0, 0]), [18, 0, 18, 0, 0]);
        assert_eq!(moves(&[20, 20, 21]), [0, 0, 0]);
        assert_eq!(moves(&[0, 0, 2]), [0, 0, 1]);
        assert!(moves(&[]).is_empty());
    }
}
