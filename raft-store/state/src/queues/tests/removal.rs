//! Purged, expired and moved deliveries.

use super::DropPolicy::Newest;
use super::*;

fn packed(numbers: &[u64]) -> Vec<[u8; 8]> {
    numbers.iter().map(|number| number.to_le_bytes()).collect()
}

#[test]
fn a_purge_keeps_later_messages_and_qos_2_that_the_client_may_have() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1, 2, 2, 2, 1, 1]);
    for _ in 0..2 {
        replica.apply(Record::Purged {
            session: FIRST.session,
            upto: 5,
        });
        assert_eq!(replica.serials(), [2, 3, 6]);
    }
    assert_eq!(
        replica.seen.lost,
        [1, 4, 5].map(|serial| (serial, Loss::Purged))
    );
}

#[test]
fn denied_deliveries_of_the_named_claim_leave_except_qos_2_that_the_client_may_have() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1, 2, 1, 2, 1]);
    replica.disconnect(FIRST, Some(2));
    let numbers = &packed(&[1, 2, 4]);
    let epoch = FIRST.epoch + 1;
    replica.apply(Record::Denied {
        claim: Claim { epoch, ..FIRST },
        numbers,
    });
    assert_eq!(replica.serials(), [1, 2, 3, 4, 5]);
    replica.apply(Record::Denied {
        claim: FIRST,
        numbers,
    });
    assert_eq!(replica.serials(), [2, 3, 5]);
    assert_eq!(
        replica.seen.lost,
        [1, 4].map(|serial| (serial, Loss::Purged))
    );
}

#[test]
fn a_session_can_end_in_parts() {
    let (mut replica, mut job) = (Replica::offline(ROOMY), target(FIRST, 2));
    job.options.group = "g/t";
    replica.publish(Source::Unchecked, &[job]);
    replica.fill(&[1, 1]);
    replica.apply(Record::Ending {
        session: FIRST.session,
        upto: 2,
    });
    assert_eq!(
        (replica.serials(), replica.queues.orphans().count()),
        (vec![3], 1)
    );
    assert_eq!(replica.seen.lost, [(2, Loss::SessionEnded)]);
}

#[test]
fn only_unsent_deliveries_of_the_named_claim_expire() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1; 6]);
    replica.disconnect(FIRST, Some(1));
    let numbers = &packed(&[1, 2, 4, 6]);
    replica.apply(Record::Expired {
        claim: SECOND,
        numbers,
    });
    assert!(replica.seen.lost.is_empty());
    replica.apply(Record::Expired {
        claim: FIRST,
        numbers,
    });
    assert_eq!(replica.serials(), [1, 3, 5]);
    assert_eq!(
        replica.seen.lost,
        [2, 4, 6].map(|serial| (serial, Loss::Expired))
    );
}

#[test]
fn qos_0_does_not_count_as_unsent_while_the_connection_may_send_it() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1, 1, 0, 1]);
    let unsent = replica.queue().unsent(0..=4).map(|(_, d)| d.number);
    assert!(unsent.eq([4]));
}

#[test]
fn a_job_moves_once_and_only_to_a_queue_with_room() {
    let mut replica = Replica::offline(ROOMY);
    replica.fill(&[2; 5]);
    replica.connect(OTHER, limits(1, 2, Newest));
    let entry = |number: u64| [&number.to_le_bytes()[..], &encoded(&[target(OTHER, 2)])].concat();
    let moves: Vec<u8> = (1..=5).flat_map(entry).collect();
    for _ in 0..2 {
        replica.apply(Record::Moved {
            claim: FIRST,
            at_ms: 0,
            moves: &moves,
        });
        assert_eq!(replica.serials(), [4, 5]);
        assert_eq!(
            replica.queues.queue(OTHER.session).unwrap().after(0).len(),
            3
        );
    }
    assert!(replica.seen.lost.is_empty());
}

fn withhold(replica: &mut Replica, numbers: &[u64], until_ms: u64) {
    let numbers = &packed(numbers);
    replica.apply(Record::Withheld {
        claim: FIRST,
        until_ms,
        numbers,
    });
    let saved = snapshot(&replica.queues);
    let bytes = replica.queues.bytes();
    replica.queues = Queues::read_from(&mut &saved[..]).unwrap();
    assert_eq!(
        (snapshot(&replica.queues), replica.queues.bytes()),
        (saved, bytes)
    );
}

