//! The memory of fed deliveries and of positions, and the members of groups.

use super::*;
use crate::streams::{Applicant, Likeness, ReaderKey, ReaderRefusal, When};

const ID: StreamId = StreamId(7);
/// The readers have a fifth of it.
const ROOM_BYTES: u64 = 500_000;
const FRAME_BYTES: usize = 30_000;

fn run(replica: &mut Replica, record: StreamRecord<'_>) {
    replica.apply(Record::Stream(record));
}

/// A stream of ten messages, under the rules of protocol version 14.
fn unbudgeted() -> Replica {
    let mut replica = Replica::default();
    let room = Room {
        bytes: ROOM_BYTES,
        ..Room::default()
    };
    replica.apply(Record::Room { room, at_ms: 0 });
    (0..10).for_each(|_| _ = replica.publish(Source::Unchecked, &[Target::stream(ID, "")]));
    replica
}

fn budgeted() -> Replica {
    let mut replica = unbudgeted();
    run(&mut replica, StreamRecord::Budgeted);
    replica
}

fn key(claim: Claim) -> ReaderKey<'static> {
    ReaderKey::Session {
        session: claim.session,
        filter: "f",
    }
}

/// Connects a reader, and feeds it these messages. The frame of each has its number.
fn read(replica: &mut Replica, claim: Claim, numbers: std::ops::Range<u64>, qos: u8) {
    replica.connect(claim, ROOMY);
    let (stream, reader) = (ID, key(claim));
    run(
        replica,
        StreamRecord::ReaderSet {
            stream,
            reader,
            next: numbers.start,
            start: "",
            when: When::New,
        },
    );
    for from in numbers {
        let (options, deliveries) = (target(claim, qos).options, &mut Vec::new());
        let frame = &(from as u32).to_le_bytes().repeat(FRAME_BYTES / 4);
        ImportedDelivery {
            stage: Stage::Waiting,
            packet_id: 0,
            options,
            at_ms: 0,
            frame,
        }
        .append_to(deliveries);
        let positions = &from.to_le_bytes()[..if replica.queues.are_readers_budgeted() {
            8
        } else {
            0
        }];
        run(
            replica,
            StreamRecord::Fed {
                claim,
                stream,
                filter: "f",
                from,
                next: from + 1,
                deliveries,
                positions,
            },
        );
    }
}

fn position(replica: &Replica, claim: Claim) -> u64 {
    replica
        .queues
        .stream(ID)
        .unwrap()
        .reader(key(claim))
        .unwrap()
        .position()
}

fn reload(replica: &mut Replica) {
    let loaded = Queues::read_from(&mut &snapshot(&replica.queues)[..]).unwrap();
    let facts = |it: &Queues| (snapshot(it), it.bytes(), it.fed_bytes());
    assert!(facts(&loaded) == facts(&replica.queues));
    replica.queues = loaded;
}

#[test]
fn readers_share_a_large_message_also_from_older_records_and_snapshots() {
    for mut replica in [unbudgeted(), budgeted()] {
        (1..=50).for_each(|session| read(&mut replica, claim(session, session), 1..2, 1));
        reload(&mut replica);
        assert_eq!(replica.queues.fed_bytes() / FRAME_BYTES as u64, 1);
        let frames = (1..=50).map(|session| {
            let queue = replica.queues.queue(SessionId(session)).unwrap();
            replica
                .queues
                .message(queue.after(0).next().unwrap())
                .frame
                .as_ptr()
        });
        assert_eq!(std::collections::BTreeSet::from_iter(frames).len(), 1);
        (1..=50).for_each(|session| replica.done(claim(session, session), 1));
        assert_eq!(replica.queues.fed_bytes(), 0);
    }
}

#[test]
fn a_reader_without_room_stays_at_its_position_and_takes_nothing_from_the_queues() {
    let mut replica = budgeted();
    read(&mut replica, FIRST, 1..11, 1);
    assert_eq!(
        (replica.serials(), position(&replica, FIRST)),
        (vec![1, 2, 3], 4)
    );
    assert_eq!(replica.queues.message_bytes(), 0);
}

#[test]
fn a_session_that_leaves_while_room_is_short_gives_back_all_that_can_come_again() {
    // The QoS, the delivery that is done, the messages that stay, and the position.
    for (qos, done, kept, next) in [(1, 1, &[][..], 2), (1, 2, &[1], 3), (2, 1, &[2], 3)] {
        let mut replica = budgeted();
        read(&mut replica, FIRST, 1..4, qos);
        replica.done(FIRST, done);
        reload(&mut replica);
        replica.disconnect(FIRST, Some(2));
        assert_eq!(
            (&replica.serials()[..], position(&replica, FIRST)),
            (kept, next),
            "{qos} {done}"
        );
        assert_eq!(replica.seen.lost, []);
    }
}

