//! `/streams/{name}/delivery-limit` and `dead-letters`: the jobs on which the workers of a group keep failing, and the
//! messages that a bridge has skipped.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, ReaderKind, StreamDeadLetters};
use raftmq_net::connect_request::STREAM_BRIDGE_PREFIX;
use raftmq_store::ReadLimits;
use raftmq_store::streams::LetterOrder;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::to_raw_value;

use super::{change, find, freshen, groups::checked_deliveries, readers::title};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::{Operation, Text, query};
use crate::replicated::streams::{GroupEdit, ReaderChoice, StreamChange};
use crate::resources::streams::message::read_message;
use crate::{
    error::ApiError,
    http::{body::JsonBody, caller::Caller},
};
use crate::{
    http::{parameters::Parameters, segment::Segment},
    reply,
};

/// A page ends at this many letters, each of which can cost a read of 128 KiB, or at this size.
const PAGE_LETTERS_MAX: usize = 100;
const PAGE_BYTES_MAX: usize = 1 << 20;

pub(super) const GROUP: &str = "The name of the group.";
const BRIDGE: &str = "The name of a bridge that sends from the stream.";
pub(super) const FILTER: &str = "The group's filter, as in the list of readers; empty if left out.";
const LIMITING: &str = "A delivery fails if its connection ends before the acknowledgement. A job has its last attempt \
    alone, and then becomes a dead letter.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let failures = [
        Code::UnknownStream,
        Code::UnknownReader,
        Code::InvalidStream,
    ];
    let group = || {
        [
            query::text(
                "group",
                "The name of the group. Give either this or `bridge`.",
            ),
            query::text("bridge", BRIDGE),
            query::text("filter", FILTER),
        ]
    };
    let order = |id, summary, answer| {
        let operation = Operation::text(id, summary, answer).query(group());
        operation.fails(change::FAILURES).fails(failures)
    };
    let limiting = Operation::text(
        "limit_stream_deliveries",
        "Limit how often a group gets one job",
        Text::Ok,
    )
    .detail(LIMITING)
    .body::<Limit>()
    .fails(change::FAILURES)
    .fails(failures)
    .fails([Code::InvalidParameter]);
    let listing = Operation::json::<StreamDeadLetters>(
        "get_stream_dead_letters",
        "Return a page of the dead letters of a group or a bridge",
    )
    .query(group())
    .query([query::number(
        "from",
        u64::MAX,
        "The lowest sequence number.",
    )])
    .consistent()
    .needs_full_token()
    .fails([
        Code::UnknownStream,
        Code::UnknownReader,
        Code::StreamUnreadable,
    ]);
    let resending = order(
        "resend_stream_dead_letters",
        "Send the dead letters of a group or a bridge again",
        Text::Ok,
    )
    .destructive();
    let discarding = order(
        "discard_stream_dead_letters",
        "Discard the dead letters of a group or a bridge",
        Text::OK_OR_FORECAST,
    )
    .bulk_deletion();
    let skipping = Operation::text(
        "skip_stream_message",
        "Make the message at which a bridge stands a dead letter",
        Text::Ok,
    )
    .query([query::text("bridge", BRIDGE).required()])
    .fails(change::FAILURES)
    .fails(failures)
    .destructive();
    endpoints
        .post("/streams/{name}/dead-letters/skip", skip, skipping)
        .put("/streams/{name}/delivery-limit", limit, limiting)
        .get("/streams/{name}/dead-letters", list, listing)
        .post("/streams/{name}/dead-letters/resend", resend, resending)
        .delete("/streams/{name}/dead-letters", discard, discarding)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "StreamDeliveryLimit")]
struct Limit {
    #[schemars(description = GROUP)]
    group: String,
    #[schemars(description = FILTER)]
    filter: Option<String>,
    /// At least 2; 0: no limit.
    max_deliveries: u32,
}

pub(super) fn group(name: String, filter: Option<String>) -> ReaderChoice {
    let kind = ReaderKind::Group;
    ReaderChoice { kind, name, filter }
}

fn bridge(stream: &str, name: &str) -> ReaderChoice {
    ReaderChoice {
        kind: ReaderKind::Session,
        name: format!("{STREAM_BRIDGE_PREFIX}{name}:{stream}"),
        filter: None,
    }
}

