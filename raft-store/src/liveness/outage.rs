//! Notices on the leader that the cluster has been without a majority, so that its next `Tick` can report the outage.
//!
//! The table notices a long outage by itself. This finds the short ones: see `session_clock` in `raftmq_state::table`.

use std::time::Duration;

use crate::clock::Moment;

/// Lasts as long as the process, across its terms.
#[derive(Debug, Default)]
pub(crate) struct OutageWatch {
    /// The latest quorum contact of this node as the leader.
    led_at: Option<Moment>,
    is_unreported: bool,
}

impl OutageWatch {
    /// Records the leader's latest quorum contact. `followed_at` is when this process last accepted another leader. A
    /// gap of up to `gap_max` is no outage, because the nodes keep serving through an election.
    pub(crate) fn note_quorum(
        &mut self,
        at: Moment,
        followed_at: Option<Moment>,
        gap_max: Duration,
    ) {
        // A process that has not seen any leader is part of a start of all nodes.
        let before = self.led_at.max(followed_at);
        self.is_unreported |= before.is_none_or(|before| at.since(before) > gap_max);
        self.led_at = self.led_at.max(Some(at));
    }

    pub(crate) fn is_unreported(&self) -> bool {
        self.is_unreported
    }

    /// Returns whether there was an outage since the last call.
    pub(crate) fn take(&mut self) -> bool {
        std::mem::take(&mut self.is_unreported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_and_a_long_gap_are_outages_and_an_election_is_none() {
        let start = Moment::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut watch = OutageWatch::default();
        let mut is_outage = |seconds, followed_seconds: Option<u64>| {
            let gap_max = Duration::from_secs(2);
            watch.note_quorum(at(seconds), followed_seconds.map(at), gap_max);
            watch.take()
        };
        assert!(is_outage(0, None));
        assert!(!is_outage(2, None));
        assert!(is_outage(5, None));
        assert!(!is_outage(100, Some(99)));
        assert!(is_outage(200, Some(150)));
    }
}
