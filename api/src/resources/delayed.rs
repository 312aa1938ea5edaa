//! `/delayed_publishs`: delayed messages, in the format that RMQTT's dashboard expects.
//!
//! They are stored in the replicated table, so every node has all of them.

use std::ops::ControlFlow;

use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_api_types::Code;
use raftmq_mqtt::topic;
use schemars::JsonSchema;
use serde::Serialize;

use super::topics::{plain_filter, topic_name};
use crate::api::Api;
use crate::api::bookmarks::List;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::Direction;
use crate::openapi::{Header, Operation, TOPIC_FILTER, TOPIC_NAME, query};
use crate::replicated::{KnownDelayed, PIECE_ROWS};
use crate::reply::{self, Qualifiers};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/delayed_publishs",
            list,
            Operation::json::<Page>(
                "get_delayed_publishs",
                "Return the messages that wait to be published, the next one first",
            )
            .query([
                query::pattern(
                    "topic_filter",
                    &format!("^$|{TOPIC_FILTER}"),
                    "Topic filter, without the delay; empty: all.",
                )
                .default("#"),
                query::number("offset", u64::MAX, "Number of messages to skip.").default(0),
                query::limit("limit"),
            ])
            .counted()
            .consistent()
            .fails([Code::InvalidTopic])
            .header(Header::AppliedIndex),
        )
        .get(
            "/delayed_publishs/detail",
            one,
            Operation::json::<Detail>(
                "get_delayed_publish",
                "Return one of the messages that wait, with its payload",
            )
            .query([
                query::pattern("topic", TOPIC_NAME, "Topic name, without the delay.").required(),
                query::number(
                    "expired_time",
                    u64::MAX,
                    "When it is published, Unix milliseconds.",
                )
                .required(),
                query::text("client_id", "Client identifier of the publisher."),
                query::number(
                    "id",
                    u64::MAX,
                    "The `id` of the list; without it, the first.",
                ),
            ])
            .consistent()
            .fails([Code::MissingTopic, Code::InvalidTopic, Code::UnknownMessage])
            .header(Header::AppliedIndex),
        )
}

#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "DelayedPage")]
struct Page {
    items: Vec<Item>,
    has_more: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "DelayedMessage")]
struct Item {
    /// Tells apart the messages that are due in the same millisecond.
    id: u64,
    /// The node that answers: all have the message.
    node_id: u64,
    /// The topic that it is published to.
    topic: String,
    /// When it is published, Unix milliseconds.
    expired_time: u64,
    /// Client identifier of the publisher.
    client_id: String,
    qos: u32,
    retain: bool,
    /// Bytes.
    payload_len: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "DelayedMessageDetail")]
struct Detail {
    #[serde(flatten)]
    item: Item,
    /// Base64.
    payload: String,
}

impl Item {
    fn new(node_id: u64, message: &KnownDelayed) -> Self {
        Self {
            id: message.id,
            node_id,
            topic: message.topic.clone(),
            expired_time: message.due_ms,
            client_id: message.client_id.clone(),
            qos: message.qos,
            retain: message.retain,
            payload_len: message.payload.len(),
        }
    }
}

/// Passes the messages following `after` to `visit` until it returns `Break`.
async fn each(
    api: &Api,
    mut after: Option<(u64, u64)>,
    mut visit: impl FnMut(KnownDelayed) -> ControlFlow<()>,
) {
    loop {
        let piece = api.replicated().delayed_after(after, PIECE_ROWS);
        let is_last = piece.len() < PIECE_ROWS;
        after = piece.last().map(|message| (message.due_ms, message.id));
        if piece.into_iter().try_for_each(&mut visit).is_break() || is_last {
            return;
        }
        tokio::task::yield_now().await;
    }
}

async fn list(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let filter = parameters
        .filter_to_read("topic_filter")
        .filter(|filter| !filter.is_empty())
        .unwrap_or_else(|| "#".into());
    plain_filter(&filter)?;
    let offset: u64 = parameters.number("offset")?.unwrap_or(0);
    let limit = parameters.bounded("limit")? as usize;
    let count_all = parameters.total()?;
    api.freshen(parameters.consistency()?).await?;
    let applied_index = Some(api.replicated().applied_index());
    let list = List {
        filter: filter.clone(),
        direction: Direction::Ascending,
        changed_at: api.replicated().lists().delayed_changed_at,
    };
    // A delayed message leaves the list only by a log entry, so the time does not matter.
    let mut mark = api.delayed_bookmarks().find(list, offset, 0);
    let reads_all = count_all && mark.total.is_none();
    let (mut page, mut seen) = (Page::default(), mark.offset);
    let mut bytes_left = api.config().message_page_bytes();
    each(&api, mark.after, |message| {
        if !topic::matches(&filter, &message.topic) {
            return ControlFlow::Continue(());
        }
        seen += 1;
        if seen <= offset {
            return ControlFlow::Continue(());
        }
        if page.items.len() < limit && bytes_left > 0 {
            bytes_left = bytes_left.saturating_sub(message.topic.len() + message.client_id.len());
            page.items.push(Item::new(api.own_id(), &message));
            (mark.offset, mark.after) = (seen, Some((message.due_ms, message.id)));
        } else {
            page.has_more = true;
        }
        match page.has_more && !reads_all {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    })
    .await;
    mark.total = mark.total.or(reads_all.then_some(seen));
    let total = mark.total.filter(|_| count_all);
    api.delayed_bookmarks().keep(mark);
    let qualifiers = Qualifiers {
        applied_index,
        total,
        ..Default::default()
    };
    Ok(qualifiers.attach(reply::json(&page)))
}

async fn one(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let missing = || {
        ApiError::new(
            Code::MissingTopic,
            "Name the topic of the message: ?topic=a/b.",
        )
    };
    let topic = parameters.text("topic").ok_or_else(missing)?;
    topic_name(&topic)?;
    let no_time = || {
        let message =
            "Name the time of the message, as the list has it: &expired_time=1659176049000.";
        ApiError::new(Code::InvalidParameter, message)
    };
    let due_ms: u64 = parameters.number("expired_time")?.ok_or_else(no_time)?;
    let client_id = parameters.text("client_id");
    let id: Option<u64> = parameters.number("id")?;
    api.freshen(parameters.consistency()?).await?;
    let qualifiers = Qualifiers {
        applied_index: Some(api.replicated().applied_index()),
        ..Default::default()
    };
    let mut found = None;
    let before = due_ms.checked_sub(1).map(|before| (before, u64::MAX));
    each(&api, before, |message| {
        if message.due_ms != due_ms {
            return ControlFlow::Break(());
        }
        let is_it =
            message.topic == topic && client_id.as_ref().is_none_or(|id| *id == message.client_id);
        if !is_it || id.is_some_and(|id| id != message.id) {
            return ControlFlow::Continue(());
        }
        found = Some(message);
        ControlFlow::Break(())
    })
    .await;
    let gone = || {
        let message = "No such message is waiting. It may have been published already.";
        ApiError::new(Code::UnknownMessage, message)
    };
    let message = found.ok_or_else(gone)?;
    Ok(qualifiers.attach(reply::json(&Detail {
        item: Item::new(api.own_id(), &message),
        payload: STANDARD.encode(&message.payload),
    })))
}
