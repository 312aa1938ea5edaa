//! Journals, written byte by byte, go through the plan into the real queues. Cluster tests have real journals.

use super::{
    JournalError, frame,
    import::session_of,
    journal::{self, *},
    plan::Plan,
    progress::{Progress, announcement},
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Expiry, Origin, Publication},
};
use raftmq_proto::v1::{self, op::Kind};
use raftmq_store::{
    queues::{
        Claim, DropPolicy, Growth, Options, Owner, QueueLimits, Queues, Record, Records, SessionId,
    },
    segments::{self, SegmentLog},
    table::Table,
};

/// The id and last epoch of the session of client "c". Numbers below 128 are their own varints.
const EPOCH: u8 = 50;
const SESSION: SessionId = SessionId(EPOCH as u64);
const OWNED: u8 = 0;
const BACKLOG: u8 = 1;

fn state(number: u8, epoch: u8, role: u8) -> Vec<u8> {
    vec![STATE, number, 1, b'c', epoch, 0, role, 0, 0, 0, 0]
}

/// A QoS 2 message whose payload is its time.
fn message(at_ms: u8) -> Vec<u8> {
    vec![
        at_ms, 16, 12, 0, 0, 0, 2, 0, 0, 0, 1, 0, b't', 0, 0, 0, 0, at_ms,
    ]
}

/// Each delivery is its state, its number and its packet identifier.
fn kept(at_ms: u8, deliveries: &[[u8; 3]]) -> Vec<u8> {
    let mut record = [vec![KEPT], message(at_ms), vec![deliveries.len() as u8]].concat();
    for delivery in deliveries {
        record.extend(delivery);
        record.extend([2, 0]);
    }
    record
}

fn plan(records: &[Vec<u8>]) -> Plan {
    let mut journal = Journal::default();
    journal.replay(&records.concat()).unwrap();
    Plan::new(journal)
}

fn apply(queues: &mut Queues, records: &Records) {
    queues.apply(records.as_bytes(), &mut ()).unwrap();
}

/// Carries a journal as a node that restarts after each step. Its states belong to `SESSION` and the following ids.
fn carry(queues: &mut Queues, node: u64, records: &[Vec<u8>]) {
    let sessions = [0, 1, 2].map(|more| Some(SessionId(SESSION.0 + more)));
    loop {
        let plan = plan(records);
        let mut beginning = announcement(node, &plan);
        beginning.push(&Progress::Carrying { done: 0 }.record(node));
        apply(queues, &beginning);
        let Progress::Carrying { done } = Progress::of(queues, node) else {
            return;
        };
        apply(queues, &plan.piece(node, &sessions, done, 1));
    }
}

fn open(queues: &mut Queues, session: SessionId) {
    let limits = QueueLimits {
        waiting_max: 100,
        window: 10,
        policy: DropPolicy::Newest,
        growth: Growth::Unstated,
    };
    let owner = Owner {
        claim: Claim {
            session,
            epoch: session.0,
        },
        client_id: "c",
        node: 1,
        limits,
    };
    let mut records = Records::default();
    records.push(&Record::Imported {
        owner,
        unreleased: &[],
        deliveries: &[],
    });
    apply(queues, &records);
}

fn imported(journals: &[&[Vec<u8>]]) -> Queues {
    let mut queues = Queues::default();
    for (node, records) in (1..).zip(journals) {
        carry(&mut queues, node, records);
    }
    assert_eq!(queues.queue(SESSION).unwrap().epoch(), 0, "still closed");
    open(&mut queues, SESSION);
    queues
}

/// The payloads of a queue, and the packet identifiers of the deliveries in flight. A PUBREL has the payload 0.
fn contents(queues: &Queues, session: SessionId) -> (Vec<u8>, Vec<u16>) {
    let queue = queues.queue(session).unwrap();
    let payloads = queue
        .after(0)
        .map(|d| queues.message(d).frame.last().copied().unwrap_or(0));
    let ids = queue.after(0).take(queue.begun()).map(|d| d.packet_id);
    (payloads.collect(), ids.collect())
}

