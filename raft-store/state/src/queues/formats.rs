//! The formats of the snapshot. A node writes the oldest one that can hold its state, so that older members can read it.

use super::{Growth, Queue, Queues};

/// The version of the records and of the snapshot.
pub const QUEUES_FORMAT: u16 = 11;
/// The format of a state without anything of protocol version 18. It implies [`Queues::is_live_first`], which later
/// formats state in an item.
pub(super) const WITHOUT_FINGERPRINTS: u16 = 10;
/// The format of a state without anything of protocol version 17.
const WITHOUT_LIVE_FIRST: u16 = 9;
/// The format of a state without anything of protocol version 16.
const WITHOUT_WITHHELD: u16 = 8;
/// The format of a state without anything of protocol version 15. Nodes of
/// version 14 read and hash only this one and lower ones.
const WITHOUT_OFFSETS: u16 = 7;
/// The format of a state that never had a broadcast. Nodes of protocol version 11 read and hash only this one and lower
/// ones.
const WITHOUT_BROADCASTS: u16 = 6;
/// The format of a state without connectors. Nodes of protocol version 10 read and hash only this one and lower ones.
const WITHOUT_CONNECTORS: u16 = 5;
/// The format of a state that never had a stream. Nodes of protocol version 9 read and hash only this one and lower ones.
const WITHOUT_STREAMS: u16 = 4;
/// The format of a state without a quota. Nodes of protocol versions 7 and 8 read and hash only this one and lower ones.
const WITHOUT_QUOTAS: u16 = 3;
/// The format of a state without anything of protocol version 7. Nodes of version 6 read and hash only this one and 1.
const WITHOUT_GROWTH: u16 = 2;
/// The format of a state without publishers. Nodes of protocol versions 4 and 5 read and hash only this one.
const WITHOUT_PUBLISHERS: u16 = 1;

pub(super) fn is_known(format: u16) -> bool {
    (WITHOUT_PUBLISHERS..=QUEUES_FORMAT).contains(&format)
}

impl Queues {
    /// The oldest format that can hold the state.
    pub(super) fn oldest_format(&self) -> u16 {
        let streams = &self.streams;
        let states_growth = |(_, queue): (_, &Queue)| queue.limits().growth != Growth::Unstated;
        let needs_18 = |(_, queue): (_, &Queue)| {
            queue.limits().growth == Growth::CoversWindow
                || queue.held.unreleased.values().any(Option::is_some)
        };
        if self.spills.is_used() || self.iter().any(needs_18) {
            QUEUES_FORMAT
        } else if self.is_live_first() || streams.has_bookmarks() {
            WITHOUT_FINGERPRINTS
        } else if self.withheld_count() > 0 || streams.salt != 0 {
            WITHOUT_LIVE_FIRST
        } else if streams.rules.is_budgeted
            || streams.has_offsets()
            || streams.has_delivery_limits()
        {
            WITHOUT_WITHHELD
        } else if self.broadcasts.is_used() {
            WITHOUT_OFFSETS
        } else if streams.has_connectors() {
            WITHOUT_BROADCASTS
        } else if streams.is_used() {
            WITHOUT_CONNECTORS
        } else if self.iter().any(|(_, queue)| queue.quota().is_some()) {
            WITHOUT_STREAMS
        } else if self.pressure.is_some() || self.iter().any(states_growth) {
            WITHOUT_QUOTAS
        } else if !self.publishers.is_empty() {
            WITHOUT_GROWTH
        } else {
            WITHOUT_PUBLISHERS
        }
    }
}
