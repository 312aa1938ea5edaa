//! The fingerprints of unreleased QoS 2 identifiers, which format 11 adds.

use super::*;
use std::num::NonZeroU64;

/// The fingerprint 0 stands for none.
fn source(packet_id: u16, number: u64) -> Source {
    Source::Persistent {
        client: 10,
        claim: FIRST,
        packet_id,
        fingerprint: NonZeroU64::new(number),
    }
}

fn release(replica: &mut Replica, packet_id: u16) {
    let claim = FIRST;
    replica.apply(Record::Released { claim, packet_id });
}

fn format(replica: &Replica) -> u8 {
    snapshot(&replica.queues)[5]
}

#[test]
fn an_identifier_keeps_the_fingerprint_of_the_message_that_has_counted() {
    let mut replica = Replica::connected(ROOMY);
    for (packet_id, number) in [(1, 0), (2, 20), (3, 30), (2, 21), (1, 11)] {
        replica.publish(source(packet_id, number), &[target(FIRST, 2)]);
    }
    release(&mut replica, 3);
    replica.publish(source(3, 31), &[target(FIRST, 2)]);
    replica.reload();
    assert_eq!(replica.serials(), [1, 2, 3, 6]);
    assert_eq!(
        Vec::from_iter(replica.queue().fingerprints()),
        [
            (1, None),
            (2, NonZeroU64::new(20)),
            (3, NonZeroU64::new(31))
        ]
    );
}

/// A client can publish before the leader has recorded `LiveFirst`.
#[test]
fn format_10_needs_live_first_and_no_fingerprint() {
    for (is_live_first, plain_format) in [(false, 11), (true, 10)] {
        let mut replica = Replica::connected(ROOMY);
        if is_live_first {
            replica.apply(Record::LiveFirst);
        }
        replica.publish(source(1, 0), &[]);
        assert_eq!(format(&replica), plain_format);
        replica.reload();
        assert_eq!(replica.queues.is_live_first(), is_live_first);
        replica.publish(source(2, 20), &[]);
        assert_eq!(format(&replica), 11);
        replica.reload();
        assert_eq!(replica.queues.is_live_first(), is_live_first);
        release(&mut replica, 2);
        assert_eq!(format(&replica), plain_format);
    }
}

#[test]
fn a_fingerprint_has_the_pinned_bytes_and_needs_its_identifier() {
    let mut record = Vec::new();
    source(2, 20).append_to(&mut record);
    let stored = [2, 0, 20, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!((record[0], &record[25..]), (7, &stored[..]));

    let mut replica = Replica::connected(ROOMY);
    replica.publish(source(2, 20), &[]);
    let saved = snapshot(&replica.queues);
    let end = [&[11, 0, 0, 0, 18][..], &stored, &[1, 0, 0, 0, 5]].concat();
    let front = saved.strip_suffix(&end[..]).expect("the pinned item");
    for (fault, at, byte) in [("another identifier", 5, 3), ("no fingerprint", 7, 0)] {
        let mut damaged = [front, &end].concat();
        damaged[front.len() + at] = byte;
        assert!(Queues::read_from(&mut &damaged[..]).is_err(), "{fault}");
    }
}
