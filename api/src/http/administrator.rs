//! Makes the address of the caller known to the log lines of its request.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;

use crate::api::Api;
use crate::http::connection::ClientAddress;
use raftmq_telemetry::event::as_administrator;

/// Makes the address known to everything that the request's handler calls.
pub(crate) async fn name_administrator(
    State(api): State<Api>,
    request: Request,
    next: Next,
) -> Response {
    let address = ClientAddress::of(&request, &api);
    as_administrator(address, next.run(request)).await
}
