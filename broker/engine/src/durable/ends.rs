//! Finds queues whose session has ended in the table, and connections whose node could not record their end.

use super::walk::Walk;
use raftmq_store::{
    Slice,
    queues::{Claim, Queue, Queues, Record, Records, SessionId},
    table::{Epoch, Session, Table},
};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// The time that a running node gets to record the end of a connection. Only that node knows which messages it sent.
const GRACE: Duration = Duration::from_secs(2);

/// Ending so many deliveries counts as one step of a slice.
const STEP_DELIVERIES: usize = 16;

/// A longer queue ends in parts of this many deliveries, one in each round.
const PART_DELIVERIES: usize = STEP_DELIVERIES * Slice::STEPS;

/// Sessions to compare with the table, each with the time since which it is listed.
#[derive(Default)]
pub(crate) struct Suspects {
    unexamined: VecDeque<(SessionId, Instant)>,
    undecided: Vec<(SessionId, Instant)>,
    /// Whether another walk through all queues is needed. It begins when the present one is complete.
    pub needs_walk: bool,
    walk: Walk,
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

    /// Appends the records that a slice of the suspects needs. Applying them is one slice of work, too. Returns whether
    /// more should be examined at once.
    pub fn examine(
        &mut self,
        queues: &Queues,
        table: &Table,
        now: Instant,
        records: &mut Records,
    ) -> bool {
        if !self.walk.is_running() && std::mem::take(&mut self.needs_walk) {
            self.walk.begin();
        }
        let mut slice = Slice::default();
        while slice.has_room() && (self.walk.is_running() || !self.unexamined.is_empty()) {
            let Some((session, since)) = self.unexamined.pop_front() else {
                let list = |session, _: &Queue| self.unexamined.push_back((session, now));
                self.walk.advance(queues, &mut slice, list);
                continue;
            };
            let verdict = judge(queues, table, session, now - since);
            let ending = queues.queue(session).filter(|_| {
                matches!(
                    verdict,
                    Verdict::Needs(Record::Ended(_)) | Verdict::NeedsFirst(_)
                )
            });
            let deliveries = ending.map_or(0, |queue| queue.counts().deliveries() as usize);
            slice.spend(1 + deliveries / STEP_DELIVERIES);
            match verdict {
                Verdict::InOrder => {}
                Verdict::Undecided => self.undecided.push((session, since)),
                Verdict::Needs(record) => {
                    records.push(&record);
                    // The end has no effect if a job enters a spill before it.
                    let may_spill = queues.uses_disk() || queues.own_spill_limits().is_some();
                    if record == Record::Ended(session) && may_spill {
                        self.undecided.push((session, since));
                    }
                }
                Verdict::NeedsFirst(record) => {
                    records.push(&record);
                    self.undecided.push((session, since));
                }
            }
        }
        let has_more = !self.unexamined.is_empty() || self.walk.is_running() || self.needs_walk;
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
    // The table ends the connections of a node that is down in slices, and tells nobody here of the later ones.
    let is_offline = |known: &Session| !known.connected || !table.is_node_up(known.node);
    let record = match table
        .session(queue.client_id())
        .filter(|known| known.id == session)
    {
        None => Record::Ended(session),
        Some(known) if queue.is_connected() && is_offline(known) => Record::Disconnected {
            claim: Claim { session, epoch },
            sent_upto: None,
        },
        Some(_) => return Verdict::InOrder,
    };
    if queue.is_connected() && table.is_node_up(queue.node().into()) && waited < GRACE {
        return Verdict::Undecided;
    }
    // The jobs in a spill pass through the head, from where they go to the other members.
    if record == Record::Ended(session) && queues.has_spilled_jobs(queue) {
        if queue.is_connected() {
            let (claim, sent_upto) = (Claim { session, epoch }, None);
            return Verdict::NeedsFirst(Record::Disconnected { claim, sent_upto });
        }
        return match queue.unsent(0..=u64::MAX).take(PART_DELIVERIES).last() {
            Some((_, last)) => Verdict::NeedsFirst(Record::Ending {
                session,
                upto: last.number,
            }),
            None => Verdict::Undecided,
        };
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
    use crate::node::router::testing::Cluster;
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

    /// The number of queues that `count` sees after each round of a walk.
    fn walk(cluster: &mut Cluster, count: impl Fn(&Queue) -> bool) -> Vec<usize> {
        let mut suspects = Suspects {
            needs_walk: true,
            ..Suspects::default()
        };
        let (mut counts, mut has_more) = (Vec::new(), true);
        while has_more {
            let (mut records, now) = (Records::default(), Instant::now());
            has_more = suspects.examine(&cluster.queues, &cluster.table, now, &mut records);
            cluster.apply(&records);
            counts.push(cluster.queues.iter().filter(|(_, it)| count(it)).count());
        }
        counts
    }

    #[test]
    fn a_walk_ends_the_connections_of_a_dead_node_in_slices_and_need_not_wait_for_the_table() {
        let (mut cluster, all) = (Cluster::up().formed(), 3 * Slice::STEPS);
        (0..all).for_each(|n| _ = cluster.connect(2, &n.to_string(), 60));
        cluster.lose_node_2();
        let connected = [vec![all], walk(&mut cluster, Queue::is_connected)].concat();
        assert!(connected.windows(2).all(|it| it[0] - it[1] <= Slice::STEPS));
        assert_eq!(connected.last(), Some(&0));
    }

    #[test]
    fn a_round_ends_fewer_queues_if_they_are_long() {
        let (mut cluster, mut targets) = (Cluster::up().formed(), Vec::new());
        for n in 0..1_000 {
            let claim = cluster.connect(1, &n.to_string(), 60);
            let sent_upto = Some(0);
            cluster.record(Record::Disconnected { claim, sent_upto });
            cluster.connect(1, &n.to_string(), 0);
            Target {
                session: claim.session,
                path: Path::Queue,
                options: Options {
                    qos: 1,
                    ..Options::default()
                },
            }
            .append_to(&mut targets);
        }
        for _ in 0..5 * STEP_DELIVERIES {
            cluster.record(Record::Published {
                source: Source::Unchecked,
                at_ms: 0,
                frame: b"m",
                targets: &targets,
            });
        }
        let left = [vec![1_000], walk(&mut cluster, |_| true)].concat();
        assert!(left.windows(2).all(|it| it[0] - it[1] <= Slice::STEPS / 5));
        assert_eq!(left.last(), Some(&0));
    }

    #[test]
    fn many_suspects_take_several_rounds() {
        let (cluster, now) = (Cluster::up(), Instant::now());
        let (mut suspects, mut records) = (Suspects::default(), Records::default());
        suspects.add(vec![SessionId(1); Slice::STEPS + 1], now);
        assert!(suspects.examine(&cluster.queues, &cluster.table, now, &mut records));
        assert!(!suspects.examine(&cluster.queues, &cluster.table, now, &mut records));
    }
}
