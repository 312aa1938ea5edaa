//! Adds and removes the user properties that the broker vouches for, in the encoded properties of a message.

use crate::{
    questionable::is_questionable,
    stream_filter::{
        BRIDGED_ID_PROPERTY, BRIDGED_TIME_PROPERTY, GAP_PROPERTY, SEQUENCE_PROPERTY, TIME_PROPERTY,
        write_rfc3339,
    },
};

const PAYLOAD_FORMAT: u8 = 0x01;
const USER_PROPERTY: u8 = 0x26;

/// The user property that has the client identifier of a message's publisher.
pub const CLIENT_ID_PROPERTY: &str = "raftmq-client-id";
/// The user property that has the publisher's user name.
pub const USER_NAME_PROPERTY: &str = "raftmq-username";
/// The user property that has the time at which the node received the message, in RFC 3339.
pub const ARRIVAL_PROPERTY: &str = "raftmq-arrival";
/// The user property with which a bridge marks a broker that the message has passed.
pub const VIA_PROPERTY: &str = "raftmq-via";
/// A bridge does not forward a message with this many marks.
pub const HOPS_MAX: usize = 16;

/// Whether a client passes its messages on to another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    /// A device or an application.
    Ordinary,
    /// It needs every [`VIA_PROPERTY`] to recognise a loop.
    Bridge,
}

/// The facts that the broker knows about the origin of a message.
#[derive(Clone, Copy, Debug, Default)]
pub struct Provenance<'a> {
    /// `None`: no MQTT client has published the message.
    pub client_id: Option<&'a str>,
    /// `None`: the client has none.
    pub user_name: Option<&'a str>,
    /// In Unix milliseconds. `None` for a will, which arrives long before it is published.
    pub arrived_at_ms: Option<u64>,
}

impl Provenance<'_> {
    /// The encoded `properties`, followed by these facts. All three names are removed first, also the name of an
    /// unknown fact, so that no publisher can forge one. A fact on which a subscriber may close its connection is left out.
    pub fn added_to(self, properties: &[u8]) -> Vec<u8> {
        let names = [CLIENT_ID_PROPERTY, USER_NAME_PROPERTY, ARRIVAL_PROPERTY];
        // The usual identifiers need no second allocation.
        let mut out = Vec::with_capacity(properties.len() + 192);
        append_without(&mut out, properties, names);
        for (name, value) in names.into_iter().zip([self.client_id, self.user_name]) {
            if let Some(value) = value.filter(|value| !is_questionable(value)) {
                append_pair(&mut out, name, value.as_bytes());
            }
        }
        if let Some(at_ms) = self.arrived_at_ms {
            let mut text = String::new();
            write_rfc3339(at_ms, &mut text);
            append_pair(&mut out, ARRIVAL_PROPERTY, text.as_bytes());
        }
        out
    }
}

/// The encoded `properties` without the additions that a subscriber needs least: those of [`Provenance`], else a mark
/// of a bridge, else the id from a bridge, else those of a stream. `None`: the subscriber can spare no addition.
pub fn with_fewer_additions(properties: &[u8], subscriber: ClientKind) -> Option<Vec<u8>> {
    without(
        properties,
        [CLIENT_ID_PROPERTY, USER_NAME_PROPERTY, ARRIVAL_PROPERTY],
    )
    .or_else(|| without_oldest_mark(properties).filter(|_| subscriber != ClientKind::Bridge))
    .or_else(|| without(properties, [BRIDGED_ID_PROPERTY, BRIDGED_TIME_PROPERTY]))
    .or_else(|| without(properties, [SEQUENCE_PROPERTY, TIME_PROPERTY, GAP_PROPERTY]))
}

