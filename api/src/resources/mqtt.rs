//! `/mqtt/...`: subscribe and unsubscribe over HTTP.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::Code;
use schemars::JsonSchema;
use serde::Deserialize;

use super::publication::one_topic;
use super::topics::{topic_filter, united};
use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::integer;
use crate::node::{Direction, NodeError};
use crate::openapi::{Operation, TOPIC_FILTER, TOPIC_FILTERS};
use crate::replicated::cleanup::OfflineChange;
use crate::replicated::{PIECE_ROWS, SubscriptionScope};
use crate::reply;

const SUBSCRIBE_DETAIL: &str = "Happens inside the client's session: access rules and limits \
    apply, retained messages are sent. The answer says of each topic filter, without \
    `$share/<group>/`, whether it is subscribed now.";
const UNSUBSCRIBE_DETAIL: &str = "The answer says whether there was such a subscription. A topic \
    filter without `$share/<group>/` also means subscriptions in share groups, if the client has \
    no subscription outside a group.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    super::commands::endpoints(endpoints)
        .post(
            "/mqtt/subscribe",
            subscribe,
            Operation::json::<BTreeMap<String, bool>>("subscribe", "Subscribe a client to topics")
                .detail(SUBSCRIBE_DETAIL)
                .body::<SubscribeBody>()
                .fails([Code::MissingTopic, Code::InvalidTopic, Code::InvalidQos])
                .fails([
                    Code::UnknownClient,
                    Code::ClientOffline,
                    Code::ChangeRefused,
                    Code::NoLeader,
                ])
                .asks_a_node(),
        )
        .post(
            "/mqtt/unsubscribe",
            unsubscribe,
            Operation::json::<bool>("unsubscribe", "Unsubscribe a client from a topic")
                .detail(UNSUBSCRIBE_DETAIL)
                .body::<UnsubscribeBody>()
                .fails([
                    Code::InvalidTopic,
                    Code::UnknownClient,
                    Code::ClientOffline,
                    Code::ChangeRefused,
                    Code::NoLeader,
                ])
                .asks_a_node(),
        )
}

#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(rename = "SubscribeRequest", extend("dependentSchemas" = {"clientid": one_topic()}))]
struct SubscribeBody {
    /// Topic filter, which may begin with `$share/<group>/`. Spaces are part of it.
    #[schemars(regex(pattern = format!("^$|{TOPIC_FILTER}")))]
    topic: Option<String>,
    /// Topic filters with commas between, beside `topic` or instead of it.
    #[schemars(regex(pattern = TOPIC_FILTERS))]
    topics: Option<String>,
    /// Client identifier.
    clientid: String,
    /// 0 if left out.
    #[schemars(range(max = 2))]
    #[serde(default, deserialize_with = "integer::optional")]
    qos: Option<u64>,
    /// true: the session is also changed if its client is offline. It then gets no retained messages.
    offline: Option<bool>,
}

async fn subscribe(
    State(api): State<Api>,
    JsonBody(body): JsonBody<SubscribeBody>,
) -> Result<Response, ApiError> {
    let filters = united(body.topic.as_deref(), body.topics.as_deref())?;
    let keys: Vec<String> = filters
        .iter()
        .map(|filter| topic_filter(filter).map(|parts| parts.filter.to_owned()))
        .collect::<Result<_, _>>()?;
    let qos = qos(body.qos)?;
    let client = body.clientid;
    let granted = match owner(&api, &client, body.offline)? {
        Some(owner) => {
            api.ask(&owner, |node| {
                Box::pin(async move { node.subscribe(client, filters, qos).await })
            })
            .await?
        }
        None => {
            api.replicated()
                .change_offline(&client, OfflineChange::Subscribe(filters, qos))
                .await?
        }
    };
    if granted.len() != keys.len() {
        return Err(ApiError::internal(
            "the node answered for another number of filters",
        ));
    }
    let mut answer = BTreeMap::new();
    for (key, granted) in keys.into_iter().zip(granted) {
        *answer.entry(key).or_insert(true) &= granted;
    }
    Ok(reply::json(&answer))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(rename = "UnsubscribeRequest")]
struct UnsubscribeBody {
    /// Topic filter, which may begin with `$share/<group>/`. Spaces are part of it.
    #[schemars(regex(pattern = TOPIC_FILTER))]
    topic: String,
    /// Client identifier.
    clientid: String,
    /// true: the session is also changed if its client is offline.
    offline: Option<bool>,
}

async fn unsubscribe(
    State(api): State<Api>,
    JsonBody(body): JsonBody<UnsubscribeBody>,
) -> Result<Response, ApiError> {
    let filter = body.topic;
    let is_shared = topic_filter(&filter)?.share.is_some();
    let owner = owner(&api, &body.clientid, body.offline)?;
    let mut existed =
        end_subscription(&api, owner.as_ref(), &body.clientid, filter.clone()).await?;
    if !existed && !is_shared {
        for share in shares(&api, &body.clientid, &filter) {
            let shared = format!("$share/{share}/{filter}");
            existed |= end_subscription(&api, owner.as_ref(), &body.clientid, shared).await?;
        }
    }
    Ok(reply::json(&existed))
}

async fn end_subscription(
    api: &Api,
    owner: Option<&Member>,
    client_id: &str,
    filter: String,
) -> Result<bool, ApiError> {
    let Some(owner) = owner else {
        let change = OfflineChange::Unsubscribe(filter);
        return Ok(api.replicated().change_offline(client_id, change).await? == [true]);
    };
    let client_id = client_id.to_owned();
    let existed = api.ask(owner, |node| {
        Box::pin(async move { node.unsubscribe(client_id, filter).await })
    });
    Ok(existed.await?)
}

/// The share groups in which a client subscribes to a topic filter.
fn shares(api: &Api, client_id: &str, filter: &str) -> Vec<Arc<str>> {
    let scope = SubscriptionScope::Client(client_id.to_owned());
    let (mut shares, mut after) = (Vec::new(), None);
    loop {
        let piece = api.replicated().subscriptions_after(
            &scope,
            Direction::Ascending,
            after.as_ref(),
            PIECE_ROWS,
        );
        let found = piece.rows.into_iter().filter(|row| *row.filter == *filter);
        shares.extend(found.filter_map(|row| row.share));
        after = piece.next;
        if after.is_none() {
            return shares;
        }
    }
}

/// The node that a client is connected to; 404 without a session. An offline client has no node if the request allows
/// that, else it is 503.
fn owner(api: &Api, client_id: &str, offline: Option<bool>) -> Result<Option<Member>, ApiError> {
    let session = api.replicated().session(client_id);
    let row = session
        .ok_or_else(|| ApiError::unknown_client(client_id))?
        .row;
    if !row.connected {
        return match offline {
            Some(true) => Ok(None),
            _ => Err(NodeError::ClientOffline.into()),
        };
    }
    let member = api
        .members()
        .into_iter()
        .find(|member| member.id == row.node_id);
    let unknown = || {
        format!(
            "The client is connected to node {}, which this node does not know yet. Try again in a few seconds.",
            row.node_id
        )
    };
    member
        .map(Some)
        .ok_or_else(|| ApiError::new(Code::NodeUnreachable, unknown()))
}

/// 0 (the default), 1 or 2, else 400.
pub(super) fn qos(qos: Option<u64>) -> Result<u8, ApiError> {
    let qos = u8::try_from(qos.unwrap_or(0)).ok().filter(|qos| *qos <= 2);
    qos.ok_or_else(|| ApiError::new(Code::InvalidQos, "'qos' has to be 0, 1 or 2."))
}