#[test]
fn a_session_keeps_its_deliveries_while_there_is_room_or_if_the_stream_has_dropped_them() {
    let mut replica = budgeted();
    read(&mut replica, FIRST, 1..2, 1);
    replica.disconnect(FIRST, Some(1));
    assert_eq!(replica.serials(), [1]);
    read(&mut replica, SECOND, 2..4, 1);
    run(&mut replica, StreamRecord::Emptied { stream: ID });
    replica.disconnect(SECOND, Some(3));
    assert_eq!(replica.serials(), [1, 2, 3]);
}

fn join(
    replica: &mut Replica,
    name: &str,
    user: &str,
    [user_like, roles, whole]: [u64; 3],
) -> Result<(), ReaderRefusal> {
    let likeness = Likeness {
        user: user_like,
        roles,
        whole,
    };
    let applicant = Applicant {
        user,
        likeness,
        is_private: false,
        groups_max: u32::MAX,
    };
    let reader = ReaderKey::Group { name, filter: "" };
    run(
        replica,
        StreamRecord::Joined {
            stream: ID,
            reader,
            next: 1,
            start: "",
            applicant,
        },
    );
    let queues = &replica.queues;
    queues.check_reader(queues.stream(ID).unwrap(), reader, Some(applicant))
}

#[test]
fn a_group_takes_only_members_that_are_like_all_earlier_ones() {
    let mut replica = budgeted();
    assert_eq!(join(&mut replica, "g", "a", [1, 5, 1]), Ok(()));
    assert_eq!(
        join(&mut replica, "g", "b", [2, 6, 0]),
        Err(ReaderRefusal::OtherRights)
    );
    assert_eq!(join(&mut replica, "g", "c", [3, 7, 1]), Ok(()));
    reload(&mut replica);
    assert_eq!(
        join(&mut replica, "g", "d", [4, 5, 0]),
        Err(ReaderRefusal::OtherRights)
    );
}

#[test]
fn a_group_adopts_new_rules_only_when_all_its_users_have_them() {
    const OLD: u64 = 10;
    const NEW: u64 = 20;
    let mut replica = budgeted();
    run(&mut replica, StreamRecord::Salted { salt: 5 });
    let mut may_work = |user, whole| {
        join(&mut replica, "g", "a", [user, 0, whole])?;
        reload(&mut replica);
        let group = ReaderKey::Group {
            name: "g",
            filter: "",
        };
        let group = replica.queues.stream(ID).unwrap().reader(group).unwrap();
        Ok(group.members().unwrap().include(Likeness {
            user,
            roles: 0,
            whole,
        }))
    };
    assert_eq!([1, 2, 3].map(|user| may_work(user, OLD)), [Ok(true); 3]);
    assert_eq!(may_work(1, NEW), Ok(false));
    assert_eq!(may_work(4, NEW), Err(ReaderRefusal::OtherRights));
    assert_eq!(may_work(1, OLD), Ok(true), "the change was undone");
    assert_eq!([2, 3].map(|user| may_work(user, NEW)), [Ok(false); 2]);
    assert_eq!([1, 2, 4].map(|user| may_work(user, NEW)), [Ok(true); 3]);
    assert_eq!(may_work(5, OLD), Err(ReaderRefusal::OtherRights));
}

#[test]
fn a_user_that_has_taken_all_groups_or_all_memory_for_them_leaves_room_for_another() {
    for name_bytes in [1, 60_000] {
        let mut replica = budgeted();
        let mut add = |number: &usize| {
            join(
                &mut replica,
                &format!("{number:name_bytes$}"),
                "a",
                [1, 0, 0],
            )
        };
        let added = (0..2_000).take_while(|number| add(number).is_ok()).count();
        assert!(
            added <= crate::streams::GROUPS_MAX && replica.queues.streams.readers_bytes < 1 << 20
        );
        assert_eq!(join(&mut replica, "own", "b", [2, 0, 0]), Ok(()));
    }
}

#[test]
fn salts_and_the_dead_letters_of_a_bridge_outlast_a_snapshot() {
    let mut replica = budgeted();
    let claim = Claim {
        session: SessionId(1),
        epoch: 1,
    };
    read(&mut replica, claim, 1..3, 1);
    run(&mut replica, StreamRecord::Salted { salt: 5 });
    let added = &crate::streams::encode_letters(&[2]);
    run(
        &mut replica,
        StreamRecord::BridgeLetters {
            stream: ID,
            reader: key(claim),
            added,
            removed: &[],
            executed: 0,
        },
    );
    let mut bytes = Vec::new();
    replica.queues.write_to(&mut bytes).unwrap();
    let restored = Queues::read_from(&mut &bytes[..]).unwrap();
    let stream = restored.stream(ID).unwrap();
    assert_eq!(
        [10, 11].map(|sequence| stream.salts().of(sequence, 0).number()),
        [0, 5]
    );
    let reader = stream.reader(key(claim)).unwrap();
    assert_eq!(Vec::from_iter(reader.dead_letters_from(stream, 0)), [2]);
}

