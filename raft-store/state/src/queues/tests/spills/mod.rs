//! Backlogs in shared files. The tests keep the files, and play the leader.

mod backups;
mod limits;
mod plain_list;
mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;

use super::*;

const MEMORY_BYTES: u64 = 256 << 10;
const DISK_BYTES: u64 = 1 << 30;
const FRAME_BYTES: usize = 200;

#[derive(Default)]
struct Files {
    /// By file and offset.
    entries: BTreeMap<(StreamId, u64), (String, Message)>,
    /// The entries that no member has intact.
    damaged: BTreeSet<(StreamId, u64)>,
    lost: Vec<(SessionId, u64, Loss)>,
}

impl Effects for Files {
    fn stream_appended(
        &mut self,
        id: StreamId,
        _: u64,
        offset: u64,
        _: u64,
        label: &str,
        message: &Message,
    ) {
        let entry = (label.to_owned(), message.clone());
        let earlier = self.entries.insert((id, offset), entry);
        assert!(earlier.is_none(), "a place is used once");
    }

    fn stream_dropped(&mut self, id: StreamId, _: u64) {
        self.entries.retain(|key, _| key.0 != id);
    }

    fn lost(&mut self, queue: &Queue, _: &Message, loss: Loss) {
        self.lost_spilled(queue, 1, loss);
    }

    fn lost_spilled(&mut self, queue: &Queue, count: u64, loss: Loss) {
        let session = SessionId(queue.client_id().parse().unwrap());
        self.lost.push((session, count, loss));
    }
}

impl ReadEntry for Files {
    type Error = Infallible;

    fn entry_at(
        &mut self,
        file: StreamId,
        offset: u64,
        _: u64,
    ) -> Result<Option<FileEntry>, Infallible> {
        let (label, message) = &self.entries[&(file, offset)];
        let entry = FileEntry::new(label, message.at_ms, message.frame.to_vec().into());
        Ok((!self.damaged.contains(&(file, offset))).then(|| entry.unwrap()))
    }
}

/// A test's frame has its serial number, and then the time of its expiry; 0: none.
fn expiry_of(frame: &[u8]) -> Option<u64> {
    let at_ms = u64::from_le_bytes(*frame[4..].first_chunk().unwrap());
    (at_ms != 0).then_some(at_ms)
}

impl Judge for &Queues {
    fn first_live_place(
        &mut self,
        session: SessionId,
        spill: SpillId,
        places: Range<u64>,
    ) -> Option<u64> {
        Queues::first_live_place(self, session, spill, places)
    }

    fn expiry_ms(&mut self, _: SessionId, _: u64, frame: &[u8]) -> Option<u64> {
        expiry_of(frame)
    }
}

const fn growing(policy: DropPolicy) -> QueueLimits {
    QueueLimits {
        growth: Growth::Auto,
        ..super::limits(1_000, 2, policy)
    }
}

const GROWING: QueueLimits = growing(DropPolicy::Newest);

/// A state with its files. Sessions are numbers, and each message arrives 10 s after the one before.
#[derive(Default)]
struct Node {
    queues: Queues,
    files: Files,
    last_serial: u32,
    last_epoch: u64,
    frame_bytes: usize,
    /// The expiry of the next messages.
    expiry_ms: u64,
}

impl Node {
    fn with(room_bytes: u64, limits: SpillLimits) -> Node {
        let mut node = Node {
            frame_bytes: FRAME_BYTES,
            ..Node::default()
        };
        let room = Room {
            bytes: room_bytes,
            ..Room::default()
        };
        node.apply(Record::Room { room, at_ms: 0 });
        node.apply(Record::LiveFirst);
        node.apply(Record::Spill(SpillRecord::Limits(limits)));
        node
    }

    fn with_disk(disk_bytes: u64) -> Node {
        let limits = SpillLimits {
            disk_bytes,
            may_begin: disk_bytes > 0,
            memory_bytes: MEMORY_BYTES,
        };
        Node::with(MEMORY_BYTES, limits)
    }

    /// With offline queues for these sessions.
    fn with_fleet(sessions: Range<u64>) -> Node {
        let mut node = Node::with_disk(DISK_BYTES);
        sessions.for_each(|session| node.add_offline(session, GROWING));
        node
    }

    fn now_ms(&self) -> u64 {
        u64::from(self.last_serial) * 10_000
    }

    fn apply(&mut self, record: Record<'_>) -> Vec<Claim> {
        let mut records = Records::default();
        records.push(&record);
        self.apply_all(&records)
    }

    fn apply_all(&mut self, records: &Records) -> Vec<Claim> {
        let applied = self.queues.apply(records.as_bytes(), &mut self.files);
        applied.unwrap().stale
    }

