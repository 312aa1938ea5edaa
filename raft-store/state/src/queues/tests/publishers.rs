//! The order of one client's messages across its connections and sessions.

use super::*;

fn ordinary(client: u64, epoch: u64) -> Source {
    Source::Ordinary { client, epoch }
}

fn publish(replica: &mut Replica, source: Source) -> Vec<Claim> {
    replica.publish(source, &[target(FIRST, 1)])
}

#[test]
fn a_message_is_refused_only_behind_one_of_a_later_connection_of_its_client() {
    let mut replica = Replica::connected(ROOMY);
    for source in [ordinary(7, 10), ordinary(7, 20), ordinary(8, 10)] {
        assert_eq!(publish(&mut replica, source), []);
    }
    assert_eq!(publish(&mut replica, ordinary(7, 10)), [claim(10, 10)]);
    assert_eq!(publish(&mut replica, ordinary(7, 20)), []);
    assert_eq!(replica.serials(), [1, 2, 3, 5]);
}

#[test]
fn a_persistent_session_publishes_once_and_not_behind_the_next_session_of_its_client() {
    let mut replica = Replica::connected(ROOMY);
    replica.connect(OTHER, ROOMY);
    let persistent = |packet_id| Source::Persistent {
        client: 7,
        claim: OTHER,
        packet_id,
        fingerprint: None,
    };
    for source in [persistent(1), persistent(1), ordinary(7, 20)] {
        assert_eq!(publish(&mut replica, source), []);
    }
    assert_eq!(publish(&mut replica, persistent(2)), [OTHER]);
    assert_eq!(replica.serials(), [1, 3]);
}

#[test]
fn a_snapshot_keeps_both_generations() {
    let mut replica = Replica::connected(ROOMY);
    let last = recent::GENERATION_MAX as u64;
    (0..=last).for_each(|client| replica.queues.publishers.insert(client, 20));
    let bytes = snapshot(&replica.queues);
    assert!(Queues::knows_format(&mut &bytes[..]).unwrap());
    replica.queues = Queues::read_from(&mut &bytes[..]).unwrap();
    assert!(snapshot(&replica.queues) == bytes);
    for client in [0, last] {
        assert_eq!(publish(&mut replica, ordinary(client, 10)), [claim(10, 10)]);
    }
}

#[test]
fn a_queue_with_a_later_claim_drops_the_message_of_a_holder() {
    let mut replica = Replica::offline(ROOMY);
    let holder = |claim: Claim| Source::Holder {
        epoch_max: claim.epoch,
    };
    replica.publish(holder(FIRST), &[target(FIRST, 0)]);
    replica.connect(SECOND, ROOMY);
    let earlier = claim(9, FIRST.epoch);
    replica.connect(earlier, ROOMY);
    let stale = replica.publish(holder(FIRST), &[target(FIRST, 0), target(earlier, 0)]);
    replica.publish(holder(SECOND), &[target(FIRST, 0)]);
    assert_eq!((stale, replica.serials()), (vec![], vec![1, 3]));
    assert_eq!(replica.seen.lost, [(2, Loss::Overtaken)]);
    let other = replica.queues.queue(earlier.session).unwrap();
    assert_eq!(other.after(0).len(), 1);
}

#[test]
fn unreleased_identifiers_take_room_and_only_the_client_that_holds_most_is_at_their_limit() {
    let mut replica = Replica::connected(ROOMY);
    replica.connect(OTHER, ROOMY);
    let room = Room {
        bytes: 256 * 100,
        ..Room::default()
    };
    replica.apply(Record::Room { room, at_ms: 0 });
    let empty_bytes = replica.queues.bytes();
    let hold = |replica: &mut Replica, claim, packet_id| {
        replica.publish(Source::Session { claim, packet_id }, &[]);
    };
    (1..=100).for_each(|packet_id| hold(&mut replica, FIRST, packet_id));
    assert_eq!(replica.queues.bytes(), empty_bytes, "not in protocol 18");
    replica.apply(Record::Spill(SpillRecord::Limits(SpillLimits::default())));
    assert_eq!(replica.queues.bytes(), empty_bytes + 100 * 32);
    assert_eq!(replica.queues.unreleased_max(), u64::MAX);
    hold(&mut replica, OTHER, 1);
    replica.reload();
    assert_eq!(replica.queues.unreleased_max(), 50);
    replica.apply(Record::Ended(FIRST.session));
    assert_eq!(replica.queues.unreleased_max(), u64::MAX);
}
