//! Responses: JSON with its charset, plain text, and metadata headers.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

/// Nodes that are missing in a flat answer: their identifiers, ascending, with commas.
const UNREACHABLE_NODES: HeaderName = HeaderName::from_static("x-unreachable-nodes");
/// The applied index at which replicated state was read.
const APPLIED_INDEX: HeaderName = HeaderName::from_static("x-applied-index");
/// The `_cursor` value for the next page; absent on the last one.
const NEXT_CURSOR: HeaderName = HeaderName::from_static("x-next-cursor");

/// How many rows the whole list has.
const TOTAL_COUNT: HeaderName = HeaderName::from_static("x-total-count");
/// Parameters that were ignored, as they were written, with commas.
const IGNORED_PARAMETERS: HeaderName = HeaderName::from_static("x-ignored-parameters");
/// Present if the request carried a token that is not a full one.
const ACCESS: HeaderName = HeaderName::from_static("x-access");
/// The effect of the request's `Idempotency-Key`.
const IDEMPOTENCY: HeaderName = HeaderName::from_static("x-idempotency");

/// The metadata headers of a response. Pages of other origins may read them.
pub(crate) fn qualifying() -> [HeaderName; 9] {
    [
        ACCESS,
        UNREACHABLE_NODES,
        APPLIED_INDEX,
        NEXT_CURSOR,
        TOTAL_COUNT,
        IGNORED_PARAMETERS,
        IDEMPOTENCY,
        header::ETAG,
        header::RETRY_AFTER,
    ]
}

/// Tells the caller the scope of its token, so that a page can hide its actions.
pub(crate) fn with_access(mut response: Response, scope: &str) -> Response {
    put(response.headers_mut(), ACCESS, scope);
    response
}

/// Says whether the key of a request was `new`, `repeated` or `ignored`.
pub(crate) fn with_idempotency(mut response: Response, effect: &str) -> Response {
    put(response.headers_mut(), IDEMPOTENCY, effect);
    response
}

/// Names the parameters that made no difference to the answer.
pub(crate) fn with_ignored(mut response: Response, names: &str) -> Response {
    put(response.headers_mut(), IGNORED_PARAMETERS, names);
    response
}

/// `application/json; charset=utf-8`, status 200; 500 when the value cannot be written as JSON.
pub(crate) fn json<T: Serialize + ?Sized>(value: &T) -> Response {
    match serde_json::to_vec(value) {
        Ok(bytes) => json_body(bytes.into()),
        Err(error) => unwritable(&error),
    }
}

/// `application/json; charset=utf-8`, status 200, for a body that is JSON.
pub(crate) fn json_body(body: Body) -> Response {
    typed("application/json; charset=utf-8", body)
}

/// 500: an answer could not be written.
pub(crate) fn unwritable(error: &serde_json::Error) -> Response {
    tracing::error!(%error, "an answer could not be written as JSON");
    StatusCode::INTERNAL_SERVER_ERROR.into_response()
}

/// `text/plain; charset=utf-8`, status 200.
pub(crate) fn text(text: impl Into<Body>) -> Response {
    typed("text/plain; charset=utf-8", text.into())
}

/// The text that a dry run has in the place of `ok`.
pub(crate) fn forecast(amounts: &str) -> Response {
    text(format!("dry run: would delete {amounts}"))
}

pub(crate) fn typed(content_type: &'static str, body: Body) -> Response {
    (
        [(header::CONTENT_TYPE, HeaderValue::from_static(content_type))],
        body,
    )
        .into_response()
}

/// The values of a response's metadata headers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Qualifiers {
    pub(crate) unreachable: Vec<u64>,
    pub(crate) applied_index: Option<u64>,
    pub(crate) next_cursor: Option<String>,
    pub(crate) total: Option<u64>,
}

impl Qualifiers {
    /// The values that [`Qualifiers::attach`] has given this response.
    pub(crate) fn of(response: &Response) -> Qualifiers {
        response.extensions().get().cloned().unwrap_or_default()
    }

    /// Adds the values of the next page of a list.
    pub(crate) fn continue_with(&mut self, next: Qualifiers) {
        self.next_cursor = next.next_cursor;
        self.unreachable.extend(next.unreachable);
        self.unreachable.sort_unstable();
        self.unreachable.dedup();
    }

    pub(crate) fn attach(self, mut response: Response) -> Response {
        response.extensions_mut().insert(self.clone());
        let headers = response.headers_mut();
        if !self.unreachable.is_empty() {
            let ids: Vec<String> = self.unreachable.iter().map(u64::to_string).collect();
            put(headers, UNREACHABLE_NODES, &ids.join(","));
        }
        if let Some(index) = self.applied_index {
            put(headers, APPLIED_INDEX, &index.to_string());
        }
        if let Some(cursor) = self.next_cursor {
            put(headers, NEXT_CURSOR, &cursor);
        }
        if let Some(total) = self.total {
            put(headers, TOTAL_COUNT, &total.to_string());
        }
        response
    }
}

/// Values are digits, commas, base64url and parts of a query string: always valid in a header.
fn put(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}
