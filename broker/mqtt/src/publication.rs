//! A publication on its way through the broker: one flat form for everything that happens between
//! the publisher's socket and the subscribers' sockets.
//!
//! The same bytes travel from shard to shard and from node to node, and are stored in session queues, so a
//! message is serialized once and afterwards only copied. [`Publication`] is a view that borrows from
//! such bytes, or straight from the PUBLISH packet in the socket's buffer.
//!
//! Layout (little endian; `FRAME_VERSION` names it):
//!
//! ```text
//! length     u32   of the rest of the frame
//! flags      u8    bits 0-1 QoS, 2 retain, 3 expiry present, 4 target present, 5-7 origin
//! [expiry    u32 seconds, u64 received at, Unix milliseconds]
//! [target    u16 length + client identifier, u32 length + share group, u8 subscription options,
//!            u32 count + u32 subscription identifiers]
//! publisher  u16 length + client identifier
//! topic      u16 length + topic name
//! properties u32 length + MQTT 5 properties as on the wire
//! payload    the rest
//! ```

mod stored;
mod target;

use crate::codec::QoS;
pub use stored::{Stored, StoredMeter};
pub use target::Target;

/// Version of the layout above. A node announces it to a peer before the first frame.
pub const FRAME_VERSION: u32 = 6;

/// Length prefix of a frame, in bytes.
pub const LENGTH_PREFIX_BYTES: usize = 4;

/// Where a publication came from; metrics are kept per origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Origin {
    /// An MQTT client.
    Client = 0,
    /// The HTTP API.
    Admin = 1,
    /// A will.
    Will = 2,
    /// The broker itself (`$SYS`).
    System = 3,
    /// The retained store, towards a new subscription.
    Retained = 4,
    /// A bridge, from another broker.
    Bridge = 5,
}

impl Origin {
    /// All variants, indexed by discriminant.
    pub const ALL: [Origin; 6] = [
        Origin::Client,
        Origin::Admin,
        Origin::Will,
        Origin::System,
        Origin::Retained,
        Origin::Bridge,
    ];

    fn from_bits(bits: u8) -> Option<Origin> {
        Some(match bits {
            0 => Origin::Client,
            1 => Origin::Admin,
            2 => Origin::Will,
            3 => Origin::System,
            4 => Origin::Retained,
            5 => Origin::Bridge,
            _ => return None,
        })
    }
}

/// Message Expiry Interval [MQTT-3.3.2-5] and the time from which it counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Lifetime in seconds.
    pub seconds: u32,
    /// When the broker received the message, Unix milliseconds.
    pub received_at_ms: u64,
}

impl Expiry {
    /// Seconds left at `now_ms`; `None` when the message has expired.
    pub fn remaining_seconds(&self, now_ms: u64) -> Option<u32> {
        let waited = now_ms.saturating_sub(self.received_at_ms) / 1000;
        let left = u64::from(self.seconds).checked_sub(waited)?;
        (left > 0).then_some(left as u32)
    }
}

/// A message to be routed or delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publication<'a> {
    /// Topic name.
    pub topic: &'a str,
    /// Application message.
    pub payload: &'a [u8],
    /// MQTT 5 properties that travel with the message (§3.3.2.3), encoded, without length.
    pub properties: &'a [u8],
    /// QoS of the PUBLISH.
    pub qos: QoS,
    /// RETAIN flag of the PUBLISH.
    pub retain: bool,
    /// Message expiry; `None`: never.
    pub expiry: Option<Expiry>,
    /// The source of the message.
    pub origin: Origin,
    /// Client identifier of the publisher; empty: none.
    pub publisher: &'a str,
    /// Set if the message is for one session only.
    pub target: Option<Target<'a>>,
}

/// The bytes are not a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// A length points beyond the end.
    #[error("publication frame is truncated")]
    Truncated,
    /// A text is not UTF-8.
    #[error("publication frame holds text that is not UTF-8")]
    NotUtf8,
    /// A flag has a value that this version does not know.
    #[error("publication frame has unknown flags")]
    UnknownFlags,
}

impl<'a> Publication<'a> {
    /// Length of the frame, prefix included, in bytes.
    pub fn frame_len(&self) -> usize {
        let expiry = if self.expiry.is_some() { 12 } else { 0 };
        let target = self.target.map_or(0, |target| target.frame_len());
        LENGTH_PREFIX_BYTES
            + 1
            + expiry
            + target
            + 2
            + self.publisher.len()
            + 2
            + self.topic.len()
            + 4
            + self.properties.len()
            + self.payload.len()
    }

