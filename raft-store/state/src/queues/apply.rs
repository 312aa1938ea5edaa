//! Applies committed records to the queues of persistent sessions. Every node runs this, and gets the same result.
//!
//! In the usual order, `Claimed` gives a queue to a connection, `Published` appends a message to the queues of its
//! subscribers, and `Done` removes the deliveries that a client has acknowledged. A connection's records carry its
//! claim, so they change nothing after another connection has taken the session over.

use super::backup::restored;
use super::counts::Sums;
use super::enqueue::{Audience, Overflow, Reception};
use super::fields::{Fields, Malformed};
use super::messages::Proposal;
use super::queue::Presence;
use super::session_map::SessionMap;
use super::source::Fingerprint;
use super::{
    Claim, DropPolicy, Effects, KeyOutcome, Loss, Owner, Queue, QueueLimits, Queues, Record,
    SessionId, Source, Stage, TABLE_LOG, Target,
};

/// The results of some records for their proposer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The stale claims among the records that have a packet waiting for them, such as a PUBACK. The proposer must close
    /// these connections without sending the packet.
    pub stale: Vec<Claim>,
    /// The messages that full queues have dropped and nobody has taken, each as the offset at which its record ends.
    pub dropped: Vec<usize>,
    /// The messages that nobody has taken before their slices, each as that offset and the number of its broadcast.
    pub undecided: Vec<(usize, u64)>,
    /// The fate of the last [`Record::Requested`].
    pub request: Option<KeyOutcome>,
}

impl Applied {
    /// The number of the broadcast whose record ends at this offset, if it is [undecided](Applied::undecided).
    pub fn undecided_at(&self, end: usize) -> Option<u64> {
        let position = self.undecided.binary_search_by_key(&end, |it| it.0).ok()?;
        Some(self.undecided[position].1)
    }
}

/// Why a record has not had its effect.
pub(super) enum Refusal {
    /// The session has ended, or has a later claim.
    Stale(Claim),
    /// See [`Reception::Full`].
    Full,
    /// The slices of the broadcast with this number decide whether anybody gets the message.
    Undecided(u64),
    /// The record has a key, whose fate its proposer needs in any case.
    Keyed(KeyOutcome),
    Malformed,
}

impl From<Malformed> for Refusal {
    fn from(_: Malformed) -> Self {
        Refusal::Malformed
    }
}

