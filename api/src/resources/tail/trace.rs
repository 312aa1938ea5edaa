//! `GET /trace`: the events of `/tail` for one client or topic filter, with its packets and the fate of each message.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::Code;
use raftmq_mqtt::stream_filter;
use raftmq_telemetry::event::{EventFilter, EventName};
use serde_json::json;

use super::lines::{TailData, line};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::{Operation, TOPIC_FILTER, query};
use crate::{error::ApiError, http::parameters::Parameters};

/// A trace slows all nodes down, so a forgotten one must end.
const SECONDS: u64 = 300;
const SECONDS_MAX: u64 = 3600;

const DETAIL: &str = "It needs `clientid` or `topic`. Beside the events of `/tail` it has `traced`, and `ended` as the last \
    one. No event has a password.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let summary = "Follow the packets and messages of a client or topic, as server-sent events";
    let tracing = Operation::events::<TailData<'static>>("trace", summary)
        .detail(DETAIL)
        .query([
            query::text("clientid", "Of this client, on whichever node."),
            query::pattern(
                "topic",
                TOPIC_FILTER,
                "Of the topics that this topic filter matches.",
            ),
            query::number("seconds", SECONDS_MAX, "The time until the trace ends.")
                .default(SECONDS),
        ])
        .needs_full_token()
        .fails([
            Code::InvalidTopic,
            Code::InvalidParameter,
            Code::TooManyListeners,
        ]);
    endpoints.get("/trace", trace, tracing)
}

async fn trace(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let filter = EventFilter {
        names: Some(
            EventName::ALL
                .into_iter()
                .chain([EventName::Traced])
                .collect(),
        ),
        ..super::subject(&parameters)?
    };
    if filter.client_id.is_none() && filter.topic.is_none() {
        return Err(ApiError::new(
            Code::InvalidParameter,
            "A trace needs 'clientid' or 'topic'.",
        ));
    }
    if filter
        .topic
        .as_deref()
        .is_some_and(|topic| topic.starts_with(stream_filter::PREFIX))
    {
        let message = "The messages of a stream keep their topics. Trace those, or the client that reads the stream.";
        return Err(ApiError::new(Code::InvalidTopic, message));
    }
    let seconds = parameters.number("seconds")?.unwrap_or(SECONDS);
    if !(1..=SECONDS_MAX).contains(&seconds) {
        let message = format!("'seconds' is {seconds}; it has to be from 1 to {SECONDS_MAX}.");
        return Err(ApiError::new(Code::InvalidParameter, message));
    }
    let over = tokio::time::sleep(Duration::from_secs(seconds));
    super::follow(&api, filter, api.members(), async move {
        over.await;
        line("ended", &json!({"event": "ended"}))
    })
}
