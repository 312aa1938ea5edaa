//! The queues as a stream of items, each a 32-bit length, a tag byte and fields.
//!
//! Equal states give equal bytes, so a hash of the stream compares replicas. A message stands once, before its first
//! delivery. The order is: publishers, streams, spills, keys, broadcasts, orphans, queues, copies of spilled deliveries.

mod loader;

use std::io::{self, Read, Write};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use self::loader::Loader;
use super::broadcasts::Waiting;
use super::fed::FedPart;
use super::fed_frames::SHARED_FRAME_BYTES_MIN;
use super::fields::{Fields, Malformed, put_bytes, put_u16, put_u32, put_u64};
use super::formats::{WITHOUT_FINGERPRINTS, is_known};
use super::loans::Loans;
use super::messages::Slot;
use super::packet_ids::IdCounter;
use super::queue::Presence;
use super::recent::GENERATION_MAX;
use super::room::Pressure;
use super::spill::Spills;
use super::streams::StreamId;
use super::{
    Claim, Delivery, DropPolicy, IdSpace, Options, Owner, Queue, Queues, Quota, SessionId, Spill,
    Stage, Withheld,
};

const HEADER: u8 = 1;
const QUEUE: u8 = 2;
const MESSAGE: u8 = 3;
const DELIVERY: u8 = 4;
const END: u8 = 5;
const PUBLISHERS: u8 = 6;
const PRESSURE: u8 = 7;
const QUOTA: u8 = 8;
const STREAMS: u8 = 9;
const LAST_FED: u8 = 10;
const FED_DELIVERY: u8 = 11;
const BROADCASTS: u8 = 12;
const WAITING: u8 = 13;
const LOANS: u8 = 14;
/// A message with the frame of an earlier one.
const MESSAGE_AGAIN: u8 = 15;
const WITHHELD: u8 = 16;
const LIVE_FIRST: u8 = 17;
/// Those of the unreleased identifiers of the latest queue.
const FINGERPRINTS: u8 = 18;
const OWN_SPILLS: u8 = 19;
const OWN_SPILL: u8 = 20;
const SPILLED_COPY: u8 = 21;
const SPILLS: u8 = 22;
/// That of the latest queue.
const SPILL: u8 = 23;
const TAIL_DELIVERY: u8 = 24;
/// The offset of the latest message in the open file of the spills.
const WRITTEN: u8 = 25;
const REQUEST_KEYS: u8 = 26;

impl Queues {
    /// Whether this program reads the format that the first item names.
    pub fn knows_format(input: &mut dyn Read) -> io::Result<bool> {
        let mut start = [0; 7];
        input.read_exact(&mut start)?;
        let [.., tag, low, high] = start;
        Ok(tag == HEADER && is_known(u16::from_le_bytes([low, high])))
    }

