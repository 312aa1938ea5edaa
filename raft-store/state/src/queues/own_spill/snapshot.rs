//! The spills as items of the snapshot. Their lists of segments stand before all messages, so that a new node can copy
//! the files before it reads the rest.

use std::collections::VecDeque;

use super::super::fields::{Fields, Malformed, put_u64};
use super::super::streams::{Segment, StreamId};
use super::super::{Delivery, Queues, SessionId, SpillLimits};
use super::{Copies, OWN_SPILLS_MAX, OwnSpill, OwnSpills};

/// No sum of numbers up to this one overflows.
const NUMBER_MAX: u64 = u64::MAX / 4;

impl OwnSpills {
    pub(in crate::queues) fn append_header_to(&self, out: &mut Vec<u8>) {
        self.limits().append_to(out);
        put_u64(out, self.begun);
    }

    pub(in crate::queues) fn read_header(
        &mut self,
        from: &mut Fields<'_>,
    ) -> Result<(), Malformed> {
        self.set_limits(SpillLimits::read(from)?);
        self.begun = add(0, from.u64()?)?;
        Ok(())
    }

    pub(in crate::queues) fn read_spill(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        let mut spill = OwnSpill {
            id: StreamId(from.u64()?),
            session: SessionId(from.u64()?),
            key: self.all.len() as u8 + 1,
            position: from.u64()?,
            last_job: from.u64()?,
            last_qos_0: from.u64()?,
            copies: Some(from.u64()?)
                .filter(|first| *first != 0)
                .map(|first| Copies {
                    first,
                    ..Copies::default()
                }),
            is_loading: from.u8()? != 0,
            segments: VecDeque::new(),
            bytes: 0,
        };
        let mut first = from.u64()?;
        while !from.is_empty() {
            let segment = Segment {
                first,
                count: from.non_zero()?.get(),
                bytes: from.non_zero()?.get(),
                first_ms: from.u64()?,
                last_ms: from.u64()?,
                offset_ms: 0,
            };
            (first, spill.bytes) = (add(first, segment.count)?, add(spill.bytes, segment.bytes)?);
            spill.segments.push_back(segment);
        }
        let oldest = spill.segments.front().ok_or(Malformed)?;
        let previous = self.all.last().map_or(StreamId::SPILLS, OwnSpill::id);
        let is_valid = (oldest.first..oldest.end()).contains(&spill.position)
            && (previous.0 + 1..=StreamId::SPILLS.0 + self.begun).contains(&spill.id.0)
            && self.all.len() < OWN_SPILLS_MAX
            && self.all.iter().all(|other| other.session != spill.session);
        self.bytes = add(self.bytes, spill.bytes)?;
        self.all.push(spill);
        is_valid.then_some(()).ok_or(Malformed)
    }
}

fn add(sum: u64, more: u64) -> Result<u64, Malformed> {
    let sum = sum.checked_add(more).filter(|sum| *sum <= NUMBER_MAX);
    sum.ok_or(Malformed)
}

impl OwnSpill {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        let first_copy = self.copies.as_ref().map_or(0, |copies| copies.first);
        let numbers = [self.position, self.last_job, self.last_qos_0, first_copy];
        for number in [self.id.0, self.session.0].into_iter().chain(numbers) {
            put_u64(out, number);
        }
        out.push(self.is_loading.into());
        put_u64(out, self.segments.front().map_or(0, |oldest| oldest.first));
        for segment in &self.segments {
            for number in [
                segment.count,
                segment.bytes,
                segment.first_ms,
                segment.last_ms,
            ] {
                put_u64(out, number);
            }
        }
    }

    /// The deliveries that it has in memory, too.
    pub(in crate::queues) fn copies(&self) -> impl Iterator<Item = &Delivery> {
        self.copies.iter().flat_map(|copies| &copies.deliveries)
    }
}

impl Queues {
    pub(in crate::queues) fn restore_copy(
        &mut self,
        id: StreamId,
        copy: Delivery,
    ) -> Result<(), Malformed> {
        let spill = self.own_spills.all.iter_mut().find(|spill| spill.id == id);
        let copies = spill
            .and_then(|spill| spill.copies.as_mut())
            .ok_or(Malformed)?;
        copies.bytes += self.messages.weight(&copy);
        copies.deliveries.push(copy);
        Ok(())
    }

    /// Connects the queues with their spills, when all are read.
    pub(in crate::queues) fn link_spills(&mut self) -> Result<(), Malformed> {
        for spill in &self.own_spills.all {
            self.sessions
                .get_mut(&spill.session)
                .ok_or(Malformed)?
                .own_spill = spill.key;
            let end_of = |copies: &Copies| add(copies.first, copies.deliveries.len() as u64);
            if (spill.copies.as_ref())
                .is_some_and(|copies| end_of(copies) != Ok(spill.numbers().end))
            {
                return Err(Malformed);
            }
        }
        Ok(())
    }
}
