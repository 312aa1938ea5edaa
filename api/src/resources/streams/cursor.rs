//! The place of one request in a stream, and the selection of its messages.

use std::sync::Arc;

use axum::Extension;
use raftmq_api_types::Code;
use raftmq_mqtt::publication::Publication;
use raftmq_mqtt::stream_filter::Start;
use raftmq_mqtt::topic;
use raftmq_mqtt::user_properties::{CLIENT_ID_PROPERTY, USER_NAME_PROPERTY};
use raftmq_plugin_api::token_name::hidden;
use raftmq_store::streams::StreamId;
use raftmq_store::{Batch, ReadLimits, StoredEntry, StreamReadError};
use serde_json::value::{RawValue, to_raw_value};

use super::{find, place};
use crate::api::Api;
use crate::openapi::{Operation, TOPIC_FILTER, query};
use crate::replicated::streams::{StreamsView, UserLogin, UserRights};
use crate::resources::streams::message::stream_message;
use crate::resources::topics::plain_filter;
use crate::{error::ApiError, http::parameters::Parameters};

/// One read. It takes about a millisecond to write as JSON.
const BATCH: ReadLimits = ReadLimits {
    messages: 512,
    bytes: 128 << 10,
};

const FROM: &str = "The first message: `earliest`, `latest`, a sequence number, an RFC 3339 time, or a time ago such \
    as `-2h`.";

/// Adds the parameters and errors of [`Cursor::open`] and of reading.
pub(super) fn reading(operation: Operation, default_start: &'static str) -> Operation {
    operation
        .query([
            query::text("from", FROM).default(default_start),
            query::pattern(
                "topic",
                TOPIC_FILTER,
                "Only messages that this topic filter matches.",
            ),
        ])
        .needs_full_token()
        .for_users()
        .fails([
            Code::InvalidTopic,
            Code::UnknownStream,
            Code::StreamUnreadable,
            Code::NoLeader,
        ])
}

/// The parameter `from`.
pub(super) fn start(parameters: &Parameters) -> Result<Option<Start>, ApiError> {
    parameters
        .text("from")
        .map(|text| place("from", &text))
        .transpose()
}

/// The login of a request without a token, as the middleware has checked it.
pub(super) type Login = Option<Extension<Arc<dyn UserLogin>>>;

/// The messages that a request asks for, and may get.
pub(super) struct Selection {
    name: String,
    filter: Option<String>,
    login: Login,
}

impl Selection {
    /// Refuses a user that may not read the stream, whether it exists or not.
    pub(super) fn new(
        name: &str,
        parameters: &Parameters,
        login: Login,
    ) -> Result<Selection, ApiError> {
        let filter = parameters.filter_to_read("topic");
        filter.as_deref().map(plain_filter).transpose()?;
        let selection = Selection {
            name: name.to_owned(),
            filter,
            login,
        };
        selection.rights()?;
        Ok(selection)
    }

    /// The present rights of the user. `None`: a token reads all messages.
    pub(super) fn rights(&self) -> Result<Option<Box<dyn UserRights>>, ApiError> {
        let rights = self
            .login
            .as_ref()
            .map(|login| login.0.rights(&self.name, self.filter.as_deref()));
        Ok(rights.transpose()?)
    }
}

/// Reads one stream forwards.
pub(super) struct Cursor {
    pub(super) api: Api,
    pub(super) stream: StreamId,
    /// The number of the next message to examine. The caller advances it.
    pub(super) next: u64,
    pub(super) selection: Selection,
}

impl Cursor {
    pub(super) async fn open(
        api: Api,
        selection: Selection,
        start: Start,
    ) -> Result<Cursor, ApiError> {
        let known = find(&api, &selection.name)?;
        let stream = known.id;
        let next = match start.in_stream(known.next) {
            // Resolving would lower the number on a node that is behind, and the caller would get messages twice.
            Start::Sequence(sequence) => sequence.max(1),
            start => api.replicated().streams().resolve(stream, start).await?,
        };
        Ok(Cursor {
            api,
            stream,
            next,
            selection,
        })
    }

    pub(super) fn streams(&self) -> &dyn StreamsView {
        self.api.replicated().streams()
    }

    /// The next messages. Lets other tasks run first, because a read from memory never waits.
    pub(super) async fn read(&self) -> Result<Batch, ApiError> {
        tokio::task::yield_now().await;
        Ok(self.streams().read(self.stream, self.next, BATCH).await?)
    }

    /// The message as JSON; `None` if it is not selected.
    pub(super) fn select(
        &self,
        entry: &StoredEntry,
        rights: Option<&dyn UserRights>,
    ) -> Result<Option<Box<RawValue>>, ApiError> {
        let damaged =
            |why| StreamReadError::Unavailable(format!("message {}: {why}", entry.sequence));
        let (mut publication, _) = Publication::parse(&entry.frame).map_err(damaged)?;
        let topic = rights.map_or(Some(publication.topic), |it| it.visible(publication.topic));
        let filter = self.selection.filter.as_deref();
        match topic.filter(|name| filter.is_none_or(|filter| topic::matches(filter, name))) {
            Some(topic) => publication.topic = topic,
            None => return Ok(None),
        }
        let mut properties = self.streams().properties(publication.properties);
        // A user must not get the token of another client. Messages of earlier versions also have it in properties.
        let shown = rights.map(|_| {
            for property in &mut properties.user_properties {
                if [CLIENT_ID_PROPERTY, USER_NAME_PROPERTY].contains(&property.name.as_str()) {
                    property.value = hidden(&property.value).into_owned();
                }
            }
            [publication.publisher, &*entry.user].map(hidden)
        });
        let mut message = stream_message(entry, publication, properties);
        if let Some([client_id, user_name]) = &shown {
            message.clientid = client_id;
            message.username = message.username.and(Some(&**user_name));
        }
        let json = to_raw_value(&message);
        json.map(Some)
            .map_err(|error| ApiError::internal(error.to_string()))
    }
}