    fn queue(&self, session: u64) -> &Queue {
        self.queues.queue(SessionId(session)).unwrap()
    }

    fn claim(&self, session: u64) -> Claim {
        claim(session, self.queue(session).epoch())
    }

    fn connect(&mut self, session: u64, limits: QueueLimits) {
        self.last_epoch += 1;
        self.apply(Record::Claimed(Owner {
            client_id: &session.to_string(),
            ..owner(claim(session, self.last_epoch), limits)
        }));
    }

    /// The connection was sent the first `sent` deliveries of the head.
    fn disconnect(&mut self, session: u64, sent: usize) {
        let last = self.queue(session).after(0).take(sent).last();
        self.apply(Record::Disconnected {
            claim: self.claim(session),
            sent_upto: Some(last.map_or(0, |delivery| delivery.number)),
        });
    }

    fn add_offline(&mut self, session: u64, limits: QueueLimits) {
        self.connect(session, limits);
        self.disconnect(session, 0);
    }

    fn publish_to(&mut self, targets: &[Target<'_>]) {
        self.last_serial += 1;
        let mut frame = self.last_serial.to_le_bytes().to_vec();
        frame.extend(self.expiry_ms.to_le_bytes());
        frame.resize(self.frame_bytes, 0);
        self.apply(Record::Published {
            source: Source::Unchecked,
            at_ms: self.now_ms(),
            frame: &frame,
            targets: &encoded(targets),
        });
    }

    fn publish(&mut self, session: u64, qos: u8, count: usize) {
        for _ in 0..count {
            self.publish_to(&[target(claim(session, 0), qos)]);
        }
    }

    fn length(&self, session: u64) -> u64 {
        self.queues.counts_of(self.queue(session)).deliveries()
    }

    fn lost(&self, loss: Loss) -> u64 {
        let all = self.files.lost.iter().filter(|lost| lost.2 == loss);
        all.map(|lost| lost.1).sum()
    }

    fn read(&mut self, mut reader: SpillReader, portion: Portion) -> Load {
        let now_ms = self.now_ms();
        let has_expired = |_, frame: &[u8]| expiry_of(frame).is_some_and(|at| at <= now_ms);
        let Ok(load) = reader.load(portion, &mut self.files, &has_expired);
        load
    }

    /// The load that the leader would propose now.
    fn next_load(&mut self, session: u64) -> Option<Load> {
        let (reader, portion) = (self.queues).wanted_load(self.queue(session), Rights::Some)?;
        Some(self.read(reader, portion)).filter(|load| !load.is_empty())
    }

    /// Applies loads twice, as with two leaders.
    fn load(&mut self, all: &[Load]) {
        let mut loads = Loads::default();
        all.iter().for_each(|load| loads.push(load));
        for record in [loads.record(); 2].into_iter().flatten() {
            self.apply(Record::Spill(record));
        }
    }

    /// Completes the first `count` deliveries of the head, and returns their serial numbers.
    fn take(&mut self, session: u64, count: usize) -> Vec<u32> {
        let taken = Vec::from_iter(self.queue(session).after(0).take(count));
        let serials = Vec::from_iter(taken.iter().map(|it| serial(self.queues.message(it))));
        if let Some(last) = taken.last().map(|delivery| delivery.number) {
            let claim = self.claim(session);
            self.apply(Record::Done {
                claim,
                first: 1,
                last,
            });
        }
        serials
    }

    /// Connects, and takes all messages.
    fn drain(&mut self, session: u64) -> Vec<u32> {
        self.connect(session, self.queue(session).limits());
        let mut serials = self.take(session, usize::MAX);
        while let Some(load) = self.next_load(session) {
            self.load(&[load]);
            serials.extend(self.take(session, usize::MAX));
        }
        assert!(self.queue(session).spill().is_none());
        serials
    }

    fn survey(&mut self, file: SpillFile) -> Survey {
        let now_ms = self.now_ms();
        let Ok(survey) = Survey::of(file, &mut self.files, &mut &self.queues, now_ms);
        survey.unwrap()
    }

    /// Thins each file that has a dead part, twice as with two leaders.
    fn sweep(&mut self) {
        for file in Vec::from_iter(self.queues.spill_files(StreamId(0))) {
            // The last spill may have ended by expiry.
            if !self.queues.has_spills() {
                return;
            }
            let survey = self.survey(file);
            if survey.live_bytes < file.bytes || !survey.expired_sessions.is_empty() {
                survey.with_record(|record| [(); 2].map(|()| self.apply(Record::Spill(record))));
            }
        }
    }

    /// Checks the state, and replaces it by its snapshot.
    fn reload(&mut self) {
        self.queues.validate().unwrap();
        let saved = snapshot(&self.queues);
        let start = Queues::read_streams_from(&mut &saved[..]).unwrap();
        let files = |queues: &Queues| {
            Vec::from_iter(
                queues
                    .segment_lists()
                    .map(|it| (it.id, it.segments.clone())),
            )
        };
        assert_eq!(files(&start), files(&self.queues), "a new node finds them");
        let bytes = self.queues.bytes();
        self.queues = Queues::read_from(&mut &saved[..]).unwrap();
        assert_eq!(
            (snapshot(&self.queues), self.queues.bytes()),
            (saved, bytes)
        );
    }
}

fn one_topic(sessions: Range<u64>) -> Vec<Target<'static>> {
    sessions.map(|id| target(claim(id, 0), 1)).collect()
}

