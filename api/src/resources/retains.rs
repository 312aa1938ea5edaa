//! `/retains`: the retained messages of the cluster, from the replicated table.
//!
//! The table is read in pieces, and an answer is bounded by bytes, too: a page may end before its limit,
//! and `has_more` says so. The next page begins at `offset` plus the items of this one.

use std::ops::ControlFlow;

use axum::extract::State;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_api_types::{
    Code, MessageProperties, RetainedFrom, RetainedPage, RetainedPublish, RetainedPublisherId,
    RetainedRow,
};

use super::topics::{plain_filter, topic_name};
use crate::api::bookmarks::List;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http;
use crate::http::parameters::Parameters;
use crate::node::{Direction, Order, OrderField, PublishProperties, UserProperty};
use crate::openapi::{Header, Operation, TOPIC_FILTER, TOPIC_NAME, Text, query};
use crate::replicated::{KnownRetained, PIECE_RETAINED, ReplicationError};
use crate::reply::{self, Qualifiers};
use crate::time;
use crate::{api::Api, config::ApiConfig};

/// How far a sorted list can be read. The sort keys stay in memory while the table is scanned.
const SORTED_MAX: usize = 100_000;

/// A field by which retained messages can be sorted.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum RetainedField {
    #[default]
    Topic,
    CreateTime,
    PayloadLength,
}

impl OrderField for RetainedField {
    const NAMED: &'static [(&'static str, Self)] = &[
        ("topic", RetainedField::Topic),
        ("create_time", RetainedField::CreateTime),
        ("payload_len", RetainedField::PayloadLength),
    ];
}

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/retains",
            list,
            Operation::json::<RetainedPage>(
                "get_retains",
                "Return the retained messages whose topic matches a filter",
            )
            .query([
                query::pattern(
                    "topic_filter",
                    &format!("^$|{TOPIC_FILTER}"),
                    "Topic filter; empty: all.",
                )
                .default("#"),
                query::pattern(
                    "topic",
                    &format!("^$|{TOPIC_FILTER}"),
                    "The same, when `topic_filter` is left out.",
                ),
                query::number("offset", u64::MAX, "Number of messages to skip.").default(0),
                query::limit("limit"),
            ])
            .sorted::<RetainedField>()
            .counted()
            .consistent()
            .fails([Code::InvalidTopic])
            .header(Header::AppliedIndex),
        )
        .delete(
            "/retains",
            delete,
            Operation::text(
                "delete_retain",
                "Delete the retained message of a topic",
                Text::Ok,
            )
            .query([query::pattern("topic", TOPIC_NAME, "Topic name.").required()])
            .fails([
                Code::MissingTopic,
                Code::InvalidTopic,
                Code::UnknownTopic,
                Code::NoLeader,
            ]),
        )
}

pub(crate) fn message_properties(properties: PublishProperties) -> MessageProperties {
    let pair = |UserProperty { name, value }| (name, value);
    MessageProperties {
        payload_format_indicator: properties.payload_is_utf8.map(u8::from),
        message_expiry_interval: properties.expiry_seconds,
        content_type: properties.content_type,
        response_topic: properties.response_topic,
        correlation_data: properties.correlation_data.map(|d| STANDARD.encode(d)),
        user_properties: properties.user_properties.into_iter().map(pair).collect(),
    }
}

fn retained_row(
    message: KnownRetained,
    remaining_ttl: Option<u64>,
    rmqtt_answers: bool,
) -> RetainedRow {
    let client_id = message.client_id;
    let from = client_id.clone();
    let from = match rmqtt_answers {
        true => RetainedFrom::Object {
            id: RetainedPublisherId { client_id: from },
        },
        false => RetainedFrom::Name(from),
    };
    RetainedRow {
        topic: message.topic.clone(),
        payload_len: message.payload.len(),
        msg_id: None,
        from,
        publish: RetainedPublish {
            topic: message.topic,
            qos: message.qos,
            retain: true,
            dup: false,
            payload: STANDARD.encode(&message.payload),
            create_time: message.received_at_ms,
            properties: message_properties(message.properties),
        },
        remaining_ttl,
        client_id: Some(client_id).filter(|id| !id.is_empty()),
    }
}

/// Fills a page; messages are offered in the order of their topics.
struct PageBuilder {
    to_skip: u64,
    limit: usize,
    bytes: usize,
    /// The page takes no further message once it has this size.
    bytes_max: usize,
    /// See [`ApiConfig`].
    rmqtt_answers: bool,
    /// Whether messages after the page are counted, too.
    count_all: bool,
    /// Messages that have been offered and have not expired.
    total: u64,
    page: RetainedPage,
}

