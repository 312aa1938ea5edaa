//! Withheld deliveries give way to live messages.

use super::DropPolicy::{Newest, Oldest, Refuse};
use super::room::{ROOM, auto};
use super::*;

const SMALL: Claim = claim(9, 9);

impl Replica {
    fn live_first() -> Replica {
        let mut replica = Replica::with_room();
        replica.apply(Record::LiveFirst);
        replica
    }

    pub(super) fn withhold_all(&mut self, claim: Claim) {
        let queue = self.queues.queue(claim.session).unwrap();
        let numbers = Vec::from_iter(queue.after(0).map(|delivery| delivery.number.to_le_bytes()));
        self.apply(Record::Withheld {
            claim,
            until_ms: 1,
            numbers: &numbers,
        });
    }

    /// Leaves an offline session with `count` withheld messages of 1,000 bytes.
    fn revoke(&mut self, claim: Claim, count: usize) {
        self.abandon(claim, auto(Newest, 2));
        self.flood(target(claim, 1), count);
        self.withhold_all(claim);
        self.reload();
    }

    pub(super) fn limit_user(&mut self, claim: Claim, user: &str, bytes: u64) {
        self.apply(Record::Quota {
            session: claim.session,
            quota: Some(Quota { user, bytes }),
        });
    }

    fn withheld(&self, claim: Claim) -> usize {
        self.queues.queue(claim.session).unwrap().withheld_count()
    }

    /// Fails if there was any other loss.
    pub(super) fn evicted(&self) -> Vec<u32> {
        let lost = &self.seen.lost;
        assert!(
            lost.iter().all(|(_, loss)| *loss == Loss::Evicted),
            "{lost:?}"
        );
        lost.iter().map(|(serial, _)| *serial).collect()
    }
}

#[test]
fn a_live_queue_keeps_as_much_as_if_the_withheld_messages_were_deleted() {
    for policy in [Newest, Oldest, Refuse] {
        for (qos, offered) in [(1, 40), (1, 120), (2, 40), (2, 120)] {
            let outcomes = [0, 8].map(|withheld| {
                let mut replica = Replica::live_first();
                (10..20).for_each(|id| replica.revoke(claim(id, id), withheld));
                replica.connect(FIRST, auto(policy, 1_000));
                let accepted = replica.flood(target(FIRST, qos), offered);
                if offered == 40 && withheld > 0 {
                    let left = replica.queues.withheld_count();
                    assert_eq!(left + replica.evicted().len(), 80);
                    assert!(left > 30, "only the needed memory is freed");
                }
                (accepted, replica.length(FIRST))
            });
            assert_eq!(outcomes[0], outcomes[1], "{policy:?}, QoS {qos}, {offered}");
        }
    }
}

#[test]
fn a_log_of_protocol_version_16_drops_as_before() {
    let mut replica = Replica::with_room();
    (10..20).for_each(|id| replica.revoke(claim(id, id), 7));
    replica.abandon(FIRST, auto(Newest, 2));
    replica.flood(target(FIRST, 1), 40);
    assert_eq!(replica.queues.withheld_count(), 70);
    assert!(replica.length(FIRST) < 20);
    replica.apply(Record::LiveFirst);
    let before = replica.length(FIRST);
    replica.flood(target(FIRST, 1), 40);
    assert_eq!(replica.length(FIRST), before + 40, "the ceiling has ended");
}

#[test]
fn the_queue_that_withholds_most_loses_its_oldest_messages() {
    let mut replica = Replica::live_first();
    replica.revoke(SMALL, 3);
    replica.revoke(OTHER, 70);
    replica.abandon(FIRST, auto(Newest, 2));
    replica.flood(target(FIRST, 1), 60);
    assert_eq!(replica.withheld(SMALL), 3);
    assert_eq!(replica.evicted()[..3], [4, 5, 6]);
}

#[test]
fn a_quota_evicts_only_the_messages_of_its_user() {
    for policy in [Newest, Oldest, Refuse] {
        let mut replica = Replica::live_first();
        replica.revoke(SMALL, 10);
        replica.revoke(OTHER, 20);
        replica.abandon(FIRST, auto(policy, 2));
        for (claim, user) in [(OTHER, "ann"), (SMALL, "bob"), (FIRST, "bob")] {
            replica.limit_user(claim, user, 12_000);
        }
        assert_eq!(replica.flood(target(FIRST, 1), 5), 5);
        assert_eq!(replica.evicted(), [1, 2, 3]);
        replica.flood(target(FIRST, 1), 20);
        assert_eq!(replica.length(FIRST), 12);
        assert_eq!([SMALL, OTHER].map(|claim| replica.withheld(claim)), [0, 20]);
    }
}

#[test]
fn a_room_that_shrinks_evicts_until_publishers_are_served() {
    let mut replica = Replica::live_first();
    replica.revoke(OTHER, 60);
    replica.abandon(FIRST, auto(Newest, 2));
    replica.flood(target(FIRST, 1), 20);
    replica.set_room(Room {
        bytes: 50_000,
        ..ROOM
    });
    assert!(replica.queues.bytes() < 45_000 && !replica.queues.must_evict());
    assert_eq!(replica.length(FIRST), 20);
}

#[test]
fn a_fixed_limit_bounds_the_withheld_messages_too() {
    let mut replica = Replica::live_first();
    replica.connect(FIRST, limits(10, 2, Newest));
    for _ in 0..100 {
        replica.fill(&[1]);
        replica.withhold_all(FIRST);
    }
    assert_eq!((replica.withheld(FIRST), replica.evicted().len()), (13, 87));
}