#[test]
fn a_fleet_keeps_many_times_the_memory_and_gets_it_in_order() {
    const DEVICES: u64 = 150;
    let mut node = Node::with_fleet(1..DEVICES + 1);
    for _ in 0..50 {
        (1..=DEVICES).for_each(|device| node.publish(device, 1, 1));
        assert!(node.queues.bytes() < MEMORY_BYTES / 10 * 8);
    }
    node.reload();
    assert_eq!(node.queues.offline_on(|_| true).waiting, 50 * DEVICES);
    for device in 1..=DEVICES {
        let expected = (0..50).map(|round| (round * DEVICES + device) as u32);
        assert!(node.drain(device).into_iter().eq(expected));
    }
    assert!(node.files.entries.is_empty() && node.files.lost.is_empty());
    assert_eq!(node.queues.message_bytes(), 0);
}

#[test]
fn the_memory_of_a_backlog_grows_with_the_logarithm_of_its_length() {
    let mut node = Node::with_fleet(1..2);
    node.publish(1, 1, 20_000);
    let spill_bytes = node.queues.bytes() - node.queues.message_bytes();
    let files_bytes = MEMORY_BYTES / 16;
    assert!(spill_bytes - files_bytes < 1_000, "{spill_bytes} bytes");
    assert!(node.drain(1).into_iter().eq(1..=20_000));
}

#[test]
fn nothing_goes_to_disk_before_the_messages_use_half_of_their_memory() {
    let mut node = Node::with_fleet(1..2);
    let mut most_bytes = 0;
    while node.files.entries.is_empty() {
        most_bytes = node.queues.bytes();
        node.publish(1, 1, 1);
    }
    assert!(most_bytes.abs_diff(MEMORY_BYTES / 2) < 2 * FRAME_BYTES as u64);
}

#[test]
fn without_a_part_of_the_disk_the_rules_for_memory_apply() {
    let mut node = Node::with_disk(0);
    node.add_offline(1, GROWING);
    node.publish(1, 1, 2_000);
    assert!(node.files.entries.is_empty() && node.lost(Loss::NoRoom) > 1_000);
}

#[test]
fn a_replica_from_a_snapshot_writes_the_same_files() {
    let [mut steady, mut restarted] = [(); 2].map(|()| Node::with_fleet(1..40));
    for round in 0..300 {
        for node in [&mut steady, &mut restarted] {
            node.publish_to(&one_topic(1 + round % 7..40));
            node.publish(1 + round % 39, 1, 3);
        }
        if round % 9 == 0 {
            restarted.reload();
        }
    }
    assert!(steady.queues.spilled_file_bytes() > MEMORY_BYTES);
    assert_eq!(snapshot(&steady.queues), snapshot(&restarted.queues));
}

#[test]
fn a_delivery_keeps_its_options_on_disk() {
    let mut node = Node::with_fleet(1..2);
    let rich = Options {
        qos: 2,
        retain: true,
        packed_ids: &[[1, 0, 0, 0], [255, 255, 255, 15]],
        group: "a b/\u{e9}/#",
    };
    node.publish(1, 1, 1_000);
    for options in [rich, Options::default()] {
        node.publish_to(&[Target {
            options,
            ..target(FIRST, 0)
        }]);
    }
    node.publish(1, 1, 1_000);
    let queue = node.queue(1);
    assert!(node.queues.has_spilled_jobs(queue) && node.queues.has_spilled_qos_0(queue));
    let reader = node.queues.waiting_reader(queue.spill().unwrap());
    let load = node.read(reader, Portion::Deliveries(u64::MAX));
    let options = load.deliveries().map(|delivery| delivery.options);
    assert!(options.skip(1_000).take(2).eq([rich, Options::default()]));
}

