//! Message bodies, and the deliveries that refer to them.
//!
//! A body is copied out of its log entry. A slice of the entry would save the allocation, but one waiting message would
//! then pin hundreds of delivered ones, and the limit on memory would not hold.

use std::sync::Arc;

use slab::Slab;

use super::Options;
use super::reader::{Malformed, Reader};

/// The memory of a message beside its frame, and of a delivery beside its rare options.
const MESSAGE_BYTES: u64 = 64;
const DELIVERY_BYTES: u64 = 32;

/// The most free slots that remain allocated when no message is stored. Each snapshot clones them.
const SLOTS_KEPT: usize = 65_536;

/// A stored message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The encoded publication.
    pub frame: Arc<[u8]>,
    /// When it arrived, in Unix milliseconds.
    pub at_ms: u64,
}

/// How far a delivery has come. No record reports a single PUBLISH, so the end of a connection updates the stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// No earlier connection was sent the message.
    Waiting = 0,
    /// An earlier connection ended with its node, and may have been sent the message.
    MaybeSent = 1,
    /// An earlier connection was sent the message.
    Sent = 2,
    /// The client has answered PUBREC.
    Received = 3,
}

impl Stage {
    pub(super) fn read(from: &mut Reader<'_>) -> Result<Stage, Malformed> {
        let all = [
            Stage::Waiting,
            Stage::MaybeSent,
            Stage::Sent,
            Stage::Received,
        ];
        all.get(usize::from(from.u8()?)).copied().ok_or(Malformed)
    }
}

/// One message in one queue.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// Ascends within the queue, from 1.
    pub number: u64,
    /// 0 while the delivery is too far from the front of its queue to be sent.
    pub packet_id: u16,
    /// How far it has come.
    pub stage: Stage,
    pub(super) qos: u8,
    pub(super) slot: Slot,
    retain: bool,
    only_id: Option<[u8; 4]>,
    rare: Option<Arc<RareOptions>>,
}

#[derive(Debug)]
struct RareOptions {
    packed_ids: Box<[[u8; 4]]>,
    group: Box<str>,
}

impl Delivery {
    /// The options of the delivery.
    pub fn options(&self) -> Options<'_> {
        let (packed_ids, group) = match &self.rare {
            Some(rare) => (&*rare.packed_ids, &*rare.group),
            None => (self.only_id.as_slice(), ""),
        };
        Options {
            qos: self.qos,
            retain: self.retain,
            packed_ids,
            group,
        }
    }

    fn bytes(&self) -> u64 {
        let rare = self.rare.as_ref();
        let rare = rare.map_or(0, |rare| 4 * rare.packed_ids.len() + rare.group.len());
        DELIVERY_BYTES + rare as u64
    }
}

/// The place of a message in [`Messages`]. It differs between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Slot(u32);

/// All messages, each with the number of its holders.
#[derive(Clone, Debug, Default)]
pub(super) struct Messages {
    slots: Slab<(Message, u32)>,
    bytes: u64,
    /// Consecutive deliveries of one share group share this allocation.
    last_rare: Option<Arc<RareOptions>>,
}

impl Messages {
    /// Stores a message, which the caller holds until [`Messages::release`].
    pub fn insert(&mut self, frame: &[u8], at_ms: u64) -> Slot {
        self.bytes += MESSAGE_BYTES + frame.len() as u64;
        let frame = frame.into();
        Slot(self.slots.insert((Message { frame, at_ms }, 1)) as u32)
    }

    pub fn get(&self, slot: Slot) -> &Message {
        &self.slots[slot.0 as usize].0
    }

    pub fn release(&mut self, slot: Slot) {
        let (message, holders) = &mut self.slots[slot.0 as usize];
        *holders -= 1;
        if *holders == 0 {
            self.bytes -= MESSAGE_BYTES + message.frame.len() as u64;
            self.slots.remove(slot.0 as usize);
            if self.slots.is_empty() && self.slots.capacity() > SLOTS_KEPT {
                self.slots = Slab::new();
            }
        }
    }

    /// A delivery without a number. It holds the message until [`Messages::finish`].
    pub fn delivery(&mut self, slot: Slot, options: Options<'_>) -> Delivery {
        self.slots[slot.0 as usize].1 += 1;
        let is_rare = options.packed_ids.len() > 1 || !options.group.is_empty();
        let delivery = Delivery {
            number: 0,
            packet_id: 0,
            stage: Stage::Waiting,
            qos: options.qos,
            slot,
            retain: options.retain,
            only_id: options.packed_ids.first().copied(),
            rare: is_rare.then(|| self.rare(options)),
        };
        self.bytes += delivery.bytes();
        delivery
    }

    fn rare(
        &mut self,
        Options {
            packed_ids, group, ..
        }: Options<'_>,
    ) -> Arc<RareOptions> {
        self.last_rare
            .take_if(|last| *last.packed_ids != *packed_ids || *last.group != *group);
        let new = || {
            Arc::new(RareOptions {
                packed_ids: packed_ids.into(),
                group: group.into(),
            })
        };
        self.last_rare.get_or_insert_with(new).clone()
    }

    pub fn finish(&mut self, delivery: Delivery) {
        self.bytes -= delivery.bytes();
        self.release(delivery.slot);
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slots_of_a_backlog_are_freed_with_its_last_message() {
        let mut messages = Messages::default();
        let slots: Vec<_> = (0..=SLOTS_KEPT).map(|_| messages.insert(b"m", 0)).collect();
        slots.into_iter().for_each(|slot| messages.release(slot));
        assert_eq!(messages.slots.capacity(), 0);
    }
}
