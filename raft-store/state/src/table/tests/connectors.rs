//! Connectors in the table, and their progress in the queues.

use super::*;
use crate::queues::{Queues, Record, Records};
use crate::streams::{self, Limits, Progress, StreamId, StreamRecord};

fn own(name: &str) -> v1::Connector {
    v1::Connector {
        name: name.into(),
        filters: vec!["a/#".into()],
        max_bytes: streams::MAX_BYTES_MIN,
        refuses: true,
        dead_letter_bytes: streams::MAX_BYTES_MIN,
        ..Default::default()
    }
}

fn reading(name: &str, stream: &str) -> v1::Connector {
    v1::Connector {
        filters: vec![],
        named_stream: stream.into(),
        ..own(name)
    }
}

fn set(connector: v1::Connector, version: u64) -> Kind {
    let connector = Some(connector);
    Kind::SetConnector(v1::SetConnector { connector, version })
}

fn add_stream(name: &str) -> Kind {
    let stream = Some(v1::Stream {
        name: name.into(),
        filters: vec!["s".into()],
        max_bytes: 1 << 20,
        ..Default::default()
    });
    Kind::SetStream(v1::SetStream {
        replaces: None,
        stream,
        is_new: true,
    })
}

fn delete_stream(name: &str) -> Kind {
    Kind::DeleteStream(v1::DeleteStream { name: name.into() })
}

/// The connector `c`, claimed by node 1, and queues that follow the table.
struct Rig {
    world: World,
    queues: Queues,
}

impl Rig {
    fn new(connector: v1::Connector) -> Rig {
        let mut rig = Rig {
            world: World::formed(&[1, 2]),
            queues: Queues::default(),
        };
        rig.run(add_stream("s"));
        rig.run(set(connector, 0));
        rig.claim(1);
        rig
    }

    fn stored(&self) -> v1::TableConnector {
        self.world
            .table
            .connector("c")
            .expect("a connector")
            .clone()
    }

    fn run(&mut self, kind: Kind) -> Outcome {
        let (outcome, _) = self.world.run(1, kind);
        self.define();
        outcome
    }

    fn change(&mut self, change: impl FnOnce(&mut v1::Connector)) -> Outcome {
        let stored = self.stored();
        let mut connector = stored.connector.expect("a definition");
        change(&mut connector);
        self.run(set(connector, stored.version))
    }

    fn claim(&mut self, node: u64) {
        let (id, epoch) = (self.stored().id, self.stored().epoch);
        self.world.run(
            node,
            Kind::ClaimConnector(v1::ClaimConnector {
                id,
                epoch,
                releases: false,
            }),
        );
        self.define();
        self.record(StreamRecord::ConnectorBegun {
            connector: id,
            epoch: self.stored().epoch,
        });
    }

    fn define(&mut self) {
        let table = &self.world.table;
        let streams =
            &streams::encode_limits(table.streams().map(|(id, it)| (id, Limits::from(it))));
        let (version, connectors) = (
            table.streams_version(),
            &streams::encode_connectors(table.connectors()),
        );
        self.record(StreamRecord::Defined { version, streams });
        self.record(StreamRecord::Connectors {
            version,
            connectors,
        });
    }

    fn record(&mut self, record: StreamRecord<'_>) {
        let mut records = Records::default();
        records.push(&Record::Stream(record));
        self.queues
            .apply(records.as_bytes(), &mut ())
            .expect("records");
    }

    /// Appends 100 messages of 1 KiB, which exceed the connector's own stream.
    fn fill(&mut self) {
        let stream = StreamId(self.stored().stream_id);
        let entries = &Vec::from_iter((1..=100).flat_map(|sequence| entry(stream, sequence)));
        self.record(StreamRecord::Restored {
            stream,
            next: 0,
            entries,
        });
    }

    fn state(&self) -> streams::ConnectorState {
        self.queues
            .connector(self.stored().id)
            .expect("a state")
            .clone()
    }

    /// Passes the messages below `next`, with one dead letter.
    fn advance(&mut self, revision: u64, next: u64) {
        let (stored, progress) = (
            self.stored(),
            Progress {
                next,
                ..self.state().progress
            },
        );
        let dead_letters = &entry(StreamId(stored.dead_letters_id), 0);
        self.record(StreamRecord::ConnectorAdvanced {
            connector: stored.id,
            revision,
            progress,
            dead_letters,
        });
    }

