//! Suspended readers and the dead letters of bridges in a full stream that refuses publishers.

use super::*;
use crate::streams::{Limits, ReaderKey, Standing, Stream, When, encode_letters, encode_limits};

const ID: StreamId = StreamId(7);
const FAST: ReaderKey<'static> = key("fast");
const SLOW: ReaderKey<'static> = key("slow");
/// Several times the size of the stream.
const OFFERED: usize = 200;

const fn key(filter: &str) -> ReaderKey<'_> {
    ReaderKey::Session {
        session: FIRST.session,
        filter,
    }
}

fn run(replica: &mut Replica, record: StreamRecord<'_>) {
    replica.apply(Record::Stream(record));
    replica.reload();
}

fn stream(replica: &Replica) -> &Stream {
    replica.queues.stream(ID).unwrap()
}

fn refusing() -> Replica {
    let mut replica = Replica::connected(ROOMY);
    let limits = Limits {
        max_bytes: 1_600,
        max_age_ms: 0,
        refuses: true,
    };
    let streams = &encode_limits([(ID, limits)]);
    run(
        &mut replica,
        StreamRecord::Defined {
            version: 7,
            streams,
        },
    );
    run(&mut replica, StreamRecord::Salted { salt: 1 });
    catch_up(&mut replica, FAST);
    replica
}

fn catch_up(replica: &mut Replica, reader: ReaderKey<'_>) {
    run(
        replica,
        StreamRecord::ReaderSet {
            stream: ID,
            reader,
            next: u64::MAX,
            start: "",
            when: When::Always,
        },
    );
}

fn set_slow(replica: &mut Replica, standing: Standing) {
    run(
        replica,
        StreamRecord::StandingSet {
            stream: ID,
            reader: SLOW,
            standing,
        },
    );
}

/// Whether the stream takes all offered messages. [`FAST`] reads each at once, if it exists.
fn takes_all(replica: &mut Replica) -> bool {
    for _ in 0..OFFERED {
        if stream(replica).refuses(4) {
            return false;
        }
        replica.publish(Source::Unchecked, &[Target::stream(ID, "")]);
        if stream(replica).reader(FAST).is_some() {
            catch_up(replica, FAST);
        }
    }
    true
}

fn missed(replica: &Replica, key: ReaderKey<'_>) -> u64 {
    let stream = stream(replica);
    stream.reader(key).unwrap().missed_in(stream)
}

#[test]
fn a_suspended_reader_gives_way_until_it_resumes() {
    let mut replica = refusing();
    replica.apply(Record::LiveFirst);
    catch_up(&mut replica, SLOW);
    assert!(!takes_all(&mut replica));
    set_slow(&mut replica, Standing::Suspended);
    assert_eq!(missed(&replica, SLOW), 0, "no message needs the space yet");
    assert!(takes_all(&mut replica));
    let dropped = stream(&replica).first() - 1;
    assert!(dropped > 0);
    assert_eq!(
        [missed(&replica, SLOW), stream(&replica).lost_unread()],
        [dropped; 2]
    );
    set_slow(&mut replica, Standing::Live);
    assert!(!takes_all(&mut replica));
}

#[test]
fn a_message_that_nobody_has_read_stays() {
    let mut replica = refusing();
    replica.apply(Record::LiveFirst);
    catch_up(&mut replica, SLOW);
    set_slow(&mut replica, Standing::Suspended);
    run(
        &mut replica,
        StreamRecord::ReaderEnded {
            stream: ID,
            reader: FAST,
        },
    );
    assert!(!takes_all(&mut replica));
    assert_eq!(missed(&replica, SLOW), 0);
}

#[test]
fn old_and_new_dead_letters_of_a_bridge_give_way_from_protocol_version_17_on() {
    let skip_next = |replica: &mut Replica| {
        let added = &encode_letters(&[stream(replica).next()]);
        run(
            replica,
            StreamRecord::BridgeLetters {
                stream: ID,
                reader: FAST,
                added,
                removed: &[],
                executed: 0,
            },
        );
    };
    let mut replica = refusing();
    skip_next(&mut replica);
    assert!(!takes_all(&mut replica));
    replica.apply(Record::LiveFirst);
    assert!(takes_all(&mut replica));
    skip_next(&mut replica);
    assert!(takes_all(&mut replica));
    assert_eq!(missed(&replica, FAST), 2);
}
