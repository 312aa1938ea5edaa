//! The sums of offline sessions.

use super::*;

#[test]
fn a_session_counts_for_its_last_node_while_it_is_offline() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1; 4]);
    replica.publish(
        Source::Session {
            claim: FIRST,
            packet_id: 9,
        },
        &[],
    );
    assert_eq!(replica.queues.offline_on(|_| true), Counts::default());
    replica.disconnect(FIRST, Some(1));
    replica.fill(&[2]);
    let expected = Counts {
        sessions: 1,
        sessions_with_messages: 1,
        in_flight: 1,
        waiting: 4,
        unreleased: 1,
    };
    assert_eq!(replica.queues.offline_on(|node| node == 3), expected);
    let loaded = Queues::read_from(&mut &snapshot(&replica.queues)[..]).unwrap();
    assert_eq!(loaded.offline_by_node(), [(3, expected)]);
    replica.connect(SECOND, ROOMY);
    assert_eq!(replica.queues.offline_on(|_| true), Counts::default());
}

#[test]
fn at_most_a_window_was_in_flight_when_a_node_died() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[1; 5]);
    replica.disconnect(FIRST, None);
    let counts = replica.queue().counts();
    assert_eq!((counts.in_flight, counts.waiting), (2, 3));
}
