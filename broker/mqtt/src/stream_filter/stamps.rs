//! The user properties that tell a reader the sequence number and the time of a message.

use super::{GAP_PROPERTY, SEQUENCE_PROPERTY, TIME_PROPERTY, write_rfc3339};

const PAYLOAD_FORMAT: u8 = 0x01;
const USER_PROPERTY: u8 = 0x26;

/// Builds the properties of deliveries, and reuses its buffers.
#[derive(Debug, Default)]
pub struct Stamps {
    properties: Vec<u8>,
    /// Consecutive messages often share their millisecond.
    time: Option<u64>,
    time_text: String,
}

impl Stamps {
    /// The encoded `properties` of a message, followed by those of the stream. A `gap` of 0 is left out. The
    /// publisher's properties with these names are removed, so that it cannot mislead a reader about its position.
    pub fn add_to(&mut self, mut properties: &[u8], sequence: u64, at_ms: u64, gap: u64) -> &[u8] {
        let out = &mut self.properties;
        out.clear();
        while let Some((whole, name)) = first_property(properties) {
            let own = [SEQUENCE_PROPERTY, TIME_PROPERTY, GAP_PROPERTY];
            if !own.map(str::as_bytes).contains(&name) {
                out.extend_from_slice(whole);
            }
            properties = &properties[whole.len()..];
        }
        out.extend_from_slice(properties);
        if self.time.replace(at_ms) != Some(at_ms) {
            self.time_text.clear();
            write_rfc3339(at_ms, &mut self.time_text);
        }
        append_pair(out, SEQUENCE_PROPERTY, decimal(sequence, &mut [0; 20]));
        append_pair(out, TIME_PROPERTY, self.time_text.as_bytes());
        if gap > 0 {
            append_pair(out, GAP_PROPERTY, decimal(gap, &mut [0; 20]));
        }
        out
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

fn append_pair(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    out.push(USER_PROPERTY);
    for text in [name.as_bytes(), value] {
        out.extend_from_slice(&(text.len() as u16).to_be_bytes());
        out.extend_from_slice(text);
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
        published.extend(&kept);
        append_pair(&mut published, SEQUENCE_PROPERTY, b"1");
        append_pair(&mut kept, SEQUENCE_PROPERTY, b"18446744073709551615");
        append_pair(&mut kept, TIME_PROPERTY, b"1970-01-01T00:00:00.007Z");
        let mut stamps = Stamps::default();
        assert_eq!(stamps.add_to(&published, u64::MAX, 7, 0), kept);
        append_pair(&mut kept, GAP_PROPERTY, b"30");
        assert_eq!(stamps.add_to(&published, u64::MAX, 7, 30), kept);
    }
}
