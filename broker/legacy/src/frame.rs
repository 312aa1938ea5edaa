//! Converts a publication from frame format 5 to the present one.
//!
//! ```text
//! length     u32   of the rest; all numbers in little endian
//! flags      u8    bits 0-1 QoS, 2 retain, 3 expiry present, 4 target present, 5-7 origin
//! [expiry    u32 seconds, u64 received at]
//! [target    u16 + client identifier, u32 + share group, u8 options, u32 count + 4 bytes each, 16 bytes,
//!            u8 count + 40 bytes each]
//! [QoS 2     u8 0: nothing follows, 1: 14 bytes, 2: 22 bytes]
//! u16 + publisher, u16 + topic, u32 + properties, payload
//! ```

use super::fields::Fields;
use raftmq_mqtt::{
    codec::QoS,
    publication::{Expiry, Origin, Publication},
};

const QOS: u8 = 0b11;
const RETAIN: u8 = 1 << 2;
const HAS_EXPIRY: u8 = 1 << 3;
const HAS_TARGET: u8 = 1 << 4;
const ORIGIN_SHIFT: u8 = 5;
const ORIGINS: [Origin; 6] = [
    Origin::Client,
    Origin::Admin,
    Origin::Will,
    Origin::System,
    Origin::Retained,
    Origin::Bridge,
];
/// The sizes of the fields by which nodes recognised a repeated QoS 2 message.
const REPEAT_BYTES: [usize; 3] = [0, 14, 22];

/// Returns the present frame, and the share group that chose its receiver (empty: none).
pub(super) fn convert(old: &[u8]) -> Option<(Vec<u8>, &str)> {
    let mut from = Fields(Fields(old).counted(4, 1)?);
    let flags = from.byte()?;
    let qos = QoS::from_number(flags & QOS)?;
    let expiry = match flags & HAS_EXPIRY {
        0 => None,
        _ => Some(Expiry {
            seconds: from.fixed(4)? as u32,
            received_at_ms: from.fixed(8)?,
        }),
    };
    let group = match flags & HAS_TARGET {
        0 => "",
        _ => group_of_target(&mut from)?,
    };
    if qos == QoS::ExactlyOnce {
        let kind = usize::from(from.byte()?);
        from.take(*REPEAT_BYTES.get(kind)?)?;
    }
    let publication = Publication {
        publisher: str::from_utf8(from.counted(2, 1)?).ok()?,
        topic: str::from_utf8(from.counted(2, 1)?).ok()?,
        properties: from.counted(4, 1)?,
        payload: from.0,
        qos,
        retain: flags & RETAIN != 0,
        expiry,
        origin: *ORIGINS.get(usize::from(flags >> ORIGIN_SHIFT))?,
        target: None,
    };
    let mut frame = Vec::new();
    publication.append_to(&mut frame);
    Some((frame, group))
}

fn group_of_target<'a>(from: &mut Fields<'a>) -> Option<&'a str> {
    from.counted(2, 1)?;
    let group = from.counted(4, 1)?;
    from.byte()?;
    from.counted(4, 4)?;
    from.take(16)?;
    from.counted(1, 40)?;
    str::from_utf8(group).ok()
}
