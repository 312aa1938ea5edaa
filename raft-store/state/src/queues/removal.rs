//! Records that take waiting deliveries out of a queue before its client has them.

use std::collections::BTreeMap;

use super::enqueue::Audience;
use super::fields::{Fields, Malformed};
use super::messages::Slot;
use super::{Claim, Delivery, Effects, Loss, Path, Queue, Queues, SessionId, Stage, Target};

impl Queues {
    pub(super) fn purge(&mut self, session: SessionId, upto: u64, effects: &mut dyn Effects) {
        let removable = self
            .queue(session)
            .into_iter()
            .flat_map(|queue| queue.removable(0..=upto));
        let positions: Vec<_> = removable.map(|(at, _)| at).collect();
        self.remove(session, &positions, Some(Loss::Purged), effects);
    }

    pub(super) fn end_part(&mut self, session: SessionId, upto: u64, effects: &mut dyn Effects) {
        let Some(queue) = self.sessions.get_mut(&session) else {
            return;
        };
        let positions: Vec<_> = queue.unsent(0..=upto).map(|(at, _)| at).collect();
        let removed = self
            .sums
            .change(queue, |queue| queue.extract(&positions, &self.messages));
        queue.assign_ids(self.id_space);
        let (others, jobs): (Vec<_>, _) = removed
            .into_iter()
            .partition(|d| d.options().group.is_empty());
        for delivery in others {
            effects.lost(queue, self.messages.get(delivery.slot), Loss::SessionEnded);
            self.messages.finish(delivery);
        }
        jobs.into_iter().for_each(|job| self.orphan(job, effects));
    }

    pub(super) fn expire(&mut self, claim: Claim, numbers: &[[u8; 8]], effects: &mut dyn Effects) {
        let numbers: Vec<_> = numbers
            .iter()
            .map(|number| u64::from_le_bytes(*number))
            .collect();
        let found = self.find_unsent(claim, &numbers);
        let positions: Vec<_> = found.into_iter().map(|(_, at, _)| at).collect();
        self.remove(claim.session, &positions, Some(Loss::Expired), effects);
    }

    pub(super) fn deny(&mut self, claim: Claim, numbers: &[[u8; 8]], effects: &mut dyn Effects) {
        let numbers = Vec::from_iter(numbers.iter().copied().map(u64::from_le_bytes));
        let queue = self
            .queue(claim.session)
            .filter(|queue| queue.epoch() == claim.epoch);
        let (Some(queue), Some(first), Some(last)) = (queue, numbers.first(), numbers.last())
        else {
            return;
        };
        let removable = queue.removable(*first..=*last);
        let named =
            removable.filter(|(_, delivery)| numbers.binary_search(&delivery.number).is_ok());
        let positions: Vec<_> = named.map(|(at, _)| at).collect();
        self.remove(claim.session, &positions, Some(Loss::Purged), effects);
    }

    /// A job whose new member has ended or is full stays where it is, so a move loses nothing.
    pub(super) fn hand_over(
        &mut self,
        claim: Claim,
        now_ms: u64,
        moves: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let (mut from, mut numbers, mut targets) = (Fields(moves), Vec::new(), Vec::new());
        while !from.is_empty() {
            numbers.push(from.u64()?);
            targets.push(Target::take(&mut from.0)?);
        }
        let mut positions = Vec::new();
        for (index, at, slot) in self.find_unsent(claim, &numbers) {
            if self.give(claim.session, slot, targets[index], now_ms, effects) {
                positions.push(at);
            }
        }
        self.remove(claim.session, &positions, None, effects);
        Ok(())
    }

    /// Like [`Queues::hand_over`], for withheld jobs, and for those that the proposer knows to be unsent.
    pub(super) fn hand_on(
        &mut self,
        claim: Claim,
        now_ms: u64,
        moves: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let mut from = Fields(moves);
        let mut targets = BTreeMap::new();
        while !from.is_empty() {
            targets.insert(from.u64()?, Target::take(&mut from.0)?);
        }
        let queue = self
            .queue(claim.session)
            .filter(|queue| queue.epoch() == claim.epoch);
        let (Some(queue), Some(&last)) = (queue, targets.keys().next_back()) else {
            return Ok(());
        };
        let named =
            |(at, job): (usize, &Delivery)| Some((at, job.slot, *targets.get(&job.number)?));
        let withheld = queue
            .withheld()
            .map(|withheld| &withheld.delivery)
            .enumerate();
        let withheld: Vec<_> = withheld.filter_map(named).take(targets.len()).collect();
        let front = queue
            .after(0)
            .enumerate()
            .take_while(|(_, job)| job.number <= last);
        let moves_begun = self.spill_limits().is_some();
        let waiting: Vec<_> = front
            .filter(|(_, job)| job.stage == Stage::Waiting || (moves_begun && job.qos == 1))
            .filter_map(named)
            .collect();
        let [withheld, waiting] = [withheld, waiting].map(|mut jobs| {
            jobs.retain(|(_, slot, target)| {
                self.give_into_head(claim.session, *slot, *target, now_ms, effects)
            });
            Vec::from_iter(jobs.into_iter().map(|(at, ..)| at))
        });
        for job in self.extract_withheld(claim.session, &withheld) {
            self.messages.finish(job);
        }
        self.remove(claim.session, &waiting, None, effects);
        Ok(())
    }

