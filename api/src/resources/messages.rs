//! `GET /messages`: the messages that are published on any node, as server-sent events (WHATWG HTML §9.2).
//!
//! Each node samples its own messages, and sends a batch when this module asks for one. That happens only when the
//! socket has taken the previous batch. So a slow reader gets fewer messages, and learns how many are missing.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::StreamExt;
use futures::stream::{self, AbortHandle, Abortable, BoxStream, SelectAll};
use raftmq_api_types::{Code, FeedState, Skipped, WatchEnd, WatchRow};
use raftmq_mqtt::topic;
use schemars::JsonSchema;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use super::streams::precise_time;
use super::tail::event_stream;
use super::tail::lines::{COMMENT, line, node_state};
use super::tail::sources::{self, Heard, Open};
use crate::api::{Api, Phase};
use crate::endpoints::Endpoints;
use crate::node::{MessagesReply, WatchedMessage};
use crate::openapi::{Operation, TOPIC_FILTER, query};
use crate::resources::retains::message_properties;
use crate::{
    error::ApiError,
    http::{parameters::Parameters, places::Place},
};

/// How soon an idle watcher learns that its node drains, or that the members have changed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

const DETAIL: &str = "This is no subscription: publishers never wait for it, and under load it gets a sample. The \
    events are `message`, `skipped` for messages whose topics are unknown, `listening` and `unreachable` for each \
    node, and `ended` before the node closes the connection.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let summary = "Watch the messages that are published on any node, as server-sent events";
    let watching = Operation::events::<EventData<'static>>("watch_messages", summary)
        .detail(DETAIL)
        .query([query::pattern("topic", TOPIC_FILTER, "Topic filter.").required()])
        .needs_full_token()
        .fails([Code::InvalidTopic, Code::TooManyListeners, Code::Draining]);
    endpoints.get("/messages", watch, watching)
}

