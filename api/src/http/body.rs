//! Request bodies: bounded in size and in time, then JSON.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::extract::{FromRequest, Request};
use axum::http::header;
use futures::StreamExt;
use serde::de::DeserializeOwned;

use super::code::Code;
use super::error::ApiError;
use crate::api::Api;

/// How long the server reads and discards the rest of a refused body. Most clients read the response only after sending
/// everything, and would lose it if the connection closed earlier.
const DISCARD_TIME: Duration = Duration::from_secs(5);
/// Maximum bytes discarded. A client that sends more is disconnected.
const DISCARD_BYTES_MAX: usize = 256 << 20;

/// A JSON body. The content type is not checked, because `curl -d` sends a wrong one.
#[derive(Debug)]
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Api> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        let limit = api.config().max_body_bytes;
        Self::up_to(limit, request, api).await
    }
}

impl<T: DeserializeOwned> JsonBody<T> {
    /// Reads a body of at most `limit` bytes.
    pub(crate) async fn up_to(limit: usize, request: Request, api: &Api) -> Result<Self, ApiError> {
        let bytes = tokio::time::timeout(api.config().request_timeout, read(request, limit));
        let bytes = bytes.await.map_err(|_| too_slow())??;
        let value = serde_json::from_slice(&bytes);
        value
            .map(JsonBody)
            .map_err(|e| ApiError::new(Code::InvalidJson, e.to_string()))
    }
}

async fn read(request: Request, limit: usize) -> Result<Vec<u8>, ApiError> {
    let announced = axum::body::HttpBody::size_hint(request.body()).lower();
    if announced > limit as u64 {
        // A client that sent `Expect` (RFC 9110 §10.1.1) has not sent the body, and will not.
        if !request.headers().contains_key(header::EXPECT) {
            discard(request.into_body().into_data_stream()).await;
        }
        return Err(too_large(limit));
    }
    collect(request.into_body(), limit).await
}

async fn discard(mut stream: BodyDataStream) {
    let mut bytes = 0;
    let reading = async {
        while let Some(Ok(part)) = stream.next().await
            && bytes < DISCARD_BYTES_MAX
        {
            bytes += part.len();
        }
    };
    let _ = tokio::time::timeout(DISCARD_TIME, reading).await;
}

async fn collect(body: Body, limit: usize) -> Result<Vec<u8>, ApiError> {
    let mut stream = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(part) = stream.next().await {
        let cut = |e| ApiError::new(Code::IncompleteBody, format!("The body broke off: {e}"));
        let part = part.map_err(cut)?;
        if bytes.len() + part.len() > limit {
            discard(stream).await;
            return Err(too_large(limit));
        }
        bytes.extend_from_slice(&part);
    }
    Ok(bytes)
}

fn too_large(limit: usize) -> ApiError {
    let message = format!("The body has more than {limit} bytes.");
    ApiError::new(Code::BodyTooLarge, message)
}

fn too_slow() -> ApiError {
    let message = "The body did not arrive in time. Send it together with the header.";
    ApiError::new(Code::RequestTimeout, message)
}
