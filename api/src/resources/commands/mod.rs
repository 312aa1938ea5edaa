//! `/mqtt/publish` and `/mqtt/request`: a message or a command for devices, from a token or from a user.

mod publisher;
mod request;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use raftmq_api_types::{Code, DeviceReply};

use self::publisher::Publisher;
use super::publication::PublishBody;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::body::MessageBody;
use crate::node::KeyUse;
use crate::openapi::{Operation, Text};
use crate::reply;

const PUBLISH_DETAIL: &str =
    "`ok`: routed and, with QoS 1 and 2, kept by the nodes of its subscribers.";
const REQUEST_DETAIL: &str = "Answers with the first message on `reply_topic` that belongs to the command. A stored \
    retained message is no reply. Replies are not stored, so a repeat with the same key gets `already_published`.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let publishing = Operation::text("publish", "Publish an MQTT message", Text::Ok)
        .detail(PUBLISH_DETAIL)
        .body::<PublishBody>();
    let requesting =
        Operation::json::<DeviceReply>("request", "Publish a command, and wait for its reply")
            .detail(REQUEST_DETAIL)
            .body::<request::RequestBody>()
            .fails([
                Code::AlreadyPublished,
                Code::ReplyTopicBusy,
                Code::TooManyWaiting,
                Code::NoReply,
            ]);
    endpoints
        .post("/mqtt/publish", publish, that_publishes(publishing))
        .post(
            "/mqtt/request",
            request::request,
            that_publishes(requesting),
        )
}

fn that_publishes(operation: Operation) -> Operation {
    operation
        .fails([
            Code::MissingTopic,
            Code::InvalidTopic,
            Code::InvalidQos,
            Code::UnknownEncoding,
            Code::InvalidBase64,
            Code::InvalidProperties,
        ])
        .fails([
            Code::Refused,
            Code::MessageTooLarge,
            Code::TableFull,
            Code::QueuesFull,
            Code::NotKept,
            Code::Draining,
        ])
        .for_users()
        .with_key()
        .asks_a_node()
}

async fn publish(
    State(api): State<Api>,
    publisher: Publisher,
    MessageBody(body): MessageBody<PublishBody>,
) -> Result<Response, ApiError> {
    let mut publication = body.check(publisher.own_id())?;
    publication.key = publisher.key_of(&publication, "", &api);
    let key_use = publisher.publish(&api, publication).await?;
    let response = if key_use == KeyUse::RepeatedPartial {
        let message = "An earlier request had this key. Nobody has got its message for some topics, because the queues \
            of their subscribers were full.";
        ApiError::new(Code::QueuesFull, message).into_response()
    } else {
        reply::text("ok")
    };
    Ok(publisher.telling(key_use, response))
}
