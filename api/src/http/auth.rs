//! Admits requests and their streams. If there is a token, everything but `/live`, `/ready` and the files of the
//! dashboard needs one. Otherwise, other machines also get the paths for monitoring, but nothing else. For the messages
//! of streams and for publishing, the login of a user can take the place of a token.

use std::io;
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::header;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};

use super::caller::{Caller, Rejection, Sender};
use super::connection::ClientAddress;
use super::dashboard_paths;
use super::{access, locality, login, monitoring_paths};
use crate::api::Api;
use crate::error::ApiError;
use crate::{http::rate::UNLIMITED, rate::Verdict};

/// Paths for load balancers, which hold no token.
const OPEN: [&str; 2] = UNLIMITED;
/// How soon a silent stream ends after its token was revoked. It sends nothing more in any case.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);

/// Refuses a request without the right token, before its parameters or body are checked.
pub(crate) async fn check(State(api): State<Api>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if OPEN.contains(&path) || dashboard_paths::is_part(path) {
        return next.run(request).await;
    }
    let from = ClientAddress::of(&request, &api);
    if let Err(error) = api.catch_up_on_standby().await {
        return error.into_response();
    }
    if let Some(credentials) = login::offered(&request, &api) {
        return login::serve(api, credentials, from, request, next).await;
    }
    let given = request.headers().get(header::AUTHORIZATION);
    let sender = Sender {
        address: from,
        is_local: locality::is_local_request(&request, &api.config()),
        is_monitoring: monitoring_paths::contains(path),
    };
    let identified = Caller::identify(&api, given.map(|value| value.as_bytes()), sender);
    let is_guess = matches!(identified, Err(Rejection::Wrong(_)));
    match api.rate_limits().judge(from, Instant::now(), || !is_guess) {
        Ok(Verdict::Granted | Verdict::Wrong) => {}
        Ok(Verdict::WrongForTheLastTime) => {
            tracing::warn!(%from, "HTTP: too many requests without the right token from this address; it is not heard for a while");
        }
        Err(refusal) => return refusal.into_response(),
    }
    let caller = match identified {
        Ok(caller) => caller,
        Err(rejection) => return ApiError::from(rejection).into_response(),
    };
    if !request.method().is_safe()
        && let Err(error) = caller.may_change_the_node(&api)
    {
        return error.into_response();
    }
    let response = access::serve(caller.clone(), request, next).await;
    let kind = response.headers().get(header::CONTENT_TYPE);
    let content = match kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
        true => Content::Events,
        false => Content::Stored,
    };
    response.map(|body| match body.size_hint().exact() {
        Some(_) => body,
        None => while_admitted(body, content, caller, api),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    /// Its parts can be newer than a revocation of the token.
    Events,
    Stored,
}

/// Aborts a streamed answer as soon as its request would be refused.
fn while_admitted(body: Body, content: Content, caller: Caller, api: Api) -> Body {
    let state = (body.into_data_stream(), caller, api);
    let parts = stream::try_unfold(state, move |(mut parts, caller, api)| async move {
        loop {
            let part = tokio::time::timeout(CONFIRM_INTERVAL, parts.next()).await;
            let caught_up = match content {
                Content::Events => api.catch_up_on_standby().await,
                Content::Stored => Ok(()),
            };
            if let Err(error) = caught_up.and_then(|()| caller.confirm(&api)) {
                return Err(axum::Error::new(io::Error::other(error.message)));
            }
            match part {
                Ok(Some(Ok(bytes))) => return Ok(Some((bytes, (parts, caller, api)))),
                Ok(Some(Err(error))) => return Err(error),
                Ok(None) => return Ok(None),
                Err(_) => {}
            }
        }
    });
    Body::from_stream(parts)
}
