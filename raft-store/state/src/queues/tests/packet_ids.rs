//! Packet identifiers, with all 65,535 of them.

use std::collections::BTreeSet;

use super::*;

#[test]
fn a_delivery_gets_its_identifier_when_it_reaches_the_front() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1; 16_386]);
    assert_eq!(replica.ids()[16_383..], [16_384, 0, 0]);
    replica.seen.sendable = 0;
    replica.done(FIRST, 7);
    assert_eq!(replica.ids()[16_383..], [16_385, 0]);
    assert_eq!(replica.seen.sendable, 1);
}

/// [MQTT-2.2.1-4]
#[test]
fn unacknowledged_messages_do_not_block_a_queue_that_is_longer_than_the_identifiers() {
    const COUNT: u64 = 140_000;
    let never_acknowledged = [1, 2, 40_000, 65_535];
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&vec![1; COUNT as usize]);
    let (mut held, mut counter) = (BTreeSet::new(), (1..=u16::MAX).cycle());
    for number in 1..=COUNT {
        let id = replica.queue().after(number - 1).next().unwrap().packet_id;
        assert_eq!(
            Some(id),
            counter.find(|id| !held.contains(id)),
            "delivery {number}"
        );
        if never_acknowledged.contains(&number) {
            held.insert(id);
        } else {
            replica.done(FIRST, number);
        }
        if number == 80_000 {
            replica.queues = Queues::read_from(&mut &snapshot(&replica.queues)[..]).unwrap();
        }
    }
    assert_eq!(replica.ids(), [1, 2, 40_000, 65_535]);
}

/// [MQTT-4.4.0-1]
#[test]
fn imported_deliveries_keep_their_identifiers_and_new_ones_avoid_these() {
    let mut replica = Replica::default();
    replica.import(&[
        (Stage::Received, 1),
        (Stage::Sent, 3),
        (Stage::Sent, 65_534),
        (Stage::Waiting, 3),
    ]);
    replica.connect(SECOND, ROOMY);
    replica.fill(&[1, 1]);
    assert_eq!(replica.ids(), [1, 3, 65_534, 65_535, 2, 4]);
}

#[test]
fn an_import_can_have_every_identifier_in_flight() {
    let mut replica = Replica::default();
    replica.import(
        &(1..=u16::MAX)
            .map(|id| (Stage::Sent, id))
            .collect::<Vec<_>>(),
    );
    replica.connect(SECOND, ROOMY);
    replica.fill(&[1]);
    assert_eq!(replica.ids().last(), Some(&0));
    replica.apply(Record::Done {
        claim: SECOND,
        first: 2,
        last: 65_534,
    });
    assert_eq!(replica.ids(), [1, 65_535, 2]);
}