    /// Appends the frame to `out`.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        let len = self.frame_len();
        out.reserve(len);
        out.extend_from_slice(&((len - LENGTH_PREFIX_BYTES) as u32).to_le_bytes());
        out.push(self.flags());
        if let Some(expiry) = self.expiry {
            out.extend_from_slice(&expiry.seconds.to_le_bytes());
            out.extend_from_slice(&expiry.received_at_ms.to_le_bytes());
        }
        if let Some(target) = self.target {
            target.append_to(out);
        }
        append_text(out, self.publisher);
        append_text(out, self.topic);
        out.extend_from_slice(&(self.properties.len() as u32).to_le_bytes());
        out.extend_from_slice(self.properties);
        out.extend_from_slice(self.payload);
    }

    /// Reads the frame at the start of `bytes` and returns it with the remaining bytes.
    ///
    /// # Errors
    /// [`FrameError`] when the bytes are not a complete frame.
    pub fn parse(bytes: &'a [u8]) -> Result<(Publication<'a>, &'a [u8]), FrameError> {
        FrameSeries::default().parse(bytes)
    }

    #[inline]
    fn parse_in(
        series: &mut FrameSeries<'a>,
        bytes: &'a [u8],
    ) -> Result<(Publication<'a>, &'a [u8]), FrameError> {
        let mut outer = FrameFields(bytes);
        let length = outer.u32()? as usize;
        let mut frame = FrameFields(outer.take(length)?);
        let flags = frame.take(1)?[0];
        let expiry = match flags & FLAG_EXPIRY {
            0 => None,
            _ => Some(Expiry {
                seconds: frame.u32()?,
                received_at_ms: frame.u64()?,
            }),
        };
        let target = match flags & FLAG_TARGET {
            0 => None,
            _ => Some(Target::read(&mut frame)?),
        };
        let qos = QoS::from_number(flags & FLAG_QOS).ok_or(FrameError::UnknownFlags)?;
        let publisher = frame.text_like(&mut series.publisher)?;
        let topic = frame.text_like(&mut series.topic)?;
        let properties_len = frame.u32()? as usize;
        let properties = frame.take(properties_len)?;
        let publication = Publication {
            topic,
            payload: frame.0,
            properties,
            qos,
            retain: flags & FLAG_RETAIN != 0,
            expiry,
            origin: Origin::from_bits(flags >> ORIGIN_SHIFT).ok_or(FrameError::UnknownFlags)?,
            publisher,
            target,
        };
        Ok((publication, outer.0))
    }

    fn flags(&self) -> u8 {
        let mut flags = self.qos as u8 | ((self.origin as u8) << ORIGIN_SHIFT);
        if self.retain {
            flags |= FLAG_RETAIN;
        }
        if self.expiry.is_some() {
            flags |= FLAG_EXPIRY;
        }
        if self.target.is_some() {
            flags |= FLAG_TARGET;
        }
        flags
    }
}

/// Reads consecutive frames. They often repeat a publisher and a topic, and comparing those costs less than checking their UTF-8.
#[derive(Debug, Default)]
pub struct FrameSeries<'a> {
    publisher: &'a str,
    topic: &'a str,
}

impl<'a> FrameSeries<'a> {
    /// Has the result of [`Publication::parse`].
    ///
    /// # Errors
    /// [`FrameError`] when the bytes are not a complete frame.
    pub fn parse(&mut self, bytes: &'a [u8]) -> Result<(Publication<'a>, &'a [u8]), FrameError> {
        Publication::parse_in(self, bytes)
    }
}

const FLAG_QOS: u8 = 0b11;
const FLAG_RETAIN: u8 = 1 << 2;
const FLAG_EXPIRY: u8 = 1 << 3;
const FLAG_TARGET: u8 = 1 << 4;
const ORIGIN_SHIFT: u8 = 5;

fn append_text(out: &mut Vec<u8>, text: &str) {
    debug_assert!(
        text.len() <= usize::from(u16::MAX),
        "MQTT strings have at most 65,535 bytes"
    );
    out.extend_from_slice(&(text.len() as u16).to_le_bytes());
    out.extend_from_slice(text.as_bytes());
}

struct FrameFields<'a>(&'a [u8]);

impl<'a> FrameFields<'a> {
    fn take(&mut self, n: usize) -> Result<&'a [u8], FrameError> {
        let (taken, rest) = self.0.split_at_checked(n).ok_or(FrameError::Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        self.take(N)?.try_into().map_err(|_| FrameError::Truncated)
    }

