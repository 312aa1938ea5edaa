//! Serves a `_limit` that exceeds one page of a list.
//!
//! The handler is asked for page after page. The headers depend on the last one, so the pages wait in a file without a
//! name, and memory holds only one at a time.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt, stream};
use raftmq_api_types::Code;
use serde::de::IgnoredAny;
use tokio::task::spawn_blocking;

use super::metered::StreamedBytes;
use super::parameters::Parameters;
use super::rows::RowCount;
use crate::api::Api;
use crate::error::ApiError;
use crate::reply::{self, Qualifiers};

/// The free disk space that a list leaves to the node's data.
const FREE_BYTES_MIN: u64 = 256 << 20;

pub(crate) async fn serve(
    State(api): State<Api>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let config = api.config();
    let query = request.uri().query().unwrap_or_default();
    let asked = Parameters::parse(query, config.max_row_limit)?.row_number("_limit")?;
    let Some(asked) = asked else {
        return Ok(next.run(request).await);
    };
    let mut wanted = asked as usize;
    if config.is_row_limit_set {
        wanted = wanted.min(config.max_row_limit as usize);
    }
    let (head, body) = request.into_parts();
    let first = next
        .clone()
        .run(Request::from_parts(head.clone(), body))
        .await;
    let mut all = Qualifiers::of(&first);
    let is_complete = matches!(first.extensions().get(), Some(RowCount(rows)) if *rows >= wanted);
    if is_complete || all.next_cursor.is_none() {
        return Ok(first);
    }
    let mut pages = Pages::default();
    let mut page = first;
    loop {
        let text = to_bytes(page.into_body(), usize::MAX).await;
        pages
            .add(
                text.map_err(|error| ApiError::internal(error.to_string()))?,
                &api,
            )
            .await?;
        let missing = wanted.saturating_sub(pages.rows);
        let (Some(cursor), 1..) = (&all.next_cursor, missing) else {
            return Ok(all.attach(pages.into_response()));
        };
        page = next.clone().run(request_for(&head, cursor, missing)?).await;
        if page.status() != StatusCode::OK {
            return Ok(page);
        }
        all.continue_with(Qualifiers::of(&page));
    }
}

/// The same request for the rows after `cursor`. The first page has the total already.
fn request_for(first: &Parts, cursor: &str, rows: usize) -> Result<Request, ApiError> {
    let mut target = format!("{}?_cursor={cursor}&_limit={rows}", first.uri.path());
    for pair in first.uri.query().unwrap_or_default().split('&') {
        let name = super::unknown_input::name_in(pair);
        if !["_cursor", "_limit", "_total"].contains(&&*name) {
            target.extend(["&", pair]);
        }
    }
    let mut head = first.clone();
    head.uri = (target.parse()).map_err(|_| ApiError::internal("the next page has no address"))?;
    Ok(Request::from_parts(head, Body::empty()))
}

/// The parts of one JSON array. Each ends with a row, because the tokens in a part are hidden together.
#[derive(Default)]
struct Pages {
    /// All parts but the last.
    file: Option<Arc<File>>,
    lengths: Vec<usize>,
    last: Vec<u8>,
    rows: usize,
}

impl Pages {
    async fn add(&mut self, array: Bytes, api: &Api) -> Result<(), ApiError> {
        let rows = serde_json::from_slice::<Vec<IgnoredAny>>(&array);
        let rows = rows
            .map_err(|error| ApiError::internal(error.to_string()))?
            .len();
        if rows == 0 {
            return Ok(());
        }
        let opening = if self.rows == 0 { b"[" } else { b"," };
        let part = [opening, &array[1..array.len() - 1]].concat();
        let previous = std::mem::replace(&mut self.last, part);
        self.rows += rows;
        if previous.is_empty() {
            return Ok(());
        }
        self.lengths.push(previous.len());
        let file = self.file.take();
        let folder = api.config().spool_dir.clone();
        let written = spawn_blocking(move || {
            if raftmq_platform::disk::free_bytes(&folder) < FREE_BYTES_MIN {
                return Err(io::Error::other("the disk is nearly full"));
            }
            let file = match file {
                Some(file) => file,
                None => Arc::new(tempfile::tempfile_in(folder)?),
            };
            (&*file).write_all(&previous)?;
            Ok(file)
        });
        let written = written.await.unwrap_or_else(|error| Err(error.into()));
        self.file = Some(written.map_err(|error| {
            let message = format!(
                "This node cannot collect so many rows: {error}. Leave out '_limit', and follow X-Next-Cursor."
            );
            ApiError::new(Code::InternalError, message)
        })?);
        Ok(())
    }

    fn into_response(mut self) -> Response {
        self.last
            .extend(if self.rows == 0 { &b"[]"[..] } else { b"]" });
        let Some(file) = self.file else {
            return reply::json_body(self.last.into());
        };
        let held_bytes = self.last.len() + self.lengths.iter().max().unwrap_or(&0);
        let mut end = 0;
        let stored = stream::iter(self.lengths).then(move |length| {
            let file = file.clone();
            let offset = end;
            end += length as u64;
            async move {
                let reading = spawn_blocking(move || {
                    let mut part = vec![0; length];
                    file.read_exact_at(&mut part, offset).map(|()| part)
                });
                reading.await?
            }
        });
        let parts = stored.chain(stream::iter([io::Result::Ok(self.last)]));
        let mut response = reply::json_body(Body::from_stream(parts));
        response
            .extensions_mut()
            .insert(StreamedBytes(held_bytes as u64));
        response
    }
}
