//! Finds the longest, oldest and fullest queues of persistent sessions, and those that will expire with messages.
//!
//! A round visits all sessions, a bounded number in each second. So the message path keeps no index for these figures,
//! and a million sessions make them older, not more expensive.

use raftmq_net::connect_request::is_reserved;
use raftmq_proto::v1::{Backlog, QueueMark};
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
    so_far: Backlog,
    waiting: Vec<Arc<str>>,
}

impl BacklogScan {
    /// Visits the next sessions. Returns the result if the round is complete.
    pub fn advance(&mut self, queues: &Queues, table: &Table, now_ms: u64) -> Option<Backlog> {
        let after = self.after.take();
        if table.has_persistent_sessions() {
            let piece = table.sessions_from(after.as_deref()).take(PIECE_SESSIONS);
            for (session, count) in piece.zip(1..) {
                if let Some(queue) = queues.queue(session.id) {
                    self.visit(session, queue, queues, now_ms);
                }
                self.after = (count == PIECE_SESSIONS).then(|| session.client_id.to_string());
            }
        }
        let is_complete = self.after.is_none();
        is_complete.then(|| std::mem::take(&mut self.so_far))
    }

    /// After a complete round: the clients that are connected, or were a moment ago, and for which messages wait.
    /// The session of a bridge never expires, so it always counts.
    pub fn take_waiting(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.waiting)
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
        let age_ms = now_ms.saturating_sub(queues.message(first).at_ms);
        found.messages += counts.deliveries();
        let is_present = session.connected
            || is_reserved(&session.client_id)
            || now_ms.saturating_sub(session.disconnected_at_ms) < AWAY_MS;
        if is_present && age_ms >= WATCHED_AGE_MS && self.waiting.len() < WATCHED_MAX {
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
            (&mut found.oldest_seconds, age_ms / 1_000),
            (&mut found.fullest_percent, percent),
        ] {
            if highest.as_ref().is_none_or(|known| value > known.value) {
                *highest = mark(value);
            }
        }
        let Some(at_ms) = session.expires_at_ms().filter(|_| counts.waiting > 0) else {
            return;
        };
        let left_seconds = at_ms.saturating_sub(now_ms) / 1_000;
        if left_seconds < u64::from(session.expiry_seconds) / EXPIRING_DIVISOR {
            found.expiring_messages += counts.waiting;
            let next = &mut found.next_expiry_seconds;
            if next.as_ref().is_none_or(|known| left_seconds < known.value) {
                *next = mark(left_seconds);
            }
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
        let mut scan = BacklogScan::default();
        let step = |count| {
            Some((
                scan.advance(&cluster.queues, &cluster.table, now_ms)?,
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
