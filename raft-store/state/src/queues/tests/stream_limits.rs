//! A stream whose limits change, against a plain list of its messages.

use proptest::prelude::*;

use super::*;
use crate::streams::{Entry, Limits, ReaderKey, Stream, When, encode_limits};

const ID: StreamId = StreamId(7);
const GROUP: ReaderKey<'static> = ReaderKey::Group {
    name: "g",
    filter: "",
};

#[derive(Clone, Copy, Debug)]
enum Step {
    Append { frame_bytes: usize, after_ms: u64 },
    Change(Limits),
    Read { count: u64 },
    Reload,
}

#[derive(Clone, Copy)]
struct Listed {
    sequence: u64,
    bytes: u64,
    at_ms: u64,
}

/// The state, and each message that was ever appended to it.
struct Rig {
    queues: Queues,
    all: Vec<Listed>,
    now_ms: u64,
}

fn of_size(max_bytes: u64) -> Limits {
    Limits {
        max_bytes,
        ..Limits::UNDEFINED
    }
}

impl Rig {
    /// A stream with one group, under the rules of protocol 18.
    fn old() -> Rig {
        let mut rig = Rig {
            queues: Queues::default(),
            all: Vec::new(),
            now_ms: 1,
        };
        rig.define(of_size(1 << 30));
        rig.read_up_to(1);
        rig
    }

    fn new() -> Rig {
        let mut rig = Rig::old();
        rig.apply(Record::Spill(SpillRecord::Limits(SpillLimits::default())));
        rig
    }

    fn stream(&self) -> &Stream {
        self.queues.stream(ID).unwrap()
    }

    fn position(&self) -> u64 {
        self.stream().lowest_position().unwrap()
    }

    fn apply(&mut self, record: Record<'_>) {
        let mut records = Records::default();
        records.push(&record);
        self.queues.apply(records.as_bytes(), &mut ()).unwrap();
    }

    fn define(&mut self, limits: Limits) {
        self.apply(Record::Stream(StreamRecord::Defined {
            version: ID.0,
            streams: &encode_limits([(ID, limits)]),
        }));
    }

    fn read_up_to(&mut self, next: u64) {
        self.apply(Record::Stream(StreamRecord::ReaderSet {
            stream: ID,
            reader: GROUP,
            next,
            start: "",
            when: When::Always,
        }));
    }

    fn append(&mut self, frame_bytes: usize) {
        self.all.push(Listed {
            sequence: self.stream().next(),
            bytes: Entry::OVERHEAD_BYTES + frame_bytes as u64,
            at_ms: self.now_ms,
        });
        self.apply(Record::Published {
            source: Source::Unchecked,
            at_ms: self.now_ms,
            frame: &vec![1; frame_bytes],
            targets: &encoded(&[Target::stream(ID, "")]),
        });
    }

    /// Takes the step, and then drops old segments as the leader does.
    fn take(&mut self, step: Step) {
        match step {
            Step::Append {
                frame_bytes,
                after_ms,
            } => {
                self.now_ms += after_ms;
                self.append(frame_bytes);
            }
            Step::Change(limits) => self.define(limits),
            Step::Read { count } => self.read_up_to(self.position() + count),
            Step::Reload => {
                self.queues = Queues::read_from(&mut &snapshot(&self.queues)[..]).unwrap();
            }
        }
        let stream = self.stream();
        let before = stream.first_by_age(stream.limits(), self.now_ms);
        self.apply(Record::Stream(StreamRecord::Trimmed { stream: ID, before }));
    }

    fn listed_from(&self, sequence: u64) -> &[Listed] {
        &self.all[sequence as usize - 1..]
    }

    fn bytes_from(&self, sequence: u64) -> u64 {
        let listed = self.listed_from(sequence);
        listed.iter().map(|message| message.bytes).sum()
    }