/// The data of an event.
#[derive(JsonSchema)]
#[schemars(untagged, rename = "WatchData")]
#[expect(
    dead_code,
    reason = "it names the shapes for the description; each is written by itself"
)]
enum EventData<'a> {
    Message(Box<WatchRow<'a>>),
    Skipped(Skipped<'a>),
    FeedState(FeedState<'a>),
    Ended(WatchEnd<'a>),
}

async fn watch(
    State(api): State<Api>,
    Extension(connection): Extension<Arc<Place>>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let filter = filter(&parameters)?;
    let open: Open<MessagesReply> = Arc::new(move |node| {
        let filter = filter.clone();
        Box::pin(async move { node.messages(filter).await })
    });
    let mut watcher = Watcher {
        _place: api.listener_place()?,
        heartbeat_at: Instant::now() + api.config().tail_heartbeat,
        api,
        connection,
        open,
        heard: SelectAll::new(),
        nodes: BTreeMap::new(),
    };
    watcher.check()?;
    let parts = stream::unfold(Some(watcher), async |watcher| {
        let mut watcher = watcher?;
        Some(match watcher.next().await {
            Ok(events) => (events, Some(watcher)),
            Err(error) => (single(ended(&error)), None),
        })
    });
    let events = parts.flatten().map(Ok::<_, Infallible>);
    Ok(event_stream(Body::from_stream(events)))
}

fn filter(parameters: &Parameters) -> Result<String, ApiError> {
    let filter = parameters
        .filter_to_read("topic")
        .map_or_else(|| parameters.required("topic"), Ok)?;
    let why = match topic::validate_filter(&filter) {
        Err(error) => format!("'topic' is no topic filter: {error}."),
        Ok(()) if topic::is_shared(&filter) => {
            "A watcher is no member of a share group. Leave out $share/GROUP/ or $queue/."
                .to_owned()
        }
        Ok(()) => return Ok(filter),
    };
    Err(ApiError::new(Code::InvalidTopic, why))
}

/// Events that are written one by one, because JSON can be six times as large as a batch.
type Events = BoxStream<'static, String>;

struct Watcher {
    api: Api,
    connection: Arc<Place>,
    open: Open<MessagesReply>,
    heard: SelectAll<Abortable<BoxStream<'static, Heard<MessagesReply>>>>,
    /// The nodes in `heard`, by their names.
    nodes: BTreeMap<String, AbortHandle>,
    /// When a comment is due.
    heartbeat_at: Instant,
    _place: OwnedSemaphorePermit,
}

impl Watcher {
    /// Fails if the watch must end. Otherwise follows the changes of the members.
    fn check(&mut self) -> Result<(), ApiError> {
        if self.api.phase() == Phase::Draining {
            let message = "This node is draining. Ask another node.";
            return Err(ApiError::new(Code::Draining, message));
        }
        let mut former = std::mem::take(&mut self.nodes);
        for member in self.api.members() {
            let name = member.name.clone();
            let handle = former.remove(&name).unwrap_or_else(|| {
                let feed = sources::of(&self.api, member, self.open.clone());
                let (feed, handle) = stream::abortable(feed);
                self.heard.push(feed);
                handle
            });
            self.nodes.insert(name, handle);
        }
        former.values().for_each(AbortHandle::abort);
        Ok(())
    }

    async fn next(&mut self) -> Result<Events, ApiError> {
        self.connection.keep_for_events(0);
        loop {
            self.connection.room_for_events().await;
            let heard = timeout(CHECK_INTERVAL, self.heard.next()).await;
            self.check()?;
            let events = match heard {
                Ok(Some(Heard::Told { node_id, told })) if told != MessagesReply::default() => {
                    let bytes = told
                        .messages
                        .iter()
                        .map(|it| it.topic.len() + it.payload.len());
                    self.connection.keep_for_events(bytes.sum());
                    batch(node_id, told)
                }
                Ok(Some(Heard::Listening { node_id })) => {
                    single(node_state("listening", node_id, None))
                }
                Ok(Some(Heard::Unreachable { node_id, error })) => {
                    single(node_state("unreachable", node_id, Some(&error)))
                }
                _ if Instant::now() >= self.heartbeat_at => single(COMMENT.to_owned()),
                _ => continue,
            };
            self.heartbeat_at = Instant::now() + self.api.config().tail_heartbeat;
            return Ok(events);
        }
    }
}

fn single(event: String) -> Events {
    Box::pin(stream::iter([event]))
}

fn batch(node_id: u64, reply: MessagesReply) -> Events {
    let (event, count) = ("skipped", reply.skipped);
    let skipped = (count > 0).then(|| line(event, &Skipped { event, count }));
    let messages = reply.messages.into_iter();
    let messages = messages.map(move |row| message(node_id, row));
    Box::pin(stream::iter(messages.chain(skipped)))
}

fn message(node_id: u64, row: WatchedMessage) -> String {
    let is_cut = row.payload_bytes > row.payload.len() as u64;
    let (payload, encoding) = match std::str::from_utf8(&row.payload) {
        Ok(text) => (text.into(), "plain"),
        // The cut has split a character.
        Err(error) if is_cut && error.error_len().is_none() => {
            let text = String::from_utf8_lossy(&row.payload[..error.valid_up_to()]);
            (text, "plain")
        }
        Err(_) => (BASE64_STANDARD.encode(&row.payload).into(), "base64"),
    };
    let message = WatchRow {
        event: "message",
        node_id,
        time: precise_time(row.at_ms),
        topic: &row.topic,
        qos: row.qos,
        retain: row.retain,
        clientid: &row.client_id,
        payload,
        encoding,
        payload_len: row.payload_bytes,
        properties: row.properties.map(message_properties),
        skipped: row.replaced,
    };
    line(message.event, &message)
}

fn ended(error: &ApiError) -> String {
    let ended = WatchEnd {
        event: "ended",
        code: error.code.name(),
        message: &error.message,
    };
    line(ended.event, &ended)
}
