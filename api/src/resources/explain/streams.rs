//! Predicts for each stream of a topic whether it would capture a publication.

use raftmq_proto::v1::ExplainedReader;
use schemars::JsonSchema;
use serde::Serialize;

use super::verdict::Publication;
use crate::node::ExplainedStream;

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ExplainedStream")]
pub(super) struct StreamRow<'a> {
    name: &'a str,
    outcome: StreamOutcome,
    why: &'static str,
    /// Its connectors, and up to 20 clients whose filters match.
    readers: Vec<ReaderRow<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ExplainedReader")]
struct ReaderRow<'a> {
    /// `client`, `worker` or `connector`.
    kind: &'static str,
    name: &'a str,
    /// The group of a worker.
    #[serde(skip_serializing_if = "str::is_empty")]
    group: &'a str,
    /// `sent`, `queued` or `not_delivered`, if the stream keeps the message.
    outcome: &'static str,
    why: &'static str,
}

impl<'a> From<&'a ExplainedReader> for ReaderRow<'a> {
    fn from(reader: &'a ExplainedReader) -> Self {
        let (outcome, why) = match (reader.is_active, reader.is_connector) {
            _ if reader.is_denied => (
                "not_delivered",
                "its roles do not allow the topic, so it skips the message",
            ),
            (true, _) => ("sent", "it reads the stream"),
            (false, true) => ("queued", "the connector is paused"),
            (false, false) => ("queued", "the client is offline"),
        };
        ReaderRow {
            kind: match (reader.is_connector, reader.group.is_empty()) {
                (true, _) => "connector",
                (false, true) => "client",
                (false, false) => "worker",
            },
            name: &reader.name,
            group: &reader.group,
            outcome,
            why,
        }
    }
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum StreamOutcome {
    /// The stream would keep the message.
    Captured,
    /// The stream cannot take the message, so the publisher would get 0x97.
    Refused,
    /// The stream would not get the message for another reason.
    NotCaptured,
}

/// Whether a stream cannot take any message.
pub(super) fn is_closed(stream: &ExplainedStream) -> bool {
    stream.is_full || stream.lacks_disk_space
}

pub(super) fn row<'a>(stream: &'a ExplainedStream, publication: &Publication<'_>) -> StreamRow<'a> {
    let obstacle = match stream.lacks_disk_space {
        true => "the disks are nearly full",
        false => "it is full, and its when_full is refuse",
    };
    let (outcome, why) = if publication.is_denied {
        (
            StreamOutcome::NotCaptured,
            "the publisher may not publish on this topic",
        )
    } else if is_closed(stream) && publication.qos > 0 {
        (StreamOutcome::Refused, obstacle)
    } else if is_closed(stream) {
        (StreamOutcome::NotCaptured, obstacle)
    } else if publication.is_refused || publication.is_refused_by_stream {
        (StreamOutcome::NotCaptured, "the publisher gets 0x97")
    } else {
        (
            StreamOutcome::Captured,
            "a filter of the stream matches the topic",
        )
    };
    StreamRow {
        name: &stream.name,
        outcome,
        why,
        readers: stream.readers.iter().map(ReaderRow::from).collect(),
    }
}