#[test]
fn each_record_has_its_effect() {
    let queues = imported(&[&[
        state(1, 9, OWNED),
        vec![CLAIMED, 1, EPOCH, 0],
        state(2, 9, OWNED),
        kept(11, &[[1, 1, 21], [2, 1, 0]]),
        kept(12, &[[1, 2, 22]]),
        kept(13, &[[1, 3, 0]]),
        kept(14, &[[1, 4, 0]]),
        vec![BATCH_TAKEN, 1, 1, 1, 1, 1, 1],
        vec![PUBLISH_TAKEN, 1, 1, 1, b'p', 1, 1, 1, 1],
        vec![PUBLISH_FORGOTTEN, 1, b'p', 1, 1, 1, 1],
        vec![DONE, 1, 1, PUBREC, 1, 2, SENT, 1, 3, 0x80, 1],
        vec![PUBLISHED, 1, 7, PUBLISHED, 1, 8, PUBREL, 1, 7],
        vec![HANDED_OUT, 2, 9, ENDED, 2],
    ]]);
    assert_eq!(contents(&queues, SESSION), (vec![0, 13, 14], vec![22, 128]));
    assert!(queues.queue(SESSION).unwrap().unreleased().eq([8]));
    assert_eq!(queues.iter().len(), 1);
}

#[test]
fn a_checkpoint_replaces_the_earlier_records() {
    let queues = imported(&[&[
        kept(11, &[[1, 1, 0]]),
        [vec![FRAME, 9], message(12)].concat(),
        vec![STATE, 1, 1, b'c', EPOCH, 0, OWNED, 0, 0, 1, 7, 2],
        vec![2, 21, 2, 0, 2, 0],
        vec![3, 0, 0b101, 1, 33, 0, 9],
    ]]);
    assert_eq!(contents(&queues, SESSION), (vec![0, 12], vec![21]));
    let queue = queues.queue(SESSION).unwrap();
    let options = Options {
        qos: 1,
        retain: true,
        packed_ids: &[[33, 0, 0, 0]],
        group: "",
    };
    assert_eq!(queue.after(0).nth(1).unwrap().options(), options);
    assert!(queue.unreleased().eq([7]));
}

#[test]
fn the_journals_of_one_session_are_merged_by_time_whichever_comes_first() {
    let left = [
        state(1, 9, OWNED),
        kept(11, &[[1, 1, 21]]),
        kept(12, &[[1, 2, 0]]),
        vec![PUBLISHED, 1, 7],
    ];
    let own = [
        state(1, EPOCH, OWNED),
        kept(13, &[[1, 1, 31]]),
        kept(14, &[[1, 2, 0]]),
    ];
    let backlog = [state(1, 0, BACKLOG), kept(15, &[[1, 1, 0]])];
    let mut journals = [&left[..], &own[..], &backlog[..]];
    for _ in 0..3 {
        journals.rotate_left(1);
        let queues = imported(&journals);
        assert_eq!(
            contents(&queues, SESSION),
            (vec![11, 13, 12, 14, 15], vec![21, 31])
        );
        assert_eq!(queues.queue(SESSION).unwrap().unreleased().len(), 0);
    }
}

#[test]
fn a_delivery_whose_packet_identifier_may_be_in_use_is_sent_as_new() {
    let own = [
        state(1, EPOCH, OWNED),
        kept(13, &[[1, 1, 21]]),
        kept(14, &[[1, 2, 22]]),
    ];
    let left = [
        state(1, 9, OWNED),
        kept(11, &[[1, 1, 21]]),
        kept(12, &[[1, 2, 22]]),
        vec![PUBREC, 1, 1],
    ];
    let mut late = imported(&[&own]);
    carry(&mut late, 2, &left);
    for queues in [imported(&[&own, &left]), late] {
        assert_eq!(contents(&queues, SESSION), (vec![13, 14, 12], vec![21, 22]));
    }
}

#[test]
fn sessions_share_a_message_and_keep_their_own_order() {
    let mut queues = imported(&[&[
        state(1, EPOCH, OWNED),
        state(2, EPOCH + 1, OWNED),
        kept(11, &[[1, 1, 0], [2, 2, 0]]),
        kept(12, &[[1, 2, 0], [2, 1, 0]]),
        kept(5, &[[1, 3, 0]]),
        kept(13, &[[1, 4, 0], [2, 3, 0]]),
    ]]);
    let other = SessionId(SESSION.0 + 1);
    open(&mut queues, other);
    assert_eq!(contents(&queues, SESSION).0, [11, 12, 5, 13]);
    assert_eq!(contents(&queues, other).0, [12, 11, 13]);
    let last = |id| queues.message(queues.queue(id).unwrap().after(0).last().unwrap());
    assert!(std::ptr::eq(last(SESSION), last(other)));
}

