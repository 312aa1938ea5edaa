//! Request bodies: bounded in size, in time and by the memory budget, then JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{BodyDataStream, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::header;
use bytes::Bytes;
use futures::StreamExt;
use raftmq_api_types::Code;
use raftmq_mqtt::budget::Part;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::places::Place;
use super::resemblance::Shapes;
use super::unknown_input::{self, Ignored};
use crate::api::Api;
use crate::error::ApiError;

/// How long the server reads and discards the rest of a refused body. Most clients read the response only after sending
/// everything, and would lose it if the connection closed earlier.
const DISCARD_TIME: Duration = Duration::from_secs(5);
/// The memory of a parsed element of a list, beside its text. A comma separates such elements, also within `topics`.
const ELEMENT_BYTES: usize = 64;
/// The text, its value, and a copy that the handler makes.
const COPIES: usize = 3;
/// The memory of an object in a tree of `serde_json::Value`, whose map allocates a whole node, and of an array.
const OBJECT_BYTES: usize = 700;
const ARRAY_BYTES: usize = 128;
/// A tree may take the share of HTTP, or this much: the largest mapping, and a sample with the most elements.
const TREE_BYTES_MIN: usize = 12 << 20;

/// Refuses a text whose tree of values would take too much memory. Returns the size of that tree.
pub(crate) fn check_tree(text: &[u8], api: &Api) -> Result<usize, ApiError> {
    let bytes_of = |byte: &u8| match byte {
        b'{' => OBJECT_BYTES,
        b'[' => ARRAY_BYTES,
        b',' => ELEMENT_BYTES,
        _ => 1,
    };
    let (bytes, share) = (
        text.iter().map(bytes_of).sum(),
        api.config().budget.of(Part::Http).limit_bytes(),
    );
    match bytes <= TREE_BYTES_MIN.max(share as usize) {
        true => Ok(bytes),
        false => Err(ApiError::new(
            Code::BodyTooLarge,
            "The JSON has too many objects and elements.",
        )),
    }
}

/// Like [`JsonBody`], for a type that keeps JSON of any shape.
#[derive(Debug)]
pub(crate) struct JsonTree<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Api> for JsonTree<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        let (body, text) = Arriving::whole(request, api.config().max_body_bytes, api).await?;
        let bytes = COPIES * check_tree(&text, api)?;
        body.parse_with(&text, bytes).await.map(JsonTree)
    }
}

/// A JSON body. The content type is not checked, because `curl -d` sends a wrong one.
#[derive(Debug)]
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Api> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        let (body, text) = Arriving::whole(request, api.config().max_body_bytes, api).await?;
        body.parse(&text).await.map(JsonBody)
    }
}

/// Like [`JsonBody`], with four times the usual limit.
#[derive(Debug)]
pub(crate) struct LargeJsonBody<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Api> for LargeJsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        let (body, text) = Arriving::whole(request, 4 * api.config().max_body_bytes, api).await?;
        body.parse(&text).await.map(LargeJsonBody)
    }
}

/// Like [`JsonBody`], with room for the largest payload in Base64.
#[derive(Debug)]
pub(crate) struct MessageBody<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Api> for MessageBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        // Base64 adds a third, and the rest is for the other fields.
        let for_payload = api.config().max_payload_bytes / 2 * 3;
        let limit = for_payload.max(api.config().max_body_bytes);
        let (body, text) = Arriving::whole(request, limit, api).await?;
        body.parse(&text).await.map(MessageBody)
    }
}

/// A body on its way from the client. If it is dropped early, its rest is discarded while the answer is sent.
pub(crate) struct Arriving {
    /// `None` after the end, and if the client waits for permission to send.
    stream: Option<BodyDataStream>,
    place: Arc<Place>,
    ignored: Ignored,
    shapes: Option<Shapes>,
    announced: u64,
    received: u64,
    limit: u64,
    deadline: Instant,
}

