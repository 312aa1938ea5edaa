//! The bytes that the queues account for, against those that they ask the allocator for. `RAFTMQ_SEED` repeats one run.

use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use raftmq_state::queues::{
    Claim, DropPolicy, Growth, Options, Owner, Path, QueueLimits, Queues, Record, Records, Room,
    SessionId, Source, Target,
};

const SEEDS: u64 = 18;
const STEPS: usize = 400;
const ROOM_BYTES: u64 = 8 << 20;
/// The copies of the latest proposals, with their lists of slots.
const BLOCKS_BYTES: i64 = 9 << 19;
/// The free slots that remain when no message is stored.
const SLOTS_BYTES: i64 = 3 << 20;
/// The capacity that the queue of a connected client keeps.
const CONNECTED_BYTES: i64 = 1 << 10;

/// The queues, and the bytes that they hold in the allocator.
#[derive(Default)]
struct Measured {
    queues: Queues,
    allocated: i64,
    last_epoch: u64,
}

impl Measured {
    fn apply<'a>(&mut self, all: impl IntoIterator<Item = Record<'a>>) {
        let mut records = Records::default();
        all.into_iter().for_each(|record| records.push(&record));
        let measured = allocation_counter::measure(|| {
            let applied = self.queues.apply(records.as_bytes(), &mut ());
            applied.expect("records");
        });
        self.allocated += measured.bytes_current;
    }

    fn connect(&mut self, session: SessionId, policy: DropPolicy) {
        self.last_epoch += 1;
        let epoch = self.last_epoch;
        self.apply([Record::Claimed(Owner {
            claim: Claim { session, epoch },
            client_id: "a client of usual length",
            node: 1,
            limits: QueueLimits {
                waiting_max: 1_000,
                window: 16,
                policy,
                growth: Growth::Auto,
            },
        })]);
    }

    fn publish(&mut self, count: usize, frame_bytes: usize, to: &[Target<'_>]) {
        let (frame, mut targets) = (vec![0; frame_bytes], Vec::new());
        to.iter().for_each(|target| target.append_to(&mut targets));
        let record = Record::Published {
            source: Source::Unchecked,
            at_ms: 0,
            frame: &frame,
            targets: &targets,
        };
        self.apply(std::iter::repeat_n(record, count));
    }

    /// Completes all deliveries but the first `kept`.
    fn acknowledge(&mut self, session: SessionId, kept: usize) {
        let Some(queue) = self.queues.queue(session) else {
            return;
        };
        let (epoch, last) = (queue.epoch(), queue.last_number());
        let first = queue.after(0).nth(kept).map(|delivery| delivery.number);
        let claim = Claim { session, epoch };
        self.apply(first.map(|first| Record::Done { claim, first, last }));
    }

    fn end(&mut self, session: SessionId) {
        self.apply([Record::Ended(session)]);
        let orphans = self.queues.orphans().map(|orphan| Record::Reassigned {
            number: orphan.number,
            targets: &[],
        });
        self.apply(Vec::from_iter(orphans));
    }

    /// The bytes that are allocated beyond the fixed ones, which no account has.
    fn variable_bytes(&self) -> i64 {
        let connected = self.queues.iter().filter(|(_, queue)| queue.is_connected());
        self.allocated - BLOCKS_BYTES - CONNECTED_BYTES * connected.count() as i64
    }
}

