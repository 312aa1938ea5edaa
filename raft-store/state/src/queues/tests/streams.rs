//! Streams against a model that keeps each message and each open number singly; and the queues that streams feed.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::streams::{Entry, Limits, ReaderKey, Stream, When, encode_limits};

const ID: StreamId = StreamId(7);
const GROUP: ReaderKey<'static> = ReaderKey::Group {
    name: "g",
    filter: "",
};
const OWN: ReaderKey<'static> = ReaderKey::Session {
    session: FIRST.session,
    filter: "f",
};
const MAX_BYTES: u64 = 1_600;

fn defined(queues: &mut Queues, version: u64, ids: &[StreamId], refuses: bool) {
    let limits = Limits {
        max_bytes: MAX_BYTES,
        max_age_ms: 1_600,
        refuses,
    };
    let streams = &encode_limits(ids.iter().map(|id| (*id, limits)));
    run(queues, StreamRecord::Defined { version, streams }, &mut ());
}

fn apply(queues: &mut Queues, record: Record<'_>, effects: &mut dyn Effects) {
    let mut records = Records::default();
    records.push(&record);
    queues.apply(records.as_bytes(), effects).unwrap();
}

fn run(queues: &mut Queues, record: StreamRecord<'_>, effects: &mut dyn Effects) {
    apply(queues, Record::Stream(record), effects);
}

fn set(
    reader: ReaderKey<'static>,
    next: u64,
    start: &'static str,
    when: When,
) -> StreamRecord<'static> {
    StreamRecord::ReaderSet {
        stream: ID,
        reader,
        next,
        start,
        when,
    }
}

fn stream(queues: &Queues) -> &Stream {
    queues.stream(ID).unwrap()
}

fn reloaded(queues: &Queues) -> Queues {
    let loaded = Queues::read_from(&mut &snapshot(queues)[..]).unwrap();
    assert_eq!(
        (snapshot(&loaded), loaded.bytes()),
        (snapshot(queues), queues.bytes())
    );
    assert_eq!(loaded.streams.readers_bytes, queues.streams.readers_bytes);
    loaded
}

/// The segment files, by their first number.
#[derive(Default)]
struct Files(BTreeMap<u64, Vec<u8>>);

impl Effects for Files {
    fn stream_appended(
        &mut self,
        id: StreamId,
        first: u64,
        offset: u64,
        sequence: u64,
        user: &str,
        message: &Message,
    ) {
        let (file, at_ms, frame) = (
            self.0.entry(first).or_default(),
            message.at_ms,
            &*message.frame,
        );
        assert_eq!(file.len() as u64, offset);
        Entry {
            sequence,
            at_ms,
            user,
            frame,
        }
        .append_to(id, file);
    }

    fn stream_dropped(&mut self, _: StreamId, before: u64) {
        self.0.retain(|first, _| *first >= before);
    }
}

/// A group, with the holder of each unfinished number.
#[derive(Default)]
struct Model {
    /// The time and size of each message that was ever appended.
    messages: Vec<(u64, usize)>,
    open: BTreeMap<u64, Option<Claim>>,
    next: u64,
    missed: u64,
    lost: u64,
}

impl Model {
    fn position(&self) -> u64 {
        self.open.keys().next().copied().unwrap_or(self.next)
    }

    fn take(&mut self, claim: Claim, count: u64, first: u64) {
        self.open
            .extend((self.next..first).map(|number| (number, None)));
        let before = self.open.len();
        self.open
            .retain(|number, holder| holder.is_some() || *number >= first);
        self.missed += (before - self.open.len()) as u64;
        let returned = self
            .open
            .iter()
            .filter(|(_, holder)| holder.is_none())
            .map(|(number, _)| *number);
        self.next = self.next.max(first);
        let taken: Vec<_> = returned
            .chain(self.next..=self.messages.len() as u64)
            .take(count as usize)
            .collect();
        for number in taken {
            self.open.insert(number, Some(claim));
            self.next = self.next.max(number + 1);
        }
    }

