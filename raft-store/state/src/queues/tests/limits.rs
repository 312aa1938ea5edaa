//! The limit of one queue, and the memory of all.

use super::DropPolicy::{Newest, Oldest};
use super::*;

#[test]
fn an_offline_queue_holds_exactly_its_limit() {
    for (policy, kept, lost) in [(Newest, [1, 2, 3], [4, 5]), (Oldest, [3, 4, 5], [1, 2])] {
        for qos in 0..=2 {
            let mut replica = Replica::offline(limits(3, 2, policy));
            replica.fill(&[qos; 5]);
            assert_eq!(replica.serials(), kept);
            assert_eq!(
                replica.seen.lost,
                lost.map(|serial| (serial, Loss::QueueFull))
            );
        }
    }
}

#[test]
fn an_offline_queue_follows_new_limits_and_a_lower_one_drops_nothing_stored() {
    let limited = |claim, waiting_max, policy| Record::Limited {
        claim,
        limits: limits(waiting_max, 2, policy),
    };
    for (policy, kept) in [(Newest, [1, 2, 3, 4]), (Oldest, [2, 3, 4, 5])] {
        let mut replica = Replica::offline(limits(2, 2, Newest));
        replica.apply(limited(FIRST, 4, Newest));
        replica.fill(&[1; 4]);
        replica.apply(limited(FIRST, 1, policy));
        replica.reload();
        assert_eq!(replica.serials(), [1, 2, 3, 4]);
        replica.fill(&[1]);
        assert_eq!(replica.serials(), kept);

        replica.connect(SECOND, ROOMY);
        replica.apply(limited(FIRST, 1, policy));
        assert_eq!(replica.queues.queue(FIRST.session).unwrap().limits(), ROOMY);
    }
}

#[test]
fn deliveries_in_flight_neither_count_nor_give_way() {
    let mut replica = Replica::connected(limits(1, 2, Oldest));
    replica.fill(&[1; 5]);
    assert_eq!(replica.serials(), [1, 2, 5]);
    replica.disconnect(FIRST, Some(2));
    replica.fill(&[1]);
    assert_eq!(replica.serials(), [1, 2, 6]);
}

#[test]
fn a_limit_of_zero_leaves_only_the_window() {
    for policy in [Newest, Oldest] {
        let mut replica = Replica::offline(limits(0, 2, policy));
        replica.fill(&[1]);
        replica.connect(SECOND, limits(0, 2, policy));
        replica.fill(&[1; 3]);
        assert_eq!(replica.serials(), [2, 3]);
    }
}

#[test]
fn a_client_that_keeps_up_may_have_eight_times_as_many() {
    for (age_ms, len) in [(2_999, 40), (3_000, 5)] {
        let mut replica = Replica::connected(limits(3, 2, Newest));
        replica.fill(&[1, 1]);
        replica.done(FIRST, 1);
        replica.now_ms = age_ms;
        replica.fill(&[1; 50]);
        assert_eq!(replica.serials().len(), len);
    }
}

#[test]
fn a_covered_window_gives_a_silent_client_as_many_until_it_disconnects() {
    let covering = crate::queues::QueueLimits {
        growth: crate::queues::Growth::CoversWindow,
        ..limits(3, 2, Newest)
    };
    let mut replica = Replica::connected(covering);
    replica.fill(&[1]);
    replica.now_ms = 60_000;
    replica.fill(&[1; 50]);
    assert_eq!(replica.serials().len(), 40);
    let mut replica = Replica::offline(covering);
    replica.fill(&[1; 50]);
    assert_eq!(replica.serials().len(), 3);
}

#[test]
fn qos_0_goes_first_and_displaces_no_higher_qos() {
    for policy in [Newest, Oldest] {
        let mut replica = Replica::offline(limits(3, 2, policy));
        replica.fill(&[1, 0, 2, 1, 0]);
        assert_eq!(replica.serials(), [1, 3, 4]);
        assert_eq!(replica.queue().last_qos_0(), None);
    }
}

#[test]
fn a_qos_2_message_that_the_client_may_have_is_never_dropped() {
    let mut replica = Replica::connected(limits(3, 2, Oldest));
    // The PUBACKs for the first two may be on their way to the log.
    replica.fill(&[1, 1, 2, 2, 2, 2]);
    assert_eq!(replica.serials(), [1, 2, 3, 4, 6]);
    replica.connect(SECOND, limits(0, 1, Oldest));
    replica.fill(&[2, 2, 2]);
    assert_eq!(replica.serials(), [1, 3, 4, 8, 9]);
}

#[test]
fn a_qos_2_message_without_a_packet_identifier_can_be_dropped() {
    let queues = Queues::with_id_space(IdSpace {
        highest: 8,
        front: 2,
    });
    let mut replica = Replica {
        queues,
        ..Replica::default()
    };
    replica.connect(FIRST, limits(1, 2, Oldest));
    replica.fill(&[1, 1, 2, 2]);
    assert_eq!(replica.serials(), [1, 2, 4]);
}

#[test]
fn a_body_counts_once_until_its_last_delivery_ends() {
    let mut replica = Replica::connected(ROOMY);
    replica.connect(OTHER, ROOMY);
    replica.publish(Source::Unchecked, &[target(FIRST, 1), target(OTHER, 1)]);
    assert_eq!(replica.queues.bytes(), 64 + 4 + 2 * 32);
    replica.done(FIRST, 1);
    assert_eq!(replica.queues.bytes(), 64 + 4 + 32);
    replica.apply(Record::Ended(OTHER.session));
    replica.publish(Source::Unchecked, &[target(OTHER, 1)]);
    assert_eq!(replica.queues.bytes(), 0);
}

#[test]
fn the_proposer_learns_of_a_message_that_only_full_queues_have_had() {
    let full = target(FIRST, 1);
    let direct = Target {
        path: Path::Direct("d"),
        ..target(claim(9, 9), 1)
    };
    let (roomy, ended) = (target(OTHER, 1), target(claim(9, 9), 1));
    let cases: [(_, &[_], _); 6] = [
        (DropPolicy::Newest, &[full], 1),
        (DropPolicy::Newest, &[full, ended], 1),
        (DropPolicy::Newest, &[ended], 0),
        (DropPolicy::Newest, &[full, roomy], 0),
        (DropPolicy::Newest, &[direct, full], 0),
        (DropPolicy::Oldest, &[full], 0),
    ];
    for (policy, targets, expected) in cases {
        for spill_limits in [None, Some(SpillLimits::default())] {
            let mut replica = Replica::offline(limits(1, 2, policy));
            if let Some(spill_limits) = spill_limits {
                replica.apply(Record::Spill(SpillRecord::Limits(spill_limits)));
            }
            replica.connect(OTHER, ROOMY);
            replica.fill(&[1]);
            replica.publish(Source::Unchecked, targets);
            assert_eq!(replica.seen.dropped, expected, "{policy:?}, {targets:?}");
        }
    }
}
