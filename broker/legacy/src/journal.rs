//! Reads a journal of format 6 by replaying its records. Each is a tag byte and its fields.
//!
//! A torn last write was never acknowledged, and is skipped. Any other damage is an error.

use super::{JournalError, fields::Fields, frame};
use raftmq_store::{
    queues::Stage,
    segments::{self, Format, Owner},
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::Path,
    sync::Arc,
};

pub(super) const FORMAT: Format = Format {
    magic: *b"RMQS",
    version: 6,
};

/// Begins a state, or replaces it at a checkpoint. Its deliveries refer to earlier `FRAME` records.
pub(super) const STATE: u8 = 1;
pub(super) const CLAIMED: u8 = 2;
pub(super) const ENDED: u8 = 3;
/// A message with its deliveries.
pub(super) const KEPT: u8 = 4;
pub(super) const FRAME: u8 = 5;
pub(super) const SENT: u8 = 6;
pub(super) const PUBREC: u8 = 7;
pub(super) const DONE: u8 = 8;
/// The session's client has published with QoS 2.
pub(super) const PUBLISHED: u8 = 9;
pub(super) const PUBREL: u8 = 10;
/// The next three records served to detect repeats between nodes, and are skipped.
pub(super) const BATCH_TAKEN: u8 = 11;
pub(super) const PUBLISH_TAKEN: u8 = 12;
pub(super) const PUBLISH_FORGOTTEN: u8 = 13;
pub(super) const MOVED_HERE: u8 = 14;
pub(super) const HANDED_OUT: u8 = 15;

const STAGES: [Stage; 3] = [Stage::Waiting, Stage::Sent, Stage::Received];

/// The contents of a journal.
#[derive(Default)]
pub(super) struct Journal {
    /// By their numbers in the journal. A client can have several.
    pub states: BTreeMap<u64, State>,
    /// Unfinished moves of sessions to this node, by the epoch of the state on the previous node.
    pub moves: BTreeMap<u64, Move>,
    frames: HashMap<u64, Arc<Message>>,
    messages_read: u64,
    /// States with records but no `STATE` record yet. A checkpoint supplies it, unless a segment is missing.
    unknown: BTreeSet<u64>,
}

/// The part of a session that one journal holds.
#[derive(Default)]
pub(super) struct State {
    pub client_id: Box<str>,
    /// The claim under which this node owned the session. `None`: a backlog for a session of another node.
    pub epoch: Option<u64>,
    /// Distinguishes the session from other sessions of its client; 0: unknown.
    pub created_at_ms: u64,
    /// Packet identifiers of the client's QoS 2 messages between PUBLISH and PUBREL.
    pub unreleased: BTreeSet<u16>,
    /// By their numbers, which give their order.
    pub deliveries: BTreeMap<u64, Delivery>,
}

pub(super) enum Move {
    /// The session went on without the state, which is still on that node.
    Missing { client_id: Box<str>, node: u64 },
    /// The state is part of this journal. The previous node may still have its copy.
    Fetched,
}

pub(super) struct Delivery {
    pub stage: Stage,
    pub packet_id: u16,
    pub qos: u8,
    pub retain: bool,
    pub packed_ids: Box<[[u8; 4]]>,
    /// Empty after PUBREC.
    pub message: Arc<Message>,
}

#[derive(Default)]
pub(super) struct Message {
    /// Its position among the messages of the journal.
    pub number: u64,
    pub at_ms: u64,
    /// In the present format.
    pub frame: Vec<u8>,
    /// The share group that chose the receiver; empty: none.
    pub group: Box<str>,
}

/// Reads the journal in `dir`, and changes no file.
pub(super) fn read(dir: &Path, owner: &Owner) -> Result<Journal, JournalError> {
    let mut journal = Journal::default();
    segments::recover(dir, FORMAT, owner, |batch| {
        journal
            .replay(batch.records)
            .ok_or_else(|| "holds an unknown record".to_owned())
    })?;
    if let Some(number) = journal.unknown.first() {
        let what = format!("has records of session {number}, whose beginning is missing");
        return Err(JournalError::Damaged {
            path: dir.to_owned(),
            what,
        });
    }
    Ok(journal)
}

impl Journal {
    pub fn replay(&mut self, records: &[u8]) -> Option<()> {
        let from = &mut Fields(records);
        while let Some(tag) = from.byte() {
            match tag {
                STATE => self.state(from)?,
                ENDED => {
                    let number = from.number()?;
                    self.states.remove(&number);
                    self.unknown.remove(&number);
                }
                KEPT => self.kept(from)?,
                FRAME => {
                    let (number, message) = (from.number()?, self.message(from)?);
                    self.frames.insert(number, message);
                }
                BATCH_TAKEN => from.skip_numbers(6)?,
                PUBLISH_TAKEN | PUBLISH_FORGOTTEN => {
                    from.skip_numbers(if tag == PUBLISH_TAKEN { 2 } else { 0 })?;
                    from.bytes()?;
                    from.skip_numbers(4)?;
                }
                MOVED_HERE => self.moved_here(from)?,
                _ => match self.find(from.number()?) {
                    Some(state) => state.change(tag, from)?,
                    None => State::default().change(tag, from)?,
                },
            }
        }
        Some(())
    }

