//! Decides how long a node's records wait for others, with which they share a commit.
//!
//! A commit costs every node a write and several switches of threads, however few messages it has. So commits for
//! patient publishers keep a distance. All nodes apply such a commit at about the same time. They count from there, and
//! so send their next batches together, without a common clock. The leader merges these into one entry.

use std::time::Duration;

use tokio::time::Instant;

use crate::raft::merger::COMPANY_WAIT;

/// The wait of lazy records. A chosen bound: until their commit, the deliveries count against the limits of their queue.
const LAZY_WAIT: Duration = Duration::from_millis(20);
/// The wait of idle records. A chosen bound: a longer wait saves more commits, but more deliveries are repeated if the
/// node dies.
const IDLE_WAIT: Duration = Duration::from_millis(100);
/// [`Urgency::Soon`] waits for this part of a commit. On a slow disk that covers a round trip in a LAN, and on a fast one
/// it delays nothing noticeably.
const SOON_PARTS: u32 = 8;
/// A timer of tokio is up to this late.
const TIMER_STEP: Duration = Duration::from_millis(1);

/// How soon a proposal needs its commit. A batch has the greatest urgency of its proposals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Nothing depends on the records. They may wait 100 ms for others.
    Idle,
    /// No packet waits for the records, but they free room that may be needed. They may wait 20 ms for others.
    Lazy,
    /// No packet waits for the records yet, but their client is likely to publish at once. They may wait for an eighth of
    /// a commit, and at most as long as lazy ones.
    Soon,
    /// The messages of publishers that have paused for [`Timing::patient_after`](crate::Timing::patient_after). They may
    /// wait for [`Timing::commit_delay`](crate::Timing::commit_delay).
    Patient,
    /// The records go with the next batch.
    Awaited,
}

/// The state of the cluster that decides on a wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cadence {
    /// See [`Timing::commit_delay`](crate::Timing::commit_delay).
    pub(super) delay: Duration,
    /// When this node last applied a patient batch of any node.
    pub(super) last_patient: Option<Instant>,
    pub(super) has_peers: bool,
    /// The time that this node's last batch took.
    pub(super) commit_time: Duration,
}

impl Cadence {
    /// The time to send records that have waited `since` then.
    pub(super) fn due(self, urgency: Urgency, since: Instant) -> Instant {
        let on_leader = (COMPANY_WAIT + TIMER_STEP) * u32::from(self.has_peers);
        let on_node = self.delay.saturating_sub(on_leader + TIMER_STEP);
        match urgency {
            Urgency::Idle if !self.delay.is_zero() => since + IDLE_WAIT,
            Urgency::Idle | Urgency::Lazy => since + LAZY_WAIT,
            Urgency::Soon => since + LAZY_WAIT.min(self.commit_time / SOON_PARTS),
            Urgency::Patient => self.last_patient.map_or(since, |last| last + on_node),
            Urgency::Awaited => since,
        }
    }

    /// Whether the leader should hold a batch that is sent `now`, because other nodes probably send one, too.
    pub(super) fn expects_company(self, urgency: Urgency, now: Instant) -> bool {
        let is_busy = self
            .last_patient
            .is_some_and(|last| now < last + self.delay);
        self.has_peers && is_busy && urgency != Urgency::Awaited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn after_commit(delay: Duration) -> (Cadence, Instant) {
        let now = Instant::now();
        let cadence = Cadence {
            delay,
            last_patient: Some(now),
            has_peers: true,
            commit_time: 40 * MS,
        };
        (cadence, now)
    }

    #[test]
    fn nodes_send_together_and_within_the_delay_whenever_their_messages_came() {
        let (cadence, commit) = after_commit(50 * MS);
        let due = cadence.due(Urgency::Patient, commit);
        assert_eq!(cadence.due(Urgency::Patient, commit + 30 * MS), due);
        assert!((45 * MS..=50 * MS).contains(&(due + COMPANY_WAIT - commit)));
        assert!(cadence.expects_company(Urgency::Patient, due + TIMER_STEP));
    }

    #[test]
    fn a_lone_publisher_never_waits_with_or_without_pauses() {
        let (cadence, commit) = after_commit(5 * MS);
        let paused = commit + crate::Timing::patient_after(cadence.delay);
        for (urgency, now) in [(Urgency::Awaited, commit), (Urgency::Patient, paused)] {
            assert!(cadence.due(urgency, now) <= now);
            assert!(!cadence.expects_company(urgency, now));
        }
    }

    #[test]
    fn a_claim_waits_for_a_small_part_of_a_commit() {
        let (mut cadence, now) = after_commit(5 * MS);
        assert_eq!(cadence.due(Urgency::Soon, now), now + 5 * MS);
        cadence.commit_time = 900 * MS;
        assert_eq!(cadence.due(Urgency::Soon, now), now + LAZY_WAIT);
    }

    #[test]
    fn without_a_delay_no_message_waits_and_idle_records_are_lazy() {
        let (cadence, now) = after_commit(Duration::ZERO);
        assert_eq!(cadence.due(Urgency::Patient, now), now);
        assert!(!cadence.expects_company(Urgency::Patient, now));
        assert_eq!(cadence.due(Urgency::Idle, now), now + LAZY_WAIT);
    }
}
