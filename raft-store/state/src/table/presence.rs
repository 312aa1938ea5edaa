//! The topic and the JSON payload of a presence event.
//!
//! The events are part of the table, so any change of their bytes needs a new protocol version.

use std::fmt::{self, Write};

use raftmq_proto::v1::Message;

use super::Session;

/// Begins the topic of each event. A filter of a stream that begins with it turns the events on.
pub(super) const PREFIX: &str = "$SYS/presence/";

/// A topic is cut at about this length, that of the longest filter of a stream. The payload has the whole identifier.
const TOPIC_BYTES_MAX: usize = 1024;

/// The change of a connection that an event reports.
#[derive(Clone, Copy)]
pub(super) enum Change<'r> {
    Connected,
    Disconnected { reason: &'r str },
}

/// The client identifier is one level. Characters on which a subscriber may disconnect (§1.5.4) are percent-encoded, too.
pub(super) fn topic_of(client_id: &str) -> String {
    let mut topic = String::from(PREFIX);
    for character in client_id.chars() {
        if topic.len() >= TOPIC_BYTES_MAX {
            break;
        }
        let code = u32::from(character);
        let is_noncharacter = (0xfdd0..=0xfdef).contains(&code) || code & 0xfffe == 0xfffe;
        if matches!(character, '%' | '/' | '+' | '#') || character.is_control() || is_noncharacter {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(topic, "%{byte:02X}");
            }
        } else {
            topic.push(character);
        }
    }
    topic
}

/// The payload has no time stamp, because the table does not know the calendar. The stream adds the time.
pub(super) fn event(session: &Session, change: Change<'_>, now_ms: u64) -> Message {
    let (event, online, reason) = match change {
        Change::Connected => ("connected", true, ""),
        Change::Disconnected { reason } => ("disconnected", false, reason),
    };
    let attributes = session.attributes();
    // The clocks of two nodes differ a little, and some commands have no time.
    let now_ms = now_ms.max(attributes.connected_at_ms);
    let payload = format!(
        concat!(
            r#"{{"event":"{}","online":{},"client_id":{},"username":{},"epoch":{},"node_id":{},"address":{},"#,
            r#""keep_alive_seconds":{},"duration_ms":{},"reason":{}}}"#
        ),
        event,
        online,
        JsonText(&session.client_id),
        JsonText(&attributes.username),
        session.epoch,
        session.node,
        JsonText(&attributes.peer_address),
        attributes.keep_alive_seconds,
        now_ms - attributes.connected_at_ms,
        JsonText(reason),
    );
    Message {
        topic: topic_of(&session.client_id),
        payload: payload.into_bytes().into_boxed_slice().into(),
        // A delivery has at most this QoS, so a reader can get each event once.
        qos: 2,
        client_id: session.client_id.to_string(),
        received_at_ms: now_ms,
        ..Message::default()
    }
}

/// A JSON string, or `null` for an empty text.
struct JsonText<'t>(&'t str);

impl fmt::Display for JsonText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("null");
        }
        f.write_char('"')?;
        for character in self.0.chars() {
            match character {
                '"' | '\\' => write!(f, "\\{character}")?,
                ..' ' => write!(f, "\\u{:04x}", u32::from(character))?,
                _ => f.write_char(character)?,
            }
        }
        f.write_char('"')
    }
}
