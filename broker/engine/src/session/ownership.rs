//! Whether this node owns a session, and its claims in flight.
//!
//! The outcome of a claim and the table's event about its end arrive in either order.

use super::entries::SessionKey;
use std::cmp::Ordering;

/// A proposed claim. It keeps the session entry alive until [`Ownership::end_claim`] consumes it.
#[must_use = "the session entry is never removed unless the claim ends"]
pub(crate) struct ClaimInFlight(SessionKey);

impl ClaimInFlight {
    pub fn key(&self) -> SessionKey {
        self.0
    }
}

/// The epoch of a table event, compared with the epoch of the session entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LostEpoch {
    /// The event is stale.
    Earlier,
    Current,
    /// The entry has not had this epoch. Its claim may still be in flight.
    Later,
}

/// The node owns the session while `epoch` is above `ended`.
pub(crate) struct Ownership {
    epoch: u64,
    /// See [`Ownership::is_older`].
    latest: u64,
    /// The highest epoch that is known to have ended. A claim up to it cannot be won any more.
    ended: u64,
    claims: u32,
    /// The arrival number (see `connect/old_connection`) of the latest CONNECT that began a claim.
    last_arrival: u64,
    /// A cached route may hold the entry's key, and no command of this node is known to invalidate that route.
    is_routed: bool,
    /// Whether the session has got a live message with RETAIN on this node, which the table may not have yet. In the
    /// entry itself, this byte would cost the allocator's next size class.
    pub has_live_retained: bool,
}

impl Ownership {
    pub fn unowned() -> Ownership {
        Ownership::owned(0)
    }

    /// For a session that the table already shows on this node.
    pub fn owned(epoch: u64) -> Ownership {
        Ownership {
            epoch,
            latest: epoch,
            ended: 0,
            claims: 0,
            last_arrival: 0,
            is_routed: false,
            has_live_retained: false,
        }
    }

    /// The epoch of the last claim that was won here. Before the first it is 0, which is below all epochs.
    #[inline(always)]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    #[inline(always)]
    pub fn is_claiming(&self) -> bool {
        self.claims > 0
    }

    /// Whether the node neither owns nor claims the session.
    pub fn is_vacant(&self) -> bool {
        !self.is_claiming() && self.epoch <= self.ended
    }

    /// Whether a later CONNECT of the client has already begun its claim.
    pub fn has_claimed_since(&self, arrival: u64) -> bool {
        self.last_arrival > arrival
    }

    pub(super) fn begin_claim(&mut self, key: SessionKey, arrival: u64) -> ClaimInFlight {
        self.claims += 1;
        self.last_arrival = arrival;
        // The claim invalidates the session's routes.
        self.is_routed = false;
        ClaimInFlight(key)
    }

    pub fn end_claim(&mut self, _claim: ClaimInFlight) {
        self.claims -= 1;
    }

    /// Checks that no later claim has overtaken a claim that the table has granted.
    pub fn check(&self, granted: u64) -> Option<LatestEpoch> {
        (granted >= self.epoch && granted > self.ended).then_some(LatestEpoch(granted))
    }

    pub fn win(&mut self, LatestEpoch(epoch): LatestEpoch) {
        debug_assert!(epoch >= self.epoch && epoch > self.ended);
        self.epoch = epoch;
        self.see(epoch);
    }

    /// Notes a claim of this node that the table has, and whose outcome the shard may not have yet.
    pub fn see(&mut self, epoch: u64) {
        self.latest = self.latest.max(epoch);
    }

    /// The epoch of the last claim of this node that the table has.
    pub fn latest(&self) -> u64 {
        self.latest
    }

    /// Whether no claim is known that follows `epoch_max`.
    #[inline(always)]
    pub fn is_older(&self, epoch_max: u64) -> bool {
        self.latest <= epoch_max
    }

    /// Keeps the entry of an offline session, because a cached route may hold its key.
    pub fn keep_for_routes(&mut self) {
        self.is_routed = true;
    }

    /// Whether neither a route nor a later claim needs the entry, after the table has released `epoch`.
    pub fn is_idle_after(&self, epoch: u64) -> bool {
        self.epoch == epoch && !self.is_claiming() && !self.is_routed
    }

    /// Records that the table has ended the epoch `lost`.
    pub fn lose(&mut self, lost: u64) -> LostEpoch {
        self.ended = lost.max(self.ended);
        match lost.cmp(&self.epoch()) {
            Ordering::Less => LostEpoch::Earlier,
            Ordering::Equal => LostEpoch::Current,
            Ordering::Greater => LostEpoch::Later,
        }
    }
}

/// An epoch that has passed [`Ownership::check`].
#[must_use]
pub(crate) struct LatestEpoch(u64);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        session::entries::Sessions,
        testing::{keys, limits},
    };

    #[test]
    fn a_claim_whose_end_arrives_before_its_outcome_is_not_won() {
        for mut ownership in [Ownership::unowned(), Ownership::owned(3)] {
            assert_eq!(ownership.lose(5), LostEpoch::Later);
            ownership.lose(4);
            assert!(ownership.check(5).is_none());
            assert!(ownership.check(6).is_some());
        }
    }

    #[test]
    fn a_late_event_does_not_end_a_session_that_has_come_back() {
        let mut ownership = Ownership::owned(3);
        assert_eq!(ownership.lose(3), LostEpoch::Current);
        assert!(ownership.is_vacant());
        ownership.win(ownership.check(7).expect("the latest"));
        assert_eq!(ownership.lose(3), LostEpoch::Earlier);
        assert!(!ownership.is_vacant());
        assert!(ownership.check(6).is_none());
    }

    #[test]
    fn an_unanswered_claim_keeps_an_owned_session_and_leaves_no_new_one() {
        let [key] = keys();
        for (mut ownership, is_vacant) in
            [(Ownership::owned(3), false), (Ownership::unowned(), true)]
        {
            let claim = ownership.begin_claim(key, 2);
            assert!(!ownership.is_vacant());
            ownership.end_claim(claim);
            assert_eq!(ownership.is_vacant(), is_vacant);
            assert!(ownership.has_claimed_since(1) && !ownership.has_claimed_since(2));
        }
    }

    #[test]
    fn a_claim_does_not_reach_the_session_that_reuses_its_place() {
        let mut sessions = Sessions::default();
        let old = sessions.begin_claim("a", 1, limits()).key();
        assert_eq!(sessions.begin_claim("a", 2, limits()).key(), old);
        sessions.remove(old);
        let new = sessions.begin_claim("b", 3, limits()).key();
        assert!(sessions.get_mut(old).is_none() && sessions.get(new).is_some());
    }
}
