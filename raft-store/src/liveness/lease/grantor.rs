//! The leader's side of leases: grants them, and detects silent nodes.
//!
//! Every lease is based on a leader's contact with a quorum, and expires `lease` after that contact. A new leader does
//! not know which leases its predecessors granted, but it can bound the time of their last contact. Every voter of that
//! quorum refuses other candidates for [`Timing::refusal`], so the contact was at least that long before the election.
//!
//! It is safe to declare a node down only after its lease has expired. The leader usually waits longer, for
//! [`Timing::down_after`], because a paused or partitioned node may return. It skips the extra wait if the node's
//! process has ended. After a failover, the wait includes the election timeout.
//!
//! A leader without a recent quorum contact is partitioned, or was paused itself, so it declares no node down. When
//! contact resumes, the other nodes get as much time to request a lease as after an election.
//!
//! The leader grants no lease until it has applied all entries that the log held when it noticed its term, because one
//! of them may declare a node down.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::clock::Moment;
use crate::config::Timing;
use crate::node::live_nodes::LifeId;

/// The leader's lease state for one term. Dropped when the term ends.
#[derive(Debug)]
pub(crate) struct Grantor {
    pub(crate) term: u64,
    /// An upper bound on the quorum contacts that earlier leaders based leases on. Moves forward after a gap in this
    /// leader's own contact, during which no node could renew its lease.
    earlier: Moment,
    /// The first value of `earlier`, and the silence that nodes without a later contact already had then.
    inherited: (Moment, Duration),
    /// When a quorum was last reached; until the first time, when the term was noticed.
    in_touch_at: Moment,
    /// Whether a quorum has acknowledged this node as the leader in this term.
    is_confirmed: bool,
    /// The index that must be applied before any lease is granted.
    barrier: u64,
    /// For each life, the quorum contact that its latest lease is based on.
    lent: BTreeMap<LifeId, Moment>,
    /// When `NodeDown` was last proposed for each life in this term. These lives get no more leases.
    condemned: BTreeMap<LifeId, Moment>,
    /// Recent samples of this node's applied index, oldest first.
    applied: VecDeque<(Moment, u64)>,
}

/// The result of a check for silent nodes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Silence {
    /// Lives that are to be declared down.
    pub(crate) over: Vec<LifeId>,
    /// The earliest deadline of the remaining lives, unless they renew their leases.
    pub(crate) next: Option<Moment>,
}

impl Grantor {
    /// `noticed` is when this node found that it leads `term`; its log then ended at `last_log_index`. `earlier` is an
    /// upper bound on the quorum contacts that earlier leaders based leases on.
    pub(crate) fn new(term: u64, noticed: Moment, earlier: Moment, last_log_index: u64) -> Self {
        Self {
            term,
            earlier,
            inherited: (earlier, Duration::ZERO),
            in_touch_at: noticed,
            is_confirmed: false,
            barrier: last_log_index,
            lent: BTreeMap::new(),
            condemned: BTreeMap::new(),
            applied: VecDeque::new(),
        }
    }

    /// Counts up to one election timeout since the previous leader was `heard` as silence. After a longer time without a
    /// leader, nodes may have to connect anew, so they keep their whole grace period.
    pub(crate) fn succeeding(mut self, heard: Option<Moment>, timing: &Timing) -> Self {
        let noticed = self.in_touch_at;
        if let Some(heard) = heard.filter(|heard| noticed.since(*heard) < timing.answer()) {
            self.inherited.1 = self.earlier.since(heard.max(noticed - timing.election_max));
        }
        self
    }

    /// Records the latest quorum contact. Returns `true` for the first contact of this term.
    pub(crate) fn note_quorum(
        &mut self,
        quorum: Option<Moment>,
        now: Moment,
        timing: &Timing,
    ) -> bool {
        let before = self.in_touch_at;
        self.in_touch_at = quorum.map_or(before, |at| at.max(before));
        let gap = self.in_touch_at.since(before);
        if gap.max(now.since(self.in_touch_at)) >= timing.lease {
            self.earlier = self.earlier.max(now - timing.refusal());
        }
        let was_confirmed = self.is_confirmed;
        self.is_confirmed |= quorum.is_some();
        self.is_confirmed && !was_confirmed
    }

