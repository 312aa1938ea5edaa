//! The bytes of records and snapshots. Disks hold them, so the pinned ones change only with [`QUEUES_FORMAT`].

use super::super::formats::WITH_OWN_SPILLS;
use super::*;

/// [`every_record`] in format 1.
const RECORDS: &str = "
    09 0100000000000000 0100000000000000 01000000 63 0300000000000000 0a000000 0200 00 02000000 0700 11000000 02 0900 02 2000000000000000 01000000 69
    01 0100000000000000 0200000000000000 01000000 63 0300000000000000 0a000000 0200 01
    03 01 0100000000000000 0200000000000000 0800 2100000000000000 01000000 6d 45000000 0100000000000000 00 01
        0500000000000000 01 01000000 64 00 0600000000000000 02 01000000 65 02 0700000000000000 00 1e 08000000 01000000 02000000 03000000 672f74
    03 02 0400000000000000 0600000000000000 2200000000000000 01000000 6e 00000000
    03 00 2300000000000000 01000000 6f 00000000
    04 0100000000000000 0200000000000000 0700
    05 0100000000000000 0200000000000000 0100000000000000
    06 0100000000000000 0200000000000000 0300000000000000 0400000000000000
    02 0100000000000000 0200000000000000 0100000000000000
    02 0100000000000000 0200000000000000 ffffffffffffffff
    01 0100000000000000 0300000000000000 01000000 63 0300000000000000 0a000000 0200 01
    07 0700000000000000
    08 0200000000000000 00000000";

/// The state after these records in format 1, one item in a line.
const SNAPSHOT: &str = "
    1f000000 01 0100 ffff 0040 0100000000000000 0400000000000000 0600000000000000
    0e000000 03 2100000000000000 01000000 6d
    24000000 04 00000000 1e 08000000 01000000 02000000 03000000 672f74 0100000000000000 0000 00
    32000000 02 0100000000000000 0300000000000000 01000000 63 0300000000000000 0a000000 0200 01 01 0200000000000000 0a00 0800
    0e000000 03 2000000000000000 01000000 69
    11000000 04 01000000 02 0100000000000000 0900 03
    11000000 04 00000000 01 0200000000000000 0a00 00
    30000000 02 0500000000000000 0000000000000000 01000000 64 0000000000000000 ffffffff 0000 00 00 0100000000000000 0100
    11000000 04 00000000 00 0100000000000000 0100 00
    01000000 05";

/// [`later_records`], of protocol versions 6 and 7.
const LATER_RECORDS: &str = "
    01 0500000000000000 0500000000000000 01000000 63 0300000000000000 0a000000 0200 22
    01 0600000000000000 0600000000000000 01000000 63 0300000000000000 0a000000 0200 11
    0b 0000100000000000 01 00 01 2400000000000000
    03 03 0800000000000000 0900000000000000 2500000000000000 01000000 70 00000000
    03 04 0a00000000000000 0500000000000000 0500000000000000 0b00 2600000000000000 01000000 71 00000000
    0a 0100000000000000 0200000000000000
    0c 0100000000000000 0100000000000000 10000000 0300000000000000 0400000000000000
    0d 0100000000000000 0100000000000000 2700000000000000 12000000 0500000000000000 0500000000000000 00 01
    0e 0100000000000000 0600000000000000";

/// The state after these records in format 3. Before them, the offline session of [`FIRST`] had seven messages.
const LATER_SNAPSHOT: &str = "
    0f000000 01 0300 ffff 0040 0000000000000000
    24000000 07 0000100000000000 01 00 01 bc05000000000000 0000000000000000 0000000000000000
    21000000 06 0800000000000000 0900000000000000 0a00000000000000 0500000000000000
    30000000 02 0100000000000000 0100000000000000 01000000 63 0300000000000000 40420f00 0200 10 00
        0700000000000000 0700
    11000000 03 0000000000000000 04000000 07000000
    11000000 04 00000000 01 0700000000000000 0700 00
    32000000 02 0500000000000000 0500000000000000 01000000 63 0300000000000000 0a000000 0200 22 01
        0100000000000000 0100 0b00
    11000000 03 0000000000000000 04000000 05000000
    11000000 04 01000000 01 0100000000000000 0100 00
    30000000 02 0600000000000000 0600000000000000 01000000 63 0300000000000000 0a000000 0200 11 01 0000000000000000 0000
    01000000 05";

