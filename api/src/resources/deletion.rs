//! `/retains/matching` and `/delayed_publishs/matching`: counts or deletes the messages that match a topic filter.
//!
//! The table is read in pieces, and each piece is deleted before the next is read. So no entry of the log takes long
//! to apply, however many messages match.

use std::time::{Duration, Instant};

use axum::extract::State;
use axum::response::Response;
use futures::future::join_all;
use raftmq_api_types::{Code, DeletedMessages};
use raftmq_mqtt::topic;
use raftmq_telemetry::event::administrator;

use super::topics::plain_filter;
use crate::api::Api;
use crate::api::Consistency;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::Direction;
use crate::openapi::{Operation, TOPIC_FILTER, query};
use crate::replicated::{PIECE_RETAINED, PIECE_ROWS};
use crate::reply;
use crate::time;

/// A request begins no further piece after this time. Many proxies wait 30 s for an answer.
const DELETING_TIME: Duration = Duration::from_secs(10);

const DETAIL: &str = "As in a subscription, a filter that begins with a wildcard matches no topic that begins with \
    `$`. Subscribers are not told.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let operation = |id, summary| {
        Operation::json::<DeletedMessages>(id, summary)
            .detail(DETAIL)
            .query([query::pattern("topic_filter", TOPIC_FILTER, "Topic filter.").required()])
            .bulk_deletion()
            .fails([Code::InvalidTopic, Code::NoLeader])
    };
    endpoints
        .delete(
            "/retains/matching",
            retained,
            operation(
                "delete_matching_retains",
                "Count or delete the retained messages that match a filter",
            ),
        )
        .delete(
            "/delayed_publishs/matching",
            delayed,
            operation(
                "delete_matching_delayed",
                "Count or delete the delayed messages that match a filter",
            )
            .fails([Code::ChangeRefused]),
        )
}

/// One request, and its progress.
struct Deletion {
    filter: String,
    until: Instant,
    done: DeletedMessages,
}

impl Deletion {
    async fn begin(api: &Api, parameters: &Parameters) -> Result<Deletion, ApiError> {
        let filter = parameters.required("topic_filter")?;
        plain_filter(&filter)?;
        let dry_run = parameters.dry_run()?;
        api.freshen(Consistency::Leader).await?;
        Ok(Deletion {
            filter,
            until: Instant::now() + DELETING_TIME.min(api.config().request_timeout),
            done: DeletedMessages {
                dry_run,
                ..DeletedMessages::default()
            },
        })
    }

    fn count(&mut self, payload: &[u8]) {
        self.done.count += 1;
        self.done.payload_bytes += payload.len() as u64;
    }

    /// Whether the request takes another piece. One that has deleted nothing goes on, or its repeats would never end.
    async fn goes_on(&mut self) -> bool {
        tokio::task::yield_now().await;
        self.done.has_more =
            !self.done.dry_run && self.done.count > 0 && Instant::now() >= self.until;
        !self.done.has_more
    }

    fn answer(&self, kind: &str) -> Response {
        if !self.done.dry_run {
            let (filter, count) = (&self.filter, self.done.count);
            let by = administrator().map(tracing::field::display);
            tracing::info!(
                kind,
                filter,
                count,
                by,
                "an administrator deleted messages by filter"
            );
        }
        reply::json(&self.done)
    }
}

async fn retained(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let mut deletion = Deletion::begin(&api, &parameters).await?;
    let (table, mut after) = (api.replicated(), None);
    loop {
        let piece = table.retained_after(
            &deletion.filter,
            Direction::Ascending,
            after.as_deref(),
            PIECE_RETAINED,
        );
        let (mut found, now_ms) = (piece.found, time::now_ms());
        found.retain(|message| message.seconds_left(now_ms) != Some(0));
        if !deletion.done.dry_run {
            let deleting = found
                .iter()
                .map(|message| table.delete_retained(&message.topic));
            let outcome: Result<(), _> = join_all(deleting).await.into_iter().collect();
            outcome.map_err(crate::replicated::cleanup::CleanupError::from)?;
        }
        found
            .iter()
            .for_each(|message| deletion.count(&message.payload));
        after = piece.next;
        if after.is_none() || !deletion.goes_on().await {
            return Ok(deletion.answer("retained"));
        }
    }
}

async fn delayed(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let mut deletion = Deletion::begin(&api, &parameters).await?;
    let (table, mut after) = (api.replicated(), None);
    loop {
        let piece = table.delayed_after(after, PIECE_ROWS);
        let is_last = piece.len() < PIECE_ROWS;
        after = piece.last().map(|message| (message.due_ms, message.id));
        let found = piece
            .into_iter()
            .filter(|message| topic::matches(&deletion.filter, &message.topic));
        let (ids, payloads): (Vec<_>, Vec<_>) =
            found.map(|message| (message.id, message.payload)).unzip();
        let counts = match deletion.done.dry_run || ids.is_empty() {
            true => vec![true; ids.len()],
            false => table.delete_delayed(ids).await?,
        };
        let counted = payloads.iter().zip(counts).filter(|(_, counts)| *counts);
        counted.for_each(|(payload, _)| deletion.count(payload));
        if is_last || !deletion.goes_on().await {
            return Ok(deletion.answer("delayed"));
        }
    }
}
