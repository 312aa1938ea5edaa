//! Chooses the abandoned sessions that a nearly full table ends before their time.
//!
//! A client of MQTT 3 with a random identifier leaves a session behind at each connection, which lasts for days. Such a
//! session is *abandoned* if nobody has chosen its expiry interval, it was never resumed, and it has been offline for a
//! while. The leader decides how many end, because no result of the table may depend on its memory.

use raftmq_proto::v1::{AbandonedSessions, EndAbandoned};

use super::room::BULK_PERCENT;
use super::{Session, SharedTable, Table, bytes};
use crate::Slice;

/// Sessions end from this part of the limit on. The distance to the first refusals absorbs the growth during a commit.
const START_PERCENT: u64 = BULK_PERCENT - 5;
/// They end down to this part, so that not each new session costs a `Tick`.
const END_PERCENT: u64 = START_PERCENT - 1;

impl Table {
    /// The abandoned sessions, the oldest first.
    pub(super) fn abandoned(
        &self,
        now_ms: u64,
        offline_seconds_min: u32,
    ) -> impl Iterator<Item = &Session> {
        let offline_ms_min = u64::from(offline_seconds_min) * 1_000;
        self.sessions
            .that_may_end_early()
            .take_while(move |session| {
                let from_ms = self.session_clock.offline_from_ms(session);
                now_ms.saturating_sub(from_ms) >= offline_ms_min
            })
    }

    /// The abandoned sessions that have ended for lack of room; `None` if none has.
    pub fn ended_as_abandoned(&self) -> Option<AbandonedSessions> {
        self.ended_as_abandoned
    }
}

impl SharedTable {
    /// The part of a `Tick` that makes room. `None`: there is enough, or no session is abandoned.
    pub fn abandoned_to_end(&self, now_ms: u64, offline_seconds_min: u32) -> Option<EndAbandoned> {
        let used_bytes = self.account().used_bytes();
        let percent_bytes = self.account().limit_bytes() / 100;
        if used_bytes < percent_bytes * START_PERCENT {
            return None;
        }
        let mut excess_bytes = used_bytes - percent_bytes * END_PERCENT;
        let mut sessions_max = 0;
        let mut slice = Slice::default();
        for session in self.read().abandoned(now_ms, offline_seconds_min) {
            if excess_bytes == 0 || !slice.admit(1 + session.subscription_count()) {
                break;
            }
            excess_bytes = excess_bytes.saturating_sub(freed_bytes(session));
            sessions_max += 1;
        }
        (sessions_max > 0).then_some(EndAbandoned {
            sessions_max,
            offline_seconds_min,
        })
    }
}

/// An upper bound, so that too few sessions end rather than too many.
fn freed_bytes(session: &Session) -> u64 {
    let subscriptions = session.subscriptions().iter().map(|subscription| {
        let share = subscription.share().map(|share| &**share);
        bytes::of_subscription(&subscription.filter, share)
    });
    bytes::of_session(session) + subscriptions.sum::<u64>()
}
