//! Claims, and the stages that the end of a connection leaves.

use super::Stage::{MaybeSent, Received, Sent, Waiting};
use super::*;

#[test]
fn records_of_an_earlier_claim_change_nothing() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[2]);
    replica.connect(SECOND, ROOMY);
    let (before, claim) = (snapshot(&replica.queues), FIRST);
    assert_eq!(replica.connect(claim, ROOMY), [claim]);
    assert_eq!(
        replica.apply(Record::Received { claim, number: 1 }),
        [claim]
    );
    assert_eq!(
        replica.apply(Record::Released {
            claim,
            packet_id: 1
        }),
        [claim]
    );
    assert_eq!(
        replica.publish(
            Source::Session {
                claim,
                packet_id: 0
            },
            &[target(claim, 1)]
        ),
        [claim]
    );
    replica.done(claim, 1);
    replica.disconnect(claim, Some(1));
    assert_eq!(snapshot(&replica.queues), before);
}

#[test]
fn only_the_latest_connection_is_served_until_it_ends() {
    let mut replica = Replica::connected(ROOMY);
    replica.connect(SECOND, ROOMY);
    assert!(replica.queues.served(FIRST).is_none());
    assert!(replica.queues.served(SECOND).is_some());
    replica.disconnect(SECOND, None);
    assert!(replica.queues.served(SECOND).is_none());
    replica.fill(&[1]);
    assert_eq!(replica.seen.sendable, 0);
}

#[test]
fn a_reported_end_marks_exactly_the_sent_deliveries() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[2, 0, 1, 0, 2]);
    replica.apply(Record::Received {
        claim: FIRST,
        number: 1,
    });
    replica.disconnect(FIRST, Some(3));
    assert_eq!(replica.serials(), [1, 3, 4, 5]);
    assert_eq!(replica.stages(), [Received, Sent, Waiting, Waiting]);
    assert_eq!(
        (replica.queue().begun(), replica.queue().last_qos_0()),
        (2, Some(4))
    );
}

#[test]
fn an_unreported_end_marks_a_window_of_open_qos_2_deliveries() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[2, 1, 2, 0, 2, 2, 0]);
    replica.apply(Record::Received {
        claim: FIRST,
        number: 1,
    });
    replica.connect(SECOND, limits(100, 1, DropPolicy::Newest));
    assert_eq!(replica.serials(), [1, 2, 3, 5, 6, 7]);
    assert_eq!(
        replica.stages(),
        [Received, MaybeSent, MaybeSent, MaybeSent, Waiting, Waiting]
    );
}

/// [MQTT-4.3.3-7]
#[test]
fn a_delivery_in_doubt_counts_as_sent_after_a_later_connection_has_sent_it() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[2, 2]);
    replica.connect(SECOND, ROOMY);
    replica.disconnect(SECOND, Some(1));
    assert_eq!(replica.stages(), [Sent, MaybeSent]);
    replica.connect(claim(1, 3), ROOMY);
    replica.disconnect(claim(1, 3), None);
    assert_eq!(replica.stages(), [Sent, MaybeSent]);
}

/// [MQTT-4.3.3-7]
#[test]
fn the_report_of_the_node_counts_after_the_leader_has_ended_the_connection() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[2, 2]);
    replica.disconnect(FIRST, None);
    replica.disconnect(FIRST, Some(1));
    assert_eq!(replica.stages(), [Sent, MaybeSent]);
}

#[test]
fn the_leader_adds_no_doubt_after_the_report_of_the_node() {
    let mut replica = Replica::offline(ROOMY);
    replica.fill(&[0, 2]);
    replica.disconnect(FIRST, None);
    replica.connect(SECOND, ROOMY);
    assert_eq!(replica.stages(), [Waiting, Waiting]);
}