fn bytes(hex: &str) -> Vec<u8> {
    let digits: String = hex.split_whitespace().collect();
    (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap())
        .collect()
}

/// A pinned snapshot as this program writes it: only the number of the format differs.
fn rewritten(hex: &str) -> Vec<u8> {
    let mut snapshot = bytes(hex);
    snapshot[5..7].copy_from_slice(&WITH_OWN_SPILLS.to_le_bytes());
    snapshot
}

fn every_record() -> Records {
    let mut deliveries = Vec::new();
    let options = target(FIRST, 2).options;
    ImportedDelivery {
        stage: Stage::Sent,
        packet_id: 9,
        options,
        at_ms: 32,
        frame: b"i",
    }
    .append_to(&mut deliveries);
    let options = Options {
        qos: 2,
        retain: true,
        packed_ids: &[[1, 0, 0, 0], [2, 0, 0, 0]],
        group: "g/t",
    };
    let targets = &encoded(&[
        target(FIRST, 1),
        Target {
            path: Path::InheritedQueue("d"),
            ..target(OTHER, 0)
        },
        Target {
            path: Path::Direct("e"),
            ..target(claim(6, 6), 2)
        },
        Target {
            options,
            ..target(claim(7, 7), 2)
        },
    ]);
    let [newest, oldest] =
        [DropPolicy::Newest, DropPolicy::Oldest].map(|policy| limits(10, 2, policy));
    let mut records = Records::default();
    for record in [
        Record::Imported {
            owner: owner(FIRST, newest),
            unreleased: &[[7, 0]],
            deliveries: &deliveries,
        },
        Record::Claimed(owner(SECOND, oldest)),
        Record::Published {
            source: Source::Session {
                claim: SECOND,
                packet_id: 8,
            },
            at_ms: 33,
            frame: b"m",
            targets,
        },
        Record::Published {
            source: Source::Carried { log: 4, place: 6 },
            at_ms: 34,
            frame: b"n",
            targets: &[],
        },
        Record::Published {
            source: Source::Unchecked,
            at_ms: 35,
            frame: b"o",
            targets: &[],
        },
        Record::Released {
            claim: SECOND,
            packet_id: 7,
        },
        Record::Received {
            claim: SECOND,
            number: 1,
        },
        Record::Done {
            claim: SECOND,
            first: 3,
            last: 4,
        },
        Record::Disconnected {
            claim: SECOND,
            sent_upto: Some(1),
        },
        Record::Disconnected {
            claim: SECOND,
            sent_upto: None,
        },
        Record::Claimed(owner(claim(1, 3), oldest)),
        Record::Ended(SessionId(7)),
        Record::Reassigned {
            number: 2,
            targets: &[],
        },
    ] {
        records.push(&record);
    }
    records
}