    /// Whether the plain list drops this message under `limits`, if it leaves `slack_bytes` of the size unused.
    fn is_due(&self, message: Listed, limits: Limits, slack_bytes: u64) -> bool {
        let is_too_old = limits.max_age_ms > 0 && self.now_ms - message.at_ms >= limits.max_age_ms;
        let is_protected = limits.refuses && message.sequence >= self.position();
        let is_newest = message.sequence == self.all.len() as u64;
        let fits = self.bytes_from(message.sequence) + slack_bytes <= limits.max_bytes;
        is_too_old || !(fits || is_protected || is_newest)
    }

    /// The first message behind the excess, as a forecast finds it in the file.
    fn end_of_excess(&self, limits: Limits) -> u64 {
        let excess = self
            .queues
            .excess_of_stream(self.stream(), limits, self.now_ms);
        let mut end = excess.segment.first;
        let mut offset = 0;
        for message in &self.listed_from(end)[..excess.segment.count as usize] {
            if !excess.includes(message.sequence, offset, message.at_ms) {
                break;
            }
            offset += message.bytes;
            end += 1;
        }
        assert_eq!(excess.splits_segment(), end > excess.segment.first);
        end
    }
}

fn steps() -> impl Strategy<Value = Step> {
    let sizes = prop::sample::select(vec![1_600, 4_000, 20_000, 1 << 30]);
    let ages = prop::sample::select(vec![0, 0, 320, 3_200]);
    let change = (sizes, ages, any::<bool>()).prop_map(|(max_bytes, max_age_ms, refuses)| {
        Step::Change(Limits {
            max_bytes,
            max_age_ms,
            refuses,
        })
    });
    let append = (0..200_usize, 0..20_u64).prop_map(|(frame_bytes, after_ms)| Step::Append {
        frame_bytes,
        after_ms,
    });
    prop_oneof![
        40 => append,
        2 => change,
        3 => (0..30_u64).prop_map(|count| Step::Read { count }),
        1 => Just(Step::Reload),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_stream_drops_only_its_excess_and_foresees_it(steps in prop::collection::vec(steps(), 1..400)) {
        let mut rig = Rig::new();
        for step in steps {
            let first = rig.stream().first();
            let foreseen = match step {
                Step::Change(limits) => Some(rig.end_of_excess(limits)),
                _ => None,
            };
            rig.take(step);
            let stream = rig.stream();
            let limits = stream.limits();
            let sixteenth = limits.max_bytes / 16;
            let dropped = &rig.listed_from(first)[..(stream.first() - first) as usize];
            for message in dropped {
                prop_assert!(rig.is_due(*message, limits, sixteenth), "{} fits", message.sequence);
            }
            if let Some(oldest) = stream.segments().front() {
                let last = rig.listed_from(oldest.end() - 1)[0];
                let is_read_just_now = matches!(step, Step::Read { .. } | Step::Reload);
                // The state knows no single message, and takes the last one for at most a sixteenth.
                let max_bytes = limits.max_bytes + last.bytes.saturating_sub(sixteenth);
                let is_due = rig.is_due(last, Limits { max_bytes, ..limits }, 0);
                prop_assert!(is_read_just_now || !is_due, "{} is due", last.sequence);
            }
            if let Some(foreseen) = foreseen {
                let kept = rig.listed_from(stream.first()).iter();
                let due = kept.take_while(|message| rig.is_due(**message, limits, 0));
                prop_assert_eq!(foreseen, stream.first() + due.count() as u64);
            }
        }
    }
}

/// Lowers a stream with 5,000 messages to the size of 4,000, and appends one more.
fn lower(rig: &mut Rig) {
    (0..5_000).for_each(|_| rig.append(900));
    rig.define(of_size(rig.bytes_from(1_001)));
    rig.append(900);
}

#[test]
fn a_segment_of_a_higher_limit_stays_until_its_last_message_is_due() {
    let mut rig = Rig::new();
    lower(&mut rig);
    while rig.stream().first() == 1 {
        rig.append(900);
    }
    let stream = rig.stream();
    assert_eq!((stream.first(), stream.next()), (5_001, 8_752));
}

#[test]
fn old_logs_drop_that_segment_at_once() {
    let mut rig = Rig::old();
    lower(&mut rig);
    assert_eq!(rig.stream().first(), 5_001);
}
