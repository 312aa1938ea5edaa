//! A *block* of a backup: parts of several queues, and each of their messages once. A block needs no other one.

use raftmq_proto::v1::{BackupBlock, BackupQueue};
use rustc_hash::{FxHashMap, FxHashSet};

use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::super::messages::DELIVERY_BYTES;
use super::super::streams::StreamId;
use super::super::{ImportedDelivery, SessionId, Stage};
use super::entries::Item;

/// A block closes only when its new content has this multiple of the messages that it repeats from earlier blocks.
const REPEATED_PARTS: u64 = 8;
/// The messages of a block have at most about this multiple of its least size, because a node reads it whole.
const BODIES_FACTOR_MAX: u64 = 16;
/// So many recent messages are recognized as repeated. A shared file has fewer.
const SEEN_MAX: usize = 1 << 18;
/// The memory of a part in the importing node, beside its deliveries.
const PART_BYTES: u64 = 128;

/// A block that is well formed.
#[derive(Debug)]
pub struct Block<'a> {
    pub(super) saved: &'a BackupBlock,
    bodies: Vec<(u64, &'a [u8])>,
    delivery_count: u64,
}

/// The time of arrival and the frame of each message.
pub(super) fn read_bodies(bodies: &[u8]) -> Result<Vec<(u64, &[u8])>, Malformed> {
    let mut from = Fields(bodies);
    let mut all = Vec::new();
    while !from.is_empty() {
        all.push((from.u64()?, from.bytes()?));
    }
    Ok(all)
}

impl<'a> Block<'a> {
    /// # Errors
    /// The state could not apply it.
    pub fn parse(saved: &'a BackupBlock) -> Result<Block<'a>, Malformed> {
        let bodies = read_bodies(&saved.bodies)?;
        let mut delivery_count = 0;
        for part in &saved.parts {
            let items = Item::read_all(Fields(&part.deliveries))?;
            let is_valid = |item: &Option<Item<'_>>| {
                let body = item.and_then(|item| bodies.get(item.body as usize));
                item.zip(body).is_some_and(|(item, (_, frame))| {
                    (part.place == 0 || item.stage == Stage::Waiting)
                        && (item.stage == Stage::Received || !frame.is_empty())
                })
            };
            if part.place > u64::MAX / 2 || !items.iter().all(is_valid) {
                return Err(Malformed);
            }
            delivery_count += items.len() as u64;
        }
        Ok(Block {
            saved,
            bodies,
            delivery_count,
        })
    }

    /// A message for several queues counts once for each.
    pub fn delivery_count(&self) -> u64 {
        self.delivery_count
    }

    /// The frames of its messages. A QoS 2 delivery that only awaits its PUBCOMP may have none.
    pub fn frames(&self) -> impl Iterator<Item = &'a [u8]> {
        let all = self.bodies.iter().map(|(_, frame)| *frame);
        all.filter(|frame| !frame.is_empty())
    }

    /// The `bodies` of a block in which each message has another time of arrival and another frame.
    pub fn changed_bodies(&self, change: impl Fn(u64, &[u8]) -> (u64, Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.saved.bodies.len());
        for (at_ms, frame) in &self.bodies {
            let (at_ms, frame) = change(*at_ms, frame);
            put_u64(&mut out, at_ms);
            put_bytes(&mut out, &frame);
        }
        out
    }
}

/// Equal for the deliveries that share their message in the exporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum BodyId {
    /// The address of the frame, and the time of arrival.
    InMemory(usize, u64),
    /// The file and the offset.
    OnDisk(StreamId, u32),
    /// The session and the place of a delivery that shares nothing.
    Own(SessionId, u64),
}

/// The deliveries of one queue that enter a block together.
pub(super) struct Piece<'a> {
    pub session: SessionId,
    pub client_id: &'a str,
    /// 0: the front.
    pub place: u64,
    pub unreleased: Vec<u8>,
    pub deliveries: &'a [(BodyId, ImportedDelivery<'a>)],
}