    /// Samples this node's applied index, against which the lag of other nodes is measured.
    pub(crate) fn note_applied(&mut self, now: Moment, applied: u64, timing: &Timing) {
        self.applied.push_back((now, applied));
        while self
            .applied
            .get(1)
            .is_some_and(|(at, _)| now.since(*at) >= timing.apply_lag)
        {
            self.applied.pop_front();
        }
    }

    /// Grants a lease to a life that the table shows as up. `quorum` is the latest quorum contact.
    pub(crate) fn grant(
        &mut self,
        life: LifeId,
        applied: u64,
        own_applied: u64,
        quorum: Option<Moment>,
        now: Moment,
        timing: &Timing,
    ) -> Result<Duration, &'static str> {
        if own_applied < self.barrier {
            return Err("the leader has not applied the log of earlier terms yet");
        }
        if self.condemned.contains_key(&life) {
            return Err("this life of the node has been given up");
        }
        if self.lags(applied, now, timing) {
            return Err("the node is too far behind in applying the log");
        }
        let contact = quorum.ok_or("the leader has not reached a quorum yet")?;
        let span = (contact + timing.lease).since(now);
        if span.is_zero() {
            return Err("the leader has lost contact with the quorum");
        }
        let lent = self.lent.entry(life).or_insert(contact);
        *lent = contact.max(*lent);
        Ok(span)
    }

    /// Forgets the lives that are over. A node that is removed and joins anew uses their numbers again.
    pub(crate) fn forget_all_but(&mut self, up: &[LifeId]) {
        self.lent.retain(|life, _| up.contains(life));
        self.condemned.retain(|life, _| up.contains(life));
    }

    /// The time for which a life could have renewed its lease, but has not.
    pub(crate) fn silence_of(&self, life: LifeId, now: Moment) -> Duration {
        let contact = self.lent.get(&life).copied().unwrap_or(now);
        now.since(contact.max(self.earlier))
    }

    fn lags(&self, applied: u64, now: Moment, timing: &Timing) -> bool {
        let then = self
            .applied
            .iter()
            .take_while(|(at, _)| now.since(*at) >= timing.apply_lag)
            .last();
        then.is_some_and(|(_, index)| applied < *index)
    }

    /// Finds the lives in `up` whose leases from all leaders have expired and whose grace period is over. They get no
    /// further lease in this term.
    pub(crate) fn give_up_silent(
        &mut self,
        up: impl IntoIterator<Item = LifeId>,
        has_ended: impl Fn(LifeId) -> bool,
        now: Moment,
        timing: &Timing,
    ) -> Silence {
        let mut silence = Silence::default();
        for life in up {
            // A newly seen life gets time to request its first lease.
            let first = now - timing.refusal();
            let contact = self.earlier.max(*self.lent.entry(life).or_insert(first));
            let safe = contact + timing.lease + timing.lease_margin();
            let silent_since = match self.inherited {
                (earlier, silence) if contact <= earlier => contact - silence,
                _ => contact,
            };
            let due = match has_ended(life) {
                true => safe,
                false => safe.max(silent_since + timing.patience() + timing.lease_margin()),
            };
            if now >= due {
                silence.over.push(life);
            } else {
                // Check again when the lease expires: by then the process may be known to have ended.
                let next = if now < safe { safe } else { due };
                silence.next = Some(silence.next.map_or(next, |earliest| earliest.min(next)));
            }
        }
        let is_due = |life: &LifeId| {
            self.condemned
                .get(life)
                .is_none_or(|proposed| now.since(*proposed) >= timing.election_max)
        };
        silence.over.retain(is_due);
        for life in &silence.over {
            self.condemned.insert(*life, now);
        }
        silence
    }
}

#[cfg(test)]
mod tests;
