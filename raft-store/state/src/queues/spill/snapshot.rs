//! The shared state of the spills as an item of the snapshot. It stands before all messages, so that a new node can copy
//! the files before it reads the rest.

use super::super::fields::{Fields, Malformed, put_u64};
use super::super::messages::{Messages, Slot};
use super::super::{SegmentList, SessionId};
use super::files::Files;
use super::parts::SpillId;
use super::{Ceiling, SpillLimits, Spills};

impl Spills {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        self.limits.unwrap_or_default().append_to(out);
        let ceiling = [self.ceiling.spill_bytes, self.ceiling.dead_bytes];
        let others = [self.last_id.0, self.hand.0, self.hand.1.0, self.retry_bytes];
        for number in ceiling.into_iter().chain(others) {
            put_u64(out, number);
        }
        out.push(self.has_turned.into());
        self.files.append_to(out);
    }

    pub(in crate::queues) fn read(from: &mut Fields<'_>) -> Result<Spills, Malformed> {
        Ok(Spills {
            limits: Some(SpillLimits::read(from)?),
            ceiling: Ceiling::read(from)?,
            last_id: SpillId(from.counter()?),
            hand: (from.u64()?, SessionId(from.u64()?)),
            retry_bytes: from.u64()?,
            has_turned: from.u8()? != 0,
            files: Files::read(from)?,
            ..Spills::default()
        })
    }

    /// Notes that a message of the snapshot lies at this offset of the open file.
    pub(in crate::queues) fn restore_written(
        &mut self,
        slot: Slot,
        offset: u32,
        messages: &mut Messages,
    ) -> Result<(), Malformed> {
        if u64::from(offset) >= self.files.open_bytes() {
            return Err(Malformed);
        }
        self.files.remember(slot, offset, messages);
        Ok(())
    }

    /// The files, by ascending id.
    pub(in crate::queues) fn segment_lists(&self) -> impl Iterator<Item = SegmentList<'_>> {
        self.files.segment_lists()
    }

    /// The id of the latest file, less [`StreamId::SPILLS`](super::super::streams::StreamId::SPILLS).
    #[inline]
    pub(in crate::queues) fn last_file(&self) -> u64 {
        self.files.last_id()
    }

    /// The size of the shared files.
    pub(in crate::queues) fn file_bytes(&self) -> u64 {
        self.files.bytes()
    }
}
