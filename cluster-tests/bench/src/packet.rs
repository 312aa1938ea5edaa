//! A minimal MQTT codec: encodes a client's packets and parses a broker's packets.

/// A version of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// MQTT 3.1.1.
    V3,
    /// MQTT 5.0.
    V5,
}

/// Types of packets, the upper half of the first byte.
pub mod kind {
    #![allow(missing_docs)]
    pub const CONNECT: u8 = 1;
    pub const CONNACK: u8 = 2;
    pub const PUBLISH: u8 = 3;
    pub const PUBACK: u8 = 4;
    pub const PUBREC: u8 = 5;
    pub const PUBREL: u8 = 6;
    pub const PUBCOMP: u8 = 7;
    pub const SUBSCRIBE: u8 = 8;
    pub const SUBACK: u8 = 9;
    pub const PINGREQ: u8 = 12;
    pub const DISCONNECT: u8 = 14;
}

/// The first reason code that is an error.
pub const FIRST_ERROR: u8 = 0x80;

/// Session Expiry Interval of durable sessions: an hour.
const SESSION_EXPIRY: [u8; 5] = [0x11, 0, 0, 0x0E, 0x10];

/// A Keep Alive of 0 disables the timeout. The load generator sends no PINGREQ.
const NO_KEEP_ALIVE: u16 = 0;

/// CONNECT. A durable session outlives its connection.
#[must_use]
pub fn connect(version: Version, client_id: &str, is_durable: bool) -> Vec<u8> {
    let mut body = Vec::new();
    string(&mut body, b"MQTT");
    body.push(match version {
        Version::V3 => 4,
        Version::V5 => 5,
    });
    let is_clean = !is_durable;
    body.push(u8::from(is_clean) << 1);
    body.extend(NO_KEEP_ALIVE.to_be_bytes());
    match (version, is_durable) {
        (Version::V3, _) => {}
        (Version::V5, false) => body.push(0),
        (Version::V5, true) => {
            body.push(5);
            body.extend(SESSION_EXPIRY);
        }
    }
    string(&mut body, client_id.as_bytes());
    packet(kind::CONNECT << 4, &body)
}

/// SUBSCRIBE.
#[must_use]
pub fn subscribe(version: Version, id: u16, filters: &[String], qos: u8) -> Vec<u8> {
    let mut body = id.to_be_bytes().to_vec();
    if version == Version::V5 {
        body.push(0);
    }
    for filter in filters {
        string(&mut body, filter.as_bytes());
        body.push(qos);
    }
    packet(kind::SUBSCRIBE << 4 | 2, &body)
}

/// A message to be published.
#[derive(Debug, Clone, Copy)]
pub struct Publish<'a> {
    /// Topic.
    pub topic: &'a [u8],
    /// Quality of service.
    pub qos: u8,
    /// The RETAIN flag.
    pub is_retained: bool,
    /// Packet identifier, not sent with QoS 0.
    pub id: u16,
    /// Payload.
    pub payload: &'a [u8],
}

impl Publish<'_> {
    /// Appends the packet to a buffer.
    pub fn write(&self, version: Version, out: &mut Vec<u8>) {
        out.push(kind::PUBLISH << 4 | self.qos << 1 | u8::from(self.is_retained));
        let id_bytes = if self.qos > 0 { 2 } else { 0 };
        let properties_bytes = usize::from(version == Version::V5);
        length(
            out,
            2 + self.topic.len() + id_bytes + properties_bytes + self.payload.len(),
        );
        string(out, self.topic);
        if self.qos > 0 {
            out.extend(self.id.to_be_bytes());
        }
        if version == Version::V5 {
            out.push(0);
        }
        out.extend_from_slice(self.payload);
    }
}

/// Appends an acknowledgement without a reason code: PUBACK, PUBREC, PUBREL or PUBCOMP.
pub fn acknowledge(kind: u8, id: [u8; 2], out: &mut Vec<u8>) {
    let flags = if kind == kind::PUBREL { 2 } else { 0 };
    out.extend_from_slice(&[kind << 4 | flags, 2, id[0], id[1]]);
}

/// A packet with this first byte and body.
#[must_use]
pub fn packet(first: u8, body: &[u8]) -> Vec<u8> {
    let mut packet = vec![first];
    length(&mut packet, body.len());
    packet.extend_from_slice(body);
    packet
}

/// Appends a string or binary data, with its length.
pub(crate) fn string(out: &mut Vec<u8>, text: &[u8]) {
    let length = u16::try_from(text.len()).expect("strings of MQTT have at most 65,535 bytes");
    out.extend(length.to_be_bytes());
    out.extend_from_slice(text);
}

fn length(out: &mut Vec<u8>, mut value: usize) {
    while value >= 128 {
        out.push(value as u8 | 128);
        value >>= 7;
    }
    out.push(value as u8);
}

/// The bytes are not valid MQTT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed;

/// A received packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packet<'a> {
    /// Type and flags.
    pub first: u8,
    /// All bytes after the length.
    pub body: &'a [u8],
}