/// The encoded `properties` without the first [`VIA_PROPERTY`]. `None`: they have none.
pub fn without_oldest_mark(properties: &[u8]) -> Option<Vec<u8>> {
    let mut marks = Vec::new();
    let mut at = 0;
    while let Some((whole, name)) = first_property(&properties[at..]) {
        if name == VIA_PROPERTY.as_bytes() {
            marks.push(at..at + whole.len());
        }
        // No bridge adds so many, and a publisher must not choose the number of attempts.
        if marks.len() > HOPS_MAX {
            return without(properties, [VIA_PROPERTY]);
        }
        at += whole.len();
    }
    let oldest = marks.first()?;
    Some([&properties[..oldest.start], &properties[oldest.end..]].concat())
}

/// `None`: no user property has one of these names.
fn without<const N: usize>(properties: &[u8], names: [&str; N]) -> Option<Vec<u8>> {
    let mut fewer = Vec::new();
    append_without(&mut fewer, properties, names);
    (fewer.len() < properties.len()).then_some(fewer)
}

/// Appends the encoded `properties` of a message, except the user properties with these names.
#[inline]
pub fn append_without<const N: usize>(out: &mut Vec<u8>, mut properties: &[u8], names: [&str; N]) {
    while let Some((whole, name)) = first_property(properties) {
        if !names.map(str::as_bytes).contains(&name) {
            out.extend_from_slice(whole);
        }
        properties = &properties[whole.len()..];
    }
    out.extend_from_slice(properties);
}

/// The value of the first user property with this name, in the encoded `properties` of a message.
pub fn value_of<'p>(mut properties: &'p [u8], wanted: &str) -> Option<&'p [u8]> {
    /// The identifier of the property, and the lengths of name and value.
    const FRAMING_BYTES: usize = 5;
    loop {
        let (whole, name) = first_property(properties)?;
        if name == wanted.as_bytes() {
            return whole.get(FRAMING_BYTES + name.len()..);
        }
        properties = &properties[whole.len()..];
    }
}

/// Appends a user property. A value that is too long for MQTT is left out.
#[inline]
pub fn append_pair(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    if value.len() > usize::from(u16::MAX) {
        return;
    }
    out.push(USER_PROPERTY);
    for text in [name.as_bytes(), value] {
        out.extend_from_slice(&(text.len() as u16).to_be_bytes());
        out.extend_from_slice(text);
    }
}

/// The first of the properties that travel with a message (§3.3.2.3), and its name if it is a user property.
fn first_property(properties: &[u8]) -> Option<(&[u8], &[u8])> {
    let end_of_text = |at: usize| {
        let length = u16::from_be_bytes(*properties.get(at..)?.first_chunk()?);
        Some(at + 2 + usize::from(length))
    };
    let (end, name) = match *properties.first()? {
        PAYLOAD_FORMAT => (2, 0..0),
        USER_PROPERTY => (end_of_text(end_of_text(1)?)?, 3..end_of_text(1)?),
        _ => (end_of_text(1)?, 0..0),
    };
    Some((properties.get(..end)?, properties.get(name)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_known_facts_replace_their_namesakes_and_an_unknown_one_cannot_be_forged() {
        let mut kept = b"\x01\x01\x03\x00\x01t".to_vec();
        append_pair(&mut kept, "unit", b"C");
        let mut published = Vec::new();
        append_pair(&mut published, USER_NAME_PROPERTY, b"root");
        append_pair(&mut published, CLIENT_ID_PROPERTY, b"other");
        published.extend(&kept);
        append_pair(&mut published, CLIENT_ID_PROPERTY, b"third");
        append_pair(&mut published, ARRIVAL_PROPERTY, b"never");
        assert_eq!(Provenance::default().added_to(&published), kept);
        let anonymous = Provenance {
            client_id: Some("lamp"),
            user_name: None,
            arrived_at_ms: Some(7),
        };
        append_pair(&mut kept, CLIENT_ID_PROPERTY, b"lamp");
        append_pair(&mut kept, ARRIVAL_PROPERTY, b"1970-01-01T00:00:00.007Z");
        assert_eq!(anonymous.added_to(&published), kept);
    }
}
