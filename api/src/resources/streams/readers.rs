//! `/streams/{name}/readers`: the persistent sessions and the groups whose positions the cluster keeps.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, ReaderKind, StreamReader, StreamReaderList, Word};
use raftmq_mqtt::topic::validate_share_name;
use raftmq_store::ReadLimits;
use raftmq_store::streams::StreamId;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use super::{change, find, freshen, place};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::{Operation, Text, query};
use crate::replicated::streams::{Backlog, ReaderChoice, StreamChange};
use crate::resources::topics::plain_filter;
use crate::time;
use crate::{
    error::ApiError,
    http::{body::JsonBody, caller::Caller},
};
use crate::{
    http::{parameters::Parameters, segment::Segment},
    reply,
};

/// One request looks up at most this many times of messages. Each may cost a read of 128 KiB.
const LOOKUPS_MAX: usize = 256;
/// The time for all of them.
const LOOKUP_TIME: Duration = Duration::from_secs(1);
/// The longest name and filter of a group that an operator adds.
const TEXT_BYTES_MAX: usize = 65_535;

const SEEKING: &str =
    "A group that does not exist is added. Messages in flight may be delivered again.";
const FILTER: &str = "As in the list of readers. A session needs it only if it has several readers; for a group, it is \
    empty if left out.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let listing = Operation::json::<StreamReaderList>(
        "get_stream_readers",
        "Return the readers of a stream, the slowest first",
    )
    .query([query::limit("limit")])
    .consistent()
    .fails([Code::UnknownStream]);
    let failures = [
        Code::UnknownStream,
        Code::UnknownReader,
        Code::InvalidStream,
    ];
    let seeking = Operation::text(
        "move_stream_reader",
        "Move a reader of a stream, or add a group",
        Text::Ok,
    )
    .detail(SEEKING)
    .body::<Move>()
    .destructive()
    .fails(change::FAILURES)
    .fails(failures)
    .fails([Code::InvalidParameter, Code::InvalidTopic]);
    let forgetting = Operation::text(
        "forget_stream_reader",
        "Remove the position of a reader",
        Text::Ok,
    )
    .query([
        query::one_of("kind", &["session", "group"], "The owner of the position.").required(),
        query::text("name", "The client identifier, or the name of the group.").required(),
        query::text("filter", FILTER),
    ])
    .strict()
    .fails(change::FAILURES)
    .fails(failures);
    endpoints
        .get("/streams/{name}/readers", list, listing)
        .put("/streams/{name}/readers", seek, seeking)
        .delete("/streams/{name}/readers", forget, forgetting)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "StreamReaderMove")]
struct Move {
    kind: ReaderKind,
    /// The client identifier, or the name of the group.
    name: String,
    #[schemars(description = FILTER)]
    filter: Option<String>,
    /// Its next message: `earliest`, `latest`, a sequence number, an RFC 3339 time, or a time ago such as `-2h`.
    from: String,
}

/// Finds the ages of unread messages, with a bounded effort.
pub(super) struct Ages<'a> {
    api: &'a Api,
    lookups_left: usize,
    deadline: Instant,
}

impl Ages<'_> {
    pub(super) fn new(api: &Api) -> Ages<'_> {
        Ages {
            api,
            lookups_left: LOOKUPS_MAX,
            deadline: Instant::now() + LOOKUP_TIME,
        }
    }

    /// The age of the oldest unread message. If that is not read, the age of the last message in its segment.
    pub(super) async fn seconds(&mut self, stream: StreamId, backlog: Backlog) -> u64 {
        let Some(mut at_ms) = backlog.oldest_ms else {
            return 0;
        };
        if self.lookups_left > 0 && Instant::now() < self.deadline {
            self.lookups_left -= 1;
            let one = ReadLimits {
                messages: 1,
                bytes: 0,
            };
            let reading = self
                .api
                .replicated()
                .streams()
                .read(stream, backlog.position, one);
            if let Ok(Ok(batch)) = timeout_at(self.deadline, reading).await {
                at_ms = batch.entries.first().map_or(at_ms, |entry| entry.at_ms);
            }
        }
        time::now_ms().saturating_sub(at_ms) / 1_000
    }
}

