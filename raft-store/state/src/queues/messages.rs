//! Message bodies, and the deliveries that refer to them.
//!
//! Most messages are delivered within milliseconds, so the small ones of a proposal share one copy of it, a *block*. But one
//! waiting message would pin hundreds of delivered ones, and the limit on memory would not hold. So only the latest
//! blocks remain, and a message that outlasts its block gets an allocation of its own.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::fed_frames::FedFrames;
use super::fields::{Fields, Malformed};
use super::{Frame, Options};
use crate::collections::{Handle, Paged};

/// The memory of a message beside its frame, and of a delivery beside its rare options.
pub(super) const MESSAGE_BYTES: u64 = 64;
pub(super) const DELIVERY_BYTES: u64 = 32;

/// The memory of all blocks, which [`Messages::bytes`] does not count.
const BLOCKS_BYTES_MAX: usize = 4 << 20;
/// A larger proposal gets no block.
const BLOCK_BYTES_MAX: usize = 512 << 10;
/// A block is worth its copy for a frame up to this size, in a proposal that has space for so many of them.
const SHARING_FRAME_BYTES_MAX: usize = 1024;
const SHARING_FRAMES_MIN: usize = 4;

/// A stored message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The encoded publication.
    pub frame: Frame,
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
    pub(super) fn read(from: &mut Fields<'_>) -> Result<Stage, Malformed> {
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
    pub(super) is_fed: bool,
    retain: bool,
    only_id: Option<[u8; 4]>,
    rare: Option<Arc<RareOptions>>,
}

#[derive(Debug)]
struct RareOptions {
    packed_ids: Box<[[u8; 4]]>,
    group: Box<str>,
}

const _: () = assert!(size_of::<Delivery>() as u64 <= DELIVERY_BYTES);

impl Delivery {
    /// Whether it comes from a stream: see [`Fed`](super::Fed).
    pub fn is_fed(&self) -> bool {
        self.is_fed
    }

    /// Whether it is the job of a share group.
    pub fn is_job(&self) -> bool {
        !self.options().group.is_empty()
    }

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

    pub(super) fn bytes(&self) -> u64 {
        let rare = self.rare.as_ref();
        let rare = rare.map_or(0, |rare| 4 * rare.packed_ids.len() + rare.group.len());
        DELIVERY_BYTES + rare as u64
    }
}

/// The place of a message in [`Messages`]. It differs between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Slot(Handle);

#[derive(Clone, Debug)]
struct Stored {
    message: Message,
    holders: u32,
    /// Its offset in the open file of the spills, plus one.
    written_at: Option<NonZeroU32>,
}

impl Stored {
    #[inline]
    fn new(frame: Frame, at_ms: u64) -> Stored {
        Stored {
            message: Message { frame, at_ms },
            holders: 1,
            written_at: None,
        }
    }
}

/// All messages, each with the number of its holders.
#[derive(Clone, Debug, Default)]
pub(super) struct Messages {
    slots: Paged<Stored>,
    bytes: u64,
    /// Consecutive deliveries of one share group share this allocation.
    last_rare: Option<Arc<RareOptions>>,
    /// The oldest first.
    blocks: VecDeque<Block>,
    blocks_bytes: usize,
    pub fed: FedFrames,
}

/// A copy of a proposal, and the slots that were filled from it. They may hold later messages by now.
#[derive(Clone, Debug)]
struct Block {
    bytes: Arc<[u8]>,
    slots: Vec<Slot>,
}

/// A proposal while its records are applied.
pub(super) struct Proposal<'r> {
    records: &'r [u8],
    /// Whether the newest block is a copy of `records`.
    has_block: bool,
}

impl Proposal<'_> {
    pub fn new(records: &[u8]) -> Proposal<'_> {
        Proposal {
            records,
            has_block: false,
        }
    }
}

impl Messages {
    /// Stores a message, which the caller holds until [`Messages::release`].
    pub fn insert(&mut self, frame: &[u8], at_ms: u64) -> Slot {
        self.bytes += MESSAGE_BYTES + frame.len() as u64;
        let frame = Frame::copy_of(frame);
        Slot(self.slots.insert(Stored::new(frame, at_ms)))
    }

