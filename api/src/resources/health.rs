//! `/live` and `/ready`: for load balancers and orchestrators, outside `/api/v1` and without a token.

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use raftmq_api_types::Code;
use raftmq_store::health::NodeState;

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::openapi::{Operation, Text};
use crate::reply;

const READY_DETAIL: &str = "200 while the listeners are up, the node is not draining, holds its \
    lease, has caught up and belongs to its cluster; else 503 with the reason. Also 503 if the request header \
    X-Expected-Node has the number of another node. A node that is full while another has room answers 200 with the \
    header X-Node-Full.";

/// The request header in which a load balancer names the number of the node that it means to check.
const EXPECTED_NODE: &str = "x-expected-node";
/// The header with which a ready node asks a load balancer for no new clients. It keeps its clients and its API.
const NODE_FULL: &str = "x-node-full";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get_at_root(
            "/live",
            live,
            Operation::text("get_live", "Check whether the process answers", Text::Ok)
                .detail("Depends on no other node and on no disk.")
                .open(),
        )
        .get_at_root(
            "/ready",
            ready,
            Operation::text(
                "get_ready",
                "Check whether the node accepts clients",
                Text::Ok,
            )
            .detail(READY_DETAIL)
            .open()
            .fails([Code::NotReady, Code::Draining]),
        )
}

/// Liveness. Depends on no peer and no disk: an orchestrator must not restart this process because another node is
/// down.
async fn live() -> Response {
    reply::text("ok")
}

/// Readiness for new clients: the listeners are up, and the node is not draining, holds its lease, has caught up, and
/// answers the other nodes' queries.
async fn ready(State(api): State<Api>, headers: HeaderMap) -> Result<Response, ApiError> {
    // This node may have got the address of a stopped one.
    let expected = headers
        .get(EXPECTED_NODE)
        .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if let Some(other) = expected.filter(|id| *id != api.own_id()) {
        let message = format!("This is node {}, not node {other}.", api.own_id());
        return Err(ApiError::new(Code::NotReady, message));
    }
    let health = api.phase().health(|| api.replicated().health());
    if health.state.takes_clients() && api.replicated().steers_clients_away() {
        return Err(ApiError::new(
            Code::Draining,
            "A rebalance sends new clients to other nodes.",
        ));
    }
    // Load balancers ask every second, so the probes have an outcome before an operator needs it.
    api.start_probes();
    match health.state {
        NodeState::Serving => api
            .knows_its_cluster()
            .map(|()| ready_answer(&api))
            .map_err(|why| ApiError::new(Code::NotReady, why)),
        NodeState::Drained => Err(ApiError::new(Code::Draining, health.to_string())),
        _ => Err(ApiError::new(Code::NotReady, health.to_string())),
    }
}

fn ready_answer(api: &Api) -> Response {
    let mut answer = reply::text("ok");
    if api.replicated().is_fuller_than_another() {
        let headers = answer.headers_mut();
        headers.insert(NODE_FULL, HeaderValue::from_static("true"));
    }
    answer
}
