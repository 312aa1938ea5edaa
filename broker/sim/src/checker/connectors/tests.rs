//! Each fault in a small history is reported, and the history without a fault is not.

use crate::{
    checker::check,
    fleet::{Role, Session, Work},
    history::{Connection, ConnectorHistory, History, Item, Letter, Row, Sent},
};
use raftmq_store::streams::Progress;
use rumqttc::v5::mqttbytes::QoS;

const ROLES: [Role; 2] = [
    Role {
        name: "meter",
        session: Session::Persistent,
        qos: QoS::ExactlyOnce,
        work: Work::Publish,
    },
    Role {
        name: "late",
        session: Session::Ordinary,
        qos: QoS::ExactlyOnce,
        work: Work::ReadRetained(1),
    },
];

/// The meter's message `n` has the sequence number `n + 1`.
fn row(generation: u64, sequence: u64) -> Row {
    let item = Item::Message(0, sequence as u32 - 1);
    Row {
        generation,
        sequence,
        item,
    }
}

/// Message 2 was sent again, and message 4 waits as a dead letter.
fn found(change: impl FnOnce(&mut ConnectorHistory)) -> String {
    let mut history = History::default();
    for client in 0..ROLES.len() {
        let connection = Connection {
            opened_at_ms: 2,
            is_accepted: true,
            ..Connection::default()
        };
        history.of(client).connections.push(connection);
    }
    let sent = Sent {
        at_ms: 10,
        connection: 0,
        is_large: false,
        is_repeated: false,
        is_refused: false,
        acknowledged_at_ms: Some(11),
    };
    history.of(0).sent = vec![sent; 5];
    let mut connector = ConnectorHistory {
        added_at_ms: Some(1),
        rows: [1, 3, 2, 5].map(|sequence| row(0, sequence)).into(),
        refused: [2, 4].into(),
        letters: vec![Letter {
            sequence: 4,
            item: row(0, 4).item,
        }],
        progress: Progress {
            next: 6,
            ..Progress::default()
        },
        start: 1,
        ..ConnectorHistory::default()
    };
    change(&mut connector);
    history.connector = Some(connector);
    check(&history, &ROLES).join("\n")
}

fn rewind_to_3(connector: &mut ConnectorHistory) {
    (connector.progress.generation, connector.start) = (1, 3);
    connector.rows.extend([row(1, 3), row(1, 5)]);
}

#[test]
fn a_sound_history_passes_also_with_a_rewind() {
    assert_eq!(found(|_| {}), "");
    assert_eq!(found(rewind_to_3), "");
}

#[test]
fn a_full_stream_may_drop_the_start_of_a_rewind_if_it_says_so() {
    let with_missed = |missed| {
        found(|it| {
            rewind_to_3(it);
            it.rows.remove(4);
            (it.is_small, it.progress.missed) = (true, missed);
        })
    };
    assert_eq!(with_missed(1), "");
    assert!(with_missed(0).contains("has skipped message 3"));
}

#[test]
fn each_fault_is_reported() {
    type Fault = fn(&mut ConnectorHistory);
    let faults: [(&str, Fault); 11] = [
        ("5 is 2 rows", |it| it.rows.push(row(0, 5))),
        ("4 is 2 rows", |it| it.rows.push(row(0, 4))),
        ("4 is 2 rows", |it| it.letters.push(it.letters[0])),
        ("follows", |it| it.rows.swap(0, 1)),
        ("4 is neither", |it| it.letters.clear()),
        ("never refused", |it| _ = it.refused.remove(&4)),
        ("has dropped 1", |it| it.progress.missed = 1),
        ("G12: the stream lacks Message(0, 4)", |it| {
            it.rows.pop();
            it.progress.next = 5;
        }),
        ("G12: message 6, Message(0, 4), is a repeat", |it| {
            it.rows.push(Row {
                sequence: 6,
                ..row(0, 5)
            })
        }),
        ("has skipped message 5", |it| {
            rewind_to_3(it);
            it.rows.pop();
        }),
        ("follows", |it| {
            rewind_to_3(it);
            it.rows.swap(3, 4);
        }),
    ];
    for (text, fault) in faults {
        let found = found(fault);
        assert!(found.contains(text), "{text:?} is not in {found:?}");
    }
}

#[test]
fn a_topic_must_not_end_on_an_older_value() {
    let with = |sequences: &[u64]| {
        found(|connector| {
            connector.confirmed = sequences.iter().map(|sequence| row(0, *sequence)).collect()
        })
    };
    assert_eq!(with(&[3, 2, 3]), "");
    assert!(with(&[3, 2]).contains("ends on the older message 2"));
}