/// Session 1 has lost its signal with two QoS 2 deliveries in flight, the first of them received. They are on disk.
fn with_begun_on_disk() -> (Node, Vec<(Stage, u16)>) {
    let mut node = Node::with_fleet(1..3);
    node.connect(1, GROWING);
    node.publish(1, 2, 5);
    let claim = node.claim(1);
    node.apply(Record::Received { claim, number: 1 });
    node.disconnect(1, 2);
    let begun = node.queue(1).after(0).take(2);
    let begun = Vec::from_iter(begun.map(|it| (it.stage, it.packet_id)));
    node.publish(2, 1, 1_000);
    assert!(node.queue(1).after(0).len() == 0 && node.queue(1).has_begun_on_disk());
    (node, begun)
}

#[test]
fn deliveries_in_flight_go_to_disk_and_return_first_with_their_identifiers() {
    let (mut node, begun) = with_begun_on_disk();
    let counts = node.queues.counts_of(node.queue(1));
    assert_eq!((counts.in_flight, counts.waiting), (2, 3));
    node.reload();
    node.connect(1, GROWING);
    let waiting = node.queues.waiting_reader(node.queue(1).spill().unwrap());
    let overtaking = node.read(waiting, Portion::Deliveries(1));
    node.load(&[overtaking]);
    assert_eq!(node.queue(1).after(0).len(), 0);
    while let Some(load) = node.next_load(1) {
        node.load(&[load]);
    }
    let head = Vec::from_iter(node.queue(1).after(0).map(|it| (it.stage, it.packet_id)));
    assert_eq!(head[..2], begun);
    assert_eq!(BTreeSet::from_iter(head.iter().map(|it| it.1)).len(), 5);
    assert_eq!(node.take(1, 5), [1, 2, 3, 4, 5]);
}

#[test]
fn a_late_pubrec_for_a_delivery_on_disk_is_not_confirmed() {
    let (mut node, _) = with_begun_on_disk();
    let claim = node.claim(1);
    assert_eq!(node.apply(Record::Received { claim, number: 2 }), [claim]);
}

#[test]
fn a_purge_keeps_qos_2_in_flight_and_the_end_of_a_session_counts_the_unsent() {
    let (mut node, _) = with_begun_on_disk();
    let spill = node.queue(1).spill().unwrap().id();
    let session = SessionId(1);
    assert_eq!(node.queues.purgeable_spilled(node.queue(1)), 3);
    node.apply(Record::Spill(SpillRecord::Purged { session, spill }));
    assert_eq!((node.length(1), node.lost(Loss::Purged)), (2, 3));
    node.apply(Record::Ended(session));
    node.apply(Record::Ended(SessionId(2)));
    assert_eq!(node.lost(Loss::SessionEnded), 1_000);
    assert!(node.files.entries.is_empty() && node.queues.bytes() == 0);
}

#[test]
fn a_load_for_an_earlier_spill_of_the_session_does_not_count() {
    let mut node = Node::with_fleet(1..3);
    node.publish(2, 1, 1_000);
    node.publish(1, 1, 1_000);
    node.connect(1, GROWING);
    let late = node.next_load(1).unwrap();
    node.drain(1);
    node.disconnect(1, 0);
    node.publish(1, 1, 1_000);
    node.load(&[late]);
    assert!(node.drain(1).into_iter().eq(2_001..=3_000));
}

#[test]
fn a_damaged_body_costs_one_message_and_a_damaged_list_its_own() {
    for (label, expected) in [("", 1), ("l", 11)] {
        let mut node = Node::with_fleet(1..2);
        node.publish(1, 1, 1_000);
        let mut all = node.files.entries.iter();
        let (place, _) = all.find(|(_, entry)| entry.0 == label).unwrap();
        node.files.damaged.insert(*place);
        assert!(node.drain(1).into_iter().eq(expected + 1..=1_000));
        assert_eq!(node.lost(Loss::Damaged), u64::from(expected));
    }
}

#[test]
fn the_jobs_of_an_absent_member_pass_through_its_head_and_outlast_its_session() {
    let mut node = Node::with_fleet(1..2);
    let mut job = target(FIRST, 1);
    job.options.group = "g/t";
    node.publish(1, 1, 1_000);
    assert!(node.next_load(1).is_none());
    (0..2_000).for_each(|_| node.publish_to(&[job]));
    assert!(node.queues.bytes() < MEMORY_BYTES / 10 * 6);
    let session = FIRST.session;
    let mut orphans = 0;
    while node.queues.queue(session).is_some() {
        let load = node.next_load(1);
        node.load(load.as_slice());
        let upto = u64::MAX;
        node.apply(Record::Ending { session, upto });
        node.apply(Record::Ended(session));
        for number in Vec::from_iter(node.queues.orphans().map(|it| it.number)) {
            orphans += 1;
            let targets = &[];
            node.apply(Record::Reassigned { number, targets });
        }
    }
    assert_eq!((orphans, node.lost(Loss::SessionEnded)), (2_000, 1_000));
}
