//! Snapshots in the formats 1 to 11, as the writer of 0.6.0 made them. The files never change.

use std::num::NonZeroU64;

use raftmq_proto::v1;

use super::*;
use crate::streams::{
    Applicant, Likeness, Limits, Progress, Reader, ReaderKey, Standing, When, encode_connectors,
    encode_letters, encode_limits,
};

const STREAM: StreamId = StreamId(7);
const CONNECTOR: u64 = 8;
const READING: Claim = claim(6, 6);
const SPILLING: Claim = claim(9, 9);
const OWN: ReaderKey<'static> = ReaderKey::Session {
    session: READING.session,
    filter: "f",
};
const GROUP: ReaderKey<'static> = group("g");
const JOINED: ReaderKey<'static> = group("j");
const ROOM_BYTES: u64 = 64 << 10;
/// The length and the tag of the header, and the number of the format.
const START_BYTES: usize = 7;

const fn group(name: &str) -> ReaderKey<'_> {
    ReaderKey::Group { name, filter: "" }
}

fn pinned(format: u8) -> Vec<u8> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/queues/tests/snapshots");
    let path = format!("{folder}/format-{format}");
    std::fs::read(path).expect("a pinned snapshot")
}

/// The state in the file of this format. It has everything of the earlier formats.
fn queues_of(format: u8) -> Queues {
    let additions: [fn(&mut Replica); 11] = [
        add_deliveries,
        add_publisher,
        add_room,
        add_quota,
        add_stream,
        add_connector,
        add_broadcast,
        add_budget_and_calendar,
        add_salt_and_withheld,
        add_live_first,
        add_fingerprint_and_spill,
    ];
    let mut replica = Replica::default();
    for add in &additions[..format.into()] {
        add(&mut replica);
    }
    replica.queues
}

fn run(replica: &mut Replica, record: StreamRecord<'_>) {
    replica.apply(Record::Stream(record));
}

fn add_deliveries(replica: &mut Replica) {
    replica.connect(FIRST, ROOMY);
    replica.fill(&[1, 2, 0, 1]);
    replica.import_as(OTHER, &[(Stage::Sent, 3), (Stage::Waiting, 0)]);
    let carried = Source::Carried { log: 4, place: 6 };
    replica.publish(carried, &[target(FIRST, 1), target(OTHER, 2)]);
    let ending = claim(3, 3);
    replica.connect(ending, ROOMY);
    let mut job = target(ending, 1);
    job.options.group = "g/t";
    replica.publish(Source::Unchecked, &[job]);
    replica.apply(Record::Ended(ending.session));
}

fn add_publisher(replica: &mut Replica) {
    let source = Source::Ordinary {
        client: 8,
        epoch: 9,
    };
    replica.publish(source, &[target(OTHER, 1)]);
}

fn add_room(replica: &mut Replica) {
    let room = Room {
        bytes: ROOM_BYTES,
        pins: true,
        ..Room::default()
    };
    replica.apply(Record::Room { room, at_ms: 36 });
}

fn add_quota(replica: &mut Replica) {
    let quota = Quota {
        user: "ann",
        bytes: 10_000,
    };
    replica.apply(Record::Quota {
        session: FIRST.session,
        quota: Some(quota),
    });
}

/// Feeds [`READING`] the message `from`. The frame is large enough to be shared.
fn feed(replica: &mut Replica, from: u64, positions: &[u8]) {
    let deliveries = &mut Vec::new();
    let delivery = ImportedDelivery {
        stage: Stage::Waiting,
        packet_id: 0,
        options: target(READING, 1).options,
        at_ms: from,
        frame: &[b'x'; 2 << 10],
    };
    delivery.append_to(deliveries);
    let fed = StreamRecord::Fed {
        claim: READING,
        stream: STREAM,
        filter: "f",
        from,
        next: from + 1,
        deliveries,
        positions,
    };
    run(replica, fed);
}

fn add_stream(replica: &mut Replica) {
    let limits = Limits {
        max_bytes: 1 << 20,
        max_age_ms: 60_000,
        refuses: true,
    };
    let defined = StreamRecord::Defined {
        version: CONNECTOR,
        streams: &encode_limits([(STREAM, limits)]),
    };
    run(replica, defined);
    for _ in 0..10 {
        replica.now_ms += 100;
        replica.publish(Source::Unchecked, &[Target::stream(STREAM, "ann")]);
    }
    replica.connect(READING, ROOMY);
    for reader in [OWN, GROUP] {
        let set = StreamRecord::ReaderSet {
            stream: STREAM,
            reader,
            next: 1,
            start: "first",
            when: When::New,
        };
        run(replica, set);
    }
    let taken = StreamRecord::Taken {
        stream: STREAM,
        reader: GROUP,
        claim: READING,
        count: 3,
    };
    run(replica, taken);
    feed(replica, 1, &[]);
}