    /// Like `insert`, for the frame of another message.
    pub fn insert_again(&mut self, other: Slot, at_ms: u64) -> Slot {
        let frame = self.get(other).frame.clone();
        self.bytes += MESSAGE_BYTES + frame.len() as u64;
        Slot(self.slots.insert(Stored::new(frame, at_ms)))
    }

    /// Like `insert`, for a frame that is a part of the proposal's records.
    pub fn insert_from(&mut self, proposal: &mut Proposal<'_>, frame: &[u8], at_ms: u64) -> Slot {
        let records = proposal.records;
        let is_sharing = frame.len() <= SHARING_FRAME_BYTES_MAX
            && (SHARING_FRAMES_MIN * frame.len()..=BLOCK_BYTES_MAX).contains(&records.len());
        if is_sharing && !std::mem::replace(&mut proposal.has_block, true) {
            self.add_block(records, records.len() / frame.len().max(32));
        }
        let Some(block) = self.blocks.back_mut().filter(|_| is_sharing) else {
            return self.insert(frame, at_ms);
        };
        self.bytes += MESSAGE_BYTES + frame.len() as u64;
        let frame = Frame::part_of(&block.bytes, records, frame);
        let slot = Slot(self.slots.insert(Stored::new(frame, at_ms)));
        block.slots.push(slot);
        slot
    }

    fn add_block(&mut self, records: &[u8], frames: usize) {
        self.blocks_bytes += records.len();
        while let Some(oldest) = self.blocks.front() {
            let is_used = Arc::strong_count(&oldest.bytes) > 1;
            if is_used && self.blocks_bytes <= BLOCKS_BYTES_MAX {
                break;
            }
            for slot in oldest.slots.iter().take_while(|_| is_used) {
                let stored = self.slots.get(slot.0);
                if stored.is_some_and(|it| it.message.frame.is_part_of(&oldest.bytes)) {
                    self.slots[slot.0].message.frame.detach();
                }
            }
            self.blocks_bytes -= oldest.bytes.len();
            self.blocks.pop_front();
        }
        self.blocks.push_back(Block {
            bytes: records.into(),
            slots: Vec::with_capacity(frames),
        });
    }

    pub fn get(&self, slot: Slot) -> &Message {
        &self.slots[slot.0].message
    }

    /// The memory of a delivery, with the whole of its message.
    #[inline]
    pub fn weight(&self, delivery: &Delivery) -> u64 {
        MESSAGE_BYTES + self.get(delivery.slot).frame.len() as u64 + delivery.bytes()
    }

    /// The memory of a delivery, with an equal part of its message.
    pub fn share_of(&self, delivery: &Delivery) -> u64 {
        let stored = &self.slots[delivery.slot.0];
        let message_bytes = MESSAGE_BYTES + stored.message.frame.len() as u64;
        delivery.bytes() + message_bytes / u64::from(stored.holders)
    }

    pub fn is_shared(&self, slot: Slot) -> bool {
        self.slots[slot.0].holders > 1
    }

    /// The offset of the message in the open file of the spills.
    pub fn written_at(&self, slot: Slot) -> Option<u32> {
        Some(self.slots.get(slot.0)?.written_at?.get() - 1)
    }

    /// The slot may be empty if `offset` is `None`.
    pub fn set_written_at(&mut self, slot: Slot, offset: Option<u32>) {
        if self.written_at(slot) != offset {
            self.slots[slot.0].written_at = offset.and_then(|offset| NonZeroU32::new(offset + 1));
        }
    }

    /// Whether these are the holders of all messages, if their deliveries take `delivery_bytes`.
    pub fn is_held_by(&self, holders: &FxHashMap<Slot, u32>, delivery_bytes: u64) -> bool {
        let sizes = self.slots.iter().map(|it| it.message.frame.len() as u64);
        let message_bytes: u64 = sizes.map(|bytes| MESSAGE_BYTES + bytes).sum();
        let is_counted = |(slot, count): (&Slot, &u32)| self.slots[slot.0].holders == *count;
        holders.len() == self.slots.len()
            && holders.iter().all(is_counted)
            && self.bytes == message_bytes + delivery_bytes
    }

