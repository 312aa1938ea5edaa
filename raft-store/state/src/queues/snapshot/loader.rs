//! Builds the state from the items of a snapshot.

use super::*;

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
    queue.last_number = from.counter()?;
    queue.ids = IdCounter::after(from.u16()?);
    while !from.is_empty() {
        queue.hold_id(from.u16()?, None);
    }
    Ok((owner.claim.session, queue))
}

#[derive(Default)]
pub(super) struct Loader {
    pub has_header: bool,
    /// The number of the previous delivery of the current queue, or of the previous orphan.
    previous_number: u64,
    state: Queues,
    slots: Vec<Slot>,
    /// The queue that the next items belong to. The earlier ones are in the state.
    last: Option<(SessionId, Queue)>,
}

impl Loader {
    pub fn item(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        match from.u8()? {
            HEADER if !self.has_header => self.header(from)?,
            _ if !self.has_header => return Err(Malformed),
            PUBLISHERS => self.publishers(from)?,
            REQUEST_KEYS => self.state.request_keys.read_item(from)?,
            PRESSURE => self.state.pressure = Some(Pressure::read(from)?),
            LIVE_FIRST => self.state.streams.rules.is_live_first = true,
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
            OWN_SPILLS => self.state.own_spills.read_header(from)?,
            OWN_SPILL => self.state.own_spills.read_spill(from)?,
            SPILLS => {
                self.state.spills = Spills::read(from)?;
                self.state.streams.rules.has_spill_limits = self.state.spill_limits().is_some();
            }
            SPILL => {
                let (session, queue) = self.last.as_mut().ok_or(Malformed)?;
                queue.set_spill(Some(Spill::read(*session, from)?));
            }
            TAIL_DELIVERY => self.tail_delivery(from)?,
            WRITTEN => {
                let slot = *self.slots.last().ok_or(Malformed)?;
                let messages = &mut self.state.messages;
                (self.state.spills).restore_written(slot, from.u32()?, messages)?;
            }
            SPILLED_COPY => {
                let slot = *self.slots.get(from.u32()? as usize).ok_or(Malformed)?;
                let copy = self.state.messages.delivery(slot, Options::read(from)?);
                self.state.restore_copy(StreamId(from.u64()?), copy)?;
            }
            LAST_FED => {
                let (_, queue) = self
                    .last
                    .as_mut()
                    .filter(|(_, queue)| queue.fed_part().is_none())
                    .ok_or(Malformed)?;
                *queue.fed_part_mut() = Some(Box::new(FedPart::none_after(from.u64()?)));
            }
            LOANS => {
                let (_, queue) = self.last.as_mut().ok_or(Malformed)?;
                queue.fed_part_mut().as_mut().ok_or(Malformed)?.loans = Loans::read(from)?;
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
                self.state.broadcasts.finished = from.counter()?;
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
            queue.trim();
            self.state.sums.add(&queue);
            self.state.unreleased.add(&queue);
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

    fn tail_delivery(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let last = self.last.as_mut().filter(|(_, it)| it.spill().is_some());
        let (_, queue) = last.ok_or(Malformed)?;
        let slot = *self.slots.get(from.u32()? as usize).ok_or(Malformed)?;
        let mut delivery = self.state.messages.delivery(slot, Options::read(from)?);
        delivery.number = from.u64()?;
        (queue.spill_mut()).restore_to_tail(delivery, &self.state.messages)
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
        self.state.streams.rules.is_live_first = format == WITHOUT_FINGERPRINTS;
        self.state.id_space = IdSpace {
            highest,
            front: front.into(),
        };
        self.state.last_orphan = from.counter()?;
        while !from.is_empty() {
            self.state.carried.insert(from.u64()?, from.u64()?);
        }
        Ok(())
    }

    pub fn finish(mut self) -> Queues {
        self.finish_queue();
        for slot in self.slots {
            self.state.messages.release(slot);
        }
        self.state
    }
}