#[test]
fn obsolete_states_are_left_out() {
    let claim = |client_id: &str, expiry_seconds, in_memory| {
        let client_id = client_id.into();
        Kind::ClaimSession(v1::ClaimSession {
            client_id,
            node_id: 1,
            expiry_seconds,
            in_memory,
            now_ms: 70,
            ..Default::default()
        })
    };
    let log = [
        Kind::NodeUp(v1::NodeUp {
            node_id: 1,
            incarnation: 1,
            ..Default::default()
        }),
        claim("c", 60, false),
        claim("memory", 60, true),
        claim("ordinary", 0, false),
        Kind::FormQueues(v1::FormQueues::default()),
        claim("new", 60, false),
    ];
    let (mut table, mut queues) = (Table::new(), Queues::default());
    for (index, kind) in (1..).zip(log) {
        let ops = vec![v1::Op { kind: Some(kind) }];
        let batches = vec![v1::Batch {
            node_id: 1,
            incarnation: 1,
            first_seq: index,
            ops,
        }];
        table.apply(index, &v1::Entry { batches });
    }
    // Node 2 has fetched the state with epoch 8, and misses that with epoch 9.
    carry(
        &mut queues,
        2,
        &[
            vec![MOVED_HERE, 1, b'c', 1, 8, 1],
            vec![MOVED_HERE, 1, b'c', 1, 9, 0],
        ],
    );
    for (client_id, epoch, created_at_ms, counts) in [
        ("c", Some(9), 70, true),
        ("c", Some(9), 0, true),
        ("c", Some(9), 69, false),
        ("c", Some(8), 70, false),
        ("memory", Some(9), 70, false),
        ("memory", None, 70, true),
        ("ordinary", None, 0, false),
        ("new", None, 0, false),
        ("ended", None, 0, false),
    ] {
        let state = State {
            client_id: client_id.into(),
            epoch,
            created_at_ms,
            ..State::default()
        };
        let session = session_of(&state, 1, &table, &queues);
        assert_eq!(
            session.is_some(),
            counts,
            "{client_id} {epoch:?} {created_at_ms}"
        );
    }
}

#[test]
fn a_frame_keeps_every_field_that_a_subscriber_sees() {
    let parts: [&[u8]; 8] = [
        &[0b0101_1110, 7, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0],
        b"\x01\0c\x03\0\0\0g/t\x02\x01\0\0\0\x09\0\0\0",
        &[9; 16],
        &[1],
        &[9; 40],
        &[2],
        &[9; 22],
        b"\x01\0p\x01\0t\x02\0\0\0\x01\x01x",
    ];
    let body = parts.concat();
    let framed = |length: usize| [&(length as u32).to_le_bytes()[..], &body[..length]].concat();
    let old = framed(body.len());
    let (new, group) = frame::convert(&old).unwrap();
    let expected = Publication {
        topic: "t",
        payload: b"x",
        properties: &[1, 1],
        qos: QoS::ExactlyOnce,
        retain: true,
        expiry: Some(Expiry {
            seconds: 7,
            received_at_ms: 256,
        }),
        origin: Origin::Will,
        publisher: "p",
        target: None,
    };
    assert_eq!(
        (Publication::parse(&new).unwrap().0, group),
        (expected, "g/t")
    );
    for length in 0..body.len() - 1 {
        assert!(frame::convert(&framed(length)).is_none(), "cut at {length}");
    }
}

#[test]
fn unknown_records_and_missing_beginnings_are_damage() {
    for (records, reason) in [
        ([99, 1, 1], "unknown record"),
        ([DONE, 1, 1], "beginning is missing"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let owner = segments::Owner {
            node_id: 1,
            disk_id: "disk".into(),
        };
        let mut log =
            SegmentLog::open(dir.path(), FORMAT, owner.clone(), Default::default()).unwrap();
        log.staged().extend(records);
        log.commit(segments::Growth::Exact).unwrap();
        let result = journal::read(dir.path(), &owner);
        assert!(matches!(result, Err(JournalError::Damaged { what, .. }) if what.contains(reason)));
    }
}
