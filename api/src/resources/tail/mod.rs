//! `GET /tail`: live client events of the whole cluster, as server-sent events (WHATWG HTML §9.2).
//!
//! Each node filters and limits its own events. This module merges them, limits them again, and writes them. The reader
//! applies back-pressure: the merged stream is polled only when the socket accepts more. Each node buffers a bounded
//! number of events meanwhile, and the overflow is reported as `skipped`.

pub(super) mod lines;
pub(super) mod sources;
mod trace;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, StreamExt};
use raftmq_api_types::Code;
use raftmq_telemetry::event::{EventFilter, EventName, Told};

use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::openapi::{Operation, TOPIC_FILTER, query};
use lines::{Lines, TailData};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    trace::endpoints(endpoints).get(
        "/tail",
        tail,
        Operation::events::<TailData<'static>>(
            "tail",
            "Follow what happens to clients of the cluster, as server-sent events",
        )
        .query([
            query::text("clientid", "Of this client."),
            query::pattern(
                "topic",
                TOPIC_FILTER,
                "About a topic that this topic filter matches.",
            ),
            query::words(
                "event",
                EventName::ALL.map(EventName::as_str),
                "Kinds of events, with commas between; all if left out.",
            ),
            query::number("node", u64::MAX, "Of this node; of all if left out."),
        ])
        .fails([
            Code::InvalidTopic,
            Code::UnknownEvent,
            Code::UnknownNode,
            Code::TooManyListeners,
        ]),
    )
}

async fn tail(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let (filter, members) = (filter(&parameters)?, members(&api, &parameters)?);
    follow(&api, filter, members, std::future::pending())
}

/// Streams the events of these nodes. When `end` has a line, that is the last one.
fn follow(
    api: &Api,
    filter: EventFilter,
    members: Vec<Member>,
    end: impl Future<Output = String> + Send + 'static,
) -> Result<Response, ApiError> {
    let place = api.listener_place()?;
    let open: sources::Open<Told> = Arc::new(move |node| {
        let filter = filter.clone();
        Box::pin(async move { node.events(filter).await })
    });
    let feeds = members
        .into_iter()
        .map(|member| sources::of(api, member, open.clone()));
    let told = Box::pin(futures::stream::select_all(feeds));
    let lines = Lines::new(told, api.config().tail_heartbeat).into_stream();
    let end = end.shared();
    let lines = lines
        .take_until(end.clone())
        .chain(futures::stream::once(end).map(Into::into));
    let lines = lines.take_until(Box::pin(api.draining()));
    // Dropping the response releases the permit.
    let lines = lines.map(move |line| {
        let _ = &place;
        Ok::<_, std::convert::Infallible>(line)
    });
    Ok(event_stream(Body::from_stream(lines)))
}

pub(super) fn event_stream(body: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/event-stream; charset=utf-8"),
        (header::CACHE_CONTROL, "no-store"),
        // Otherwise nginx would buffer the events.
        (header::HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (
        headers.map(|(name, value)| (name, HeaderValue::from_static(value))),
        body,
    )
        .into_response()
}

fn filter(parameters: &Parameters) -> Result<EventFilter, ApiError> {
    let subject = subject(parameters)?;
    let names = parameters.text("event").map(names).transpose()?;
    Ok(EventFilter { names, ..subject })
}

/// The client and the topic filter.
fn subject(parameters: &Parameters) -> Result<EventFilter, ApiError> {
    let topic = parameters.filter_to_read("topic");
    let topic = topic
        .as_deref()
        .map(super::topics::observed_filter)
        .transpose()?;
    Ok(EventFilter {
        client_id: parameters.text("clientid"),
        topic,
        names: None,
    })
}

fn names(list: String) -> Result<Vec<EventName>, ApiError> {
    let name = |name: &str| {
        EventName::parse(name.trim()).ok_or_else(|| {
            let known = EventName::ALL.map(EventName::as_str).join(", ");
            let message = format!("There is no event '{name}'; there are {known}.");
            ApiError::new(Code::UnknownEvent, message)
        })
    };
    list.split(',').map(name).collect()
}

/// All nodes, or the one that is asked for.
fn members(api: &Api, parameters: &Parameters) -> Result<Vec<Member>, ApiError> {
    match parameters.number("node")? {
        Some(id) => Ok(vec![api.known_member(id)?]),
        None => Ok(api.members()),
    }
}