async fn list(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let limit = parameters.bounded("limit")? as usize;
    freshen(&api, parameters.consistency()?).await?;
    let stream = find(&api, &name)?;
    let readers = api.replicated().streams().slowest_readers(stream.id, limit);
    let (mut items, mut ages, now_ms) = (Vec::new(), Ages::new(&api), time::now_ms());
    for reader in readers {
        items.push(StreamReader {
            kind: Word::Known(reader.kind),
            name: reader.name,
            filter: reader.filter,
            username: reader.user,
            position: reader.backlog.position,
            lag: reader.backlog.messages,
            lag_seconds: ages.seconds(stream.id, reader.backlog).await,
            missed: reader.missed,
            in_flight: reader.in_flight,
            connected: reader.is_connected,
            suspended_until_ms: reader.suspended_until_ms,
            max_deliveries: reader.deliveries_max,
            dead_letters: reader.dead_letters,
            refused: reader.refused,
            order: reader.rules.map(|rules| rules.order.to_string()),
            deadline_seconds: reader.rules.map(|rules| rules.deadline_seconds),
            at_risk: reader.backlog.is_at_risk(stream.limits(), now_ms),
        });
    }
    let count = stream.readers.max(items.len() as u64);
    let has_more = count > items.len() as u64;
    Ok(reply::json(&StreamReaderList {
        count,
        items,
        has_more,
    }))
}

async fn seek(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    JsonBody(Move {
        kind,
        name,
        filter,
        from,
    }): JsonBody<Move>,
) -> Result<Response, ApiError> {
    let (start, reader) = (place("from", &from)?, ReaderChoice { kind, name, filter });
    if kind == ReaderKind::Group {
        check_group(&reader)?;
    }
    let action = format!("moved {} of stream {stream:?} to {from}", title(&reader));
    change::make(
        &api,
        caller,
        &stream,
        StreamChange::Seek(reader, start),
        action,
    )
    .await?;
    Ok(reply::text("ok"))
}

/// Refuses a group that no client could join.
pub(super) fn check_group(group: &ReaderChoice) -> Result<(), ApiError> {
    let invalid = |why: String| {
        ApiError::new(
            Code::InvalidTopic,
            format!("The name of the group is not valid: {why}."),
        )
    };
    validate_share_name(&group.name).map_err(|why| invalid(why.to_string()))?;
    if group.name.len() > TEXT_BYTES_MAX {
        return Err(invalid(format!("it has more than {TEXT_BYTES_MAX} bytes")));
    }
    let filter = group.filter.as_deref().filter(|filter| !filter.is_empty());
    filter.map(plain_filter).transpose().map(drop)
}

async fn forget(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let kind = match parameters.required("kind")?.as_str() {
        "session" => ReaderKind::Session,
        "group" => ReaderKind::Group,
        _ => {
            return Err(ApiError::new(
                Code::InvalidParameter,
                "The parameter 'kind' has to be session or group.",
            ));
        }
    };
    let reader = ReaderChoice {
        kind,
        name: parameters.required("name")?,
        filter: parameters.text("filter"),
    };
    let action = format!("removed {} from stream {stream:?}", title(&reader));
    change::make(&api, caller, &stream, StreamChange::Forget(reader), action).await?;
    Ok(reply::text("ok"))
}

/// `group "workers" ("a/#")`.
pub(super) fn title(reader: &ReaderChoice) -> String {
    let (kind, name) = (reader.kind.as_str(), &reader.name);
    match reader.filter.as_deref() {
        None | Some("") => format!("{kind} {name:?}"),
        Some(filter) => format!("{kind} {name:?} ({filter:?})"),
    }
}