    fn find(&mut self, number: u64) -> Option<&mut State> {
        let state = self.states.get_mut(&number);
        if state.is_none() {
            self.unknown.insert(number);
        }
        state
    }

    fn message(&mut self, from: &mut Fields<'_>) -> Option<Arc<Message>> {
        let at_ms = from.number()?;
        let (frame, group) = frame::convert(from.bytes()?)?;
        self.messages_read += 1;
        Some(Arc::new(Message {
            number: self.messages_read,
            at_ms,
            frame,
            group: group.into(),
        }))
    }

    fn kept(&mut self, from: &mut Fields<'_>) -> Option<()> {
        let message = self.message(from)?;
        for _ in 0..from.number()? {
            let (state, number) = (from.number()?, from.number()?);
            let delivery = Delivery::read(from, message.clone())?;
            if let Some(state) = self.find(state) {
                state.deliveries.insert(number, delivery);
            }
        }
        Some(())
    }

    fn state(&mut self, from: &mut Fields<'_>) -> Option<()> {
        let (number, client_id) = (from.number()?, from.text()?.into());
        let (epoch, created_at_ms) = (from.number()?, from.number()?);
        // The role: owned, backlog, or handed out to the session's next node.
        let epoch = *[Some(epoch), None, Some(epoch)].get(usize::from(from.byte()?))?;
        // The last packet identifier, and the last number of a delivery.
        from.skip_numbers(2)?;
        let unreleased = from.list(Fields::small::<u16>)?;
        let deliveries = from.list(|from| {
            let (number, mut delivery) = (from.number()?, Delivery::read(from, Arc::default())?);
            delivery.stage = *STAGES.get(usize::from(from.byte()?))?;
            let frame = from.number()?;
            if delivery.stage != Stage::Received {
                delivery.message = self.frames.get(&frame)?.clone();
            }
            Some((number, delivery))
        })?;
        self.unknown.remove(&number);
        self.states.insert(
            number,
            State {
                client_id,
                epoch,
                created_at_ms,
                unreleased,
                deliveries,
            },
        );
        Some(())
    }

    fn moved_here(&mut self, from: &mut Fields<'_>) -> Option<()> {
        let (client_id, node, epoch) = (from.text()?.into(), from.number()?, from.number()?);
        match from.byte()? {
            0 => self.moves.insert(epoch, Move::Missing { client_id, node }),
            1 => self.moves.insert(epoch, Move::Fetched),
            2 => self.moves.remove(&epoch),
            _ => return None,
        };
        Some(())
    }
}

impl State {
    fn change(&mut self, tag: u8, from: &mut Fields<'_>) -> Option<()> {
        match tag {
            CLAIMED => (self.epoch, self.created_at_ms) = (Some(from.number()?), from.number()?),
            HANDED_OUT => self.epoch = Some(from.number()?),
            SENT => {
                let (number, packet_id) = (from.number()?, from.small::<u16>()?);
                if let Some(delivery) = self.deliveries.get_mut(&number) {
                    (delivery.stage, delivery.packet_id) = (Stage::Sent, packet_id);
                }
            }
            PUBREC => {
                if let Some(delivery) = self.deliveries.get_mut(&from.number()?) {
                    (delivery.stage, delivery.message) = (Stage::Received, Arc::default());
                }
            }
            DONE => _ = self.deliveries.remove(&from.number()?),
            PUBLISHED => _ = self.unreleased.insert(from.small()?),
            PUBREL => _ = self.unreleased.remove(&from.small::<u16>()?),
            _ => return None,
        }
        Some(())
    }
}

impl Delivery {
    fn read(from: &mut Fields<'_>, message: Arc<Message>) -> Option<Delivery> {
        const RETAIN: u8 = 1 << 2;
        let (packet_id, flags) = (from.small::<u16>()?, from.byte()?);
        Some(Delivery {
            stage: if packet_id == 0 {
                Stage::Waiting
            } else {
                Stage::Sent
            },
            packet_id,
            qos: Some(flags & !RETAIN).filter(|qos| *qos <= 2)?,
            retain: flags & RETAIN != 0,
            packed_ids: from.list(|from| from.small().map(u32::to_le_bytes))?,
            message,
        })
    }
}
