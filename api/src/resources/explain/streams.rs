//! Predicts for each stream of a topic whether it would capture a publication.

use raftmq_api_types::{ReaderFate, StreamFate, StreamOutcome};
use raftmq_proto::v1::ExplainedReader;

use super::Answers;
use super::verdict::Publication;
use crate::node::ExplainedStream;

fn reader_fate<'a>(reader: &'a ExplainedReader, stream: &str, answers: &Answers) -> ReaderFate<'a> {
    // Only the node of a client knows the rules of its connection.
    let is_withheld = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok())
        .flat_map(|reply| &reply.streams)
        .filter(|other| other.name == stream)
        .flat_map(|other| &other.readers)
        .any(|other| other.is_withheld && other.name == reader.name);
    let (outcome, why) = match (reader.is_active, reader.is_connector) {
        _ if reader.is_denied => (
            "not_delivered",
            "its roles do not allow the topic, so it skips the message",
        ),
        (_, false) if is_withheld => ("not_delivered", "the access rules deny it the topic"),
        _ if reader.is_filtered => ("not_delivered", "none of its filters matches the topic"),
        (true, _) => ("sent", "it reads the stream"),
        (false, true) => ("queued", "the connector is paused"),
        (false, false) => ("queued", "the client is offline"),
    };
    ReaderFate {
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

/// Whether a stream cannot take any message.
pub(super) fn is_closed(stream: &ExplainedStream) -> bool {
    stream.is_full || stream.lacks_disk_space
}

pub(super) fn row<'a>(
    stream: &'a ExplainedStream,
    publication: &Publication<'_>,
    answers: &Answers,
) -> StreamFate<'a> {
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
    let readers = stream.readers.iter().map(|reader| {
        let mut fate = reader_fate(reader, &stream.name, answers);
        if !matches!(outcome, StreamOutcome::Captured) {
            fate.outcome = "not_delivered";
            fate.why = "the stream does not keep the message";
        }
        fate
    });
    let readers = readers.collect();
    StreamFate {
        name: &stream.name,
        outcome,
        why,
        readers,
    }
}