    /// Leaves the withheld jobs of an ending session to the other members.
    pub(super) fn orphan_withheld_jobs(&mut self, session: SessionId, effects: &mut dyn Effects) {
        if !self.streams.rules.orphans_withheld_jobs() {
            return;
        }
        let queue = self.queue(session);
        let all = queue.into_iter().flat_map(Queue::withheld).enumerate();
        let jobs = all.filter(|(_, withheld)| !withheld.delivery.options().group.is_empty());
        let positions: Vec<_> = jobs.map(|(at, _)| at).collect();
        for job in self.extract_withheld(session, &positions) {
            self.orphan(job, effects);
        }
    }

    /// Whether [`Record::HandedOn`](super::Record::HandedOn) puts jobs into the head of this queue, ahead of its spill.
    /// They are in memory already.
    pub fn takes_jobs_into_head(&self, queue: &Queue) -> bool {
        self.spill_limits().is_some()
            && queue.is_connected()
            && !queue.has_own_spill()
            && !queue.has_begun_on_disk()
    }

    /// Like [`Queues::give`], but a member that [takes jobs into its head](Queues::takes_jobs_into_head) may have a spill.
    fn give_into_head(
        &mut self,
        from: SessionId,
        slot: Slot,
        target: Target<'_>,
        now_ms: u64,
        effects: &mut dyn Effects,
    ) -> bool {
        let is_queued = !matches!(target.path, Path::Direct(_));
        let heir = self.sessions.find(&target.session);
        let heir =
            heir.filter(|heir| is_queued && self.takes_jobs_into_head(self.sessions.at(*heir)));
        let Some(heir) = heir else {
            return self.give(from, slot, target, now_ms, effects);
        };
        let queue = self.sessions.at(heir);
        let has_room = target.session != from
            && self.may_take_over(queue, from, slot, now_ms)
            && self.places_by_length(queue, now_ms) > 0;
        if has_room {
            self.append(heir, slot, target, effects);
        }
        has_room
    }

    /// Gives a copy of a job of the session `from` to another member. Returns `false` if that has ended, is full, or
    /// has a spill.
    fn give(
        &mut self,
        from: SessionId,
        slot: Slot,
        target: Target<'_>,
        now_ms: u64,
        effects: &mut dyn Effects,
    ) -> bool {
        let heir = self.sessions.find(&target.session).filter(|heir| {
            let heir = self.sessions.at(*heir);
            target.session != from
                && !heir.has_spill()
                && self.may_take_over(heir, from, slot, now_ms)
                && !heir.is_full(now_ms, &self.messages)
        });
        match (target.path, heir) {
            (Path::Direct(_), _) => effects.passed(target, self.messages.get(slot)),
            (_, Some(heir)) if self.spill_limits().is_some() => {
                self.place(heir, slot, target, effects);
            }
            // Jobs that come from a spill would otherwise fill the memory.
            (_, Some(heir)) if self.spills_next(self.sessions.at(heir), slot, Audience::Few) => {
                self.append_to_own_spill(slot, target, effects);
            }
            (_, Some(heir)) => self.append(heir, slot, target, effects),
            _ => return false,
        }
        true
    }

    /// Whether the quota of `heir` allows a job from the queue of `from`. A move within one user needs no room.
    fn may_take_over(&self, heir: &Queue, from: SessionId, slot: Slot, now_ms: u64) -> bool {
        let frame_bytes = self.messages.get(slot).frame.len() as u64;
        self.queue(from).and_then(Queue::quota) == heir.quota()
            || !self.exceeds_quota(heir, frame_bytes, now_ms)
    }

    /// The index, position and message of each of the ascending `numbers` that is still unsent. A later connection may
    /// have sent more than the state knows, so nothing is found after a new claim.
    fn find_unsent(&self, claim: Claim, numbers: &[u64]) -> Vec<(usize, usize, Slot)> {
        let queue = self
            .queue(claim.session)
            .filter(|queue| queue.epoch() == claim.epoch);
        let (Some(queue), Some(first), Some(last)) = (queue, numbers.first(), numbers.last())
        else {
            return Vec::new();
        };
        let unsent = queue.unsent(*first..=*last);
        let found =
            unsent.filter_map(|(at, d)| Some((numbers.binary_search(&d.number).ok()?, at, d.slot)));
        found.collect()
    }

    /// Removes the deliveries at these ascending positions. Without a `loss` they live on in other queues.
    pub(super) fn remove(
        &mut self,
        session: SessionId,
        positions: &[usize],
        loss: Option<Loss>,
        effects: &mut dyn Effects,
    ) {
        let queue = self.sessions.get_mut(&session);
        let Some(queue) = queue.filter(|_| !positions.is_empty()) else {
            return;
        };
        for delivery in self
            .sums
            .change(queue, |queue| queue.extract(positions, &self.messages))
        {
            if let Some(loss) = loss {
                effects.lost(queue, self.messages.get(delivery.slot), loss);
            }
            self.messages.finish(delivery);
        }
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(session, queue);
        }
    }
}
