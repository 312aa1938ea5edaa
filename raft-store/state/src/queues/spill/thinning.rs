//! Applies [`SpillRecord::Thinned`](super::SpillRecord::Thinned): the file and the counts of the spills change in one step.

use super::super::fields::{Fields, Malformed, put_u32};
use super::super::streams::StreamId;
use super::super::{Effects, Frame, Loss, Message, Queues};
use super::entries::{Kind, Owner};
use super::extent::Section;
use super::tally::Tally;

impl Tally {
    /// A short encoding for the tally of one delivery.
    pub(super) fn append_one(self, out: &mut Vec<u8>) {
        debug_assert_eq!(self.count(), 1);
        out.extend([self.counts[0] as u8, self.jobs as u8]);
        put_u32(out, self.bytes as u32);
    }

    fn read_one(from: &mut Fields<'_>) -> Result<Tally, Malformed> {
        let is_qos_0 = from.u8()? != 0;
        Ok(Tally {
            counts: [is_qos_0.into(), (!is_qos_0).into()],
            jobs: (from.u8()? != 0).into(),
            bytes: from.u32()?.into(),
        })
    }
}

impl Queues {
    pub(super) fn thin(
        &mut self,
        file: (StreamId, u64),
        entries: &[u8],
        expired: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let mut from = Fields(entries);
        let mut kept = Vec::new();
        while !from.is_empty() {
            let kind = *Kind::ALL.get(usize::from(from.u8()?)).ok_or(Malformed)?;
            let at_ms = from.u64()?;
            let frame = Frame::copy_of(from.bytes()?);
            kept.push((kind, Message { frame, at_ms }));
        }
        let files = &mut self.spills.files;
        let bytes_before = files.bytes();
        if !files.replace(file, &kept, &mut self.messages, effects) {
            return Ok(());
        }
        let freed_bytes = bytes_before.saturating_sub(files.bytes());
        let ceiling = &mut self.spills.ceiling;
        ceiling.dead_bytes = ceiling.dead_bytes.saturating_sub(freed_bytes);
        let mut from = Fields(expired);
        let mut all = Vec::new();
        while !from.is_empty() {
            all.push((Owner::read(&mut from)?, Tally::read_one(&mut from)?));
        }
        for of_spill in all.chunk_by(|one, next| one.0.spill == next.0.spill) {
            self.count_expired(of_spill, effects);
        }
        Ok(())
    }

    /// Counts deliveries of one spill that thinning has removed. A load may have passed some of them since the survey.
    fn count_expired(&mut self, all: &[(Owner, Tally)], effects: &mut dyn Effects) {
        let Owner { session, spill, .. } = all[0].0;
        let Some(spill) = self.spill_named(session, spill) else {
            return;
        };
        let mut expired = Tally::default();
        for (owner, tally) in all {
            let place = owner.first_place..owner.first_place + 1;
            if spill.first_live_place(&place).is_some() {
                expired.add(*tally);
            }
        }
        let count = self.change_spill(session, |queue, _| {
            let spill = queue.spill_mut();
            spill.revise();
            spill.release(expired) + spill.advance(Section::Waiting, 0)
        });
        self.report_spilled_losses(session, count, Loss::Expired, effects);
        self.settle(session, effects);
    }
}
