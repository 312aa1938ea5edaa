//! `/clients/{clientid}/history`: the recent events of one client, merged from all nodes. `/logins`: those of a user name.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{ClientHistory, MissingNode, PastEvent};
use raftmq_proto::v1::{ClientEvent, ClientEventKind};
use raftmq_telemetry::counters::LossReason;

use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::http::segment::{Named, Segment};
use crate::node::{ClientHistoryReply, ExplainReply, NodeError};
use crate::openapi::{Header, Operation, query};
use crate::reply::{self, Qualifiers};

/// The most former subscribers in an explanation.
const FORMER_MAX: usize = 20;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let operation = |id, summary| {
        Operation::json::<ClientHistory>(id, summary)
            .detail("The client needs no session. An unknown client has no events.")
            .header(Header::UnreachableNodes)
    };
    endpoints
        .get(
            "/clients/{clientid}/history",
            history,
            operation("get_client_history", "Return the recent events of a client"),
        )
        .get(
            "/client/history",
            |api, Named(client_id)| history(api, Segment(client_id)),
            operation(
                "get_named_client_history",
                "Return the recent events of a client, whatever its name",
            )
            .query([query::clientid()]),
        )
        .get(
            "/logins",
            logins,
            Operation::json::<ClientHistory>(
                "get_logins",
                "Return the recent logins with a user name",
            )
            .detail("The events are `connected` and `refused`. Each node adds its latest 10,000.")
            .query([query::text("username", "User name.").required()])
            .header(Header::UnreachableNodes),
        )
}

async fn history(State(api): State<Api>, Segment(client_id): Segment) -> Response {
    let answers = api.ask_all(|node| {
        let client_id = client_id.clone();
        Box::pin(async move { node.client_history(client_id).await })
    });
    merged(answers.await)
}

async fn logins(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let username = parameters.required("username")?;
    let answers = api.ask_all(|node| {
        let username = username.clone();
        Box::pin(async move { node.logins(username).await })
    });
    Ok(merged(answers.await))
}

fn merged(answers: Vec<(Member, Result<ClientHistoryReply, NodeError>)>) -> Response {
    let mut history = ClientHistory::default();
    let mut qualifiers = Qualifiers::default();
    for (Member { id: node_id, .. }, answer) in answers {
        match answer {
            Ok(answer) => {
                history.complete_since_ms = history.complete_since_ms.max(answer.complete_since_ms);
                history.events.extend(
                    answer
                        .events
                        .into_iter()
                        .filter_map(|event| row(node_id, event)),
                );
            }
            Err(error) => {
                qualifiers.unreachable.push(node_id);
                let error = error.to_string();
                history.missing_nodes.push(MissingNode { node_id, error });
            }
        }
    }
    history.events.sort_by_key(|event| event.last_at_ms);
    qualifiers.attach(reply::json(&history))
}

/// The latest event of each former subscriber, the newest first.
pub(super) fn former_subscribers(
    answers: &[(Member, Result<ExplainReply, NodeError>)],
) -> Vec<PastEvent> {
    let mut rows = Vec::new();
    for (member, answer) in answers {
        let events = answer.iter().flat_map(|answer| &answer.former_subscribers);
        rows.extend(events.filter_map(|event| row(member.id, event.clone())));
    }
    rows.sort_by_key(|row| Reverse(row.last_at_ms));
    let mut named = BTreeSet::new();
    rows.retain(|row| named.len() < FORMER_MAX && named.insert(row.clientid.clone()));
    rows
}

/// `None` for a kind of a newer version.
fn row(node_id: u64, event: ClientEvent) -> Option<PastEvent> {
    let name = match event.kind() {
        ClientEventKind::Unspecified => return None,
        ClientEventKind::Connected => "connected",
        ClientEventKind::Disconnected => "disconnected",
        ClientEventKind::TakenOver => "taken_over",
        ClientEventKind::Refused => "refused",
        ClientEventKind::SubscriptionRefused => "subscription_refused",
        ClientEventKind::Unsubscribed => "unsubscribed",
        ClientEventKind::SessionEnded => "session_ended",
        ClientEventKind::PublishDenied => "publish_denied",
        ClientEventKind::ReceiveDenied => "receive_denied",
        ClientEventKind::MessagesLost => "messages_lost",
    };
    let loss = (event.kind() == ClientEventKind::MessagesLost).then(|| event.reason.clone());
    let reason = match loss.as_deref().and_then(LossReason::named) {
        Some(loss) if event.client_id.is_empty() => {
            format!("like many subscribers of the topic, {}", loss.cause())
        }
        Some(loss) => loss.cause().to_owned(),
        None => event.reason,
    };
    Some(PastEvent {
        clientid: event.client_id,
        event: name.to_owned(),
        node_id,
        count: event.count,
        first_at_ms: event.first_at_ms,
        last_at_ms: event.last_at_ms,
        reason,
        loss,
        reason_code: event.reason_code,
        username: event.username,
        ip_address: event.ip_address,
        topics: event.topics,
    })
}
