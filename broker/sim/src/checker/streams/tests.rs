//! Each fault in a small history is reported, and the history without a fault is not.

use crate::{
    checker::check,
    fleet::{Role, Session, Topics, Work},
    history::{
        Connection, Delivery, History, Item, Place, Sent, Start, Stored, StreamHistory, Trim,
    },
    machine::unix_ms_at,
};
use raftmq_proto::v1;
use raftmq_store::streams::StreamId;
use rumqttc::v5::mqttbytes::QoS;

const METER: usize = 0;
const PLAYER: usize = 1;
const HISTORIAN: usize = 2;
const CLERK: usize = 3;
const MAX_BYTES: u64 = 64 << 10;

fn roles() -> [Role; 5] {
    let role = |name, session, work| Role {
        name,
        session,
        qos: QoS::ExactlyOnce,
        work,
    };
    [
        role("meter", Session::Persistent, Work::Publish),
        role("player", Session::Ordinary, Work::Stream(Topics::All)),
        role("historian", Session::Persistent, Work::Stream(Topics::All)),
        role("clerk", Session::Ordinary, Work::StreamJob),
        role("late", Session::Ordinary, Work::ReadRetained(1)),
    ]
}

/// The meter's message `n` is in the stream as `n + 1`, and each reader has all five.
fn sound() -> History {
    let mut history = History::default();
    history.nodes = 3;
    history.stream = Some(StreamHistory {
        definition: v1::Stream {
            max_bytes: MAX_BYTES,
            ..v1::Stream::default()
        },
        created: Some((StreamId(1), 1)),
        ..StreamHistory::default()
    });
    for client in 0..roles().len() {
        history.of(client).connections.push(Connection {
            opened_at_ms: 2,
            is_accepted: true,
            subscribed_at_ms: Some(3),
            start: Some(Start::Sequence(1)),
            ..Connection::default()
        });
    }
    for number in 0..5 {
        let (sequence, item) = (u64::from(number) + 1, Item::Message(METER, number));
        let at_ms = 10 * sequence;
        history.of(METER).sent.push(Sent {
            at_ms,
            connection: 0,
            is_large: false,
            is_repeated: false,
            is_refused: false,
            acknowledged_at_ms: Some(at_ms + 1),
        });
        let stored = Stored {
            item,
            unix_ms: unix_ms_at(at_ms),
            checksum: 0,
        };
        stream(&mut history).messages.insert(sequence, stored);
        stream(&mut history).growth.push((at_ms + 1, sequence + 1));
        for reader in [PLAYER, HISTORIAN, CLERK] {
            history.of(reader).deliveries.push(Delivery {
                item,
                connection: 0,
                at_ms,
                unleased_at_ms: None,
                is_retained: false,
                qos: QoS::ExactlyOnce,
                place: Some(Place { sequence, gap: 0 }),
            });
        }
    }
    history
}

fn stream(history: &mut History) -> &mut StreamHistory {
    history.stream.as_mut().unwrap()
}

fn trim(history: &mut History, first: u64, bytes: u64) {
    stream(history).trims.push(Trim {
        first,
        bytes,
        at_ms: 25,
    });
}

/// The reader does not get message 2, and is told this gap before message 3.
fn skip(history: &mut History, reader: usize, gap: u64) {
    let deliveries = &mut history.of(reader).deliveries;
    deliveries.remove(1);
    deliveries[1].place = Some(Place { sequence: 3, gap });
}

fn publish_again(history: &mut History) {
    let sent = history.of(METER).sent[4].clone();
    history.of(METER).sent.push(sent);
}

fn found(change: impl FnOnce(&mut History)) -> String {
    let mut history = sound();
    change(&mut history);
    check(&history, &roles()).join("\n")
}

#[track_caller]
fn assert_reports(text: &str, change: impl FnOnce(&mut History)) {
    let found = found(change);
    assert!(found.contains(text), "{text:?} is not in {found:?}");
}

#[test]
fn a_sound_history_passes() {
    assert_eq!(found(|_| {}), "");
}

#[test]
fn a_gap_passes_if_a_limit_explains_it_and_the_readers_know() {
    let found = found(|history| {
        trim(history, 3, MAX_BYTES);
        for reader in [PLAYER, HISTORIAN, CLERK] {
            skip(history, reader, 1);
        }
        stream(history).missed_by_group = 1;
    });
    assert_eq!(found, "");
}

#[test]
fn an_expired_message_may_follow_the_first_gap_of_a_reader() {
    let found = |gap| {
        let (mut history, mut roles) = (sound(), roles());
        roles[METER].work = Work::Expire;
        trim(&mut history, 3, MAX_BYTES);
        let reader = history.of(HISTORIAN);
        reader.connections[0].subscribed_at_ms = Some(30);
        reader.deliveries.drain(..3);
        reader.deliveries[0].place = Some(Place { sequence: 4, gap });
        check(&history, &roles).join("\n")
    };
    assert_eq!(found(1), "");
    assert_eq!(found(2), "");
    assert!(found(3).contains("is told a gap of 3"));
}

#[test]
fn a_gap_may_count_only_the_unconfirmed_deliveries_of_an_earlier_connection() {
    let found = |qos, connection, gap| {
        found(|history| {
            trim(history, 3, MAX_BYTES);
            skip(history, HISTORIAN, gap);
            let deliveries = &mut history.of(HISTORIAN).deliveries;
            deliveries[0].qos = qos;
            for later in &mut deliveries[1..] {
                later.connection = connection;
            }
        })
    };
    assert_eq!(found(QoS::AtLeastOnce, 1, 2), "");
    assert!(found(QoS::AtLeastOnce, 1, 3).contains("is told a gap"));
    assert!(found(QoS::AtLeastOnce, 0, 2).contains("is told a gap"));
    assert!(found(QoS::ExactlyOnce, 1, 2).contains("is told a gap"));
}

