//! The sources of messages, and the import and end of a session.

use super::*;

fn member(claim: Claim, qos: u8) -> Target<'static> {
    let mut target = target(claim, qos);
    target.options.group = "g/t";
    target
}

fn orphans(queues: &Queues) -> Vec<u32> {
    queues
        .orphans()
        .map(|d| serial(queues.message(d)))
        .collect()
}

/// [MQTT-4.3.3-10]
#[test]
fn a_qos_2_message_counts_once_until_its_release() {
    let mut replica = Replica::connected(ROOMY);
    let targets = [
        target(FIRST, 2),
        Target {
            path: Path::Direct("d"),
            ..target(OTHER, 2)
        },
    ];
    replica.publish(
        Source::Session {
            claim: FIRST,
            packet_id: 9,
        },
        &targets,
    );
    replica.connect(SECOND, ROOMY);
    let source = Source::Session {
        claim: SECOND,
        packet_id: 9,
    };
    assert!(replica.publish(source, &targets).is_empty());
    replica.apply(Record::Released {
        claim: SECOND,
        packet_id: 9,
    });
    replica.publish(source, &targets);
    assert_eq!(replica.serials(), [1, 3]);
    assert_eq!(replica.seen.passed, [1, 3]);
}

#[test]
fn each_place_of_another_log_counts_once() {
    let mut replica = Replica::offline(ROOMY);
    for (log, place) in [
        (TABLE_LOG, 1),
        (TABLE_LOG, 2),
        (TABLE_LOG, 1),
        (TABLE_LOG, 2),
        (4, 1),
    ] {
        replica.publish(Source::Carried { log, place }, &[target(FIRST, 1)]);
    }
    assert_eq!(replica.serials(), [1, 2, 5]);
    assert_eq!(
        [TABLE_LOG, 4, 5].map(|log| replica.queues.carried(log)),
        [2, 1, 0]
    );
}

#[test]
fn an_import_counts_once_and_comes_before_newer_messages() {
    let mut replica = Replica::default();
    replica.publish(
        Source::Unchecked,
        &[Target {
            path: Path::InheritedQueue("c"),
            ..target(FIRST, 1)
        }],
    );
    assert_eq!(replica.queue().epoch(), 0);
    replica.import(&[(Stage::Waiting, 0), (Stage::Sent, 1)]);
    replica.import(&[(Stage::Waiting, 0)]);
    assert_eq!(replica.serials(), [3, 2, 1]);
    assert_eq!(replica.ids(), [1, 2, 3]);
    assert!(replica.queue().unreleased().eq([7]));
    assert_eq!(replica.seen.created, [FIRST.session]);
}

#[test]
fn the_parts_of_an_import_merge_by_time_and_share_no_identifier() {
    let (mut replica, part) = (Replica::default(), claim(1, 0));
    replica.import_as(part, &[(Stage::Sent, 4), (Stage::Sent, 5)]);
    replica.import_as(part, &[(Stage::Received, 4), (Stage::Sent, 5)]);
    for now_ms in [20, 10] {
        replica.now_ms = now_ms;
        replica.fill(&[1]);
    }
    assert_eq!(replica.queue().epoch(), 0);
    replica.import(&[]);
    assert_eq!(replica.serials(), [1, 2, 4, 6, 5]);
    assert_eq!(replica.ids(), [4, 5, 6, 7, 8]);
}

#[test]
fn a_late_part_of_an_import_is_queued_as_new_messages() {
    let mut replica = Replica::connected(ROOMY);
    replica.fill(&[2]);
    replica.import_as(claim(1, 0), &[(Stage::Received, 2), (Stage::Sent, 1)]);
    assert_eq!((replica.serials(), replica.ids()), (vec![1, 3], vec![1, 2]));
    assert_eq!(replica.queue().unreleased().len(), 0);
}

/// [MQTT-4.8.2-5]
#[test]
fn an_ended_member_leaves_its_messages_to_the_group_except_sent_qos_2() {
    let mut replica = Replica::connected(ROOMY);
    for qos in [1, 2, 2] {
        replica.publish(Source::Unchecked, &[member(FIRST, qos)]);
    }
    replica.fill(&[1]);
    replica.disconnect(FIRST, Some(2));
    replica.apply(Record::Ended(FIRST.session));
    assert_eq!(orphans(&replica.queues), [1, 3]);
    assert_eq!(
        replica.seen.lost,
        [2, 4].map(|serial| (serial, Loss::SessionEnded))
    );
}

#[test]
fn an_orphan_moves_once() {
    let mut replica = Replica::offline(ROOMY);
    replica.publish(Source::Unchecked, &[member(OTHER, 2)]);
    replica.publish(Source::Unchecked, &[member(OTHER, 2)]);
    // The first choice has ended as well, so the message returns as orphan 3.
    for (number, to) in [(1, OTHER), (1, FIRST), (3, FIRST), (3, FIRST)] {
        replica.apply(Record::Reassigned {
            number,
            targets: &encoded(&[member(to, 2)]),
        });
    }
    assert_eq!(
        (replica.serials(), orphans(&replica.queues)),
        (vec![1], vec![2])
    );
    replica.apply(Record::Reassigned {
        number: 2,
        targets: &[],
    });
    replica.done(FIRST, 1);
    assert_eq!(replica.queues.bytes(), 0);
}
