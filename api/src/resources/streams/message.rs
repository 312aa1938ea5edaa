//! One message of a stream, as pages and events show it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::StreamMessage;
use raftmq_mqtt::publication::Publication;
use raftmq_mqtt::stream_filter::write_rfc3339;
use raftmq_store::StoredEntry;

use crate::node::PublishProperties;
use crate::replicated::streams::StreamsView;
use crate::resources::retains::message_properties;

/// Decodes a stored message.
pub(in crate::resources) fn read_message<'a>(
    entry: &'a StoredEntry,
    streams: &dyn StreamsView,
) -> Result<StreamMessage<'a>, String> {
    let (publication, _) = Publication::parse(&entry.frame).map_err(|why| why.to_string())?;
    Ok(stream_message(
        entry,
        publication,
        streams.properties(publication.properties),
    ))
}

pub(super) fn stream_message<'a>(
    entry: &'a StoredEntry,
    publication: Publication<'a>,
    decoded: PublishProperties,
) -> StreamMessage<'a> {
    let (payload, encoding) = match std::str::from_utf8(publication.payload) {
        Ok(text) => (text.into(), "plain"),
        Err(_) => (BASE64_STANDARD.encode(publication.payload).into(), "base64"),
    };
    let properties = PublishProperties {
        expiry_seconds: publication.expiry.map(|expiry| expiry.seconds),
        ..decoded
    };
    StreamMessage {
        sequence: entry.sequence,
        time: precise_time(entry.at_ms),
        topic: publication.topic,
        qos: publication.qos as u8,
        retain: publication.retain,
        clientid: publication.publisher,
        username: Some(&*entry.user).filter(|name| !name.is_empty()),
        payload,
        encoding,
        properties: (properties != PublishProperties::default())
            .then(|| message_properties(properties)),
    }
}

/// RFC 3339 with milliseconds, as in the user property `stream-time`.
pub(crate) fn precise_time(unix_ms: u64) -> String {
    let mut text = String::new();
    write_rfc3339(unix_ms, &mut text);
    text
}