#[test]
fn a_gap_may_count_unconfirmed_deliveries_that_a_short_connection_did_not_repeat() {
    let found = |gap| {
        found(|history| {
            trim(history, 4, MAX_BYTES);
            let deliveries = &mut history.of(HISTORIAN).deliveries;
            deliveries
                .iter_mut()
                .for_each(|delivery| delivery.qos = QoS::AtLeastOnce);
            // Connection 0 has the messages 1 and 2, connection 1 only repeats 1, and connection 2 begins at 4.
            deliveries[2] = Delivery {
                connection: 1,
                at_ms: deliveries[2].at_ms,
                ..deliveries[0]
            };
            deliveries[3].place = Some(Place { sequence: 4, gap });
            deliveries[3..]
                .iter_mut()
                .for_each(|delivery| delivery.connection = 2);
        })
    };
    assert_eq!(found(2), "");
    assert!(found(4).contains("is told a gap"));
}

#[test]
fn a_lost_message_is_reported() {
    assert_reports("the stream lacks Message(0, 5)", publish_again);
}

#[test]
fn an_unseen_number_does_not_excuse_a_later_message() {
    assert_reports("the stream lacks Message(0, 5)", |history| {
        trim(history, 2, MAX_BYTES);
        stream(history).messages.remove(&1);
        for reader in [PLAYER, HISTORIAN, CLERK] {
            history.of(reader).deliveries.remove(0);
        }
        history.of(METER).sent[0].acknowledged_at_ms = None;
        publish_again(history);
    });
}

#[test]
fn a_repeated_refused_or_late_message_in_the_stream_is_reported() {
    assert_reports("is a repeat", |history| {
        history.of(METER).sent[4].is_repeated = true;
        let last = stream(history).messages[&5];
        stream(history).messages.insert(6, last);
    });
    assert_reports("is refused", |history| {
        history.of(METER).sent[2].is_refused = true;
    });
    assert_reports("is behind a newer message", |history| {
        let messages = &mut stream(history).messages;
        let (second, third) = (messages[&2], messages[&3]);
        messages.extend([(2, third), (3, second)]);
    });
}

#[test]
fn a_trim_within_the_limits_is_reported() {
    assert_reports("no limit explains", |history| trim(history, 3, 300));
    assert_reports("no limit explains", |history| {
        stream(history).definition.max_age_seconds = 60;
        trim(history, 3, 300);
    });
}

#[test]
fn only_a_majority_of_tight_disks_explains_an_early_drop() {
    let found = |tight: &[usize]| {
        found(|history| {
            tight.iter().for_each(|node| history.is_tight(*node));
            trim(history, 3, 300);
        })
    };
    assert!(found(&[3]).contains("no limit explains"));
    assert_eq!(found(&[1, 3]), "");
}

#[test]
fn a_time_stamp_from_a_wrong_clock_is_reported() {
    for error_ms in [30_000, -30_000] {
        assert_reports("has the wrong time", |history| {
            let stored = stream(history).messages.get_mut(&5).unwrap();
            stored.unix_ms = stored.unix_ms.saturating_add_signed(error_ms);
        });
    }
}

#[test]
fn a_large_first_segment_explains_only_the_first_trim() {
    let found = |trims: &[u64]| {
        found(|history| {
            stream(history).first_segment_bytes = MAX_BYTES / 2;
            for first in trims {
                trim(history, *first, MAX_BYTES / 2 + 1);
            }
        })
    };
    assert_eq!(found(&[2]), "");
    assert!(found(&[2, 3]).contains("no limit explains"));
}

#[test]
fn each_fault_of_a_reader_is_reported() {
    for reader in [PLAYER, HISTORIAN] {
        assert_reports("skips [2] with a gap of 0", |history| {
            trim(history, 3, MAX_BYTES);
            skip(history, reader, 0);
        });
        assert_reports("skips [2] with a gap of 1", |it| skip(it, reader, 1));
        assert_reports("is told a gap of 2", |history| {
            trim(history, 3, MAX_BYTES);
            skip(history, reader, 2);
        });
        assert_reports("stops before 5", |it| it.of(reader).deliveries.truncate(4));
        assert_reports(" has 5 ", |history| {
            let deliveries = &mut history.of(reader).deliveries;
            deliveries.push(deliveries[4]);
        });
        assert_reports("for Some(Message(0, 1))", |history| {
            history.of(reader).deliveries[1].item = Item::Message(METER, 2);
        });
    }
}

#[test]
fn a_reader_that_starts_too_late_is_reported() {
    for start in [
        Start::Earliest,
        Start::Latest,
        Start::UnixMs(10),
        Start::Sequence(1),
    ] {
        assert_reports("player skips [1]", |history| {
            history.of(PLAYER).connections[0].start = Some(start);
            history.of(PLAYER).deliveries.remove(0);
        });
    }
}

#[test]
fn a_message_that_no_worker_gets_is_reported() {
    assert_reports("the workers lack [2]", |history| {
        stream(history).missed_by_group = 1;
        skip(history, CLERK, 0);
    });
    assert_reports("the workers lack [2]", |history| {
        trim(history, 3, MAX_BYTES);
        skip(history, CLERK, 0);
    });
}