impl PageBuilder {
    fn new(to_skip: u64, limit: u32, bytes_max: usize) -> Self {
        Self {
            to_skip,
            limit: limit as usize,
            bytes: 0,
            bytes_max,
            rmqtt_answers: false,
            count_all: false,
            total: 0,
            page: RetainedPage {
                items: Vec::new(),
                has_more: false,
            },
        }
    }

    /// `Break`: the page is full, and no further message makes a difference.
    fn offer(&mut self, message: KnownRetained, now_ms: u64) -> ControlFlow<()> {
        let seconds_left = message.seconds_left(now_ms);
        if seconds_left == Some(0) {
            return ControlFlow::Continue(());
        }
        self.total += 1;
        if self.to_skip > 0 {
            self.to_skip -= 1;
            return ControlFlow::Continue(());
        }
        let is_full = self.page.items.len() >= self.limit || self.bytes >= self.bytes_max;
        if self.page.has_more || is_full {
            self.page.has_more = true;
            return match self.count_all {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            };
        }
        self.bytes += message.bytes();
        self.page
            .items
            .push(retained_row(message, seconds_left, self.rmqtt_answers));
        ControlFlow::Continue(())
    }
}

async fn list(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let filter = parameters
        .filter_to_read("topic_filter")
        .or_else(|| parameters.filter_to_read("topic"))
        .filter(|filter| !filter.is_empty())
        .unwrap_or_else(|| "#".into());
    plain_filter(&filter)?;
    let offset = parameters.number("offset")?.unwrap_or(0);
    let limit = parameters.bounded("limit")?;
    let order = parameters.sort::<RetainedField>()?;
    let count_all = parameters.total()?;
    api.freshen(parameters.consistency()?).await?;
    let applied_index = Some(api.replicated().applied_index());
    let builder = PageBuilder {
        rmqtt_answers: api.config().rmqtt_answers,
        count_all,
        ..PageBuilder::new(offset, limit, api.config().message_page_bytes())
    };
    // Downwards the table cannot skip the topics that fail behind a `+`.
    let is_in_table =
        |direction: &Direction| *direction == Direction::Ascending || !filter.contains('+');
    let builder = match order.in_table().filter(is_in_table) {
        Some(direction) => read(&api, &filter, direction, builder).await?,
        None => sorted(&api, &filter, order, builder).await?,
    };
    let qualifiers = Qualifiers {
        applied_index,
        total: count_all.then_some(builder.total),
        ..Default::default()
    };
    Ok(qualifiers.attach(reply::json(&builder.page)))
}

/// Reads the table in its own order, from the end of an earlier page if that is still valid.
async fn read(
    api: &Api,
    filter: &str,
    direction: Direction,
    mut builder: PageBuilder,
) -> Result<PageBuilder, ApiError> {
    let (offset, now_ms) = (builder.to_skip, time::now_ms());
    if direction == Direction::Descending {
        builder.limit = builder.limit.min(SORTED_MAX - sorted_offset(offset)?);
    }
    let list = List {
        filter: filter.to_owned(),
        direction,
        changed_at: api.replicated().lists().retained_changed_at,
    };
    let mut mark = api.retained_bookmarks().find(list, offset, now_ms);
    (builder.to_skip, builder.total) = (offset - mark.offset, mark.offset);
    builder.count_all &= mark.total.is_none();
    each(api, filter, direction, mark.after.clone(), |message| {
        if let Some(end_ms) = message.expires_at_ms().filter(|end_ms| *end_ms > now_ms) {
            mark.valid_ms.end = mark.valid_ms.end.min(end_ms);
        }
        builder.offer(message, now_ms)
    })
    .await;
    if let Some(last) = builder.page.items.last() {
        mark.offset = offset + builder.page.items.len() as u64;
        mark.after = Some(last.topic.clone());
    }
    mark.total = mark.total.or(builder.count_all.then_some(builder.total));
    builder.total = mark.total.unwrap_or_default();
    api.retained_bookmarks().keep(mark);
    Ok(builder)
}

/// Passes the messages that match a filter and follow `after` to `offer`, until it returns `Break`.
async fn each(
    api: &Api,
    filter: &str,
    direction: Direction,
    mut after: Option<String>,
    mut offer: impl FnMut(KnownRetained) -> ControlFlow<()>,
) {
    loop {
        let piece =
            api.replicated()
                .retained_after(filter, direction, after.as_deref(), PIECE_RETAINED);
        let seen = piece.found.into_iter().try_for_each(&mut offer);
        after = piece.next;
        if seen.is_break() || after.is_none() {
            return;
        }
        tokio::task::yield_now().await;
    }
}

