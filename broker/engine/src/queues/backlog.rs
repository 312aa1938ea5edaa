//! Finds the longest, oldest and fullest queues of persistent sessions, and those that will expire with messages. Sums up
//! the suspended parts of all sessions.
//!
//! A round visits all sessions, a bounded number in each second. So the message path keeps no index for these figures,
//! and a million sessions make them older, not more expensive. During a [`Rest`] no round runs, and only the times advance.

use super::{
    rest::{Rest, Revision},
    suspended_parts,
};
use raftmq_net::connect_request::is_reserved;
use raftmq_proto::v1::{Backlog, QueueMark, SuspendedParts};
use raftmq_store::{
    queues::{Growth, Queue, Queues},
    table::{Session, Table},
};
use std::sync::Arc;

/// Sessions read per lock, so that neither log waits for long.
const PIECE_SESSIONS: usize = 1_024;
/// A round over a million sessions takes about a minute.
pub const PIECES_PER_SECOND: usize = 16;
/// A session is about to expire when less than its expiry interval divided by this is left.
const EXPIRING_DIVISOR: u64 = 4;

/// The most sessions whose progress is watched at once.
const WATCHED_MAX: usize = 4096;
/// A session is watched once its oldest message has this age, unless its client has been away for the second time.
const WATCHED_AGE_MS: u64 = 500;
const AWAY_MS: u64 = 60_000;

/// One round over all sessions, and the extremes that it has found so far.
#[derive(Default)]
pub struct BacklogScan {
    /// The last session that this round has visited.
    after: Option<String>,
    /// Without the figures that depend on the time.
    so_far: Backlog,
    /// The arrival of the oldest message, and the first expiry of a session that is about to expire.
    oldest_ms: Option<QueueMark>,
    next_expiry_ms: Option<QueueMark>,
    waiting: Vec<Arc<str>>,
    rest: Rest,
}

impl BacklogScan {
    /// Visits the next sessions. Returns the result if the round is complete, or if the last one still holds.
    pub fn advance(
        &mut self,
        queues: &Queues,
        table: &Table,
        revision: Revision,
        now_ms: u64,
    ) -> Option<Backlog> {
        let after = self.after.take();
        if after.is_none() {
            if self.rest.lasts(revision, now_ms) {
                return Some(self.result(now_ms));
            }
            *self = BacklogScan {
                rest: Rest::after_scan_of(revision, now_ms),
                ..BacklogScan::default()
            };
        }
        if table.has_persistent_sessions() || table.suspension_count() > 0 {
            let piece = table.sessions_from(after.as_deref()).take(PIECE_SESSIONS);
            for (session, count) in piece.zip(1..) {
                let queue = queues.queue(session.id);
                if let Some(parts) = suspended_parts(table, &session.client_id, queue) {
                    self.add_suspended(&session.client_id, parts);
                }
                if let Some(queue) = queue {
                    self.visit(session, queue, queues, now_ms);
                }
                self.after = (count == PIECE_SESSIONS).then(|| session.client_id.to_string());
            }
        }
        let is_complete = self.after.is_none();
        is_complete.then(|| self.result(now_ms))
    }

    fn result(&self, now_ms: u64) -> Backlog {
        let in_seconds = |mark: &QueueMark, ms: u64| QueueMark {
            client_id: mark.client_id.clone(),
            value: ms / 1_000,
        };
        let since = |mark: &QueueMark| in_seconds(mark, now_ms.saturating_sub(mark.value));
        let until = |mark: &QueueMark| in_seconds(mark, mark.value.saturating_sub(now_ms));
        Backlog {
            oldest_seconds: self.oldest_ms.as_ref().map(since),
            next_expiry_seconds: self.next_expiry_ms.as_ref().map(until),
            ..self.so_far.clone()
        }
    }

    /// After a complete round: the clients that are connected, or were a moment ago, and for which messages wait.
    /// The session of a bridge never expires, so it always counts.
    pub fn waiting(&self) -> Vec<Arc<str>> {
        self.waiting.clone()
    }

    fn add_suspended(&mut self, client_id: &str, parts: SuspendedParts) {
        let found = &mut self.so_far;
        let sum = found.suspended.get_or_insert_default();
        let ends_first = parts.until_ms.unwrap_or(u64::MAX) < sum.until_ms.unwrap_or(u64::MAX);
        if ends_first || found.suspended_sessions == 0 {
            sum.until_ms = parts.until_ms;
            client_id.clone_into(&mut found.first_suspended_client_id);
        }
        found.suspended_sessions += 1;
        sum.subscriptions += parts.subscriptions;
        sum.stream_readers += parts.stream_readers;
        sum.withheld_messages += parts.withheld_messages;
    }