impl Queues {
    /// Applies encoded [`Records`](super::Records).
    ///
    /// # Errors
    /// The bytes are not records. Some records may have been applied, so the node must stop.
    pub fn apply(
        &mut self,
        records: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<Applied, Malformed> {
        let mut from = Fields(records);
        let mut applied = Applied::default();
        let mut proposal = Proposal::new(records);
        while !from.is_empty() {
            match self.apply_one(Record::read(&mut from)?, &mut proposal, effects) {
                Err(Refusal::Malformed) => return Err(Malformed),
                Err(Refusal::Stale(claim)) if applied.stale.last() != Some(&claim) => {
                    applied.stale.push(claim)
                }
                Err(Refusal::Full) => applied.dropped.push(records.len() - from.0.len()),
                Err(Refusal::Undecided(number)) => {
                    let end = records.len() - from.0.len();
                    applied.undecided.push((end, number));
                }
                Err(Refusal::Keyed(outcome)) => applied.request = Some(outcome),
                _ => {}
            }
        }
        Ok(applied)
    }

    /// Applies a record that is part of another one. Its own copy of `apply_one` keeps that of `apply` inlined.
    #[inline(never)]
    pub(super) fn apply_nested(
        &mut self,
        record: Record<'_>,
        proposal: &mut Proposal<'_>,
        effects: &mut dyn Effects,
    ) -> Result<(), Refusal> {
        self.apply_one(record, proposal, effects)
    }

    #[inline(always)]
    fn apply_one(
        &mut self,
        record: Record<'_>,
        proposal: &mut Proposal<'_>,
        effects: &mut dyn Effects,
    ) -> Result<(), Refusal> {
        match record {
            Record::Claimed(owner) => {
                let owner = self.completed(owner);
                self.claim(&owner, effects)?;
            }
            Record::Disconnected { claim, sent_upto } => {
                if let Ok(queue) = owned(&mut self.sessions, claim) {
                    self.sums.change(queue, |queue| {
                        queue.disconnect(sent_upto, &mut self.messages, self.id_space)
                    });
                    let head_bytes = queue.bytes();
                    self.recall_jobs(claim.session);
                    self.give_back_if_short(claim.session);
                    self.settle(claim.session, effects);
                    self.note_writable(head_bytes);
                }
            }
            Record::Published {
                source,
                at_ms,
                frame,
                targets,
            } => {
                if self.admit(source)? && !targets.is_empty() {
                    // Memory that was freed since the last message can end a shortage.
                    self.note_freed_memory();
                    let slot = self.messages.insert_from(proposal, frame, at_ms);
                    let mut outcome = Ok(());
                    if let Source::Holder { epoch_max } = source {
                        self.distribute_upto(epoch_max, slot, targets, effects)?;
                    } else if Target::is_broadcast(targets) || self.broadcasts.holds(source) {
                        if let Some(number) =
                            self.distribute_later(slot, source, targets, effects)?
                        {
                            outcome = Err(Refusal::Undecided(number));
                        }
                    } else {
                        let audience = restored(source).unwrap_or_else(|| Audience::of(targets));
                        let reception =
                            self.distribute(slot, targets, Overflow::Orphan, audience, effects)?;
                        if reception == Reception::Full {
                            outcome = Err(Refusal::Full);
                        }
                    }
                    self.messages.release(slot);
                    // If memory is short, the largest queues drop messages. An import makes none drop.
                    match source {
                        Source::Carried { log, .. } if log != TABLE_LOG => {
                            self.keep_imported(effects)
                        }
                        _ => self.drop_beyond_mark(at_ms, effects),
                    }
                    return outcome;
                }
            }
            Record::Distributed {
                number,
                after,
                upto,
                targets,
            } => self.distribute_slice(number, (after, upto), targets, effects)?,
            Record::Released { claim, packet_id } => {
                self.sums
                    .change(owned(&mut self.sessions, claim)?, |queue| {
                        self.unreleased
                            .change(queue, |queue| queue.unreleased_mut().remove(&packet_id))
                    });
            }
            Record::Received { claim, number } => {
                let queue = owned(&mut self.sessions, claim)?;
                let is_noted = self.sums.change(queue, |queue| queue.received(number));
                // The leader has ended the connection, and the delivery may have gone to disk. PUBREL must not be sent.
                if !is_noted && !queue.is_connected() && self.spill_limits().is_some() {
                    return Err(Refusal::Stale(claim));
                }
            }
            Record::Done { claim, first, last } => {
                if let Ok(queue) = owned(&mut self.sessions, claim) {
                    self.sums
                        .change(queue, |queue| queue.done(first, last, &mut self.messages));
                    if queue.assign_ids(self.id_space) && queue.is_connected() {
                        effects.sendable(claim.session, queue);
                    }
                }
            }
            Record::Ended(session) => self.end(session, effects),
            Record::Reassigned { number, targets } => {
                let at = self.orphans.position_of(number, |d| d.number);
                if let Some(orphan) = at.and_then(|at| self.orphans.remove(at)) {
                    self.distribute(orphan.slot, targets, Overflow::Stay, Audience::Few, effects)?;
                    self.messages.finish(orphan);
                }
            }
            Record::Ending { session, upto } => self.end_part(session, upto, effects),
            Record::Purged { session, upto } => self.purge(session, upto, effects),
            Record::Imported {
                owner,
                unreleased,
                deliveries,
            } => {
                let owner = self.completed(owner);
                if owner.claim.epoch != 0 {
                    self.move_live_behind_restored(owner.claim.session);
                }
                self.import(&owner, unreleased, deliveries, effects)?;
                self.settle(owner.claim.session, effects);
                self.keep_imported(effects);
            }
            Record::Struck { pair, at_ms } => effects.struck(pair, at_ms),
            Record::Room { room, at_ms } => self.set_room(room, at_ms, effects),
            Record::Expired { claim, numbers } => self.expire(claim, numbers, effects),
            Record::Denied { claim, numbers } => self.deny(claim, numbers, effects),
            Record::Withheld {
                claim,
                until_ms,
                numbers,
            } => self.withhold(claim, until_ms, numbers, effects),
            Record::Reinstated { claim, sent_upto } => self.reinstate(claim, sent_upto, effects),
            Record::Lapsed { session, at_ms } => self.lapse(session, at_ms, effects),
            Record::LiveFirst => self.streams.put_live_first(),
            Record::Quota { session, quota } => self.set_quota(session, quota, effects),
            Record::Limited { claim, limits } => self.set_limits(claim, limits),
            Record::Requested(request) => {
                return Err(Refusal::Keyed(
                    self.publish_once(request, proposal, effects)?,
                ));
            }
            Record::KeysEnded { at_ms } => self.request_keys.forget_ended(at_ms),
            Record::Stream(record) => self.apply_to_streams(record, effects)?,
            Record::OwnSpill(record) => self.apply_to_own_spills(record, effects)?,
            Record::Spill(record) => self.apply_to_spills(record, effects)?,
            Record::Moved {
                claim,
                at_ms,
                moves,
            } => self.hand_over(claim, at_ms, moves, effects)?,
            Record::HandedOn {
                claim,
                at_ms,
                moves,
            } => self.hand_on(claim, at_ms, moves, effects)?,
        }
        Ok(())
    }

    pub(super) fn keep_imported(&mut self, effects: &mut dyn Effects) {
        self.write_out(effects);
        self.keep_all();
    }

    /// Fills in the limits that the claim of an older node lacks, and notes whether any queue refuses messages.
    pub(super) fn completed<'o>(&mut self, mut owner: Owner<'o>) -> Owner<'o> {
        if let Some(room) = self.room() {
            owner.limits = room.complete(owner.limits);
        }
        self.has_refusing |= owner.limits.policy == DropPolicy::Refuse;
        owner
    }

    fn set_limits(&mut self, claim: Claim, limits: QueueLimits) {
        if let Ok(queue) = owned(&mut self.sessions, claim) {
            self.sums.change(queue, |queue| queue.set_limits(limits));
            self.has_refusing |= limits.policy == DropPolicy::Refuse;
        }
    }

    fn claim(&mut self, owner: &Owner<'_>, effects: &mut dyn Effects) -> Result<(), Refusal> {
        let queue = created(
            &mut self.sessions,
            &mut self.sums,
            owner.claim.session,
            owner.client_id,
            effects,
        );
        if owner.claim.epoch <= queue.epoch() {
            return Err(Refusal::Stale(owner.claim));
        }
        self.sums.subtract(queue);
        queue.disconnect(None, &mut self.messages, self.id_space);
        queue.set_owner(owner);
        queue.presence = Presence::Connected;
        self.sums.add(queue);
        self.recall_jobs(owner.claim.session);
        Ok(())
    }

    /// Registers a message with its source. Returns `false` for a duplicate [MQTT-4.3.3-10].
    fn admit(&mut self, source: Source) -> Result<bool, Refusal> {
        Ok(match source {
            Source::Unchecked | Source::Holder { .. } => true,
            Source::Session { claim, packet_id } => self.admit_packet(claim, packet_id, None)?,
            Source::Ordinary { client, epoch } => {
                // An ordinary session has only one claim.
                let session = SessionId(epoch);
                self.admit_publisher(client, Claim { session, epoch })?;
                true
            }
            Source::Persistent {
                client,
                claim,
                packet_id,
                fingerprint,
            } => {
                self.admit_publisher(client, claim)?;
                self.admit_packet(claim, packet_id, fingerprint)?
            }
            Source::Carried { log, place } => self.admit_place(log, place),
            Source::Outbox { place, .. } => self.admit_place(TABLE_LOG, place),
        })
    }

    /// Whether a message that is copied from another log is new. `place` is its position in that log.
    fn admit_place(&mut self, log: u64, place: u64) -> bool {
        let last = self.carried.entry(log).or_default();
        let is_new = place > *last;
        *last = place.max(*last);
        is_new
    }

    /// The identifier alone decides. A connection that finds it reused proposes [`Record::Released`] first.
    #[inline(always)]
    fn admit_packet(
        &mut self,
        claim: Claim,
        packet_id: u16,
        fingerprint: Option<Fingerprint>,
    ) -> Result<bool, Refusal> {
        let queue = owned(&mut self.sessions, claim)?;
        Ok(packet_id == 0
            || self.sums.change(queue, |queue| {
                self.unreleased
                    .change(queue, |queue| queue.hold_id(packet_id, fingerprint))
            }))
    }

    /// Refuses a message that a later connection of its client has overtaken (G6).
    #[inline(always)]
    fn admit_publisher(&mut self, client: u64, claim: Claim) -> Result<(), Refusal> {
        if !self.publishers.is_current(client, claim.epoch) {
            if self
                .publishers
                .get(client)
                .is_some_and(|latest| latest > claim.epoch)
            {
                return Err(Refusal::Stale(claim));
            }
            self.publishers.insert(client, claim.epoch);
        }
        Ok(())
    }

    /// Removes the queue of a session that has ended. Messages of share groups go to other members, except QoS 2
    /// messages that the client may have [MQTT-4.8.2-5].
    fn end(&mut self, session: SessionId, effects: &mut dyn Effects) {
        if let Some(queue) = self.queue(session) {
            // A job can enter the spill after the proposal. The leader then moves it, and proposes the end again.
            if self.has_spilled_jobs(queue) {
                return;
            }
            for (id, stream) in self.streams() {
                for (_, reader) in stream.readers_of(session) {
                    effects.reader_ended(queue, (id, stream), reader);
                }
            }
        }
        self.streams.end_session(session);
        self.forget_import(session);
        self.end_own_spill(session, effects);
        self.end_spill(session, effects);
        self.orphan_withheld_jobs(session, effects);
        self.shrink_withheld(session, u64::MAX, Loss::Purged, effects);
        let Some(mut queue) = self.sessions.remove(&session) else {
            return;
        };
        self.sums.subtract(&queue);
        self.unreleased.subtract(&queue);
        queue.disconnect(None, &mut self.messages, self.id_space);
        for delivery in queue.take_all() {
            let is_waiting = delivery.stage == Stage::Waiting;
            if !delivery.options().group.is_empty() && (is_waiting || delivery.qos == 1) {
                self.orphan(delivery, effects);
                continue;
            }
            // No other member may get such a job, and its member may never have seen it.
            let is_open_job = delivery.is_job() && delivery.stage != Stage::Received;
            if is_waiting || is_open_job {
                effects.lost(&queue, self.messages.get(delivery.slot), Loss::SessionEnded);
            }
            self.messages.finish(delivery);
        }
    }
}

fn owned(sessions: &mut SessionMap, claim: Claim) -> Result<&mut Queue, Refusal> {
    let queue = sessions.get_mut(&claim.session);
    let queue = queue.filter(|queue| queue.epoch() == claim.epoch);
    queue.ok_or(Refusal::Stale(claim))
}

/// The queue of a session, created if there is none.
pub(super) fn created<'q>(
    sessions: &'q mut SessionMap,
    sums: &mut Sums,
    session: SessionId,
    client_id: &str,
    effects: &mut dyn Effects,
) -> &'q mut Queue {
    sessions.get_or_insert_with(session, || {
        effects.created(session);
        let queue = Queue::unclaimed(client_id);
        sums.add(&queue);
        queue
    })
}