#[test]
fn a_passed_gap_outlasts_a_snapshot_and_ends_with_a_delivery() {
    let mut replica = budgeted();
    let claim = Claim {
        session: SessionId(1),
        epoch: 1,
    };
    let ReaderKey::Session { filter, .. } = key(claim) else {
        unreachable!()
    };
    let pending = |replica: &Replica| {
        let reader = replica.queues.stream(ID).unwrap().reader(key(claim));
        reader.unwrap().pending_gap()
    };
    read(&mut replica, claim, 1..3, 1);
    run(&mut replica, StreamRecord::Salted { salt: 5 });
    for (next, expected) in [(2, 0), (3, 7)] {
        run(
            &mut replica,
            StreamRecord::GapPassed {
                claim,
                stream: ID,
                filter,
                next,
                gap: 7,
            },
        );
        reload(&mut replica);
        assert_eq!(pending(&replica), expected);
    }
    read(&mut replica, claim, 3..4, 1);
    assert_eq!(pending(&replica), 0);
}

#[test]
fn withheld_messages_of_its_user_do_not_stop_a_reader() {
    let mut replica = budgeted();
    replica.apply(Record::LiveFirst);
    replica.abandon(OTHER, ROOMY);
    replica.flood(target(OTHER, 1), 40);
    replica.withhold_all(OTHER);
    replica.connect(FIRST, ROOMY);
    for claim in [FIRST, OTHER] {
        replica.limit_user(claim, "ann", 20_000);
    }
    read(&mut replica, SECOND, 1..2, 1);
    assert_eq!(position(&replica, SECOND), 2);
    assert_eq!(replica.evicted().len(), 31);
}

#[test]
fn only_the_messages_after_the_upgrade_get_folded_ids() {
    let mut replica = budgeted();
    run(&mut replica, StreamRecord::Salted { salt: 5 });
    let salts = |queues: &Queues| {
        [10, 11].map(|sequence| format!("{:?}", queues.stream(ID).unwrap().salts().of(sequence, 0)))
    };
    assert_eq!(salts(&replica.queues), ["Absent", "Separate(5)"]);
    replica.apply(Record::LiveFirst);
    let mut bytes = Vec::new();
    replica.queues.write_to(&mut bytes).unwrap();
    let restored = Queues::read_from(&mut &bytes[..]).unwrap();
    assert_eq!(salts(&restored), ["Absent", "Folded(5)"]);
}

/// Gives a member one job of a consumer group. Its frame has this number.
fn feed_job(replica: &mut Replica, number: u32) {
    let mut deliveries = Vec::new();
    let job = ImportedDelivery {
        stage: Stage::Waiting,
        packet_id: 0,
        options: target(FIRST, 1).options,
        at_ms: 0,
        frame: &number.to_le_bytes(),
    };
    job.append_to(&mut deliveries);
    let fed = StreamRecord::Fed {
        claim: FIRST,
        stream: ID,
        filter: "",
        from: 0,
        next: 0,
        deliveries: &deliveries,
        positions: &u64::from(number).to_le_bytes(),
    };
    run(replica, fed);
}

#[test]
fn the_jobs_of_a_group_leave_the_queue_with_their_connection_also_an_old_one_behind_many_finished_ones()
 {
    let ends: [fn(&mut Replica); 2] = [
        |replica| replica.disconnect(FIRST, None),
        |replica| _ = replica.connect(SECOND, ROOMY),
    ];
    for end in ends {
        let mut replica = budgeted();
        replica.apply(Record::Spill(SpillRecord::Limits(SpillLimits::default())));
        replica.connect(FIRST, ROOMY);
        feed_job(&mut replica, 100);
        for number in 2..9 {
            feed_job(&mut replica, 100 * number);
            replica.done(FIRST, number.into());
        }
        replica.fill(&[1]);
        assert_eq!(
            replica.queue().as_if_offline().count(),
            1,
            "a backup has no job"
        );
        end(&mut replica);
        assert_eq!(
            (replica.queue().fed().count, replica.serials().len()),
            (0, 1)
        );
        assert!(replica.seen.lost.is_empty());
    }
}