fn later_records() -> Records {
    let stated = |policy, growth| QueueLimits {
        growth,
        ..limits(10, 2, policy)
    };
    let published = |source, at_ms, frame| Record::Published {
        source,
        at_ms,
        frame,
        targets: &[],
    };
    let room = Room {
        bytes: 1 << 20,
        grows: true,
        refuses: false,
        pins: true,
    };
    let persistent = Source::Persistent {
        client: 10,
        claim: OTHER,
        packet_id: 11,
        fingerprint: None,
    };
    let moves = &[5_u64.to_le_bytes().to_vec(), encoded(&[target(OTHER, 1)])].concat();
    let (session, mut records) = (FIRST.session, Records::default());
    for record in [
        Record::Claimed(owner(OTHER, stated(DropPolicy::Refuse, Growth::Auto))),
        Record::Claimed(owner(
            claim(6, 6),
            stated(DropPolicy::Oldest, Growth::Fixed),
        )),
        Record::Room { room, at_ms: 36 },
        published(
            Source::Ordinary {
                client: 8,
                epoch: 9,
            },
            37,
            b"p",
        ),
        published(persistent, 38, b"q"),
        Record::Purged { session, upto: 2 },
        Record::Expired {
            claim: FIRST,
            numbers: &[3, 4].map(u64::to_le_bytes),
        },
        Record::Moved {
            claim: FIRST,
            at_ms: 39,
            moves,
        },
        Record::Ending { session, upto: 6 },
    ] {
        records.push(&record);
    }
    records
}

fn pinned_state() -> Queues {
    Queues::read_from(&mut &bytes(SNAPSHOT)[..]).unwrap()
}

#[test]
fn format_1_has_the_pinned_bytes() {
    assert_eq!(every_record().into_bytes(), bytes(RECORDS));
    let mut queues = Queues::default();
    assert_eq!(
        queues.apply(&bytes(RECORDS), &mut ()),
        Ok(Applied::default())
    );
    assert_eq!(snapshot(&queues), rewritten(SNAPSHOT));
    assert_eq!(snapshot(&pinned_state()), rewritten(SNAPSHOT));
    assert_eq!(pinned_state().bytes(), queues.bytes());
}

#[test]
fn format_3_has_the_pinned_bytes() {
    assert_eq!(later_records().into_bytes(), bytes(LATER_RECORDS));
    let mut replica = Replica::offline(ROOMY);
    replica.fill(&[1; 7]);
    assert_eq!(
        replica.queues.apply(&bytes(LATER_RECORDS), &mut ()),
        Ok(Applied::default())
    );
    assert_eq!(replica.serials(), [7]);
    assert_eq!(snapshot(&replica.queues), rewritten(LATER_SNAPSHOT));
    let loaded = Queues::read_from(&mut &bytes(LATER_SNAPSHOT)[..]).unwrap();
    assert_eq!(snapshot(&loaded), rewritten(LATER_SNAPSHOT));
}

#[test]
fn only_consecutive_acknowledgements_of_one_claim_share_a_record() {
    let encode = |all: &[(Claim, u64, u64)]| {
        let mut records = Records::default();
        for &(claim, first, last) in all {
            records.push(&Record::Done { claim, first, last });
        }
        records.into_bytes()
    };
    let separate = [(FIRST, 1, 3), (FIRST, 5, 5), (OTHER, 6, 6)].map(|done| encode(&[done]));
    assert_eq!(
        encode(&[(FIRST, 1, 1), (FIRST, 2, 3), (FIRST, 5, 5), (OTHER, 6, 6)]),
        separate.concat()
    );
}

#[test]
fn a_clone_keeps_its_state_while_the_original_changes() {
    let original = pinned_state();
    let clone = original.clone();
    use_up(original);
    assert_eq!(snapshot(&clone), rewritten(SNAPSHOT));
}

#[test]
fn a_snapshot_is_read_to_its_end_and_no_further() {
    let whole = bytes(SNAPSHOT);
    for len in 0..whole.len() {
        assert!(
            Queues::read_from(&mut &whole[..len]).is_err(),
            "{len} bytes"
        );
    }
    let longer = [&whole[..], b"rest"].concat();
    let mut input = &longer[..];
    Queues::read_from(&mut input).unwrap();
    assert_eq!(input, b"rest");
}