    /// Writes the state.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        let mut writer = Writer {
            out,
            item: Vec::new(),
            written: FxHashMap::default(),
            shared: FxHashMap::default(),
        };
        let format = self.format();
        writer.item(HEADER, |out| {
            put_u16(out, format);
            put_u16(out, self.id_space.highest);
            put_u16(out, self.id_space.front as u16);
            put_u64(out, self.last_orphan);
            for (log, place) in &self.carried {
                put_u64(out, *log);
                put_u64(out, *place);
            }
        })?;
        if format > WITHOUT_FINGERPRINTS && self.is_live_first() {
            writer.item(LIVE_FIRST, |_| {})?;
        }
        if let Some(pressure) = &self.pressure {
            writer.item(PRESSURE, |out| pressure.append_to(out))?;
        }
        for generation in self
            .publishers
            .generations
            .iter()
            .filter(|all| !all.is_empty())
        {
            let mut publishers = Vec::from_iter(generation.iter());
            publishers.sort_unstable();
            writer.item(PUBLISHERS, |out| {
                for (client, epoch) in publishers {
                    put_u64(out, *client);
                    put_u64(out, *epoch);
                }
            })?;
        }
        if self.streams.is_used() {
            self.streams
                .write_items(|item| writer.item(STREAMS, |out| out.extend_from_slice(item)))?;
        }
        if self.own_spills.is_used() {
            writer.item(OWN_SPILLS, |out| self.own_spills.append_header_to(out))?;
        }
        for spill in self.own_spills() {
            writer.item(OWN_SPILL, |out| spill.append_to(out))?;
        }
        if self.spill_limits().is_some() {
            writer.item(SPILLS, |out| self.spills.append_to(out))?;
        }
        self.request_keys
            .write_items(|item| writer.item(REQUEST_KEYS, |out| out.extend_from_slice(item)))?;
        writer.broadcasts(self)?;
        self.orphans()
            .try_for_each(|orphan| writer.delivery(self, orphan))?;
        let mut sessions: Vec<_> = self.iter().collect();
        sessions.sort_unstable_by_key(|(session, _)| *session);
        for (session, queue) in sessions {
            writer.item(QUEUE, |out| put_queue(out, session, queue))?;
            writer.fingerprints(queue)?;
            if queue.quota().is_some() {
                writer.item(QUOTA, |out| Quota::append(queue.quota(), out))?;
            }
            if let Some(fed) = queue.fed_part() {
                writer.item(LAST_FED, |out| put_u64(out, fed.counts.last_number))?;
                if !fed.loans.is_empty() {
                    writer.item(LOANS, |out| fed.loans.append_to(out))?;
                }
            }
            queue
                .after(0)
                .try_for_each(|delivery| writer.delivery(self, delivery))?;
            for Withheld { delivery, until_ms } in queue.withheld() {
                let position = writer.message(self, delivery)?;
                writer.item(WITHHELD, |out| {
                    out.extend_from_slice(&position.to_le_bytes());
                    delivery.options().append_to(out);
                    put_u64(out, delivery.number);
                    put_u64(out, *until_ms);
                })?;
            }
            if let Some(spill) = queue.spill() {
                writer.spill(self, spill)?;
            }
        }
        writer.spilled_copies(self)?;
        writer.item(END, |_| {})
    }

    /// Reads a state, and nothing behind it.
    pub fn read_from(input: &mut impl Read) -> io::Result<Queues> {
        let mut state = Self::read_until(input, |item| item == [END])?;
        let linked = state.link_spills();
        linked.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(state)
    }

    /// Reads the streams and spills of a state, and stops before its messages and queues.
    pub fn read_streams_from(input: &mut impl Read) -> io::Result<Queues> {
        Self::read_until(input, |item| matches!(item, [MESSAGE | QUEUE | END, ..]))
    }

    fn read_until(input: &mut impl Read, is_end: fn(&[u8]) -> bool) -> io::Result<Queues> {
        let (mut loader, mut item) = (Loader::default(), Vec::new());
        loop {
            let mut length = [0; 4];
            input.read_exact(&mut length)?;
            let length = u32::from_le_bytes(length);
            item.clear();
            if input.by_ref().take(length.into()).read_to_end(&mut item)? != length as usize {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if is_end(&item) && loader.has_header {
                return Ok(loader.finish());
            }
            let loaded = loader.item(&mut Fields(&item));
            loaded.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        }
    }
}

struct Writer<'w, W> {
    out: &'w mut W,
    item: Vec<u8>,
    /// The position of each message among those written.
    written: FxHashMap<Slot, u32>,
    /// The same for the frames that fed deliveries share, by their address.
    shared: FxHashMap<usize, u32>,
}