impl<'a> Packet<'a> {
    /// The first packet in `bytes` and its length; `None` if the packet is incomplete.
    ///
    /// # Errors
    /// When the fixed header is malformed.
    pub fn split(bytes: &'a [u8]) -> Result<Option<(Self, usize)>, Malformed> {
        let Some((&first, rest)) = bytes.split_first() else {
            return Ok(None);
        };
        let Some((length, length_bytes)) = read_length(rest)? else {
            return Ok(None);
        };
        let begin = 1 + length_bytes;
        let body = bytes.get(begin..begin + length);
        Ok(body.map(|body| (Self { first, body }, begin + length)))
    }

    /// The type, one of [`kind`].
    #[must_use]
    pub fn kind(&self) -> u8 {
        self.first >> 4
    }

    /// The packet identifier, for packet types whose body begins with one.
    #[must_use]
    pub fn id(&self) -> Option<[u8; 2]> {
        self.body.first_chunk().copied()
    }

    /// The reason code of a PUBACK, PUBREC, PUBREL or PUBCOMP; 0 when it was left out.
    #[must_use]
    pub fn reason(&self) -> u8 {
        self.body.get(2).copied().unwrap_or(0)
    }

    /// The reason codes of a SUBACK.
    #[must_use]
    pub fn granted(&self, version: Version) -> Option<&'a [u8]> {
        without_properties(version, self.body.get(2..)?)
    }

    /// The message of a PUBLISH.
    #[must_use]
    pub fn publish(&self, version: Version) -> Option<Publish<'a>> {
        let (topic_bytes, rest) = self.body.split_first_chunk()?;
        let (topic, rest) = rest.split_at_checked(u16::from_be_bytes(*topic_bytes).into())?;
        let qos = self.first >> 1 & 3;
        let (id, rest) = match qos {
            0 => (0, rest),
            _ => {
                let (id, rest) = rest.split_first_chunk()?;
                (u16::from_be_bytes(*id), rest)
            }
        };
        Some(Publish {
            topic,
            qos,
            is_retained: self.first & 1 == 1,
            id,
            payload: without_properties(version, rest)?,
        })
    }
}

fn without_properties(version: Version, bytes: &[u8]) -> Option<&[u8]> {
    match version {
        Version::V3 => Some(bytes),
        Version::V5 => {
            let (length, length_bytes) = read_length(bytes).ok()??;
            bytes.get(length_bytes + length..)
        }
    }
}

/// A Variable Byte Integer and the number of its bytes; `None` if it is incomplete.
fn read_length(bytes: &[u8]) -> Result<Option<(usize, usize)>, Malformed> {
    let mut value = 0;
    for (index, &byte) in bytes.iter().take(4).enumerate() {
        value |= usize::from(byte & 127) << (7 * index);
        if byte < 128 {
            return Ok(Some((value, index + 1)));
        }
    }
    if bytes.len() < 4 {
        Ok(None)
    } else {
        Err(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written() {
        for version in [Version::V3, Version::V5] {
            for (qos, payload) in [(0, vec![7; 3]), (1, vec![8; 200]), (2, vec![9; 20_000])] {
                let mut bytes = Vec::new();
                let publish = Publish {
                    topic: b"a/b",
                    qos,
                    is_retained: true,
                    id: 0x0102,
                    payload: &payload,
                };
                publish.write(version, &mut bytes);
                for missing in 1..bytes.len().min(8) {
                    let part = &bytes[..bytes.len() - missing];
                    assert_eq!(Packet::split(part), Ok(None));
                }
                let whole = bytes.len();
                bytes.push(0xD0);
                let (packet, used) = Packet::split(&bytes).expect("MQTT").expect("a packet");
                assert_eq!(used, whole);
                let read = packet.publish(version).expect("a message");
                assert_eq!((read.topic, read.qos), (&b"a/b"[..], qos));
                assert_eq!((read.is_retained, read.payload), (true, &payload[..]));
                assert_eq!(read.id, if qos > 0 { 0x0102 } else { 0 });
            }
        }
    }

    #[test]
    fn packets_are_encoded_as_the_standard_specifies() {
        let connect = connect(Version::V5, "c", true);
        let expected = b"\x10\x13\0\x04MQTT\x05\0\0\0\x05\x11\0\0\x0E\x10\0\x01c";
        assert_eq!(connect, expected);
        let subscribe = subscribe(Version::V3, 1, &["a".into(), "b".into()], 1);
        assert_eq!(subscribe, b"\x82\x0A\0\x01\0\x01a\x01\0\x01b\x01");
        let mut release = Vec::new();
        acknowledge(kind::PUBREL, [0, 7], &mut release);
        assert_eq!(release, b"\x62\x02\0\x07");
    }

    #[test]
    fn a_length_of_five_bytes_is_malformed() {
        assert_eq!(
            Packet::split(&[0x30, 128, 128, 128, 128, 1]),
            Err(Malformed)
        );
        assert_eq!(Packet::split(&[0x30, 128, 128, 128]), Ok(None));
    }

    #[test]
    fn reason_codes_follow_the_properties() {
        let suback = |body| Packet { first: 0x90, body };
        let granted = suback(&[0, 1, 2, 9, 9, 1, 0x87]).granted(Version::V5);
        assert_eq!(granted, Some(&[1, 0x87][..]));
        assert_eq!(suback(&[0, 1, 0]).granted(Version::V3), Some(&[0][..]));
        assert_eq!(suback(&[0]).granted(Version::V3), None);
        assert_eq!(suback(&[0, 1]).reason(), 0);
    }
}
