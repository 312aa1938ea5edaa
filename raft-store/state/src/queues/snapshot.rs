//! The queues as a stream of items, each a 32-bit length, a tag byte and fields.
//!
//! Equal states give equal bytes, so a hash of the stream compares replicas. A message stands once, before its first
//! delivery. The order is: publishers, streams, broadcasts, orphans, queues.

use std::io::{self, Read, Write};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::broadcasts::Waiting;
use super::fed::FedPart;
use super::fed_frames::SHARED_FRAME_BYTES_MIN;
use super::fields::{Fields, Malformed, put_bytes, put_u16, put_u64};
use super::formats::{WITHOUT_FINGERPRINTS, is_known};
use super::loans::Loans;
use super::messages::Slot;
use super::packet_ids::IdCounter;
use super::queue::Presence;
use super::recent::GENERATION_MAX;
use super::room::Pressure;
use super::{
    Claim, Delivery, DropPolicy, IdSpace, Options, Owner, Queue, Queues, Quota, SessionId, Stage,
    Withheld,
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
        let format = self.oldest_format();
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
            if let Some(fed) = &queue.held.fed {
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
        }
        writer.item(END, |_| {})
    }

    /// Reads a state, and nothing behind it.
    pub fn read_from(input: &mut impl Read) -> io::Result<Queues> {
        Self::read_until(input, |item| item == [END])
    }

    /// Reads the streams of a state, and stops before its messages and queues.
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

    /// Writes the message of a delivery, unless it is written already. Returns its position.
    fn message(&mut self, queues: &Queues, delivery: &Delivery) -> io::Result<u32> {
        let next = self.written.len() as u32;
        let position = *self.written.entry(delivery.slot).or_insert(next);
        if position == next {
            let message = queues.message(delivery);
            let is_shared = delivery.is_fed
                && queues.streams.is_budgeted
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

fn read_queue(from: &mut Fields<'_>) -> Result<(SessionId, Queue), Malformed> {
    let owner = Owner::read(from)?;
    let mut queue = Queue::unclaimed(owner.client_id);
    queue.set_owner(&owner);
    let all = [
        Presence::Offline,
        Presence::Connected,
        Presence::Acknowledging,
    ];
    queue.presence = *all.get(usize::from(from.u8()?)).ok_or(Malformed)?;
    queue.last_number = read_counter(from)?;
    queue.ids = IdCounter::after(from.u16()?);
    while !from.is_empty() {
        queue.hold_id(from.u16()?, None);
    }
    Ok((owner.claim.session, queue))
}

/// Refuses a value so high that the counter could overflow.
fn read_counter(from: &mut Fields<'_>) -> Result<u64, Malformed> {
    Some(from.u64()?)
        .filter(|value| *value <= u64::MAX / 2)
        .ok_or(Malformed)
}

#[derive(Default)]
struct Loader {
    has_header: bool,
    /// The number of the previous delivery of the current queue, or of the previous orphan.
    previous_number: u64,
    state: Queues,
    slots: Vec<Slot>,
    /// The queue that the next items belong to. The earlier ones are in the state.
    last: Option<(SessionId, Queue)>,
}

impl Loader {
    fn item(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        match from.u8()? {
            HEADER if !self.has_header => self.header(from)?,
            _ if !self.has_header => return Err(Malformed),
            PUBLISHERS => self.publishers(from)?,
            PRESSURE => self.state.pressure = Some(Pressure::read(from)?),
            LIVE_FIRST => self.state.streams.is_live_first = true,
            QUEUE => self.queue(from)?,
            FINGERPRINTS => {
                let (_, queue) = self.last.as_mut().ok_or(Malformed)?;
                while !from.is_empty() {
                    let stored = queue.unreleased_mut().get_mut(&from.u16()?);
                    *stored.ok_or(Malformed)? = Some(from.non_zero()?);
                }
            }
            QUOTA => {
                let (_, queue) = self.last.as_mut().ok_or(Malformed)?;
                queue.set_quota(Quota::read(from)?);
            }
            STREAMS => self.state.streams.read_item(from)?,
            LAST_FED => {
                let (_, queue) = self
                    .last
                    .as_mut()
                    .filter(|(_, queue)| queue.held.fed.is_none())
                    .ok_or(Malformed)?;
                queue.held.change().fed = Some(Box::new(FedPart::none_after(from.u64()?)));
            }
            LOANS => {
                let (_, queue) = self.last.as_mut().ok_or(Malformed)?;
                queue.held.change().fed.as_mut().ok_or(Malformed)?.loans = Loans::read(from)?;
            }
            MESSAGE_AGAIN => {
                let at_ms = from.u64()?;
                let first = *self.slots.get(from.u32()? as usize).ok_or(Malformed)?;
                self.slots
                    .push(self.state.messages.insert_again(first, at_ms));
            }
            MESSAGE => {
                let at_ms = from.u64()?;
                self.slots
                    .push(self.state.messages.insert(from.bytes()?, at_ms));
            }
            BROADCASTS => {
                self.state.broadcasts.finished = read_counter(from)?;
                self.state.broadcasts.after = from.text()?.into();
            }
            WAITING => {
                let slot = *self.slots.get(from.u32()? as usize).ok_or(Malformed)?;
                let delivery = self.state.messages.delivery(slot, Options::default());
                self.state.broadcasts.push(Waiting::read(delivery, from)?);
            }
            WITHHELD => self.withheld(from)?,
            DELIVERY => self.delivery(DELIVERY, from)?,
            FED_DELIVERY if self.last.is_some() => self.delivery(FED_DELIVERY, from)?,
            _ => return Err(Malformed),
        }
        if from.is_empty() {
            Ok(())
        } else {
            Err(Malformed)
        }
    }

    fn publishers(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let mut generations = self.state.publishers.generations.iter_mut();
        let generation = Arc::make_mut(generations.find(|all| all.is_empty()).ok_or(Malformed)?);
        while !from.is_empty() && generation.len() < GENERATION_MAX {
            generation.insert(from.u64()?, from.u64()?);
        }
        Ok(())
    }

    fn queue(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let (session, queue) = read_queue(from)?;
        if self
            .last
            .as_ref()
            .is_some_and(|(previous, _)| *previous >= session)
        {
            return Err(Malformed);
        }
        self.finish_queue();
        self.last = Some((session, queue));
        self.previous_number = 0;
        Ok(())
    }

    fn finish_queue(&mut self) {
        if let Some((session, mut queue)) = self.last.take() {
            queue.held.trim();
            self.state.sums.add(&queue);
            self.state.withheld.add(session, &queue);
            self.state.has_refusing |= queue.limits().policy == DropPolicy::Refuse;
            self.state.sessions.get_or_insert_with(session, || queue);
        }
    }

    fn delivery(&mut self, tag: u8, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let slot = *self.slots.get(from.u32()? as usize).ok_or(Malformed)?;
        let mut delivery = self.state.messages.delivery(slot, Options::read(from)?);
        if tag == FED_DELIVERY {
            self.state.messages.mark_as_fed(&mut delivery);
        }
        delivery.number = from.u64()?;
        delivery.packet_id = from.u16()?;
        delivery.stage = Stage::read(from)?;
        let highest = self
            .last
            .as_ref()
            .map_or(self.state.last_orphan, |(_, queue)| queue.last_number);
        if delivery.number <= self.previous_number || delivery.number > highest {
            return Err(Malformed);
        }
        self.previous_number = delivery.number;
        match self.last.as_mut() {
            Some((_, queue)) => queue.restore(delivery, &self.state.messages),
            None => self.state.orphans.push_back(delivery),
        }
        Ok(())
    }

    fn withheld(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let (_, queue) = self.last.as_mut().ok_or(Malformed)?;
        let slot = *self.slots.get(from.u32()? as usize).ok_or(Malformed)?;
        let mut delivery = self.state.messages.delivery(slot, Options::read(from)?);
        delivery.number = from.u64()?;
        let until_ms = from.u64()?;
        queue.push_withheld(Withheld { delivery, until_ms }, &self.state.messages);
        Ok(())
    }

    fn header(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let (format, highest, front) = (from.u16()?, from.u16()?, from.u16()?);
        if !is_known(format) || front >= highest {
            return Err(Malformed);
        }
        self.has_header = true;
        self.state.streams.is_live_first = format == WITHOUT_FINGERPRINTS;
        self.state.id_space = IdSpace {
            highest,
            front: front.into(),
        };
        self.state.last_orphan = read_counter(from)?;
        while !from.is_empty() {
            self.state.carried.insert(from.u64()?, from.u64()?);
        }
        Ok(())
    }

    fn finish(mut self) -> Queues {
        self.finish_queue();
        for slot in self.slots {
            self.state.messages.release(slot);
        }
        self.state
    }
}
