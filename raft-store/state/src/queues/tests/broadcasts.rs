//! Messages that enter their queues in slices.

use super::super::room::SHRINKS_MAX;
use super::*;

const PUBLISHER: Source = Source::Ordinary {
    client: 7,
    epoch: 3,
};
const STRANGER: Source = Source::Ordinary {
    client: 8,
    epoch: 4,
};

impl Replica {
    fn with_two_queues() -> Replica {
        let mut replica = Replica::offline(ROOMY);
        replica.connect(OTHER, ROOMY);
        replica
    }

    fn broadcast(&mut self, source: Source) {
        assert!(self.publish(source, &[Target::subscribers(9)]).is_empty());
    }

    fn slice(&mut self, number: u64, (after, upto): (&str, &str), claims: &[Claim]) {
        let targets = Vec::from_iter(claims.iter().map(|claim| target(*claim, 2)));
        self.apply(Record::Distributed {
            number,
            after,
            upto,
            targets: &encoded(&targets),
        });
    }

    fn serials_of(&self, claim: Claim) -> Vec<u32> {
        let deliveries = self.queues.queue(claim.session).unwrap().after(0);
        deliveries.map(|d| serial(self.queues.message(d))).collect()
    }
}

#[test]
fn each_slice_counts_once_and_in_order_with_two_leaders() {
    let mut replica = Replica::with_two_queues();
    replica.broadcast(PUBLISHER);
    replica.broadcast(STRANGER);
    assert!(replica.serials().is_empty());
    replica.slice(2, ("", "a"), &[FIRST]);
    replica.slice(1, ("", "a"), &[FIRST]);
    replica.slice(1, ("", ""), &[FIRST, OTHER]);
    let next = replica.queues.next_slice().unwrap();
    assert_eq!((next.number, next.routed_at, next.after), (1, Some(9), "a"));
    assert!(!replica.queues.is_distributed(1));
    for _ in 0..2 {
        replica.slice(1, ("a", ""), &[OTHER]);
    }
    assert!(replica.queues.is_distributed(1) && !replica.queues.is_distributed(2));
    replica.slice(2, ("", ""), &[FIRST, OTHER]);
    assert_eq!([FIRST, OTHER].map(|it| replica.serials_of(it)), [[1, 2]; 2]);
    assert!(replica.queues.next_slice().is_none());
}

/// [MQTT-4.3.3-10]
#[test]
fn the_repeat_of_a_qos_2_broadcast_is_known_before_the_last_slice() {
    let mut replica = Replica::with_two_queues();
    let source = |claim| Source::Persistent {
        client: 7,
        claim,
        packet_id: 1,
        fingerprint: None,
    };
    replica.broadcast(source(FIRST));
    replica.slice(1, ("", "a"), &[OTHER]);
    replica.connect(SECOND, ROOMY);
    replica.broadcast(source(SECOND));
    assert_eq!(replica.queues.last_broadcast(), 1);
}

/// G6
#[test]
fn only_the_later_messages_and_wills_of_its_publisher_wait_for_a_broadcast() {
    let mut replica = Replica::with_two_queues();
    let will = Source::Outbox {
        client: 7,
        place: 1,
    };
    let direct = Target {
        path: Path::Direct("d"),
        ..target(claim(6, 6), 1)
    };
    replica.broadcast(PUBLISHER);
    replica.publish(PUBLISHER, &[target(FIRST, 1), direct]);
    replica.publish(will, &[target(FIRST, 1)]);
    replica.publish(will, &[target(FIRST, 1)]);
    replica.publish(STRANGER, &[target(FIRST, 1)]);
    assert_eq!(
        (replica.serials(), &replica.seen.passed[..]),
        (vec![5], &[2][..])
    );
    replica.slice(1, ("", ""), &[FIRST]);
    replica.publish(PUBLISHER, &[target(FIRST, 1)]);
    assert_eq!(replica.serials(), [5, 1, 2, 3, 6]);
    assert_eq!(replica.queues.carried(TABLE_LOG), 1);
}

#[test]
fn many_messages_behind_a_broadcast_are_released_in_several_records() {
    let mut replica = Replica::with_two_queues();
    replica.broadcast(PUBLISHER);
    for _ in 0..10 {
        replica.publish(PUBLISHER, &[target(FIRST, 1); 1_000]);
    }
    let mut lengths = Vec::new();
    while let Some(number) = replica.queues.next_slice().map(|next| next.number) {
        replica.slice(number, ("", ""), &[]);
        lengths.push(replica.serials().len());
    }
    assert_eq!(lengths, [5_000, 10_000]);
    assert!(replica.serials().is_sorted());
}

