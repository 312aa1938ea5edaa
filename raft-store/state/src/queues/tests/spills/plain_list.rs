//! With enough disk, a client gets the same messages for any size of memory: those that a plain list would have.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const SESSIONS: u64 = 3;
const WINDOW: usize = 2;

/// A queue as the manual describes it.
#[derive(Default)]
struct PlainList {
    /// Serial number and QoS.
    all: Vec<(u32, u8)>,
    is_connected: bool,
    /// The messages at the front that an earlier connection was sent.
    begun: usize,
    dropped: u64,
}

impl PlainList {
    fn push(&mut self, serial: u32, qos: u8, limits: QueueLimits) {
        let in_flight = if self.is_connected {
            WINDOW
        } else {
            self.begun
        };
        let is_full = limits.growth == Growth::Fixed
            && self.all.len() >= in_flight + limits.waiting_max as usize;
        if is_full && (limits.policy != DropPolicy::Refuse || qos == 0) {
            self.dropped += 1;
            let oldest_qos_0 = self.all.iter().position(|(_, qos)| *qos == 0);
            let has_only_qos_0 = self.all[in_flight..].iter().all(|(_, qos)| *qos == 0);
            let victim = match (limits.policy, qos) {
                (DropPolicy::Oldest, 0) => oldest_qos_0.filter(|_| has_only_qos_0),
                (DropPolicy::Oldest, _) => oldest_qos_0.or(Some(in_flight)),
                (DropPolicy::Newest, 1) => oldest_qos_0,
                _ => None,
            };
            let Some(victim) = victim else { return };
            self.all.remove(victim);
        }
        self.all.push((serial, qos));
    }

    fn take(&mut self, count: usize) -> Vec<u32> {
        let count = count.min(self.all.len());
        self.begun = self.begun.saturating_sub(count);
        self.all.drain(..count).map(|(serial, _)| serial).collect()
    }

    /// A QoS 0 message that was sent does not come again.
    fn disconnect(&mut self, sent: usize) {
        let mut front = Vec::from_iter(self.all.drain(..sent.min(self.all.len())));
        front.retain(|(_, qos)| *qos > 0);
        self.begun = self.begun.max(front.len());
        self.all.splice(..0, front);
        self.is_connected = false;
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// So many messages, for the sessions whose bits are set.
    Publish {
        bits: u8,
        qos: u8,
        count: usize,
    },
    /// The client connects, or leaves after it was sent so many messages.
    Toggle(u64, usize),
    Acknowledge(u64, usize),
    /// The leader reads a load, which arrives with the next of these steps.
    Load(u64),
    /// The same for the survey of a file.
    Survey(usize),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let publish = |(bits, qos, count): (_, u8, _)| Step::Publish {
        bits,
        qos: qos.min(1),
        count,
    };
    prop_oneof![
        6 => (1..8_u8, 0..4_u8, 1..12_usize).prop_map(publish),
        2 => (0..SESSIONS, 0..=WINDOW).prop_map(|(session, sent)| Step::Toggle(session, sent)),
        3 => (0..SESSIONS, 1..8_usize).prop_map(|(session, n)| Step::Acknowledge(session, n)),
        3 => (0..SESSIONS).prop_map(Step::Load),
        2 => (0..20_usize).prop_map(Step::Survey),
        1 => Just(Step::Restart),
    ]
}

impl Node {
    /// Loads single deliveries until the client has its window in memory.
    fn fill_window(&mut self, session: u64) {
        while let queue = self.queue(session)
            && let Some(spill) = queue.spill()
            && queue.is_connected()
            && queue.after(0).len() < WINDOW
        {
            let reader = match spill.begun_count() {
                0 => self.queues.waiting_reader(spill),
                _ => self.queues.begun_reader(spill),
            };
            let load = self.read(reader, Portion::Deliveries(1));
            self.load(&[load]);
        }
    }
}

fn play(steps: &[Step], limits: QueueLimits, memory_bytes: u64) {
    let spill_limits = SpillLimits {
        disk_bytes: DISK_BYTES,
        may_begin: true,
        memory_bytes,
    };
    let mut node = Node::with(1 << 30, spill_limits);
    let mut lists = Vec::from_iter((0..SESSIONS).map(|_| PlainList::default()));
    (0..SESSIONS).for_each(|index| node.add_offline(index + 1, limits));
    let (mut late_load, mut late_survey) = (None, None::<Survey>);
    for step in steps {
        match *step {
            Step::Publish { bits, qos, count } => {
                let indexes = (0..SESSIONS).filter(|index| bits >> index & 1 == 1);
                let targets = indexes.clone().map(|it| target(claim(it + 1, 0), qos));
                for _ in 0..count {
                    (1..=SESSIONS).for_each(|session| node.fill_window(session));
                    node.publish_to(&Vec::from_iter(targets.clone()));
                    for index in indexes.clone() {
                        lists[index as usize].push(node.last_serial, qos, limits);
                    }
                }
            }
            Step::Toggle(index, sent) if lists[index as usize].is_connected => {
                node.fill_window(index + 1);
                node.disconnect(index + 1, sent);
                lists[index as usize].disconnect(sent);
            }
            Step::Toggle(index, _) => {
                node.connect(index + 1, limits);
                lists[index as usize].is_connected = true;
            }
            Step::Acknowledge(index, count) => {
                let list = &mut lists[index as usize];
                for _ in 0..count * usize::from(list.is_connected) {
                    node.fill_window(index + 1);
                    assert_eq!(node.take(index + 1, 1), list.take(1));
                }
            }
            Step::Load(index) => {
                let late = std::mem::replace(&mut late_load, node.next_load(index + 1));
                node.load(late.as_slice());
            }
            Step::Survey(position) => {
                let file = node.queues.spill_files(StreamId(0)).nth(position);
                let survey = file.map(|file| node.survey(file));
                if let Some(late) = std::mem::replace(&mut late_survey, survey) {
                    late.with_record(|record| node.apply(Record::Spill(record)));
                }
            }
            Step::Restart => node.reload(),
        }
        node.queues.validate().unwrap();
        for (list, session) in lists.iter().zip(1..) {
            assert_eq!(node.length(session), list.all.len() as u64);
        }
    }
    node.sweep();
    for (list, session) in lists.iter_mut().zip(1..) {
        node.disconnect(session, 0);
        assert_eq!(node.drain(session), list.take(usize::MAX));
    }
    let dropped: u64 = lists.iter().map(|list| list.dropped).sum();
    let reported: u64 = node.files.lost.iter().map(|lost| lost.1).sum();
    assert_eq!((node.lost(Loss::QueueFull), reported), (dropped, dropped));
    assert!(node.files.entries.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_client_gets_the_messages_of_a_plain_list_for_any_size_of_memory(
        steps in prop::collection::vec(step(), 1..120),
        policy in prop::sample::select(&[DropPolicy::Newest, DropPolicy::Oldest, DropPolicy::Refuse]),
        waiting_max in prop::option::weighted(0.8, 1..80_u32),
    ) {
        let limits = QueueLimits {
            waiting_max: waiting_max.unwrap_or(1),
            window: WINDOW as u16,
            policy,
            growth: waiting_max.map_or(Growth::Auto, |_| Growth::Fixed),
        };
        for memory_bytes in [0, 8 << 10, 32 << 10, 1 << 30] {
            play(&steps, limits, memory_bytes);
        }
    }
}
