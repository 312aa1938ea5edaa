//! `/streams` and `/streams/{name}`: the definitions with the state of their streams.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use prost::Message;
use raftmq_api_types::{Code, StreamCopy, StreamForecast, StreamList, StreamRow, WhenFull, Word};
use raftmq_mqtt::consent::Consent;
use raftmq_proto::v1;
use raftmq_store::streams::{
    DEFAULT_MAX_AGE_SECONDS, DEFAULT_MAX_BYTES, FILTERS_MAX, MAX_BYTES_MIN,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{change, find, freshen, message::precise_time, warnings::Surroundings};
use crate::api::{Api, Consistency};
use crate::endpoints::Endpoints;
use crate::http::version::{IfMatch, version_of, with_version};
use crate::openapi::{Operation, Text, query};
use crate::replicated::streams::{KnownStream, StreamChange, StreamEdit};
use crate::resources::accounts::described;
use crate::{
    error::ApiError,
    http::{body::JsonBody, caller::Caller},
};
use crate::{
    http::{integer, parameters::Parameters, segment::Segment},
    reply,
};

const ADDING: &str = "The stream keeps every matching message that a node receives after the answer. The first stream \
    needs every node up and upgraded.";
const CHANGING: &str = "Fields that are left out stay. Lower limits drop the excess. If readers still wait for it, the \
    change needs `allow_loss`.";
const FORECASTING: &str = "Limits that are left out stay. Nothing is changed.";
const EMPTYING: &str = "The sequence numbers go on, and the readers stay.";
const REPAIRING: &str = "A wrong clock can leave the time of a stream in the future, and all further messages then get \
    that time. This gives the present time to those messages, in all streams and in those of connectors. No message \
    is lost.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let listing =
        Operation::json::<StreamList>("get_streams", "Return the streams with their size and age")
            .consistent();
    let adding = Operation::json::<StreamRow>("create_stream", "Add a stream")
        .detail(ADDING)
        .body::<NewStream>()
        .fails(change::FAILURES)
        .fails([Code::InvalidStream, Code::StreamExists, Code::UnknownStream]);
    let showing = Operation::json::<StreamRow>("get_stream", "Return one stream")
        .consistent()
        .fails([Code::UnknownStream]);
    let changing =
        Operation::json::<StreamRow>("change_stream", "Change the filters or limits of a stream")
            .detail(CHANGING)
            .body::<Settings>()
            .destructive()
            .with_consent()
            .fails(change::FAILURES)
            .fails([Code::InvalidStream, Code::UnknownStream]);
    let summary = "Count the unread messages that other limits would drop";
    let forecasting = Operation::json::<StreamForecast>("forecast_stream", summary)
        .detail(FORECASTING)
        .query([
            query::number("max_bytes", u64::MAX, "The size on the disk of each node."),
            query::number("max_age_seconds", u64::MAX, "0: no limit."),
            query::one_of(
                "when_full",
                &["drop_oldest", "refuse"],
                "The policy at that size.",
            ),
        ])
        .fails([Code::UnknownStream, Code::NoLeader]);
    let removal = |id, summary| {
        Operation::text(id, summary, Text::OK_OR_FORECAST)
            .bulk_deletion()
            .fails(change::FAILURES)
            .fails([Code::UnknownStream])
    };
    let deleting = removal(
        "delete_stream",
        "Delete a stream with its messages and readers",
    );
    let emptying = removal("empty_stream", "Delete all messages of a stream").detail(EMPTYING);
    let summary = "Repair the times of streams that lie in the future";
    let repairing = Operation::text("repair_stream_times", summary, Text::Ok)
        .detail(REPAIRING)
        .fails(change::FAILURES);
    endpoints
        .put("/stream_times/repair", repair_times, repairing)
        .get("/streams", list, listing)
        .post("/streams", add, adding.versioned())
        .get("/streams/{name}", show, showing.versioned())
        .put("/streams/{name}", edit, changing.versioned().conditional())
        .get("/streams/{name}/forecast", forecast, forecasting)
        .delete("/streams/{name}", delete, deleting.conditional())
        .delete("/streams/{name}/messages", empty, emptying)
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewStream {
    #[schemars(regex(pattern = "^[A-Za-z0-9_.-]{1,64}$"))]
    #[serde(skip_serializing)]
    name: String,
    /// Topic filters.
    #[schemars(length(min = 1, max = FILTERS_MAX))]
    topics: Vec<String>,
    /// 0: no limit. 7 days if left out.
    #[serde(default, deserialize_with = "integer::optional")]
    max_age_seconds: Option<u64>,
    /// The size on the disk of each node. 1 GiB if left out.
    #[schemars(range(min = MAX_BYTES_MIN))]
    #[serde(default, deserialize_with = "integer::optional")]
    max_bytes: Option<u64>,
    /// `drop_oldest` if left out.
    when_full: Option<WhenFull>,
}

impl NewStream {
    fn stored(self) -> v1::Stream {
        v1::Stream {
            name: self.name,
            filters: self.topics,
            max_bytes: self.max_bytes.unwrap_or(DEFAULT_MAX_BYTES),
            max_age_seconds: self.max_age_seconds.unwrap_or(DEFAULT_MAX_AGE_SECONDS),
            refuses: self.when_full == Some(WhenFull::Refuse),
            ..v1::Stream::default()
        }
    }
}

/// The stream that a body creates, without a cluster.
///
/// # Errors
/// The first mistake.
pub fn check_stream(body: &serde_json::Value) -> Result<v1::Stream, String> {
    let stream = NewStream::deserialize(body).map_err(|it| it.to_string())?;
    let stream = stream.stored();
    raftmq_store::streams::check_name(&stream.name)?;
    raftmq_store::streams::check(&stream).map(|()| stream)
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "StreamSettings")]
struct Settings {
    /// Replaces all topic filters.
    #[schemars(length(min = 1, max = FILTERS_MAX))]
    topics: Option<Vec<String>>,
    /// 0: no limit.
    #[serde(default, deserialize_with = "integer::optional")]
    max_age_seconds: Option<u64>,
    /// The size on the disk of each node.
    #[schemars(range(min = MAX_BYTES_MIN))]
    #[serde(default, deserialize_with = "integer::optional")]
    max_bytes: Option<u64>,
    when_full: Option<WhenFull>,
}