#[derive(Default)]
struct OpenBlock {
    bodies: Vec<u8>,
    positions: FxHashMap<BodyId, u32>,
    /// Each part with its deliveries.
    parts: Vec<(BackupQueue, Vec<u8>)>,
    /// The position of each queue's part with waiting deliveries.
    waiting: FxHashMap<SessionId, usize>,
    /// The part of `bodies` that an earlier block has, too.
    repeated_bytes: u64,
    /// The memory that the parts take in the importing node, without their messages.
    index_bytes: u64,
}

/// Collects pieces into blocks. The pieces that share messages must come close to each other.
pub(super) struct Blocks {
    backup_id: u64,
    least_bytes: u64,
    open: OpenBlock,
    seen: FxHashSet<BodyId>,
}

impl Blocks {
    pub fn new(backup_id: u64, least_bytes: u64) -> Blocks {
        Blocks {
            backup_id,
            least_bytes,
            open: OpenBlock::default(),
            seen: FxHashSet::default(),
        }
    }

    /// Returns the block that has closed before this piece.
    pub fn add(&mut self, piece: Piece<'_>) -> Option<BackupBlock> {
        let closed = self.is_due_before(&piece).then(|| self.close()).flatten();
        let open = &mut self.open;
        let next = open.parts.len();
        let position = match piece.place {
            0 => next,
            _ => *open.waiting.entry(piece.session).or_insert(next),
        };
        if position == next {
            let part = BackupQueue {
                client_id: piece.client_id.to_owned(),
                place: piece.place,
                unreleased: piece.unreleased.into(),
                ..BackupQueue::default()
            };
            open.index_bytes += PART_BYTES + part.unreleased.len() as u64;
            open.parts.push((part, Vec::new()));
        }
        for (id, delivery) in piece.deliveries {
            let item = Item {
                stage: delivery.stage,
                packet_id: delivery.packet_id,
                options: delivery.options,
                body: self.position_of(*id, delivery),
                body_bytes: delivery.frame.len() as u32,
            };
            Item::append(Some(item), &mut self.open.parts[position].1);
            self.open.index_bytes += DELIVERY_BYTES;
        }
        closed
    }

    fn is_due_before(&self, piece: &Piece<'_>) -> bool {
        let open = &self.open;
        let bodies_bytes = open.bodies.len() as u64;
        let has_all = (piece.deliveries.iter()).all(|(id, _)| open.positions.contains_key(id));
        if has_all {
            // The next block would have to repeat the messages.
            return open.index_bytes >= self.least_bytes.max(REPEATED_PARTS * bodies_bytes);
        }
        let new_bytes = bodies_bytes - open.repeated_bytes + open.index_bytes;
        new_bytes >= self.least_bytes.max(REPEATED_PARTS * open.repeated_bytes)
            || bodies_bytes >= BODIES_FACTOR_MAX * self.least_bytes
    }

    /// The position of a message in the open block. Adds it, unless another queue has.
    fn position_of(&mut self, id: BodyId, delivery: &ImportedDelivery<'_>) -> u32 {
        let open = &mut self.open;
        let next = open.positions.len() as u32;
        let position = *open.positions.entry(id).or_insert(next);
        if position == next {
            put_u64(&mut open.bodies, delivery.at_ms);
            put_bytes(&mut open.bodies, delivery.frame);
            if self.seen.len() == SEEN_MAX {
                self.seen.clear();
            }
            if !self.seen.insert(id) {
                open.repeated_bytes += delivery.frame.len() as u64;
            }
        }
        position
    }

    /// Returns the open block, unless it is empty.
    pub fn close(&mut self) -> Option<BackupBlock> {
        let open = std::mem::take(&mut self.open);
        let complete = |(part, deliveries): (BackupQueue, Vec<u8>)| BackupQueue {
            deliveries: deliveries.into(),
            ..part
        };
        (!open.parts.is_empty()).then(|| BackupBlock {
            backup_id: self.backup_id,
            bodies: open.bodies.into(),
            parts: Vec::from_iter(open.parts.into_iter().map(complete)),
        })
    }
}
