//! Sends a message that fits the target only without some of the properties that brokers have added.
//!
//! The marks go last, because they prevent loops. Without them, a relay ends a loop by counting equal messages.

use super::Target;
use crate::mapping::{HOPS_MAX, Message};
use raftmq_mqtt::{
    codec::{EncodeError, OutgoingPublish, Version},
    user_properties::{Provenance, without_oldest_mark},
};
use std::{
    collections::HashMap,
    hash::BuildHasher,
    time::{Duration, Instant},
};

/// A count lasts this long after the last copy was sent. A round of a loop takes less.
const MEMORY: Duration = Duration::from_secs(60);
/// How often the old counts are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The counts take about 2 MB at this number.
const MESSAGES_MAX: usize = 50_000;

/// The messages that were recently sent without all their marks.
#[derive(Default)]
pub(super) struct Unmarked {
    /// The number of copies and the time of the last one, by a hash of topic and payload.
    sent: HashMap<u64, (usize, Instant)>,
    swept_at: Option<Instant>,
}

impl Unmarked {
    /// Counts a copy. `false`: the message may be in a loop.
    pub fn admit(&mut self, message: &Message, now: Instant) -> bool {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.sent.retain(|_, (_, last)| now < *last + MEMORY);
            self.swept_at = Some(now);
        }
        let key = self
            .sent
            .hasher()
            .hash_one((&message.topic, &message.payload));
        let copies = self.sent.get(&key).map_or(0, |(copies, _)| *copies);
        let is_admitted = copies < HOPS_MAX && self.sent.len() < MESSAGES_MAX;
        if is_admitted {
            self.sent.insert(key, (copies + 1, now));
        }
        is_admitted
    }
}

/// Appends the packet with as many properties as fit. The names of the publisher give way first, then the id.
#[cold]
pub(super) fn encode(
    packet: &OutgoingPublish<'_>,
    message: &Message,
    target: Target,
    may_go_unmarked: impl FnOnce() -> bool,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let is_too_large = |forwardable: &[u8]| {
        let trimmed = OutgoingPublish {
            forwardable,
            ..*packet
        };
        trimmed.encoded_len(target.version) > target.packet_bytes_max as usize
    };
    let mut properties = message.properties.clone();
    if is_too_large(&properties) {
        properties = Provenance::default().added_to(&properties);
    }
    if is_too_large(&properties) {
        properties.truncate(properties.len() - message.identity_bytes);
    }
    let mut lacks_marks = false;
    while is_too_large(&properties)
        && let Some(fewer) = without_oldest_mark(&properties)
    {
        properties = fewer;
        lacks_marks = true;
    }
    if lacks_marks
        && target.version == Version::V5
        && !is_too_large(&properties)
        && !may_go_unmarked()
    {
        return Err(EncodeError::PacketTooLarge);
    }
    let trimmed = OutgoingPublish {
        forwardable: &properties,
        ..*packet
    };
    trimmed.encode(target.version, target.packet_bytes_max, out)?;
    Ok(())
}