fn stream_row(stream: KnownStream, surroundings: &Surroundings) -> StreamRow {
    let warnings = surroundings.warnings(&stream);
    let copies = surroundings.storage.copies.iter().map(|copy| StreamCopy {
        node_id: copy.node_id,
        done_bytes: copy.done_bytes,
        total_bytes: copy.total_bytes,
    });
    let definition = stream.definition;
    StreamRow {
        name: definition.name,
        topics: definition.filters,
        max_age_seconds: definition.max_age_seconds,
        max_bytes: definition.max_bytes,
        when_full: Word::Known(match definition.refuses {
            true => WhenFull::Refuse,
            false => WhenFull::DropOldest,
        }),
        created_at: precise_time(definition.created_at_ms),
        first_sequence: stream.first,
        last_sequence: stream.next.saturating_sub(1),
        messages: stream.next.saturating_sub(stream.first),
        bytes: stream.bytes,
        oldest_at: stream.period_ms.map(|(oldest, _)| precise_time(oldest)),
        newest_at: stream.period_ms.map(|(_, newest)| precise_time(newest)),
        lost_unread: stream.lost_unread,
        readers: stream.readers,
        lag_max: stream.backlog.messages,
        copying: copies.collect(),
        warnings,
    }
}

async fn list(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    freshen(&api, parameters.consistency()?).await?;
    let mut streams = api.replicated().streams().all();
    streams.sort_by(|a, b| a.definition.name.cmp(&b.definition.name));
    let surroundings = Surroundings::new(&api, &streams);
    let rows = streams
        .into_iter()
        .map(|stream| stream_row(stream, &surroundings));
    Ok(reply::json(&StreamList {
        items: rows.collect(),
    }))
}