fn connector_revision(replica: &Replica) -> u64 {
    replica.queues.connector(CONNECTOR).unwrap().revision
}

fn add_connector(replica: &mut Replica) {
    let stored = v1::TableConnector {
        id: CONNECTOR,
        stream_id: STREAM.0,
        connector: Some(v1::Connector {
            name: "out".into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let defined = StreamRecord::Connectors {
        version: CONNECTOR,
        connectors: &encode_connectors([&stored].into_iter()),
    };
    run(replica, defined);
    let advanced = StreamRecord::ConnectorAdvanced {
        connector: CONNECTOR,
        revision: connector_revision(replica),
        progress: Progress {
            next: 5,
            confirmed: 4,
            sent: 3,
            ..Progress::default()
        },
        dead_letters: &[],
    };
    run(replica, advanced);
}

fn add_broadcast(replica: &mut Replica) {
    replica.publish(Source::Unchecked, &[Target::subscribers(9)]);
    replica.apply(Record::Distributed {
        number: 1,
        after: "",
        upto: "a",
        targets: &encoded(&[target(OTHER, 1)]),
    });
}

fn add_budget_and_calendar(replica: &mut Replica) {
    run(replica, StreamRecord::Budgeted);
    run(replica, StreamRecord::Calendar { offset_ms: -500 });
    replica.now_ms += 1_000;
    replica.publish(Source::Unchecked, &[Target::stream(STREAM, "")]);
    feed(replica, 2, &2_u64.to_le_bytes());
    let limited = StreamRecord::Limited {
        stream: STREAM,
        reader: GROUP,
        deliveries_max: 5,
        dead_letters: &[],
    };
    run(replica, limited);
    let applicant = Applicant {
        user: "ann",
        likeness: Likeness {
            user: 1,
            roles: 2,
            whole: 3,
        },
        is_private: false,
        groups_max: 10,
    };
    let joined = StreamRecord::Joined {
        stream: STREAM,
        reader: JOINED,
        next: 2,
        start: "",
        applicant,
    };
    run(replica, joined);
}

fn add_salt_and_withheld(replica: &mut Replica) {
    run(replica, StreamRecord::Salted { salt: 77 });
    replica.apply(Record::Withheld {
        claim: FIRST,
        until_ms: 90_000,
        numbers: &[4_u64.to_le_bytes()],
    });
    let letters = StreamRecord::BridgeLetters {
        stream: STREAM,
        reader: OWN,
        added: &encode_letters(&[1]),
        removed: &[],
        executed: 0,
    };
    run(replica, letters);
    let gap = StreamRecord::GapPassed {
        claim: READING,
        stream: STREAM,
        filter: "f",
        next: 3,
        gap: 2,
    };
    run(replica, gap);
}

fn add_live_first(replica: &mut Replica) {
    replica.apply(Record::LiveFirst);
    let suspended = StreamRecord::StandingSet {
        stream: STREAM,
        reader: OWN,
        standing: Standing::Suspended,
    };
    run(replica, suspended);
    let bookmarked = StreamRecord::ConnectorBookmarked {
        connector: CONNECTOR,
        revision: connector_revision(replica),
        bookmarks: b"{}",
    };
    run(replica, bookmarked);
}

fn add_fingerprint_and_spill(replica: &mut Replica) {
    let source = Source::Persistent {
        client: 10,
        claim: FIRST,
        packet_id: 2,
        fingerprint: NonZeroU64::new(20),
    };
    replica.publish(source, &[]);
    replica.apply(Record::OwnSpill(OwnSpillRecord::Limits(SpillLimits {
        disk_bytes: 1 << 20,
        may_begin: true,
        memory_bytes: ROOM_BYTES,
    })));
    let growing = QueueLimits {
        growth: Growth::Auto,
        ..ROOMY
    };
    replica.connect(SPILLING, growing);
    replica.disconnect(SPILLING, Some(0));
    // The recount in `Replica::apply` does not know spills.
    let mut records = Records::default();
    for serial in 0..400_u32 {
        records.push(&Record::Published {
            source: Source::Unchecked,
            at_ms: replica.now_ms,
            frame: &serial.to_le_bytes(),
            targets: &encoded(&[target(SPILLING, 1)]),
        });
    }
    replica.queues.apply(records.as_bytes(), &mut ()).unwrap();
}

#[track_caller]
fn assert_content(queues: &Queues, format: u8) {
    let first = queues.queue(FIRST.session).unwrap();
    let stream = queues.stream(STREAM);
    let reader = |key| stream.and_then(|stream| stream.reader(key));
    let own = reader(OWN);
    let connector = queues.connector(CONNECTOR);
    let has_fed = |queue: &Queue| queue.fed().count > 0;
    let has_sent = |state: &crate::streams::ConnectorState| state.progress.sent == 3;
    let has_booking = |group: &Reader| group.bookings().count() > 0;
    let has_limit = |group: &Reader| group.deliveries_max() == 5;
    let has_gap = |reader: &Reader| reader.pending_gap() == 2;
    let is_suspended = |reader: &Reader| reader.standing() == Standing::Suspended;
    let bookmarks = connector.and_then(|state| state.bookmarks.as_deref());
    let fingerprint = first.fingerprints().find_map(|(_, known)| known);
    let facts = [
        ("deliveries", 1, first.after(0).len() >= 4),
        ("orphan", 1, queues.orphans().count() == 1),
        ("carried", 1, queues.carried(4) == 6),
        ("publisher", 2, !queues.publishers.generations[0].is_empty()),
        ("room", 3, queues.room().is_some()),
        ("quota", 4, queues.bytes_of_user("ann") > 0),
        ("booking", 5, reader(GROUP).is_some_and(has_booking)),
        ("fed", 5, queues.queue(READING.session).is_some_and(has_fed)),
        ("connector", 6, connector.is_some_and(has_sent)),
        ("broadcast", 7, queues.next_slice().is_some()),
        ("budget", 8, queues.are_readers_budgeted()),
        ("calendar", 8, queues.calendar_offset_ms() == -500),
        ("limit", 8, reader(GROUP).is_some_and(has_limit)),
        (
            "members",
            8,
            reader(JOINED).and_then(Reader::members).is_some(),
        ),
        ("salt", 9, queues.are_streams_salted()),
        ("withheld", 9, queues.withheld_count() == 1),
        ("letters", 9, own.and_then(Reader::bridge_letters).is_some()),
        ("gap", 9, own.is_some_and(has_gap)),
        ("live first", 10, queues.is_live_first()),
        ("standing", 10, own.is_some_and(is_suspended)),
        ("bookmarks", 10, bookmarks == Some(b"{}")),
        ("fingerprint", 11, fingerprint == NonZeroU64::new(20)),
        ("spill", 11, queues.own_spills().len() == 1),
    ];
    for (fact, since, is_there) in facts {
        assert_eq!(is_there, format >= since, "{fact} in format {format}");
    }
    let expected = queues_of(format);
    assert_eq!(queues.bytes(), expected.bytes(), "format {format}");
    assert!(snapshot(queues) == snapshot(&expected), "format {format}");
}

#[test]
fn each_format_is_read_whole_and_survives_the_present_ones() {
    for format in 1..=11 {
        let bytes = pinned(format);
        assert_eq!(bytes[5], format);
        let queues = Queues::read_from(&mut &bytes[..]).unwrap();
        assert_content(&queues, format);
        let again = snapshot(&queues);
        assert!(again[START_BYTES..] == bytes[START_BYTES..], "{format}");
        assert_content(&Queues::read_from(&mut &again[..]).unwrap(), format);
    }
}

/// Nodes compare a hash of these bytes, also with nodes of 0.6.0.
#[test]
fn the_present_formats_have_the_pinned_bytes() {
    for format in [10, 11] {
        assert!(snapshot(&queues_of(format)) == pinned(format), "{format}");
    }
}

/// The leader records no limits of spills while `mqtt.max_queued_disk` is 0, so this choice lasts.
#[test]
fn each_addition_of_format_11_selects_it() {
    let covering = QueueLimits {
        growth: Growth::CoversWindow,
        ..ROOMY
    };
    let spills = SpillLimits {
        disk_bytes: 1 << 20,
        may_begin: true,
        memory_bytes: ROOM_BYTES,
    };
    for record in [
        Record::Claimed(owner(SECOND, covering)),
        Record::OwnSpill(OwnSpillRecord::Limits(spills)),
    ] {
        let mut replica = Replica::connected(ROOMY);
        replica.apply(Record::LiveFirst);
        assert_eq!(snapshot(&replica.queues)[5], 10);
        replica.apply(record);
        assert_eq!(snapshot(&replica.queues)[5], 11);
    }
}