fn reader_in(stream: &str, parameters: &Parameters) -> Result<ReaderChoice, ApiError> {
    match parameters.text("bridge") {
        None => Ok(group(
            parameters.required("group")?,
            parameters.text("filter"),
        )),
        Some(_)
            if parameters
                .text("group")
                .or(parameters.text("filter"))
                .is_some() =>
        {
            Err(ApiError::new(
                Code::InvalidParameter,
                "'bridge' goes with neither 'group' nor 'filter'.",
            ))
        }
        Some(name) => Ok(bridge(stream, &name)),
    }
}

pub(super) fn unknown_group(group: &ReaderChoice) -> ApiError {
    ApiError::new(
        Code::UnknownReader,
        format!("The stream has no {}.", title(group)),
    )
}

async fn limit(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    JsonBody(body): JsonBody<Limit>,
) -> Result<Response, ApiError> {
    let (group, most) = (group(body.group, body.filter), body.max_deliveries);
    let edit = GroupEdit {
        deliveries_max: Some(checked_deliveries(most)?),
        ..GroupEdit::default()
    };
    let action = format!(
        "set the most deliveries of {} of stream {stream:?} to {most}",
        title(&group)
    );
    change::make(
        &api,
        caller,
        &stream,
        StreamChange::Group(group, edit),
        action,
    )
    .await?;
    Ok(reply::text("ok"))
}

async fn list(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let (group, from) = (
        reader_in(&name, &parameters)?,
        parameters.number("from")?.unwrap_or(0),
    );
    freshen(&api, parameters.consistency()?).await?;
    let (stream, streams) = (find(&api, &name)?.id, api.replicated().streams());
    let Some((count, numbers)) = streams.dead_letters(stream, &group, from, PAGE_LETTERS_MAX + 1)
    else {
        return Err(unknown_group(&group));
    };
    let (mut page, mut bytes) = (StreamDeadLetters::default(), 0);
    page.count = count;
    for (index, number) in numbers.into_iter().enumerate() {
        if index >= PAGE_LETTERS_MAX || bytes >= PAGE_BYTES_MAX {
            page.next = Some(number);
            break;
        }
        let batch = streams
            .read(
                stream,
                number,
                ReadLimits {
                    messages: 1,
                    bytes: 0,
                },
            )
            .await?;
        // The stream may have dropped it meanwhile.
        for entry in batch
            .entries
            .iter()
            .filter(|entry| entry.sequence == number)
        {
            let message = read_message(entry, streams).map_err(ApiError::internal)?;
            let item =
                to_raw_value(&message).map_err(|error| ApiError::internal(error.to_string()))?;
            bytes += item.get().len();
            page.items.push(item);
        }
    }
    Ok(reply::json(&page))
}

async fn order(
    api: &Api,
    caller: Caller,
    stream: &str,
    group: ReaderChoice,
    order: LetterOrder,
) -> Result<Response, ApiError> {
    let verb = match order {
        LetterOrder::Resend => "resent",
        LetterOrder::Discard => "discarded",
        LetterOrder::Skip => "added the next message to",
    };
    let action = format!(
        "{verb} the dead letters of {} of stream {stream:?}",
        title(&group)
    );
    change::make(
        api,
        caller,
        stream,
        StreamChange::Letters(group, order),
        action,
    )
    .await?;
    Ok(reply::text("ok"))
}

async fn resend(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    order(
        &api,
        caller,
        &stream,
        reader_in(&stream, &parameters)?,
        LetterOrder::Resend,
    )
    .await
}

async fn discard(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let group = reader_in(&stream, &parameters)?;
    if parameters.dry_run()? {
        let letters =
            api.replicated()
                .streams()
                .dead_letters(find(&api, &stream)?.id, &group, 0, 0);
        let count = letters.ok_or_else(|| unknown_group(&group))?.0;
        return Ok(reply::forecast(&format!("{count} dead letters")));
    }
    order(&api, caller, &stream, group, LetterOrder::Discard).await
}

async fn skip(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let bridge = bridge(&stream, &parameters.required("bridge")?);
    order(&api, caller, &stream, bridge, LetterOrder::Skip).await
}