    /// Returns the memory of the message, whether or not it has other holders.
    pub fn release(&mut self, slot: Slot) -> u64 {
        let Stored {
            message, holders, ..
        } = &mut self.slots[slot.0];
        let bytes = MESSAGE_BYTES + message.frame.len() as u64;
        *holders -= 1;
        if *holders == 0 {
            self.bytes -= bytes;
            self.slots.remove(slot.0);
        }
        bytes
    }

    /// A delivery without a number. It holds the message until [`Messages::finish`].
    pub fn delivery(&mut self, slot: Slot, options: Options<'_>) -> Delivery {
        self.slots[slot.0].holders += 1;
        let is_rare = options.packed_ids.len() > 1 || !options.group.is_empty();
        let delivery = Delivery {
            number: 0,
            packet_id: 0,
            stage: Stage::Waiting,
            qos: options.qos,
            slot,
            is_fed: false,
            retain: options.retain,
            only_id: options.packed_ids.first().copied(),
            rare: is_rare.then(|| self.rare(options)),
        };
        self.bytes += delivery.bytes();
        delivery
    }

    /// Marks a new delivery as one from a stream. No other delivery has its message.
    pub fn mark_as_fed(&mut self, delivery: &mut Delivery) {
        delivery.is_fed = true;
        let weight = self.weight(delivery);
        self.fed
            .add(&mut self.slots[delivery.slot.0].message.frame, weight);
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

    /// Returns the delivery's [`Messages::weight`].
    pub fn finish(&mut self, delivery: Delivery) -> u64 {
        if delivery.is_fed {
            let weight = self.weight(&delivery);
            self.fed
                .subtract(&self.slots[delivery.slot.0].message.frame, weight);
        }
        let bytes = delivery.bytes();
        self.bytes -= bytes;
        bytes + self.release(delivery.slot)
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores a proposal of 100 frames, each of 100 equal bytes.
    fn propose(messages: &mut Messages, first_byte: u8) -> Vec<Slot> {
        let frames = (0..100).flat_map(|n| [first_byte.wrapping_add(n); 100]);
        let records: Vec<u8> = frames.collect();
        let mut proposal = Proposal::new(&records);
        let insert = |frame| messages.insert_from(&mut proposal, frame, 0);
        records.chunks(100).map(insert).collect()
    }

    #[test]
    fn delivered_messages_share_one_block_that_the_next_proposal_frees() {
        let mut messages = Messages::default();
        for _ in 0..3 {
            let slots = propose(&mut messages, 0);
            assert_eq!(messages.blocks.len(), 1);
            assert_eq!(Arc::strong_count(&messages.blocks[0].bytes), 101);
            slots
                .into_iter()
                .for_each(|slot| _ = messages.release(slot));
        }
    }

    #[test]
    fn waiting_messages_keep_their_bytes_and_pin_only_the_latest_blocks() {
        let mut messages = Messages::default();
        let (mut waiting, mut blocks) = (Vec::new(), Vec::new());
        for round in 0..1_000_usize {
            let mut slots = propose(&mut messages, round as u8);
            blocks.extend(messages.blocks.back().map(|it| Arc::downgrade(&it.bytes)));
            let kept = round % 100;
            waiting.push((slots.remove(kept), (round + kept) as u8));
            slots
                .into_iter()
                .for_each(|slot| _ = messages.release(slot));
        }
        let pinned = blocks.iter().filter_map(std::sync::Weak::upgrade);
        assert!(pinned.map(|block| block.len()).sum::<usize>() <= BLOCKS_BYTES_MAX);
        for (slot, byte) in waiting {
            let frame = &messages.get(slot).frame;
            assert_eq!(
                (&**frame, &*frame.detached()),
                (&[byte; 100][..], &[byte; 100][..])
            );
        }
    }
}