fn target(session: SessionId, options: Options<'_>) -> Target<'_> {
    Target {
        session,
        path: Path::Queue,
        options,
    }
}

struct Run {
    state: Measured,
    random: TestRng,
    sessions: usize,
    frame_bytes_max: usize,
    /// Whether deliveries have share groups and several subscription identifiers.
    has_rare_options: bool,
}

impl Run {
    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    fn session(&mut self) -> SessionId {
        SessionId(1 + self.below(self.sessions) as u64)
    }

    fn target(&mut self) -> Target<'static> {
        const IDS: &[[u8; 4]] = &[[1, 0, 0, 0]; 4];
        let rare = usize::from(self.has_rare_options);
        let options = Options {
            qos: self.below(3) as u8,
            retain: false,
            packed_ids: &IDS[..self.below(2 + 3 * rare)],
            group: ["", "g/t", "workers/jobs/#"][self.below(1 + 2 * rare)],
        };
        target(self.session(), options)
    }

    fn step(&mut self) {
        let (session, upto) = (self.session(), self.below(2_000) as u64);
        let epoch = self
            .state
            .queues
            .queue(session)
            .map_or(0, |queue| queue.epoch());
        match self.below(16) {
            0 | 1 => {
                let policy = [DropPolicy::Newest, DropPolicy::Oldest][self.below(2)];
                self.state.connect(session, policy);
            }
            2 => self.state.apply([Record::Disconnected {
                claim: Claim { session, epoch },
                sent_upto: None,
            }]),
            3 | 4 => {
                let kept = self.below(4);
                self.state.acknowledge(session, kept);
            }
            5 => self.state.apply([Record::Purged { session, upto }]),
            6 => self.state.end(session),
            _ => {
                let (count, frame_bytes) = (self.below(300), self.below(self.frame_bytes_max));
                let targets = Vec::from_iter((0..=self.below(6)).map(|_| self.target()));
                self.state.publish(count, 16 + frame_bytes, &targets);
            }
        }
    }
}

fn check(seed: u64) {
    let mut run = Run {
        state: Measured::default(),
        random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed.to_le_bytes(); 4].concat()),
        sessions: [5, 50, 500][seed as usize % 3],
        frame_bytes_max: [8, 300, 3_000][seed as usize / 3 % 3],
        has_rare_options: seed / 9 % 2 == 1,
    };
    let room = Room {
        bytes: ROOM_BYTES,
        ..Room::default()
    };
    run.state.apply([Record::Room { room, at_ms: 0 }]);
    let sessions = (1..=run.sessions as u64).map(SessionId);
    for session in sessions.clone() {
        run.state.connect(session, DropPolicy::Newest);
    }
    // Free slots remain for later messages, so the limit follows the peak.
    let mut peak = 0;
    for _ in 0..STEPS {
        run.step();
        peak = peak.max(run.state.queues.bytes() as i64);
        assert!(run.state.variable_bytes() <= 2 * peak, "seed {seed}");
    }

    // A loaded state has neither blocks nor free slots.
    let (mut file, mut loaded) = (Vec::new(), Queues::default());
    run.state.queues.write_to(&mut file).expect("a snapshot");
    let measured = allocation_counter::measure(|| {
        loaded = Queues::read_from(&mut &file[..]).expect("queues");
    });
    let (accounted, allocated) = (run.state.queues.bytes() as i64, measured.bytes_current);
    println!("seed {seed}: {accounted} bytes accounted, {allocated} allocated");
    assert_eq!(
        loaded.bytes() as i64,
        accounted,
        "seed {seed}: counts have drifted"
    );
    assert!(allocated <= 2 * accounted, "seed {seed}");
    assert!(accounted <= 2 * allocated, "seed {seed}");

    sessions.for_each(|session| run.state.end(session));
    assert_eq!(run.state.queues.bytes(), 0, "seed {seed}");
    assert!(
        run.state.allocated <= BLOCKS_BYTES + SLOTS_BYTES,
        "seed {seed}"
    );
}

#[test]
fn the_queues_allocate_about_what_they_account_for() {
    match std::env::var("RAFTMQ_SEED").map(|seed| seed.parse()) {
        Ok(Ok(seed)) => check(seed),
        _ => (0..SEEDS).for_each(check),
    }
}

#[test]
fn one_unacknowledged_message_does_not_keep_the_memory_of_a_burst() {
    let (mut state, sessions) = (Measured::default(), (1..=100).map(SessionId));
    let options = Options {
        qos: 1,
        ..Options::default()
    };
    for session in sessions {
        state.connect(session, DropPolicy::Newest);
        state.publish(3_000, 2_000, &[target(session, options)]);
        state.acknowledge(session, 1);
    }
    let (accounted, allocated) = (state.queues.bytes() as i64, state.variable_bytes());
    assert!(allocated <= 2 * accounted, "{allocated} for {accounted}");
}