    fn next_and_letters(&self) -> (u64, u64) {
        let letters = self
            .queues
            .stream(StreamId(self.stored().dead_letters_id))
            .expect("a stream");
        (self.state().progress.next, letters.next() - 1)
    }

    fn stream(&self) -> &streams::Stream {
        self.queues
            .stream(StreamId(self.stored().stream_id))
            .expect("a stream")
    }
}

fn entry(stream: StreamId, sequence: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    streams::Entry {
        sequence,
        at_ms: 1,
        user: "",
        frame: &[0; 1024],
    }
    .append_to(stream, &mut bytes);
    bytes
}

#[test]
fn the_streams_of_a_connector_come_and_go_with_it_and_nothing_else_reaches_them() {
    let mut rig = Rig::new(own("c"));
    let (table, id) = (&rig.world.table, StreamId(rig.stored().stream_id));
    assert!(table.streams_matching("a/b").eq([id]) && table.streams().len() == 3);
    assert!(
        table.stream("connector/c").is_none()
            && table.stream_read_by("$stream/connector/c").is_none()
    );
    assert_eq!(
        rig.run(delete_stream("connector/c")),
        Outcome::Refused(Refusal::NoStream)
    );
    assert_eq!(
        rig.run(add_stream("connector/c")),
        Outcome::Refused(Refusal::Malformed)
    );
    rig.run(delete_stream("s"));
    assert!(!rig.world.table.has_streams_for_clients());
    (0..streams::STREAMS_MAX)
        .for_each(|number| _ = rig.world.run(1, add_stream(&number.to_string())));
    assert_eq!(rig.world.table.streams().len(), streams::STREAMS_MAX + 2);
    let (name, version) = ("c".into(), rig.stored().version);
    assert_eq!(
        rig.run(Kind::DeleteConnector(v1::DeleteConnector { name, version })),
        Outcome::ConnectorDeleted
    );
    assert_eq!(rig.queues.streams().len(), streams::STREAMS_MAX);
    assert_eq!(rig.world.table.connectors.bytes, 0);
}

#[test]
fn a_named_stream_stays_while_a_connector_reads_it() {
    let mut rig = Rig::new(reading("c", "s"));
    let id = StreamId(rig.stored().stream_id);
    assert_eq!(rig.stream().lowest_position(), Some(1));
    assert_eq!(
        rig.run(delete_stream("s")),
        Outcome::Refused(Refusal::StreamInUse)
    );
    let (name, version) = ("c".into(), rig.stored().version);
    rig.run(Kind::DeleteConnector(v1::DeleteConnector { name, version }));
    assert_eq!(rig.queues.stream(id).map(|it| it.reader_count()), Some(0));
    assert_eq!(rig.run(delete_stream("s")), Outcome::StreamDeleted(id));
}

#[test]
fn stale_invalid_repeated_and_too_many_commands_are_refused() {
    let mut rig = Rig::new(own("c"));
    let (id, version) = (rig.stored().id, rig.stored().version);
    let large = v1::Connector {
        definition: "x".repeat(CONNECTOR_BYTES_MAX),
        ..own("d")
    };
    for (kind, refusal) in [
        (set(own("c"), 0), Refusal::ConnectorExists),
        (set(own("c"), version + 1), Refusal::StaleEpoch),
        (set(own("d"), version), Refusal::NoConnector),
        (set(own("a/b"), 0), Refusal::Malformed),
        (set(large, 0), Refusal::Malformed),
        (set(reading("c", "s"), version), Refusal::Malformed),
        (set(reading("d", "connector/c"), 0), Refusal::NoStream),
        (
            Kind::ClaimConnector(v1::ClaimConnector {
                id,
                epoch: 0,
                releases: false,
            }),
            Refusal::StaleEpoch,
        ),
    ] {
        assert_eq!(rig.run(kind), Outcome::Refused(refusal));
    }
    (1..CONNECTORS_MAX).for_each(|number| _ = rig.run(set(own(&number.to_string()), 0)));
    assert_eq!(
        rig.run(set(own("d"), 0)),
        Outcome::Refused(Refusal::TooMany)
    );
}

