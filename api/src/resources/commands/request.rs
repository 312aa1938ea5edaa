//! `POST /mqtt/request`: publishes a command, and answers with the reply of the device.

use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use raftmq_api_types::{Code, DeviceReply};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use super::publisher::{Publisher, drained};
use crate::api::{Api, Phase};
use crate::error::ApiError;
use crate::http::body::MessageBody;
use crate::http::integer;
use crate::node::{AdminPublication, KeyUse};
use crate::openapi::TOPIC_NAME;
use crate::replicated::commands::{Reply, ReplyWait, WaitError};
use crate::reply;
use crate::resources::publication::{BASE64, ENCODING, Properties, PublishBody, is_base64};
use crate::resources::retains::message_properties;
use crate::resources::topics::topic_name;

const DEFAULT_SECONDS: u32 = 10;
/// By default the server ends each request after 35 s, and load balancers do after 60 s.
const SECONDS_MAX: u32 = 30;
/// Random bytes, so that no client can answer a command that it has not seen.
const CORRELATION_BYTES: usize = 16;

const ALREADY_PUBLISHED: &str = "An earlier request with this Idempotency-Key has published the command, so this one has \
    published nothing. Replies are not stored.";
const BUSY: &str =
    "Another request without correlation data waits on this reply topic. Nothing was published.";

#[derive(Debug, Deserialize, JsonSchema)]
#[schemars(
    rename = "DeviceRequest",
    extend("if" = is_base64(), "then" = {"properties": {"payload": {"pattern": BASE64}}})
)]
pub(super) struct RequestBody {
    /// Topic name of the command. Spaces are part of it.
    #[schemars(regex(pattern = TOPIC_NAME))]
    topic: String,
    /// Another topic name, on which the reply comes. It is also the response topic, unless `properties` has one.
    #[schemars(regex(pattern = TOPIC_NAME))]
    reply_topic: String,
    payload: String,
    /// Of the payload: `plain` (if left out) or `base64`, in any case.
    #[schemars(regex(pattern = ENCODING))]
    encoding: Option<String>,
    /// 1 if left out.
    #[schemars(range(max = 2))]
    #[serde(default, deserialize_with = "integer::optional")]
    qos: Option<u64>,
    /// 10 if left out. It is also the expiry of the command, unless `properties` has one.
    #[schemars(range(min = 1, max = SECONDS_MAX))]
    #[serde(default, deserialize_with = "integer::optional")]
    timeout_seconds: Option<u32>,
    /// true if left out: the command has correlation data, and only a reply with them counts. false, for devices with
    /// MQTT 3: the next message without such data counts, and one request at a time can wait on the topic.
    correlate: Option<bool>,
    /// Client identifier shown as the publisher's; `system` if left out. A user can only name its own.
    clientid: Option<String>,
    /// For devices with MQTT 5.
    properties: Option<Properties>,
}

/// A valid request.
struct Command {
    publication: AdminPublication,
    reply_topic: String,
    seconds: u32,
    /// `None`: the reply has no correlation data.
    correlation: Option<Bytes>,
}

impl RequestBody {
    fn check(self, publisher: &Publisher, api: &Api) -> Result<Command, ApiError> {
        let seconds = self.timeout_seconds.unwrap_or(DEFAULT_SECONDS);
        if !(1..=SECONDS_MAX).contains(&seconds) {
            let message = format!("'timeout_seconds' has to be 1 to {SECONDS_MAX}.");
            return Err(ApiError::new(Code::InvalidParameter, message));
        }
        let body = PublishBody {
            topic: Some(self.topic),
            topics: None,
            clientid: self.clientid,
            payload: self.payload,
            encoding: self.encoding,
            qos: self.qos.or(Some(1)),
            retain: None,
            properties: self.properties,
        };
        let mut publication = body.check(publisher.own_id())?;
        let reply_topic = topic_name(&self.reply_topic)?.to_owned();
        // A subscription to such a name could join a share group, or read a stream.
        if reply_topic.starts_with('$') || publication.topics.contains(&reply_topic) {
            let message = "'reply_topic' has to differ from 'topic', and cannot begin with $.";
            return Err(ApiError::new(Code::InvalidTopic, message));
        }
        // A repeat may have less time left, so the hash does not cover the defaults below.
        publication.key = publisher.key_of(&publication, &reply_topic, api);
        let properties = publication.properties.get_or_insert_default();
        properties.expiry_seconds.get_or_insert(seconds);
        properties
            .response_topic
            .get_or_insert_with(|| reply_topic.clone());
        if self.correlate.unwrap_or(true) {
            let random = || Bytes::copy_from_slice(&rand::random::<[u8; CORRELATION_BYTES]>());
            properties.correlation_data.get_or_insert_with(random);
        } else if properties.correlation_data.is_some() {
            let message = "'properties' has correlation_data, although 'correlate' is false.";
            return Err(ApiError::new(Code::InvalidProperties, message));
        }
        Ok(Command {
            correlation: properties.correlation_data.clone(),
            publication,
            reply_topic,
            seconds,
        })
    }
}

