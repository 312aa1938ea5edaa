//! The user properties that tell a reader the sequence number and the time of a message.

use super::{
    ATTEMPT_PROPERTY, BRIDGED_ID_PROPERTY, BRIDGED_TIME_PROPERTY, GAP_PROPERTY, SEQUENCE_PROPERTY,
    Salt, TIME_PROPERTY, UPSTREAM_PROPERTIES, message_id, write_rfc3339,
};
use crate::publication::Publication;
use crate::user_properties::{append_pair, append_without, value_of};

/// The facts about a stored message that a bridge gets with it.
#[derive(Clone, Copy, Debug, Default)]
pub struct BridgeStamp<'a> {
    /// Names the cluster and the stream.
    pub origin: &'a str,
    /// The number in the stream.
    pub sequence: u64,
    /// See [`message_id`].
    pub salt: Salt,
    /// The time of the capture, in Unix milliseconds.
    pub at_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: &'a str,
    /// The messages that the stream has dropped just before this one.
    pub gap: u64,
}

/// Builds the properties of deliveries, and reuses its buffers.
#[derive(Debug, Default)]
pub struct Stamps {
    properties: Vec<u8>,
    /// Consecutive messages often share their millisecond.
    time: Option<u64>,
    time_text: String,
}

impl Stamps {
    /// The encoded `properties` of a message, followed by those of the stream. A `gap` of 0 and the first `attempt` are left out. The
    /// publisher's properties with these names are removed, so that it cannot mislead a reader about its position.
    pub fn add_to(
        &mut self,
        properties: &[u8],
        sequence: u64,
        at_ms: u64,
        gap: u64,
        attempt: u32,
    ) -> &[u8] {
        let out = &mut self.properties;
        out.clear();
        let own = [
            SEQUENCE_PROPERTY,
            TIME_PROPERTY,
            GAP_PROPERTY,
            ATTEMPT_PROPERTY,
        ];
        append_without(out, properties, own);
        append_pair(out, SEQUENCE_PROPERTY, decimal(sequence, &mut [0; 20]));
        if attempt > 1 {
            append_pair(out, ATTEMPT_PROPERTY, decimal(attempt.into(), &mut [0; 20]));
        }
        self.finish(TIME_PROPERTY, at_ms, gap)
    }

    /// Like [`Stamps::add_to`], with the properties that a bridge sends to another broker.
    pub fn add_for_bridge(&mut self, message: &Publication<'_>, stamp: BridgeStamp<'_>) -> &[u8] {
        let out = &mut self.properties;
        out.clear();
        let [user_name, id_name, time_name] = UPSTREAM_PROPERTIES;
        let own = [
            BRIDGED_ID_PROPERTY,
            BRIDGED_TIME_PROPERTY,
            GAP_PROPERTY,
            user_name,
            id_name,
            time_name,
        ];
        append_without(out, message.properties, own);
        // A salt shows that all nodes are upgraded. An older bridge would send these properties on.
        if stamp.salt != Salt::Absent
            && !stamp.user.is_empty()
            && let Some(id) = value_of(message.properties, BRIDGED_ID_PROPERTY)
            && let Some(time) = value_of(message.properties, BRIDGED_TIME_PROPERTY)
        {
            append_pair(out, user_name, stamp.user.as_bytes());
            append_pair(out, id_name, id);
            append_pair(out, time_name, time);
        }
        let id = message_id(
            stamp.origin,
            stamp.sequence,
            stamp.salt,
            message.topic,
            message.payload,
        );
        append_pair(out, BRIDGED_ID_PROPERTY, id.as_bytes());
        self.finish(BRIDGED_TIME_PROPERTY, stamp.at_ms, stamp.gap)
    }

    fn finish(&mut self, time_name: &str, at_ms: u64, gap: u64) -> &[u8] {
        if self.time.replace(at_ms) != Some(at_ms) {
            self.time_text.clear();
            write_rfc3339(at_ms, &mut self.time_text);
        }
        let out = &mut self.properties;
        append_pair(out, time_name, self.time_text.as_bytes());
        if gap > 0 {
            append_pair(out, GAP_PROPERTY, decimal(gap, &mut [0; 20]));
        }
        out
    }
}

fn decimal(mut number: u64, digits: &mut [u8; 20]) -> &[u8] {
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return &digits[at..];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_streams_properties_follow_the_publishers_and_replace_their_namesakes() {
        let mut kept = b"\x01\x01\x03\x00\x01t".to_vec();
        append_pair(&mut kept, "stream", b"x");
        let mut published = Vec::new();
        append_pair(&mut published, GAP_PROPERTY, b"9");
        append_pair(&mut published, ATTEMPT_PROPERTY, b"9");
        published.extend(&kept);
        append_pair(&mut published, SEQUENCE_PROPERTY, b"1");
        append_pair(&mut kept, SEQUENCE_PROPERTY, b"18446744073709551615");
        append_pair(&mut kept, TIME_PROPERTY, b"1970-01-01T00:00:00.007Z");
        let mut stamps = Stamps::default();
        assert_eq!(stamps.add_to(&published, u64::MAX, 7, 0, 1), kept);
        append_pair(&mut kept, GAP_PROPERTY, b"30");
        assert_eq!(stamps.add_to(&published, u64::MAX, 7, 30, 1), kept);
    }
}