    fn visit(&mut self, session: &Session, queue: &Queue, queues: &Queues, now_ms: u64) {
        let Some(first) = queue.after(0).next() else {
            return;
        };
        let (counts, found) = (queue.counts(), &mut self.so_far);
        let mark = |value| {
            let client_id = session.client_id.to_string();
            Some(QueueMark { client_id, value })
        };
        let keep_earliest = |earliest: &mut Option<QueueMark>, at_ms: u64| {
            if earliest.as_ref().is_none_or(|known| at_ms < known.value) {
                *earliest = mark(at_ms);
            }
        };
        // Each comparison with the time goes through here, so that the rest ends when its answer changes.
        let mut has_come = |at_ms: u64| {
            if now_ms < at_ms {
                self.rest.end_by(at_ms);
            }
            now_ms >= at_ms
        };
        let arrival_ms = queues.message(first).at_ms;
        keep_earliest(&mut self.oldest_ms, arrival_ms);
        found.messages += counts.deliveries();
        let is_present = session.connected
            || is_reserved(&session.client_id)
            || !has_come(session.disconnected_at_ms.saturating_add(AWAY_MS));
        if is_present
            && has_come(arrival_ms.saturating_add(WATCHED_AGE_MS))
            && self.waiting.len() < WATCHED_MAX
        {
            self.waiting.push(session.client_id.clone());
        }
        let percent = match queue.limits().growth {
            // The budget warns for such a queue.
            Growth::Auto => 0,
            _ => counts.waiting * 100 / u64::from(queue.limits().waiting_max).max(1),
        };
        for (highest, value) in [
            (&mut found.longest_messages, counts.deliveries()),
            (&mut found.largest_bytes, queue.bytes()),
            (&mut found.fullest_percent, percent),
        ] {
            if highest.as_ref().is_none_or(|known| value > known.value) {
                *highest = mark(value);
            }
        }
        let Some(at_ms) = session.expires_at_ms().filter(|_| counts.waiting > 0) else {
            return;
        };
        let expiring_ms = u64::from(session.expiry_seconds) / EXPIRING_DIVISOR * 1_000;
        if expiring_ms > 0 && has_come(at_ms.saturating_sub(expiring_ms) + 1) {
            found.expiring_messages += counts.waiting;
            keep_earliest(&mut self.next_expiry_ms, at_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::router::testing::Cluster;
    use raftmq_store::queues::{Claim, Options, Path, Record, Source, Target};

    fn enqueue(cluster: &mut Cluster, claim: Claim, frame: &[u8], at_ms: u64) {
        let mut targets = Vec::new();
        let target = Target {
            session: claim.session,
            path: Path::Queue,
            options: Options {
                qos: 1,
                ..Options::default()
            },
        };
        target.append_to(&mut targets);
        let (source, targets) = (Source::Unchecked, &targets[..]);
        cluster.record(Record::Published {
            source,
            at_ms,
            frame,
            targets,
        });
    }

    /// The result of a round, and its number of steps.
    fn round(cluster: &Cluster, now_ms: u64) -> (Backlog, usize) {
        round_of(&mut BacklogScan::default(), cluster, now_ms)
    }

    fn round_of(scan: &mut BacklogScan, cluster: &Cluster, now_ms: u64) -> (Backlog, usize) {
        let revision = Revision {
            table: cluster.table.applied_index(),
            queues: 0,
        };
        let step = |count| {
            Some((
                scan.advance(&cluster.queues, &cluster.table, revision, now_ms)?,
                count,
            ))
        };
        (1..100).find_map(step).expect("an end")
    }

    fn shown(mark: &Option<QueueMark>) -> Option<(&str, u64)> {
        mark.as_ref().map(|it| (it.client_id.as_str(), it.value))
    }

    #[test]
    fn a_round_finds_the_extremes_in_bounded_steps() {
        let mut cluster = Cluster::up().formed();
        for n in 0..2 * PIECE_SESSIONS {
            cluster.connect(1, &format!("idle-{n}"), 60);
        }
        let [large, long, old] = ["big", "long", "old"].map(|id| cluster.connect(1, id, 60));
        enqueue(&mut cluster, large, &[0; 100_000], 9_000);
        (0..90).for_each(|_| enqueue(&mut cluster, long, b"x", 9_000));
        enqueue(&mut cluster, old, b"x", 3_000);
        let (found, steps) = round(&cluster, 10_000);
        assert_eq!(steps, 3);
        assert_eq!(shown(&found.longest_messages), Some(("long", 90)));
        assert_eq!(shown(&found.fullest_percent), Some(("long", 80)));
        assert_eq!(shown(&found.oldest_seconds), Some(("old", 7)));
        assert_eq!(shown(&found.largest_bytes).map(|it| it.0), Some("big"));
    }

    #[test]
    fn sessions_are_visited_only_after_a_change_or_a_deadline_and_the_result_stays_current() {
        let mut cluster = Cluster::up().formed();
        for n in 0..PIECE_SESSIONS {
            cluster.connect(1, &format!("idle-{n}"), 60);
        }
        let claim = cluster.connect(2, "away", 100);
        cluster.lose_node_2();
        let sent_upto = Some(0);
        cluster.record(Record::Disconnected { claim, sent_upto });
        enqueue(&mut cluster, claim, b"x", 0);
        let mut scan = BacklogScan::default();
        let visits = |second: &u64| {
            if *second == 30 {
                cluster.connect(1, "new", 60);
            }
            let mut fresh = BacklogScan::default();
            let (found, steps) = round_of(&mut scan, &cluster, second * 1_000);
            assert_eq!(found, round_of(&mut fresh, &cluster, second * 1_000).0);
            assert_eq!(scan.waiting(), fresh.waiting());
            steps > 1
        };
        // The start, the age for being watched, the change, the end of being watched, and the last quarter.
        assert_eq!(Vec::from_iter((0..100).filter(visits)), [0, 1, 30, 60, 76]);
    }

    #[test]
    fn a_session_with_messages_is_expiring_in_the_last_quarter_of_its_interval() {
        let mut cluster = Cluster::up().formed();
        let claim = cluster.connect(2, "away", 100);
        cluster.connect(2, "empty", 90);
        cluster.lose_node_2();
        let sent_upto = Some(0);
        cluster.record(Record::Disconnected { claim, sent_upto });
        (0..3).for_each(|_| enqueue(&mut cluster, claim, b"x", 0));
        assert_eq!(round(&cluster, 75_000).0.expiring_messages, 0);
        let (found, _) = round(&cluster, 80_000);
        assert_eq!(found.expiring_messages, 3);
        assert_eq!(shown(&found.next_expiry_seconds), Some(("away", 20)));
    }
}