pub(super) async fn request(
    State(api): State<Api>,
    publisher: Publisher,
    MessageBody(body): MessageBody<RequestBody>,
) -> Result<Response, ApiError> {
    let command = body.check(&publisher, &api)?;
    let deadline = Instant::now() + Duration::from_secs(command.seconds.into());
    let topic = match &publisher.user {
        Some(user) => user.reply_topic(&command.reply_topic).await?,
        None => command.reply_topic.clone(),
    };
    if api.phase() == Phase::Draining || api.replicated().may_be_standby() {
        return Err(drained());
    }
    let name = publisher.name();
    let connections_max = publisher.user.as_ref().map_or(0, |user| user.user().1);
    let _place = api.waiting_place(&name, connections_max)?;
    let subscribing = api
        .replicated()
        .await_reply(topic, command.correlation.clone());
    let late = |_| {
        Err(WaitError::Unavailable(
            "the cluster has not answered in time".to_owned(),
        ))
    };
    let mut wait = timeout_at(deadline, subscribing)
        .await
        .unwrap_or_else(late)?;
    let response = exchange(&api, &publisher, command, &mut *wait, deadline).await;
    wait.end().await;
    response
}

/// Publishes the command, and waits until `deadline`.
async fn exchange(
    api: &Api,
    publisher: &Publisher,
    command: Command,
    wait: &mut dyn ReplyWait,
    deadline: Instant,
) -> Result<Response, ApiError> {
    let key_use = publisher.publish(api, command.publication).await?;
    let refusal = |code, message: &str| ApiError::new(code, message).into_response();
    if matches!(key_use, KeyUse::Repeated | KeyUse::RepeatedPartial) {
        return Ok(publisher.telling(key_use, refusal(Code::AlreadyPublished, ALREADY_PUBLISHED)));
    }
    let response = match timeout_at(deadline, wait.reply()).await {
        Ok(Some(reply)) => {
            // The user may have lost its rights during the wait.
            if let Some(user) = &publisher.user {
                let allowed = user.reply_topic(&command.reply_topic).await;
                allowed.map_err(|error| after_publishing(error.into()))?;
            }
            reply::json(&shown(reply, command.reply_topic))
        }
        Ok(None) => {
            let message = "This node no longer listens for the reply.";
            after_publishing(ApiError::new(Code::NotReady, message)).into_response()
        }
        Err(_) => {
            let mut message = format!("No reply has come within {} s.", command.seconds);
            if command.correlation.is_some() {
                message += r#" If the device does not return correlation data, as with MQTT 3, add "correlate": false."#;
            }
            after_publishing(ApiError::new(Code::NoReply, message)).into_response()
        }
    };
    Ok(publisher.telling(key_use, response))
}

fn after_publishing(mut error: ApiError) -> ApiError {
    error.message += " The command is published, and may still have been carried out.";
    error
}

fn shown(reply: Reply, topic: String) -> DeviceReply {
    let (payload, encoding) = match std::str::from_utf8(&reply.payload) {
        Ok(text) => (text.to_owned(), "plain"),
        Err(_) => (BASE64_STANDARD.encode(&reply.payload), "base64"),
    };
    DeviceReply {
        topic,
        payload,
        encoding: encoding.to_owned(),
        properties: message_properties(reply.properties),
    }
}

impl From<WaitError> for ApiError {
    fn from(error: WaitError) -> ApiError {
        match error {
            WaitError::Busy => ApiError::new(Code::ReplyTopicBusy, BUSY),
            WaitError::Unavailable(why) => {
                let message =
                    format!("This node cannot listen for the reply: {why}. Nothing was published.");
                ApiError::new(Code::NotReady, message)
            }
        }
    }
}