    fn check(&self, queues: &Queues, files: &Files) {
        let stream = stream(queues);
        let mut number = stream.first();
        assert_eq!(files.0.len(), stream.segments().len());
        for segment in stream.segments() {
            let mut file = &files.0[&number][..];
            assert_eq!((segment.first, segment.bytes), (number, file.len() as u64));
            assert!(segment.count == 1 || segment.bytes <= MAX_BYTES / 16);
            assert!(segment.last_ms - segment.first_ms <= 100);
            while let Some((entry, size)) = Entry::parse(ID, file).unwrap() {
                assert_eq!((entry.sequence, entry.user), (number, "u"));
                assert_eq!(
                    (entry.at_ms, entry.frame.len()),
                    self.messages[number as usize - 1]
                );
                (number, file) = (number + 1, &file[size..]);
            }
        }
        assert_eq!([number, stream.next()], [self.messages.len() as u64 + 1; 2]);
        assert_eq!(
            stream.bytes(),
            files.0.values().map(|file| file.len() as u64).sum::<u64>()
        );
        let group = stream.reader(GROUP).unwrap();
        let booked = group
            .bookings()
            .flat_map(|booking| (booking.first..=booking.last).map(move |n| (n, booking.claim)));
        assert!(
            booked.eq(self
                .open
                .iter()
                .filter_map(|(number, holder)| Some((*number, (*holder)?))))
        );
        assert_eq!(
            (group.next(), group.missed(), stream.lost_unread()),
            (self.next, self.missed, self.lost)
        );
        assert_eq!(
            [Some(group.position()), stream.lowest_position()],
            [Some(self.position()); 2]
        );
        let is_free = |n: u64| n >= self.next || self.open.get(&n) == Some(&None);
        assert_eq!(
            group.has_work(queues, stream),
            (stream.first()..stream.next()).any(is_free)
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn files_limits_and_bookings_follow_the_model(
        refuses in any::<bool>(),
        steps in prop::collection::vec((0..40_u8, 0..120_u64, 0..6_u64), 1..250),
    ) {
        let (mut queues, mut files) = (Queues::default(), Files::default());
        let mut model = Model { next: 1, ..Model::default() };
        defined(&mut queues, 7, &[ID], refuses);
        run(&mut queues, set(GROUP, 1, "", When::New), &mut files);
        for (now, (kind, large, small)) in (0..).zip(steps) {
            let (first, position, claim) = (stream(&queues).first(), model.position(), [FIRST, OTHER][large as usize % 2]);
            let reader = GROUP;
            match kind {
                0..20 => {
                    let (at_ms, frame) = (now * 10 + small * 30, &vec![1; large as usize]);
                    let is_refused = stream(&queues).refuses(large + 1);
                    let targets = &encoded(&[Target::stream(ID, "u")]);
                    apply(&mut queues, Record::Published { source: Source::Unchecked, at_ms, frame, targets }, &mut files);
                    model.messages.push((model.messages.last().map_or(0, |last| last.0).max(at_ms), frame.len()));
                    prop_assert_eq!(stream(&queues).bytes() > MAX_BYTES, is_refused);
                    prop_assert!(!refuses || stream(&queues).first() <= position.max(first));
                }
                20..26 => {
                    run(&mut queues, StreamRecord::Taken { stream: ID, reader, claim, count: small }, &mut files);
                    model.take(claim, small, first);
                }
                26..28 => {
                    let (first, last, open) = (position + large % 4, position + small, model.open.len());
                    run(&mut queues, StreamRecord::Missed { stream: ID, reader, first, last }, &mut files);
                    model.open.retain(|number, _| !(first..=last).contains(number));
                    model.missed += (open - model.open.len()) as u64;
                }
                28..34 => {
                    let (first, last) = (position + large % 4, position + small);
                    run(&mut queues, StreamRecord::Finished { stream: ID, reader, first, last }, &mut files);
                    model.open.retain(|number, _| !(first..=last).contains(number));
                }
                34..37 => {
                    run(&mut queues, StreamRecord::Returned { stream: ID, reader, claim }, &mut files);
                    model.open.values_mut().for_each(|holder| _ = holder.take_if(|it| *it == claim));
                }
                37 => {
                    run(&mut queues, StreamRecord::Trimmed { stream: ID, before: first + small }, &mut files);
                    prop_assert!(stream(&queues).first() <= first + small);
                    prop_assert!(stream(&queues).segments().iter().all(|it| it.end() > first + small));
                }
                _ => queues = reloaded(&queues),
            }
            model.lost += (first..stream(&queues).first()).filter(|number| *number >= position).count() as u64;
            model.check(&queues, &files);
        }
    }
}

#[test]
fn a_message_may_overtake_its_definition_but_never_revives_a_stream() {
    let mut replica = Replica::default();
    replica.publish(Source::Unchecked, &[Target::stream(ID, "")]);
    defined(&mut replica.queues, 6, &[], false);
    assert_eq!(stream(&replica.queues).next(), 2);
    defined(&mut replica.queues, 8, &[], false);
    defined(&mut replica.queues, 7, &[ID], false);
    replica.publish(Source::Unchecked, &[Target::stream(ID, "")]);
    assert!(reloaded(&replica.queues).stream(ID).is_none());
}

#[test]
fn a_repeated_qos_2_message_is_captured_once() {
    let mut replica = Replica::connected(ROOMY);
    for _ in 0..2 {
        replica.publish(
            Source::Session {
                claim: FIRST,
                packet_id: 9,
            },
            &[Target::stream(ID, "")],
        );
    }
    assert_eq!(stream(&replica.queues).next(), 2);
}

#[test]
fn a_position_moves_for_a_new_start_or_an_operator_and_ends_with_its_session() {
    let mut queues = Replica::connected(ROOMY).queues;
    run(
        &mut queues,
        StreamRecord::Restored {
            stream: ID,
            next: 10,
            entries: &[],
        },
        &mut (),
    );
    for (next, start, when, expected) in [
        (2, "2", When::StartDiffers, 2),
        (3, "3", When::New, 2),
        (4, "", When::StartDiffers, 2),
        (5, "", When::Always, 5),
        (2, "2", When::StartDiffers, 5),
        (99, "99", When::StartDiffers, 10),
    ] {
        run(&mut queues, set(OWN, next, start, when), &mut ());
        assert_eq!(stream(&queues).reader(OWN).unwrap().position(), expected);
    }
    apply(&mut queues, Record::Ended(FIRST.session), &mut ());
    run(&mut queues, set(OWN, 1, "", When::Always), &mut ());
    assert_eq!(
        (stream(&queues).reader_count(), queues.streams.readers_bytes),
        (0, 0)
    );
}

#[test]
fn fed_deliveries_count_once_and_only_a_purge_drops_them() {
    for policy in [DropPolicy::Newest, DropPolicy::Oldest, DropPolicy::Refuse] {
        let mut replica = Replica::offline(limits(2, 2, policy));
        (0..3).for_each(|_| _ = replica.publish(Source::Unchecked, &[Target::stream(ID, "")]));
        run(&mut replica.queues, set(OWN, 1, "", When::New), &mut ());
        let deliveries = &mut Vec::new();
        for qos in 0..3 {
            let (options, frame) = (target(FIRST, qos).options, &[0; 400]);
            ImportedDelivery {
                stage: Stage::Waiting,
                packet_id: 0,
                options,
                at_ms: 0,
                frame,
            }
            .append_to(deliveries);
        }
        for (claim, count) in [(SECOND, 0), (FIRST, 3), (FIRST, 3)] {
            replica.apply(Record::Stream(StreamRecord::Fed {
                claim,
                stream: ID,
                filter: "f",
                from: 1,
                next: 4,
                deliveries,
                positions: &[],
            }));
            assert_eq!(replica.queue().fed().count, count);
        }
        let fed = replica.queue().fed();
        assert_eq!((fed.bytes, fed.last_number), (replica.queue().bytes(), 3));
        replica.queues = reloaded(&replica.queues);
        replica.fill(&[1, 0]);
        assert_eq!(replica.seen.lost, [], "they use none of the two places");
        replica.fill(&[1, 1, 0, 2]);
        replica.apply(Record::Room {
            room: Room {
                bytes: 1_000,
                ..Room::default()
            },
            at_ms: 0,
        });
        replica.fill(&[1, 1, 0, 2]);
        replica.apply(Record::Quota {
            session: FIRST.session,
            quota: Some(Quota {
                user: "u",
                bytes: 1,
            }),
        });
        replica.fill(&[1, 1, 0, 2]);
        assert_eq!(
            (replica.queue().fed(), &replica.serials()[..3]),
            (fed, &[0; 3][..])
        );
        replica.done(FIRST, 1);
        assert_eq!(replica.queue().fed().count, 2);
        replica.apply(Record::Purged {
            session: FIRST.session,
            upto: 3,
        });
        assert_eq!(
            reloaded(&replica.queues)
                .queue(FIRST.session)
                .unwrap()
                .fed(),
            Fed::none_after(3)
        );
    }
}

#[test]
fn restored_entries_keep_number_and_time_and_a_damaged_one_is_never_read() {
    let (mut queues, mut files, entries) = (Queues::default(), Files::default(), &mut Vec::new());
    Entry {
        sequence: 40,
        at_ms: 5,
        user: "u",
        frame: b"m",
    }
    .append_to(ID, entries);
    for _ in 0..2 {
        run(
            &mut queues,
            StreamRecord::Restored {
                stream: ID,
                next: 0,
                entries,
            },
            &mut files,
        );
    }
    assert_eq!(
        (
            stream(&queues).first(),
            stream(&queues).next(),
            &files.0[&40]
        ),
        (40, 41, &*entries)
    );
    run(
        &mut queues,
        StreamRecord::Emptied { stream: ID },
        &mut files,
    );
    assert_eq!((stream(&reloaded(&queues)).first(), files.0.len()), (41, 0));
    assert_eq!(Entry::parse(StreamId(8), entries), Err(Malformed));
    for at in 0..entries.len() {
        assert_eq!(Entry::parse(ID, &entries[..at]), Ok(None));
        let mut changed = entries.clone();
        changed[at] ^= 1;
        assert!(!matches!(Entry::parse(ID, &changed), Ok(Some(_))));
    }
}