#[test]
fn a_snapshot_has_the_position_and_the_waiting_messages() {
    let mut replica = Replica::with_two_queues();
    replica.publish(PUBLISHER, &[target(OTHER, 1)]);
    replica.broadcast(PUBLISHER);
    replica.slice(1, ("", "a"), &[OTHER]);
    replica.publish(PUBLISHER, &[target(FIRST, 1)]);
    let bytes = snapshot(&replica.queues);
    let mut restored = Replica {
        queues: Queues::read_from(&mut &bytes[..]).unwrap(),
        last_serial: replica.last_serial,
        ..Replica::default()
    };
    assert_eq!(restored.queues.bytes(), replica.queues.bytes());
    assert_eq!(
        crate::table::Epoch(restored.queues.highest_epoch()).index(),
        9
    );
    for replica in [&mut replica, &mut restored] {
        replica.publish(PUBLISHER, &[target(FIRST, 1)]);
        replica.slice(1, ("a", ""), &[FIRST]);
        assert_eq!(replica.serials(), [2, 3, 4]);
    }
    assert_eq!(snapshot(&restored.queues), snapshot(&replica.queues));
}

#[test]
fn a_slice_obeys_the_limit_of_each_queue_and_leaves_no_memory_behind() {
    let mut replica = Replica::offline(limits(1, 2, DropPolicy::Newest));
    replica.fill(&[1]);
    let bytes = replica.queues.bytes();
    replica.broadcast(PUBLISHER);
    replica.publish(PUBLISHER, &[target(FIRST, 1)]);
    assert!(replica.queues.bytes() > bytes);
    replica.slice(1, ("", ""), &[FIRST]);
    assert_eq!(replica.seen.lost, [2, 3].map(|it| (it, Loss::QueueFull)));
    assert_eq!(replica.queues.bytes(), bytes);
}

#[test]
fn a_broadcast_counts_as_dropped_only_if_no_slice_has_brought_it_to_a_queue() {
    let mut replica = Replica::offline(limits(1, 2, DropPolicy::Newest));
    replica.fill(&[1]);
    replica.connect(OTHER, ROOMY);
    let slices: [[&[Claim]; 2]; 4] = [
        [&[FIRST], &[]],
        [&[OTHER], &[FIRST]],
        [&[FIRST], &[OTHER]],
        [&[], &[]],
    ];
    for (number, [first, last]) in (1..).zip(slices) {
        replica.broadcast(PUBLISHER);
        replica.slice(number, ("", "a"), first);
        replica.slice(number, ("a", ""), last);
    }
    let dropped = [1, 2, 3, 4].map(|number| replica.queues.is_dropped(number));
    assert_eq!(dropped, [true, false, false, false]);
}

#[test]
fn a_lack_of_memory_makes_a_bounded_number_of_queues_drop_in_one_record() {
    let (mut replica, mut records) = (Replica::default(), Records::default());
    let all = Vec::from_iter((1..=2 * SHRINKS_MAX as u64).map(|id| claim(id, id)));
    for &claim in &all {
        records.push(&Record::Claimed(owner(claim, ROOMY)));
        let sent_upto = Some(0);
        records.push(&Record::Disconnected { claim, sent_upto });
    }
    // A slice of this room is worth 1.5 times the limit in deliveries.
    let room = Room {
        bytes: 64 * 48 * SHRINKS_MAX as u64,
        ..Room::default()
    };
    records.push(&Record::Room { room, at_ms: 0 });
    replica.queues.apply(records.as_bytes(), &mut ()).unwrap();
    while replica.seen.lost.is_empty() {
        replica.broadcast(PUBLISHER);
        replica.slice(replica.queues.last_broadcast(), ("", ""), &all);
    }
    assert_eq!(replica.seen.lost.len(), SHRINKS_MAX);

    // That was too little, so a broadcast now enters no offline queue beyond the mark, however small it is.
    let small = claim(100_000, 100_000);
    replica.connect(small, ROOMY);
    replica.disconnect(small, Some(0));
    for claims in [&all[..], &[small]] {
        replica.broadcast(PUBLISHER);
        replica.slice(replica.queues.last_broadcast(), ("", ""), claims);
    }
    assert!(replica.queues.is_beyond_mark() && replica.serials_of(small).is_empty());
}