/// Finds the topics of the page first, then reads their messages: payloads of all others are not kept.
async fn sorted(
    api: &Api,
    filter: &str,
    order: Order<RetainedField>,
    mut builder: PageBuilder,
) -> Result<PageBuilder, ApiError> {
    let offset = sorted_offset(std::mem::take(&mut builder.to_skip))?;
    let end = offset.saturating_add(builder.limit).min(SORTED_MAX);
    let now_ms = time::now_ms();
    let bytes_max = ApiConfig::row_page_bytes(&api.config().budget);
    let mut first = http::page::Page::<String, String>::first(order, end, bytes_max);
    let mut total = 0;
    each(api, filter, Direction::Ascending, None, |message| {
        if message.seconds_left(now_ms) != Some(0) {
            total += 1;
            let value = match order.field {
                RetainedField::Topic => 0,
                RetainedField::CreateTime => message.received_at_ms,
                RetainedField::PayloadLength => message.payload.len() as u64,
            };
            let topic = message.topic;
            let bytes = 2 * (size_of::<String>() + topic.len());
            first.offer((value, String::new()), topic.clone(), topic, bytes);
        }
        ControlFlow::Continue(())
    })
    .await;
    // With long topics, the memory limit may leave fewer rows than requested.
    let topics = first.finish().rows;
    let sorted = topics.len();
    if offset >= sorted && total > offset as u64 {
        return Err(sorted_end(sorted));
    }
    for topic in topics.into_iter().skip(offset) {
        let message = api.replicated().retained(&topic);
        let full = message.map(|message| builder.offer(message, now_ms));
        if full.is_some_and(|full| full.is_break()) {
            break;
        }
    }
    builder.page.has_more |= total > sorted as u64;
    builder.total = total;
    Ok(builder)
}

fn sorted_offset(offset: u64) -> Result<usize, ApiError> {
    let offset = usize::try_from(offset)
        .ok()
        .filter(|offset| *offset < SORTED_MAX);
    offset.ok_or_else(|| sorted_end(SORTED_MAX))
}

fn sorted_end(messages: usize) -> ApiError {
    let message = format!(
        "A sorted list ends after {messages} messages. Use a smaller 'offset', or a 'topic_filter'."
    );
    ApiError::new(Code::InvalidParameter, message)
}

async fn delete(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let missing = || {
        ApiError::new(
            Code::MissingTopic,
            "Name the topic of the message: ?topic=a/b.",
        )
    };
    let topic = parameters.text("topic").ok_or_else(missing)?;
    topic_name(&topic).map_err(|mut error| {
        error.message += ". DELETE /api/v1/retains/matching takes a 'topic_filter'.";
        error
    })?;
    let message = api.replicated().retained(&topic);
    let now_ms = time::now_ms();
    if message.is_none_or(|message| message.seconds_left(now_ms) == Some(0)) {
        let message = format!("There is no retained message on '{topic}'.");
        return Err(ApiError::new(Code::UnknownTopic, message));
    }
    let failed = |e: ReplicationError| {
        let message =
            format!("It is unknown whether the retained message was deleted: {e}. Try again.");
        ApiError::new(Code::NoLeader, message)
    };
    api.replicated()
        .delete_retained(&topic)
        .await
        .map_err(failed)?;
    Ok(reply::text("ok"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(topic: &str, bytes: usize) -> KnownRetained {
        KnownRetained {
            topic: topic.into(),
            payload: vec![0; bytes].into(),
            qos: 0,
            properties: PublishProperties::default(),
            client_id: String::new(),
            received_at_ms: 0,
        }
    }

    #[test]
    fn a_page_ends_when_its_payloads_reach_the_byte_limit() {
        let mut builder = PageBuilder::new(0, 10, 1_000);
        for topic in ["a", "b"] {
            let offered = builder.offer(message(topic, 500), 0);
            assert!(offered.is_continue());
        }
        assert!(builder.offer(message("c", 1), 0).is_break());
        assert_eq!(builder.page.items.len(), 2);
        assert!(builder.page.has_more);
    }

    #[test]
    fn a_message_is_shown_until_the_millisecond_in_which_it_expires() {
        let mut expiring = message("a", 1);
        expiring.properties.expiry_seconds = Some(2);
        assert_eq!(expiring.seconds_left(0), Some(2));
        assert_eq!(expiring.seconds_left(1_999), Some(1));
        assert_eq!(expiring.seconds_left(2_000), Some(0));
        assert_eq!(message("a", 1).seconds_left(u64::MAX), None);
    }
}