impl<W: Write> Writer<'_, W> {
    fn item(&mut self, tag: u8, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        self.item.clear();
        self.item.push(tag);
        fill(&mut self.item);
        self.out
            .write_all(&(self.item.len() as u32).to_le_bytes())?;
        self.out.write_all(&self.item)
    }

    fn fingerprints(&mut self, queue: &Queue) -> io::Result<()> {
        let all = queue.fingerprints();
        let mut known = all
            .filter_map(|(packet_id, fingerprint)| Some((packet_id, fingerprint?)))
            .peekable();
        if known.peek().is_none() {
            return Ok(());
        }
        self.item(FINGERPRINTS, |out| {
            for (packet_id, fingerprint) in known {
                put_u16(out, packet_id);
                put_u64(out, fingerprint.get());
            }
        })
    }

    fn broadcasts(&mut self, queues: &Queues) -> io::Result<()> {
        let broadcasts = &queues.broadcasts;
        if broadcasts.is_used() {
            self.item(BROADCASTS, |out| {
                put_u64(out, broadcasts.finished);
                put_bytes(out, broadcasts.after.as_bytes());
            })?;
        }
        broadcasts.iter().try_for_each(|waiting| {
            let position = self.message(queues, &waiting.delivery)?;
            self.item(WAITING, |out| {
                out.extend_from_slice(&position.to_le_bytes());
                waiting.append_to(out);
            })
        })
    }

    fn spill(&mut self, queues: &Queues, spill: &Spill) -> io::Result<()> {
        self.item(SPILL, |out| spill.append_to(out))?;
        spill.tail_after(0).try_for_each(|delivery| {
            let position = self.message(queues, delivery)?;
            self.item(TAIL_DELIVERY, |out| {
                put_u32(out, position);
                delivery.options().append_to(out);
                put_u64(out, delivery.number);
            })
        })
    }

    fn spilled_copies(&mut self, queues: &Queues) -> io::Result<()> {
        for spill in queues.own_spills() {
            for copy in spill.copies() {
                let position = self.message(queues, copy)?;
                self.item(SPILLED_COPY, |out| {
                    out.extend_from_slice(&position.to_le_bytes());
                    copy.options().append_to(out);
                    put_u64(out, spill.id().0);
                })?;
            }
        }
        Ok(())
    }

    /// Writes the message of a delivery, unless it is written already. Returns its position.
    fn message(&mut self, queues: &Queues, delivery: &Delivery) -> io::Result<u32> {
        let next = self.written.len() as u32;
        let position = *self.written.entry(delivery.slot).or_insert(next);
        if position == next {
            let message = queues.message(delivery);
            let is_shared = delivery.is_fed
                && queues.streams.rules.is_budgeted
                && message.frame.len() >= SHARED_FRAME_BYTES_MIN;
            let address = message.frame.as_ptr().addr();
            match is_shared.then(|| *self.shared.entry(address).or_insert(position)) {
                Some(first) if first != position => self.item(MESSAGE_AGAIN, |out| {
                    put_u64(out, message.at_ms);
                    out.extend_from_slice(&first.to_le_bytes());
                })?,
                _ => self.item(MESSAGE, |out| {
                    put_u64(out, message.at_ms);
                    put_bytes(out, &message.frame);
                })?,
            }
            if let Some(offset) = queues.messages.written_at(delivery.slot) {
                self.item(WRITTEN, |out| put_u32(out, offset))?;
            }
        }
        Ok(position)
    }

    fn delivery(&mut self, queues: &Queues, delivery: &Delivery) -> io::Result<()> {
        let position = self.message(queues, delivery)?;
        let tag = if delivery.is_fed {
            FED_DELIVERY
        } else {
            DELIVERY
        };
        self.item(tag, |out| {
            out.extend_from_slice(&position.to_le_bytes());
            delivery.options().append_to(out);
            put_u64(out, delivery.number);
            put_u16(out, delivery.packet_id);
            out.push(delivery.stage as u8);
        })
    }
}

fn put_queue(out: &mut Vec<u8>, session: SessionId, queue: &Queue) {
    let owner = Owner {
        claim: Claim {
            session,
            epoch: queue.epoch(),
        },
        client_id: queue.client_id(),
        node: queue.node(),
        limits: queue.limits(),
    };
    owner.append_to(out);
    out.push(queue.presence as u8);
    put_u64(out, queue.last_number);
    put_u16(out, queue.ids.last);
    queue
        .unreleased()
        .for_each(|packet_id| put_u16(out, packet_id));
}
