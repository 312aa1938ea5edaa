//! Finds queues whose session has ended in the table, and connections whose node could not record their end.

use raftmq_store::{
    queues::{Claim, Queues, Record, Records, SessionId},
    table::{Epoch, Table},
};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// The time that a running node gets to record the end of a connection. Only that node knows which messages it sent.
const GRACE: Duration = Duration::from_secs(2);

/// The most sessions examined under one lock.
const ROUND_SESSIONS: usize = 4_096;

/// A longer queue ends in parts of this many deliveries, one in each round.
const PART_DELIVERIES: usize = 32_768;

/// Sessions to compare with the table, each with the time since which it is listed.
#[derive(Default)]
pub(super) struct Suspects {
    unexamined: VecDeque<(SessionId, Instant)>,
    undecided: Vec<(SessionId, Instant)>,
}

enum Verdict {
    InOrder,
    Undecided,
    Needs(Record<'static>),
    /// The session needs more after this record.
    NeedsFirst(Record<'static>),
}

impl Suspects {
    pub fn add(&mut self, sessions: Vec<SessionId>, now: Instant) {
        self.unexamined
            .extend(sessions.into_iter().map(|session| (session, now)));
    }

    /// Appends the records that some of the suspects need. Returns whether more should be examined at once.
    pub fn examine(
        &mut self,
        queues: &Queues,
        table: &Table,
        now: Instant,
        records: &mut Records,
    ) -> bool {
        let count = self.unexamined.len().min(ROUND_SESSIONS);
        for (session, since) in self.unexamined.drain(..count) {
            match judge(queues, table, session, now - since) {
                Verdict::InOrder => {}
                Verdict::Undecided => self.undecided.push((session, since)),
                Verdict::Needs(record) => records.push(&record),
                Verdict::NeedsFirst(record) => {
                    records.push(&record);
                    self.undecided.push((session, since));
                }
            }
        }
        let has_more = !self.unexamined.is_empty();
        if !has_more {
            self.unexamined = std::mem::take(&mut self.undecided).into();
        }
        has_more
    }
}

fn judge(queues: &Queues, table: &Table, session: SessionId, waited: Duration) -> Verdict {
    let Some(queue) = queues.queue(session) else {
        return Verdict::InOrder;
    };
    let epoch = queue.epoch();
    // The two logs are applied independently, so this node's table may not have the claim yet.
    if Epoch(epoch.max(session.0)) > Epoch::last_of(table.applied_index()) {
        return Verdict::Undecided;
    }
    let record = match table
        .session(queue.client_id())
        .filter(|known| known.id == session)
    {
        None => Record::Ended(session),
        Some(known) if queue.is_connected() && !known.connected => Record::Disconnected {
            claim: Claim { session, epoch },
            sent_upto: None,
        },
        Some(_) => return Verdict::InOrder,
    };
    if queue.is_connected() && table.is_node_up(queue.node().into()) && waited < GRACE {
        return Verdict::Undecided;
    }
    let is_divisible = record == Record::Ended(session) && queues.room().is_some();
    let mut unsent = queue.unsent(0..=u64::MAX).take_while(|_| is_divisible);
    match unsent.nth(PART_DELIVERIES) {
        Some((_, last)) => Verdict::NeedsFirst(Record::Ending {
            session,
            upto: last.number,
        }),
        None => Verdict::Needs(record),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::router::testing::Cluster;
    use raftmq_store::queues::{Growth, Options, Owner, Path, QueueLimits, Room, Source, Target};

    /// Runs a round at once, and one after the grace. Returns after each whether the queue, if any, is connected.
    fn rounds(cluster: &mut Cluster, claim: Claim) -> [Option<bool>; 2] {
        let (mut suspects, start) = (Suspects::default(), Instant::now());
        suspects.add(vec![claim.session], start);
        [start, start + GRACE].map(|now| {
            let mut records = Records::default();
            assert!(!suspects.examine(&cluster.queues, &cluster.table, now, &mut records));
            cluster.apply(&records);
            let queue = cluster.queues.queue(claim.session);
            queue.map(|queue| queue.is_connected())
        })
    }

    #[test]
    fn a_connection_ends_as_soon_as_its_node_is_down_and_its_queue_stays() {
        let mut cluster = Cluster::up().formed();
        let claim = cluster.connect(2, "a", 60);
        assert_eq!(rounds(&mut cluster, claim), [Some(true); 2]);
        cluster.lose_node_2();
        assert_eq!(rounds(&mut cluster, claim), [Some(false); 2]);
    }

    #[test]
    fn a_replaced_session_ends_when_its_node_has_recorded_the_disconnect_or_after_the_grace() {
        let mut cluster = Cluster::up().formed();
        let [silent, claim, current] = [(); 3].map(|()| cluster.connect(2, "a", 60));
        let sent_upto = Some(0);
        cluster.record(Record::Disconnected { claim, sent_upto });
        assert_eq!(rounds(&mut cluster, silent), [Some(true), None]);
        assert_eq!(rounds(&mut cluster, claim), [None; 2]);
        assert_eq!(rounds(&mut cluster, current), [Some(true); 2]);
    }

    #[test]
    fn a_table_that_lacks_the_claim_ends_nothing() {
        let mut cluster = Cluster::up().formed();
        let behind = cluster.table.clone();
        let claim = cluster.connect(2, "a", 60);
        cluster.table = behind;
        assert_eq!(rounds(&mut cluster, claim), [Some(true); 2]);
    }

    #[test]
    fn a_long_queue_ends_in_parts() {
        let mut cluster = Cluster::up().formed();
        let [claim, _] = [(); 2].map(|()| cluster.connect(2, "a", 60));
        let room = Room {
            bytes: 1 << 30,
            ..Room::default()
        };
        cluster.record(Record::Room { room, at_ms: 0 });
        let (session, epoch) = (claim.session, claim.epoch + 1);
        let limits = QueueLimits {
            growth: Growth::Auto,
            ..cluster.queues.queue(session).expect("a queue").limits()
        };
        cluster.record(Record::Claimed(Owner {
            claim: Claim { session, epoch },
            client_id: "a",
            node: 2,
            limits,
        }));
        cluster.record(Record::Disconnected {
            claim: Claim { session, epoch },
            sent_upto: Some(0),
        });
        let mut targets = Vec::new();
        Target {
            session,
            path: Path::Queue,
            options: Options::default(),
        }
        .append_to(&mut targets);
        for _ in 0..PART_DELIVERIES + 10 {
            cluster.record(Record::Published {
                source: Source::Unchecked,
                at_ms: 0,
                frame: b"m",
                targets: &targets,
            });
        }
        assert_eq!(rounds(&mut cluster, claim), [Some(false), None]);
    }

    #[test]
    fn many_suspects_take_several_rounds() {
        let (cluster, now) = (Cluster::up(), Instant::now());
        let (mut suspects, mut records) = (Suspects::default(), Records::default());
        suspects.add(vec![SessionId(1); ROUND_SESSIONS + 1], now);
        assert!(suspects.examine(&cluster.queues, &cluster.table, now, &mut records));
        assert!(!suspects.examine(&cluster.queues, &cluster.table, now, &mut records));
    }
}
