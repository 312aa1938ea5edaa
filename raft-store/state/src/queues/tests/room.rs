//! The memory of all queues together.

use super::DropPolicy::{Newest, Oldest, Refuse};
use super::*;

pub(super) const ROOM: Room = Room {
    bytes: 100_000,
    grows: true,
    refuses: false,
    pins: false,
};

pub(super) fn auto(policy: DropPolicy, window: u16) -> QueueLimits {
    QueueLimits {
        growth: Growth::Auto,
        ..limits(3, window, policy)
    }
}

impl Replica {
    pub(super) fn with_room() -> Replica {
        let mut replica = Replica::default();
        replica.set_room(ROOM);
        replica
    }

    pub(super) fn set_room(&mut self, room: Room) {
        self.apply(Record::Room {
            room,
            at_ms: self.now_ms,
        });
    }

    pub(super) fn abandon(&mut self, claim: Claim, limits: QueueLimits) {
        self.connect(claim, limits);
        self.disconnect(claim, Some(0));
    }

    /// Offers messages of about 1 kB, one in each second, as a node does. Returns how many of them it has accepted.
    pub(super) fn flood(&mut self, target: Target<'_>, count: usize) -> usize {
        for accepted in 0..count {
            let queue = self.queues.queue(target.session).unwrap();
            if self.queues.refuses(queue, 904, self.now_ms) {
                return accepted;
            }
            (self.last_serial, self.now_ms) = (self.last_serial + 1, self.now_ms + 1_000);
            let frame = &self.last_serial.to_le_bytes().repeat(226);
            let (source, at_ms, targets) = (Source::Unchecked, self.now_ms, &encoded(&[target]));
            self.apply(Record::Published {
                source,
                at_ms,
                frame,
                targets,
            });
            assert!(
                self.queues.bytes() < ROOM.bytes,
                "publishers would be refused"
            );
        }
        count
    }

    pub(super) fn length(&self, claim: Claim) -> usize {
        self.queues.queue(claim.session).unwrap().after(0).len()
    }
}

#[test]
fn the_first_room_makes_the_earlier_default_auto() {
    for (waiting_max, length) in [(999, 999), (1_000, 1_001)] {
        let mut replica = Replica::offline(limits(waiting_max, 2, Newest));
        replica.set_room(Room {
            bytes: 1 << 30,
            ..ROOM
        });
        replica.fill(&[1; 1_001]);
        assert_eq!(replica.length(FIRST), length);
    }
}

#[test]
fn an_abandoned_queue_loses_only_its_own_messages() {
    for policy in [Newest, Oldest] {
        let mut replica = Replica::with_room();
        replica.abandon(FIRST, auto(policy, 2));
        replica.abandon(OTHER, auto(policy, 2));
        replica.flood(target(FIRST, 1), 300);
        let (kept, lost) = (replica.serials(), replica.seen.lost.len());
        assert!(kept.len() > 80 && kept.len() + lost == 300, "{kept:?}");
        assert!(
            kept.windows(2).all(|pair| pair[1] == pair[0] + 1),
            "{kept:?}"
        );
        assert_eq!(kept.contains(&1), policy == Newest);
        assert_eq!(kept.contains(&300), policy == Oldest);
        replica.flood(target(OTHER, 1), 30);
        assert_eq!(replica.length(OTHER), 30);
        assert!(
            replica
                .seen
                .lost
                .iter()
                .all(|(_, loss)| *loss == Loss::NoRoom)
        );
    }
}

#[test]
fn many_abandoned_queues_end_with_equal_shares_and_a_snapshot_changes_nothing() {
    let [mut replica, mut restarted] = [(); 2].map(|()| Replica::with_room());
    let all = (10..30).map(|session| claim(session, session));
    for claim in all.clone() {
        restarted.queues = Queues::read_from(&mut &snapshot(&restarted.queues)[..]).unwrap();
        for replica in [&mut replica, &mut restarted] {
            replica.abandon(claim, auto(Newest, 2));
            replica.flood(target(claim, 2), 100);
        }
    }
    assert_eq!(snapshot(&replica.queues), snapshot(&restarted.queues));
    let lengths: Vec<_> = all.map(|claim| replica.length(claim)).collect();
    assert!(
        lengths.iter().all(|length| (3..=6).contains(length)),
        "{lengths:?}"
    );
}

#[test]
fn a_connected_client_that_takes_nothing_leaves_room_although_its_qos_2_messages_must_stay() {
    let mut replica = Replica::with_room();
    replica.abandon(OTHER, auto(Newest, 2));
    replica.connect(FIRST, auto(Newest, 1_000));
    replica.flood(target(FIRST, 2), 300);
    replica.flood(target(OTHER, 1), 10);
    assert_eq!(replica.length(OTHER), 10);
}

#[test]
fn a_refusing_queue_drops_nothing_and_leaves_room() {
    let mut replica = Replica::with_room();
    replica.abandon(FIRST, auto(Refuse, 2));
    replica.abandon(OTHER, auto(Refuse, 2));
    assert!((60..80).contains(&replica.flood(target(FIRST, 1), 300)));
    assert_eq!(replica.flood(target(OTHER, 1), 10), 10);
    replica.fill(&[1; 5]);
    assert!(replica.seen.lost.is_empty());
}

#[test]
fn a_smaller_room_drops_nothing() {
    let mut replica = Replica::with_room();
    replica.abandon(FIRST, auto(Newest, 2));
    replica.flood(target(FIRST, 1), 50);
    for _ in 0..2 {
        replica.set_room(Room {
            bytes: 10_000,
            ..ROOM
        });
    }
    assert_eq!(replica.length(FIRST), 50);
}

#[test]
fn a_job_for_a_full_member_becomes_an_orphan_unless_it_is_pinned() {
    for (pins, orphans) in [(false, 1), (true, 0)] {
        let (mut replica, mut job) = (Replica::offline(limits(1, 2, Newest)), target(FIRST, 1));
        job.options.group = "g/t";
        replica.set_room(Room { pins, ..ROOM });
        replica.flood(job, 2);
        assert_eq!(replica.queues.orphans().count(), orphans);
        replica.apply(Record::Reassigned {
            number: 1,
            targets: &encoded(&[job]),
        });
        assert_eq!(replica.seen.lost, [(2, Loss::QueueFull)]);
    }
}
