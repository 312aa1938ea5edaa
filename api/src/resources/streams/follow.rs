//! `GET /streams/{name}/follow`: messages as server-sent events (WHATWG HTML §9.2).
//!
//! The next batch is read only when the socket has taken the previous one. So a slow listener only falls behind.

use std::convert::Infallible;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use futures::stream;
use raftmq_api_types::{Code, StreamEnd, StreamGap, StreamMessage};
use raftmq_mqtt::stream_filter::Start;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use super::cursor::{self, Cursor, Login, Selection};
use super::{find, freshen, serving};
use crate::api::followers::Follower;
use crate::api::{Api, Phase};
use crate::endpoints::Endpoints;
use crate::openapi::Operation;
use crate::resources::tail::event_stream;
use crate::{
    api::Consistency,
    error::ApiError,
    http::{parameters::Parameters, places::Place, segment::Segment},
};

/// How soon an idle listener learns that its node drains or has lost the cluster, or that its login has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The events for a batch of this size need no room. JSON can be six times as large.
const SMALL_BATCH_BYTES: usize = 2 << 10;
/// The most that an event has beside its data. Without room for its end, a large text would double.
const EVENT_FRAME_BYTES: usize = 64;

const DETAIL: &str = "The events are `message`, `gap` if the stream has dropped messages that were not sent, and \
    `ended` before the node closes the connection. The `id` is the sequence number. The header `Last-Event-ID` \
    continues behind that number on any node, and takes precedence over `from`.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let summary = "Follow the messages of a stream, as server-sent events";
    let following =
        Operation::events::<EventData<'static>>("follow_stream", summary).detail(DETAIL);
    let following =
        cursor::reading(following, "latest").fails([Code::TooManyListeners, Code::Draining]);
    endpoints.get("/streams/{name}/follow", follow, following)
}

/// The data of an event.
#[derive(JsonSchema)]
#[schemars(untagged, rename = "StreamEventData")]
#[expect(
    dead_code,
    reason = "it names the shapes for the description; each is written by itself"
)]
enum EventData<'a> {
    Message(Box<StreamMessage<'a>>),
    Gap(StreamGap),
    Ended(StreamEnd<'a>),
}

async fn follow(
    State(api): State<Api>,
    Extension(connection): Extension<Arc<Place>>,
    Segment(name): Segment,
    headers: HeaderMap,
    parameters: Parameters,
    login: Login,
) -> Result<Response, ApiError> {
    let start = cursor::start(&parameters)?;
    let selection = Selection::new(&name, &parameters, login.clone())?;
    let last = last_event_id(&headers)?;
    may_go_on(&api)?;
    let follower = Follower::admit(&api, login.as_ref().map(|it| it.0.user()))?;
    let start = match last {
        Some(last) => resumed(&api, &name, last).await?,
        None => start.unwrap_or(Start::Latest),
    };
    let listener = Listener {
        cursor: Cursor::open(api, selection, start).await?,
        heartbeat_at: Instant::now(),
        connection,
        _follower: follower,
    };
    let parts = stream::unfold(Some(listener), async |listener| {
        let mut listener = listener?;
        let mut text = String::new();
        let outcome = listener.write_next(&mut text).await;
        if let Err(ApiError { code, message, .. }) = &outcome {
            write_event(
                &mut text,
                "ended",
                &StreamEnd {
                    code: code.name(),
                    message,
                },
            );
        }
        Some((
            Ok::<_, Infallible>(text),
            outcome.is_ok().then_some(listener),
        ))
    });
    Ok(event_stream(Body::from_stream(parts)))
}

fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    let Some(value) = headers
        .get("last-event-id")
        .filter(|value| !value.is_empty())
    else {
        return Ok(None);
    };
    let invalid = || {
        ApiError::new(
            Code::InvalidParameter,
            "The header Last-Event-ID has to be a sequence number.",
        )
    };
    let last = value.to_str().ok().and_then(|text| text.parse().ok());
    last.map(Some).ok_or_else(invalid)
}

/// Refuses a number that the stream has never had. The listener would silently skip all messages up to it.
async fn resumed(api: &Api, name: &str, last: u64) -> Result<Start, ApiError> {
    if find(api, name)?.next <= last {
        freshen(api, Consistency::Leader).await?;
    }
    if find(api, name)?.next <= last {
        let message = format!(
            "The stream has no message {last} (Last-Event-ID). It may have been deleted and added again."
        );
        return Err(ApiError::new(Code::InvalidParameter, message));
    }
    Ok(Start::Sequence(last + 1))
}

fn may_go_on(api: &Api) -> Result<(), ApiError> {
    match api.phase() {
        Phase::Draining => Err(ApiError::new(
            Code::Draining,
            "This node is draining. Ask another node.",
        )),
        Phase::Starting | Phase::Serving => serving(api),
    }
}

struct Listener {
    cursor: Cursor,
    /// When a comment is due.
    heartbeat_at: Instant,
    connection: Arc<Place>,
    _follower: Follower,
}

impl Listener {
    /// Writes the next events, or a comment.
    async fn write_next(&mut self, text: &mut String) -> Result<(), ApiError> {
        while text.is_empty() {
            may_go_on(&self.cursor.api)?;
            self.cursor.selection.rights()?;
            if Instant::now() >= self.heartbeat_at {
                // An id without data moves the place at which a browser resumes (§9.2.6), also past filtered messages.
                let _ = write!(text, ": waiting\nid: {}\n\n", self.cursor.next - 1);
                break;
            }
            let growing = self
                .cursor
                .streams()
                .wait_for(self.cursor.stream, self.cursor.next);
            let pause =
                CHECK_INTERVAL.min(self.heartbeat_at.saturating_duration_since(Instant::now()));
            let grown = timeout(pause, growing).await;
            if let Ok(grown) = grown {
                grown?;
                self.write_batch(text).await?;
            }
        }
        self.heartbeat_at = Instant::now() + self.cursor.api.config().tail_heartbeat;
        Ok(())
    }

    async fn write_batch(&mut self, text: &mut String) -> Result<(), ApiError> {
        let batch = self.cursor.read().await?;
        let bytes: usize = batch.entries.iter().map(|it| it.frame.len()).sum();
        let is_small = bytes <= SMALL_BATCH_BYTES && self.connection.is_small();
        if !is_small && !self.connection.has_room_for_events() {
            drop(batch);
            self.connection.room_for_events().await;
            return Ok(());
        }
        self.cursor.api.catch_up_on_standby().await?;
        let rights = self.cursor.selection.rights()?;
        if batch.gap > 0 {
            let _ = writeln!(text, "id: {}", self.cursor.next + batch.gap - 1);
            write_event(text, "gap", &StreamGap { count: batch.gap });
        }
        for entry in &batch.entries {
            if let Some(json) = self.cursor.select(entry, rights.as_deref())? {
                text.reserve(json.get().len() + EVENT_FRAME_BYTES);
                let _ = write!(
                    text,
                    "id: {}\nevent: message\ndata: {json}\n\n",
                    entry.sequence
                );
            }
        }
        self.cursor.next = batch.next;
        Ok(())
    }
}

/// Compact JSON has no line breaks, so the data is one line. Numbers and texts can always be written.
fn write_event(text: &mut String, event: &str, data: &impl Serialize) {
    let json = serde_json::to_string(data).unwrap_or_default();
    let _ = write!(text, "event: {event}\ndata: {json}\n\n");
}