impl Arriving {
    /// Refuses a body that announces more than `limit` bytes, before it is read.
    pub(crate) fn open(request: Request, limit: u64, api: &Api) -> Result<Arriving, ApiError> {
        let place = request.extensions().get::<Arc<Place>>().cloned();
        let place = place.ok_or_else(|| ApiError::internal("the request has no connection"))?;
        let announced = request.body().size_hint().lower();
        // A client that sent `Expect` (RFC 9110 §10.1.1) has not sent the body, and will not.
        let is_withheld = announced > limit && request.headers().contains_key(header::EXPECT);
        let body = Arriving {
            ignored: request.extensions().get().cloned().unwrap_or_default(),
            shapes: request.extensions().get().copied(),
            stream: (!is_withheld).then(|| request.into_body().into_data_stream()),
            place,
            announced,
            received: 0,
            limit,
            deadline: Instant::now() + api.config().request_timeout,
        };
        match announced > limit {
            true => Err(too_large(limit)),
            false => Ok(body),
        }
    }

    async fn whole(
        request: Request,
        limit: usize,
        api: &Api,
    ) -> Result<(Arriving, Vec<u8>), ApiError> {
        let mut body = Arriving::open(request, limit as u64, api)?;
        let mut text = Vec::new();
        while let Some(part) = body.next_part(text.capacity()).await? {
            text.extend_from_slice(&part);
        }
        Ok((body, text))
    }

    /// The `Content-Length`, or 0.
    pub(crate) fn announced_bytes(&self) -> u64 {
        self.announced
    }

    /// The next part; `None` at the end. The caller holds `held_bytes` meanwhile.
    pub(crate) async fn next_part(&mut self, held_bytes: usize) -> Result<Option<Bytes>, ApiError> {
        let Some(stream) = &mut self.stream else {
            return Ok(None);
        };
        self.place.wait_with(held_bytes);
        let part = tokio::time::timeout_at(self.deadline, stream.next()).await;
        let Ok(Some(Ok(part))) = part else {
            self.stream = None;
            let cut = |e| ApiError::new(Code::IncompleteBody, format!("The body broke off: {e}"));
            return part.map_err(|_| too_slow())?.transpose().map_err(cut);
        };
        self.received += part.len() as u64;
        match self.received > self.limit {
            true => Err(too_large(self.limit)),
            false => Ok(Some(part)),
        }
    }

    /// Waits until there is memory for the text, its value and a copy that the handler makes. Then parses the text.
    pub(crate) async fn parse<T: DeserializeOwned>(self, text: &[u8]) -> Result<T, ApiError> {
        let commas = text.iter().filter(|byte| **byte == b',').count();
        self.parse_with(text, COPIES * text.len() + ELEMENT_BYTES * commas)
            .await
    }

    async fn parse_with<T: DeserializeOwned>(
        self,
        text: &[u8],
        bytes: usize,
    ) -> Result<T, ApiError> {
        self.place.work_with(bytes as u64).await;
        let mut parser = serde_json::Deserializer::from_slice(text);
        let mut paths = Vec::new();
        let value = serde_ignored::deserialize(&mut parser, |path| {
            if paths.len() < unknown_input::NAMES_MAX {
                // The path has the step `?` for each `Option`.
                paths.push(path.to_string().replace(".?", ""));
            }
        });
        let value = value
            .and_then(|value| parser.end().map(|()| value))
            .map_err(|e| ApiError::new(Code::InvalidJson, e.to_string()))?;
        if !paths.is_empty()
            && let Some(shapes) = self.shapes
            && let Some((path, known)) = shapes.misnamed(&paths, text)
        {
            return Err(unknown_input::misnamed(Code::InvalidJson, path, &known));
        }
        for path in &paths {
            self.ignored.add(path);
        }
        Ok(value)
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        if let (Some(mut stream), Ok(runtime)) = (self.stream.take(), Handle::try_current()) {
            let reading = async move { while let Some(Ok(_)) = stream.next().await {} };
            runtime.spawn(tokio::time::timeout(DISCARD_TIME, reading));
        }
    }
}

pub(crate) fn too_large(limit: u64) -> ApiError {
    let message = format!("The body has more than {limit} bytes.");
    ApiError::new(Code::BodyTooLarge, message)
}

fn too_slow() -> ApiError {
    let message = "The body did not arrive in time. Send it together with the header.";
    ApiError::new(Code::RequestTimeout, message)
}