#[test]
fn a_snapshot_with_misplaced_items_is_refused() {
    let items: Vec<_> = SNAPSHOT.trim().lines().map(bytes).collect();
    for (fault, order) in [
        ("only the end", &[9][..]),
        ("no header", &[3, 9]),
        ("two headers", &[0, 0, 9]),
        ("a queue twice", &[0, 3, 3, 9]),
        ("a delivery twice", &[0, 1, 3, 6, 6, 9]),
        ("a number that was not assigned yet", &[0, 1, 7, 6, 9]),
        ("a delivery without its message", &[0, 2, 9]),
    ] {
        let stream: Vec<u8> = order.iter().flat_map(|at| items[*at].clone()).collect();
        assert!(Queues::read_from(&mut &stream[..]).is_err(), "{fault}");
    }
}

#[test]
fn a_newer_format_is_refused() {
    let mut newer = bytes(SNAPSHOT);
    newer[5..7].copy_from_slice(&(QUEUES_FORMAT + 1).to_le_bytes());
    let error = Queues::read_from(&mut &newer[..]).unwrap_err();
    assert!(error.to_string().contains("newer version"), "{error}");
    assert_eq!(Queues::default().apply(&[15], &mut ()), Err(Malformed));
}

/// Every prefix and suffix, every byte with other values, every number at its extremes, and random changes.
fn damaged(whole: &[u8], mut check: impl FnMut(&[u8])) {
    for at in 0..whole.len() {
        check(&whole[..at]);
        check(&whole[at..]);
        for (value, len) in
            (0..10)
                .map(|value| (value, 1))
                .chain([(0xff, 1), (0xff, 2), (0xff, 8), (0, 2), (0, 8)])
        {
            let mut changed = whole.to_vec();
            changed[at..whole.len().min(at + len)].fill(value);
            check(&changed);
        }
    }
    let mut state = 1_u64;
    for round in 0..10_000 {
        let mut changed = whole.to_vec();
        for _ in 0..2 << (round % 10) {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            changed[(state >> 40) as usize % whole.len()] = (state >> 32) as u8;
        }
        check(&changed);
    }
}

/// Adds a message to each queue, and ends all of them. No memory may remain.
fn use_up(mut queues: Queues) {
    // These come first, because a waiting message can create an inherited queue.
    while let Some(slice) = queues.next_slice() {
        let mut records = Records::default();
        records.push(&Record::Distributed {
            number: slice.number,
            after: slice.after,
            upto: "",
            targets: &[],
        });
        queues.apply(records.as_bytes(), &mut ()).unwrap();
    }
    let claims: Vec<_> = queues
        .iter()
        .map(|(session, queue)| claim(session.0, queue.epoch()))
        .collect();
    let mut records = Records::default();
    for claim in claims {
        let mut member = target(claim, 1);
        member.options.group = "g/t";
        records.push(&Record::Published {
            source: Source::Unchecked,
            at_ms: 0,
            frame: b"x",
            targets: &encoded(&[member]),
        });
        records.push(&Record::Done {
            claim,
            first: 1,
            last: 1,
        });
        records.push(&Record::Ended(claim.session));
    }
    queues.apply(records.as_bytes(), &mut ()).unwrap();
    let mut records = Records::default();
    for orphan in queues.orphans() {
        records.push(&Record::Reassigned {
            number: orphan.number,
            targets: &[],
        });
    }
    queues.apply(records.as_bytes(), &mut ()).unwrap();
    assert_eq!(queues.bytes(), 0);
}

#[test]
fn arbitrary_records_are_refused_or_leave_a_working_state() {
    damaged(&bytes(RECORDS), |records| {
        let mut queues = Queues::default();
        if queues.apply(records, &mut ()).is_ok() {
            use_up(Queues::read_from(&mut &snapshot(&queues)[..]).unwrap());
            use_up(queues);
        }
    });
}

#[test]
fn arbitrary_snapshots_are_refused_or_give_a_working_state() {
    damaged(&bytes(SNAPSHOT), |mut stream| {
        if let Ok(queues) = Queues::read_from(&mut stream) {
            use_up(queues);
        }
    });
}
