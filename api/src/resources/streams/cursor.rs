//! The place of one request in a stream, and the selection of its messages.

use raftmq_mqtt::publication::Publication;
use raftmq_mqtt::stream_filter::Start;
use raftmq_mqtt::topic;
use raftmq_store::streams::StreamId;
use raftmq_store::{Batch, ReadLimits, StoredEntry, StreamReadError};
use serde_json::value::{RawValue, to_raw_value};

use super::{find, message::Message, place};
use crate::api::Api;
use crate::http::{code::Code, error::ApiError, parameters::Parameters};
use crate::openapi::{Operation, TOPIC_FILTER, query};
use crate::resources::topics::plain_filter;
use crate::streams::StreamsView;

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

/// The parameter `topic`.
pub(super) fn filter(parameters: &Parameters) -> Result<Option<String>, ApiError> {
    let filter = parameters.text("topic");
    filter.as_deref().map(plain_filter).transpose()?;
    Ok(filter)
}

/// Reads one stream forwards.
pub(super) struct Cursor {
    pub(super) api: Api,
    pub(super) stream: StreamId,
    /// The number of the next message to examine. The caller advances it.
    pub(super) next: u64,
    filter: Option<String>,
}

impl Cursor {
    pub(super) async fn open(
        api: Api,
        name: &str,
        start: Start,
        filter: Option<String>,
    ) -> Result<Cursor, ApiError> {
        let stream = find(&api, name)?.id;
        let next = match start {
            // Resolving would lower the number on a node that is behind, and the caller would get messages twice.
            Start::Sequence(sequence) => sequence.max(1),
            start => api.replicated().streams().resolve(stream, start).await?,
        };
        Ok(Cursor {
            api,
            stream,
            next,
            filter,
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
    pub(super) fn select(&self, entry: &StoredEntry) -> Result<Option<Box<RawValue>>, ApiError> {
        let damaged =
            |why| StreamReadError::Unavailable(format!("message {}: {why}", entry.sequence));
        let (publication, _) = Publication::parse(&entry.frame).map_err(damaged)?;
        if self
            .filter
            .as_ref()
            .is_some_and(|filter| !topic::matches(filter, publication.topic))
        {
            return Ok(None);
        }
        let properties = self.streams().properties(publication.properties);
        let json = to_raw_value(&Message::new(entry, publication, properties));
        json.map(Some)
            .map_err(|error| ApiError::internal(error.to_string()))
    }
}