#[test]
fn withheld_deliveries_return_in_their_order_behind_those_that_were_sent() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1, 2, 1, 2, 1]);
    replica.disconnect(FIRST, Some(2));
    withhold(&mut replica, &[1, 2, 4], 100);
    assert_eq!(
        replica.serials(),
        [2, 3, 5],
        "the client may have the second"
    );
    replica.connect(SECOND, ROOMY);
    replica.apply(Record::Reinstated {
        claim: FIRST,
        sent_upto: None,
    });
    assert_eq!(replica.queues.withheld_count(), 2, "that claim is stale");
    replica.apply(Record::Reinstated {
        claim: SECOND,
        sent_upto: Some(3),
    });
    assert_eq!(replica.serials(), [2, 3, 1, 4, 5]);
    assert_eq!(
        (replica.queues.withheld_count(), replica.seen.lost.len()),
        (0, 0)
    );
}

#[test]
fn withheld_deliveries_end_with_their_grace_time_or_their_session_and_give_way_first() {
    let mut replica = Replica::offline(ROOMY);
    replica.fill(&[1, 1, 1, 1]);
    withhold(&mut replica, &[1], 100);
    withhold(&mut replica, &[2, 3], 200);
    for (at_ms, left) in [(99, 3), (100, 2)] {
        replica.apply(Record::Lapsed {
            session: FIRST.session,
            at_ms,
        });
        assert_eq!(replica.queues.withheld_count(), left);
    }
    replica
        .queues
        .shrink(FIRST.session, 1, Loss::NoRoom, &mut replica.seen);
    replica.apply(Record::Ended(FIRST.session));
    let expected = [
        (1, Loss::Purged),
        (2, Loss::NoRoom),
        (3, Loss::Purged),
        (4, Loss::SessionEnded),
    ];
    assert_eq!(replica.seen.lost, expected);
    assert_eq!(replica.queues.message_bytes(), 0);
}

/// An offline member with a job of each of these QoS levels. Its last connection was sent all of them.
fn member_with_begun_jobs(levels: &[u8]) -> Replica {
    let mut replica = Replica::connected(limits(100, 10, Newest));
    for qos in levels {
        let mut job = target(FIRST, *qos);
        job.options.group = "g/t";
        replica.publish(Source::Unchecked, &[job]);
    }
    replica.disconnect(FIRST, Some(levels.len() as u64));
    replica
}

/// [MQTT-4.8.2-5]
#[test]
fn a_begun_job_moves_only_with_qos_1_and_under_protocol_19() {
    let gate = Record::Spill(SpillRecord::Limits(SpillLimits::default()));
    for (gate, left) in [(None, &[1, 2, 3][..]), (Some(gate), &[2])] {
        let mut replica = member_with_begun_jobs(&[1, 2, 1]);
        gate.into_iter()
            .for_each(|record| _ = replica.apply(record));
        replica.connect(OTHER, ROOMY);
        let entry =
            |number: u64| [&number.to_le_bytes()[..], &encoded(&[target(OTHER, 1)])].concat();
        let moves: Vec<u8> = (1..=3).flat_map(entry).collect();
        replica.apply(Record::HandedOn {
            claim: FIRST,
            at_ms: 0,
            moves: &moves,
        });
        assert_eq!(replica.serials(), left);
        let heir = replica.queues.queue(OTHER.session).expect("a queue");
        assert_eq!(heir.after(0).len(), 3 - left.len());
    }
}

#[test]
fn a_qos_2_job_that_ends_with_its_session_is_a_counted_loss_unless_the_member_has_received_it() {
    let mut replica = member_with_begun_jobs(&[2, 2, 1]);
    replica.apply(Record::Received {
        claim: FIRST,
        number: 1,
    });
    replica.apply(Record::Ended(FIRST.session));
    assert_eq!(replica.seen.lost, [(2, Loss::SessionEnded)]);
    assert_eq!(replica.queues.orphans().count(), 1);
}