async fn show(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    freshen(&api, parameters.consistency()?).await?;
    shown(&api, &name)
}

fn shown(api: &Api, name: &str) -> Result<Response, ApiError> {
    let stream = find(api, name)?;
    let surroundings = Surroundings::new(api, &api.replicated().streams().all());
    let version = version(&stream.definition);
    let answer = reply::json(&stream_row(stream, &surroundings));
    Ok(with_version(answer, version))
}

fn version(definition: &v1::Stream) -> u64 {
    version_of(&definition.encode_to_vec())
}

/// The present definition, if the request has a condition and that holds.
async fn matched(
    api: &Api,
    name: &str,
    condition: &IfMatch,
) -> Result<Option<v1::Stream>, ApiError> {
    if !condition.is_given() {
        return Ok(None);
    }
    api.freshen(Consistency::Leader).await?;
    let definition = find(api, name)?.definition;
    condition.check(version(&definition))?;
    Ok(Some(definition))
}

async fn add(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JsonBody(new): JsonBody<NewStream>,
) -> Result<Response, ApiError> {
    let action = described(format!("created stream {:?}", new.name), &new);
    let (name, change) = (new.name.clone(), StreamChange::Add(new.stored()));
    change::make(&api, caller, &name, change, action).await?;
    shown(&api, &name)
}

async fn edit(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(name): Segment,
    parameters: Parameters,
    condition: IfMatch,
    JsonBody(settings): JsonBody<Settings>,
) -> Result<Response, ApiError> {
    let consent = parameters.consent()?;
    let mut action = described(format!("changed stream {name:?}"), &settings);
    if consent == Consent::Given {
        action += ", with allow_loss";
    }
    let edit = StreamEdit {
        filters: settings.topics,
        max_age_seconds: settings.max_age_seconds,
        max_bytes: settings.max_bytes,
        refuses: settings.when_full.map(|policy| policy == WhenFull::Refuse),
        replaces: matched(&api, &name, &condition).await?,
    };
    change::make(
        &api,
        caller,
        &name,
        StreamChange::Edit(edit, consent),
        action,
    )
    .await?;
    shown(&api, &name)
}

async fn forecast(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let parse_refuses = |word: &str| match word {
        "drop_oldest" => Some(false),
        "refuse" => Some(true),
        _ => None,
    };
    let edit = StreamEdit {
        filters: None,
        max_age_seconds: parameters.number("max_age_seconds")?,
        max_bytes: parameters.number("max_bytes")?,
        refuses: parameters.read("when_full", parse_refuses, "drop_oldest or refuse")?,
        replaces: None,
    };
    api.require_quorum()?;
    let unread_lost = api.replicated().streams().forecast(&name, edit).await?;
    Ok(reply::json(&StreamForecast { unread_lost }))
}

async fn delete(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(name): Segment,
    parameters: Parameters,
    condition: IfMatch,
) -> Result<Response, ApiError> {
    matched(&api, &name, &condition).await?;
    if parameters.dry_run()? {
        let stream = find(&api, &name)?;
        let messages = stream.next - stream.first;
        return Ok(reply::forecast(&format!(
            "{messages} messages and {} readers",
            stream.readers
        )));
    }
    let action = format!("deleted stream {name:?}");
    change::make(&api, caller, &name, StreamChange::Delete, action).await?;
    Ok(reply::text("ok"))
}

async fn empty(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    if parameters.dry_run()? {
        let stream = find(&api, &name)?;
        return Ok(reply::forecast(&format!(
            "{} messages",
            stream.next - stream.first
        )));
    }
    let action = format!("emptied stream {name:?}");
    change::make(&api, caller, &name, StreamChange::Empty, action).await?;
    Ok(reply::text("ok"))
}

async fn repair_times(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
) -> Result<Response, ApiError> {
    let action = "repaired the times of the streams".to_owned();
    change::make(&api, caller, "", StreamChange::RepairTimes, action).await?;
    Ok(reply::text("ok"))
}
