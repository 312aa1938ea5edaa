//! Applies the rate limits to each request.

use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::connection::ClientAddress;
use crate::api::Api;

/// Paths that are never limited: a node must not seem dead because a client sends too many requests.
pub(crate) const UNLIMITED: [&str; 2] = ["/live", "/ready"];

/// Refuses excess requests before they cause any work.
pub(crate) async fn limit(State(api): State<Api>, request: Request, next: Next) -> Response {
    if !UNLIMITED.contains(&request.uri().path()) {
        let from = ClientAddress::of(&request, &api);
        if let Err(refusal) = api.rate_limits().admit(from, Instant::now()) {
            return refusal.into_response();
        }
    }
    next.run(request).await
}