    fn u32(&mut self) -> Result<u32, FrameError> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    fn u64(&mut self) -> Result<u64, FrameError> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    fn text(&mut self) -> Result<&'a str, FrameError> {
        let len = u16::from_le_bytes(self.array()?);
        self.utf8(len.into())
    }

    /// Reads a text, and remembers it as `last`.
    #[inline]
    fn text_like(&mut self, last: &mut &'a str) -> Result<&'a str, FrameError> {
        let len = usize::from(u16::from_le_bytes(self.array()?));
        let bytes = self.take(len)?;
        if bytes != last.as_bytes() {
            *last = std::str::from_utf8(bytes).map_err(|_| FrameError::NotUtf8)?;
        }
        Ok(last)
    }

    fn utf8(&mut self, len: usize) -> Result<&'a str, FrameError> {
        std::str::from_utf8(self.take(len)?).map_err(|_| FrameError::NotUtf8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample<'a>(
        topic: &'a str,
        payload: &'a [u8],
        target: Option<Target<'a>>,
    ) -> Publication<'a> {
        Publication {
            topic,
            payload,
            properties: b"\x01\x01",
            qos: QoS::AtLeastOnce,
            retain: true,
            expiry: Some(Expiry {
                seconds: 7,
                received_at_ms: 1_000,
            }),
            origin: Origin::Will,
            publisher: "p",
            target,
        }
    }

    #[test]
    fn a_frame_survives_a_round_trip() {
        let target = Target {
            client_id: "member",
            group: "g/a/+",
            options: 2,
            packed_ids: &[[9, 0, 0, 0], [0, 1, 0, 0]],
        };
        let bare = Target {
            group: "",
            packed_ids: &[],
            ..target
        };
        let ids: Vec<_> = target.subscription_ids().map(|id| id.get()).collect();
        assert_eq!(ids, [9, 256]);
        for target in [None, Some(target), Some(bare)] {
            let publication = sample("a/b", b"hello", target);
            let mut bytes = vec![];
            publication.append_to(&mut bytes);
            assert_eq!(bytes.len(), publication.frame_len());
            bytes.extend_from_slice(b"next");
            assert_eq!(Publication::parse(&bytes), Ok((publication, &b"next"[..])));
        }
    }

    #[test]
    fn stored_messages_of_any_size_keep_their_content_and_their_time() {
        for (bytes, now_ms) in [(10, 1), (5_000, 2), (10, 3), (100_000, 4)] {
            let payload = vec![now_ms as u8; bytes];
            let publication = sample("a/b", &payload, None);
            let stored = Stored::new(&publication, now_ms);
            assert_eq!(stored.publication(), publication);
            assert_eq!(stored.kept_at_ms(), now_ms);
        }
    }

    #[test]
    fn a_frame_in_a_series_has_its_own_texts_and_they_are_checked() {
        let topics = ["a/b", "a/b", "a/c", "a/", "a/c/d", "", "a/b"];
        let mut bytes = vec![];
        for (topic, publisher) in topics.into_iter().zip(topics.into_iter().rev()) {
            let publication = sample(topic, b"x", None);
            Publication {
                publisher,
                ..publication
            }
            .append_to(&mut bytes);
        }
        let mut damaged = vec![];
        sample("a/b", b"x", None).append_to(&mut damaged);
        let at = damaged.windows(3).position(|text| text == b"a/b");
        damaged[at.expect("the topic")] = 0xff;
        let (mut series, mut rest) = (FrameSeries::default(), &bytes[..]);
        for expected in topics.into_iter().zip(topics.into_iter().rev()) {
            let (publication, behind) = series.parse(rest).expect("a frame");
            assert_eq!((publication.topic, publication.publisher), expected);
            rest = behind;
        }
        assert_eq!(series.parse(&damaged), Err(FrameError::NotUtf8));
    }

    #[test]
    fn every_truncation_of_a_frame_is_an_error() {
        let mut bytes = vec![];
        sample("a/b", b"", None).append_to(&mut bytes);
        for end in 0..bytes.len() {
            assert!(Publication::parse(&bytes[..end]).is_err(), "cut at {end}");
        }
    }

    #[test]
    fn a_message_expires_after_its_expiry_interval() {
        let expiry = Expiry {
            seconds: 2,
            received_at_ms: 10_000,
        };
        assert_eq!(expiry.remaining_seconds(10_999), Some(2));
        assert_eq!(expiry.remaining_seconds(11_000), Some(1));
        assert_eq!(expiry.remaining_seconds(12_000), None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Publication::parse(&bytes);
        }
    }
}
