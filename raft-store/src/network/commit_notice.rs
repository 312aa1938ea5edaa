//! Decides which AppendEntries requests need no reply.
//!
//! After each commit, openraft sends every follower an empty request with the new index. The reply would only repeat
//! the previous one, and the next entries would wait for it.

use std::time::Duration;

use crate::clock::Moment;
use crate::raft_types::LogId;

/// Leases rest on replies. A request gets one unless the peer has answered a request that is younger than this.
const CONTACT_FRESH: Duration = Duration::from_millis(20);

/// A peer's state as of its last successful reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmed {
    /// The peer's log matches up to this entry.
    pub(super) matching: Option<LogId>,
    /// The last commit that the peer was told.
    pub(super) commit: Option<LogId>,
    /// When the answered request was sent.
    pub(super) sent: Moment,
}

impl Confirmed {
    /// Whether a request without entries asks nothing new, and only announces `commit`.
    pub(super) fn is_notice(
        &self,
        previous: Option<LogId>,
        commit: Option<LogId>,
        now: Moment,
    ) -> bool {
        previous == self.matching && commit > self.commit && now.since(self.sent) < CONTACT_FRESH
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::*;

    #[test]
    fn heartbeats_probes_and_requests_after_a_slow_reply_are_answered() {
        let id = |index| Some(LogId::new(CommittedLeaderId::new(1, 1), index));
        let at_ms = |ms: u64| Moment::from_nanos(ms * 1_000_000);
        let confirmed = Confirmed {
            matching: id(8),
            commit: id(7),
            sent: at_ms(100),
        };
        assert!(confirmed.is_notice(id(8), id(8), at_ms(101)));
        assert!(!confirmed.is_notice(id(8), id(7), at_ms(101)), "heartbeat");
        assert!(!confirmed.is_notice(id(9), id(8), at_ms(101)), "probe");
        assert!(!confirmed.is_notice(id(8), id(8), at_ms(120)), "slow");
    }
}