#[test]
fn a_record_counts_once_and_not_after_a_takeover_a_rewind_or_a_discard() {
    let mut rig = Rig::new(own("c"));
    rig.fill();
    let revision = rig.state().revision;
    rig.advance(revision, 10);
    rig.advance(revision, 10);
    let (connector, old_epoch) = (rig.stored().id, rig.stored().epoch);
    let changes: [fn(&mut Rig); 3] = [
        |rig| rig.claim(2),
        |rig| _ = rig.change(|it| (it.generation, it.start) = (1, 10)),
        |rig| _ = rig.change(|it| it.discard_before = 2),
    ];
    for change in changes {
        let revision = rig.state().revision;
        change(&mut rig);
        rig.advance(revision, 20);
        assert_eq!(rig.next_and_letters(), (10, 1));
    }
    let revision = rig.state().revision;
    rig.record(StreamRecord::ConnectorBegun {
        connector,
        epoch: old_epoch,
    });
    rig.change(|it| it.is_paused = true);
    rig.advance(revision, 20);
    assert_eq!(rig.next_and_letters(), (20, 2));
}

#[test]
fn a_full_stream_keeps_the_unsent_messages_and_a_rewind_needs_no_runner() {
    let mut rig = Rig::new(own("c"));
    rig.fill();
    assert!(rig.stream().first() == 1 && rig.stream().refuses(0));
    rig.advance(rig.state().revision, 101);
    assert!(!rig.stream().refuses(0));
    rig.change(|it| (it.generation, it.start) = (1, 70));
    assert_eq!(rig.stream().lowest_position(), Some(70));
}

#[test]
fn snapshots_have_the_connectors_and_their_bookmarks() {
    let mut rig = Rig::new(own("c"));
    rig.fill();
    rig.advance(rig.state().revision, 10);
    assert_eq!(rig.world.restored().table.hash(), rig.world.table.hash());
    let connector = rig.stored().id;
    let current = rig.state().revision;
    for revision in [current - 1, current] {
        rig.record(StreamRecord::ConnectorBookmarked {
            connector,
            revision,
            bookmarks: b"{}",
        });
        assert_eq!(rig.state().bookmarks.is_some(), revision == current);
        let mut bytes = vec![];
        rig.queues.write_to(&mut bytes).expect("memory");
        let read = Queues::read_from(&mut &bytes[..]).expect("a snapshot");
        assert_eq!(read.connector(connector), Some(&rig.state()));
        assert!(!read.is_live_first());
    }
}

#[test]
fn a_recovery_ends_the_claims_and_follows_queues_that_are_ahead_or_behind() {
    let mut rig = Rig::new(own("c"));
    rig.fill();
    rig.change(|it| it.resend_before = 50);
    let mut table = rig.world.table.clone();
    rig.change(|it| (it.generation, it.start) = (3, 40));
    rig.claim(2);
    assert_eq!(rig.queues.highest_epoch(), rig.stored().epoch);
    table.recover_connectors(&rig.queues);
    let stored = table.connector("c").expect("a connector");
    let connector = stored.connector.as_ref().expect("a definition");
    assert_eq!(
        (
            stored.node_id,
            connector.generation,
            connector.start,
            connector.resend_before
        ),
        (0, 3, 40, 1)
    );
}

#[test]
fn sent_messages_do_not_count_against_a_lowered_limit() {
    let mut rig = Rig::new(v1::Connector {
        max_bytes: 1 << 30,
        ..own("c")
    });
    rig.fill();
    assert_eq!(rig.stream().segments().len(), 1);
    rig.change(|connector| connector.max_bytes = streams::MAX_BYTES_MIN);
    assert!(rig.stream().refuses(0), "nothing is sent yet");

    let last = rig.stream().next() - 1;
    rig.advance(rig.state().revision, last);
    let stream = rig.stream();
    assert!(stream.bytes() > streams::MAX_BYTES_MIN);
    assert!(!stream.refuses(streams::MAX_BYTES_MIN / 2));
    assert!(stream.refuses(streams::MAX_BYTES_MIN));
    let outlook = stream.outlook(last, stream.last_ms() + 60_000);
    assert!(outlook.is_some_and(|outlook| outlook.in_ms > 0));
}
