//! `/streams`: history on disk. Every node has all streams, so no request asks another node.
//!
//! | module | concern |
//! | --- | --- |
//! | `definitions`, `warnings` | listing, adding, changing, emptying and deleting; the warnings about a stream |
//! | `readers` | the durable readers |
//! | `groups` | the settings of consumer groups, and the jobs that their members refuse |
//! | `dead_letters` | a group's limit on deliveries, and the jobs that have reached it |
//! | `change` | makes a change, and notes it in the audit trail |
//! | `cursor`, `message` | the selection of messages; one message as JSON |
//! | `pages`, `follow` | reading in pages, and as server-sent events |
//! | `series` | Prometheus |

mod change;
mod cursor;
mod dead_letters;
mod definitions;
mod follow;
mod groups;
mod message;
mod pages;
mod readers;
mod series;
mod warnings;

pub use definitions::check_stream;
pub use groups::check_stream_group;
pub(super) use message::precise_time;
pub(super) use message::read_message;
pub(super) use series::tell_streams;

use raftmq_api_types::Code;
use raftmq_mqtt::stream_filter::Start;
use raftmq_store::StreamReadError;

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::replicated::streams::KnownStream;
use crate::{api::Consistency, error::ApiError};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let endpoints = groups::endpoints(readers::endpoints(definitions::endpoints(endpoints)));
    follow::endpoints(pages::endpoints(dead_letters::endpoints(endpoints)))
}

/// Like [`Api::freshen`], for the definitions and for the messages.
pub(super) async fn freshen(api: &Api, consistency: Consistency) -> Result<(), ApiError> {
    api.freshen(consistency).await?;
    if consistency == Consistency::Local {
        return Ok(());
    }
    let limit = api.config().peer_timeout;
    let caught_up = tokio::time::timeout(limit, api.replicated().streams().caught_up()).await;
    caught_up.map_err(|_| {
        ApiError::new(
            Code::NoLeader,
            format!("This node has not caught up in {limit:?}."),
        )
    })
}

fn find(api: &Api, name: &str) -> Result<KnownStream, ApiError> {
    if let Some(stream) = api.replicated().streams().named(name) {
        return Ok(stream);
    }
    // Such a node may lack the definition, for example while it copies the streams.
    serving(api)?;
    let message = format!("There is no stream {name:?}. GET /api/v1/streams lists them.");
    Err(ApiError::new(Code::UnknownStream, message))
}

pub(super) fn serving(api: &Api) -> Result<(), ApiError> {
    let health = api.replicated().health();
    if health.state.takes_clients() {
        return Ok(());
    }
    let why = health.to_string();
    let why = why.trim_end_matches('.');
    let message = format!("This node does not serve: {why}. Ask another node.");
    Err(ApiError::new(Code::NotReady, message))
}

/// Parses the value of the parameter or field `name`.
pub(super) fn place(name: &str, text: &str) -> Result<Start, ApiError> {
    let invalid = |why| {
        ApiError::new(
            Code::InvalidParameter,
            format!("'{name}' is {text:?}, but {why}."),
        )
    };
    Start::parse(text).map_err(invalid)
}

impl From<StreamReadError> for ApiError {
    fn from(error: StreamReadError) -> ApiError {
        match error {
            StreamReadError::Ended => {
                ApiError::new(Code::UnknownStream, "The stream has been deleted.")
            }
            StreamReadError::Unavailable(why) => {
                let message = format!(
                    "This node cannot read this part of the stream: {why}. Ask another node."
                );
                ApiError::new(Code::StreamUnreadable, message)
            }
        }
    }
}
