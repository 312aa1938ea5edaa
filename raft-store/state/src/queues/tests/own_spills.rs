//! The backlogs on disk of protocol version 18. The tests keep the files, and play the leader.

use std::collections::BTreeMap;

use super::super::streams::Entry;
use super::*;

const MEMORY_BYTES: u64 = 64 << 10;
const DISK_BYTES: u64 = 1 << 20;
const FRAME_BYTES: usize = 100;

#[derive(Default)]
struct Files {
    entries: BTreeMap<(StreamId, u64), (String, Message)>,
    lost: Vec<(SessionId, u64, Loss)>,
}

/// The tests give each session its id as its epoch.
fn session_of(queue: &Queue) -> SessionId {
    SessionId(queue.client_id().parse().unwrap())
}

impl Effects for Files {
    fn stream_appended(
        &mut self,
        id: StreamId,
        _: u64,
        _: u64,
        sequence: u64,
        label: &str,
        message: &Message,
    ) {
        let earlier = self
            .entries
            .insert((id, sequence), (label.to_owned(), message.clone()));
        assert!(earlier.is_none(), "a place is used once");
    }

    fn stream_dropped(&mut self, id: StreamId, before: u64) {
        self.entries.retain(|key, _| key.0 != id || key.1 >= before);
    }

    fn lost(&mut self, queue: &Queue, _: &Message, loss: Loss) {
        self.lost.push((session_of(queue), 1, loss));
    }

    fn lost_spilled(&mut self, queue: &Queue, count: u64, loss: Loss) {
        self.lost.push((session_of(queue), count, loss));
    }
}

#[derive(Default)]
struct Node {
    queues: Queues,
    files: Files,
    last_serial: u32,
}

const fn growing(policy: DropPolicy) -> QueueLimits {
    QueueLimits {
        growth: Growth::Auto,
        ..limits(1_000, 2, policy)
    }
}

fn job(claim: Claim) -> Target<'static> {
    let mut job = target(claim, 1);
    job.options.group = "g/t";
    job
}

impl Node {
    fn with_disk(disk_bytes: u64) -> Node {
        let mut node = Node::default();
        let room = Room {
            bytes: MEMORY_BYTES,
            ..Room::default()
        };
        node.apply(Record::Room { room, at_ms: 0 });
        node.apply(Record::LiveFirst);
        node.apply(Record::OwnSpill(OwnSpillRecord::Limits(SpillLimits {
            disk_bytes,
            may_begin: disk_bytes > 0,
            memory_bytes: MEMORY_BYTES,
        })));
        node
    }

    /// With an offline queue for [`FIRST`].
    fn new(policy: DropPolicy) -> Node {
        let mut node = Node::with_disk(DISK_BYTES);
        node.add_offline(FIRST, growing(policy));
        node
    }

    fn apply(&mut self, record: Record<'_>) {
        let mut records = Records::default();
        records.push(&record);
        self.queues
            .apply(records.as_bytes(), &mut self.files)
            .unwrap();
    }

    fn connect(&mut self, claim: Claim, limits: QueueLimits) {
        let client_id = &claim.session.0.to_string();
        self.apply(Record::Claimed(Owner {
            client_id,
            ..owner(claim, limits)
        }));
    }

    fn add_offline(&mut self, claim: Claim, limits: QueueLimits) {
        self.connect(claim, limits);
        let sent_upto = Some(0);
        self.apply(Record::Disconnected { claim, sent_upto });
    }

    fn publish_to(&mut self, targets: &[Target<'_>], count: usize) {
        for _ in 0..count {
            self.last_serial += 1;
            let mut frame = self.last_serial.to_le_bytes().to_vec();
            frame.resize(FRAME_BYTES, 0);
            self.apply(Record::Published {
                source: Source::Unchecked,
                at_ms: self.last_serial.into(),
                frame: &frame,
                targets: &encoded(targets),
            });
        }
    }

    fn publish(&mut self, count: usize) {
        self.publish_to(&[target(FIRST, 1)], count);
    }

    fn queue(&self) -> &Queue {
        self.queues.queue(FIRST.session).unwrap()
    }

    fn length(&self, claim: Claim) -> u64 {
        let queue = self.queues.queue(claim.session).unwrap();
        self.queues.counts_of(queue).deliveries()
    }

    fn lost(&self, claim: Claim, loss: Loss) -> u64 {
        let own = self
            .files
            .lost
            .iter()
            .filter(|lost| (lost.0, lost.2) == (claim.session, loss));
        own.map(|lost| lost.1).sum()
    }

    fn entries(&self, id: StreamId, from: u64) -> impl Iterator<Item = Entry<'_>> {
        let all = self.files.entries.range((id, from)..=(id, u64::MAX));
        all.map(|((_, sequence), (user, message))| Entry {
            sequence: *sequence,
            at_ms: message.at_ms,
            user,
            frame: &message.frame,
        })
    }

    /// The record that the leader would propose for the first spill now.
    fn next_load(&self) -> Option<Records> {
        let spill = self.queues.own_spills().first()?;
        let count = self.queues.wanted_own_load(spill, Rights::Some)? as usize / FRAME_BYTES;
        let (from, mut deliveries) = (spill.numbers().start, Vec::new());
        let mut next = from;
        for entry in self.entries(spill.id(), from).take(count.max(1)) {
            ImportedDelivery::append_spilled(entry.user, entry.at_ms, entry.frame, &mut deliveries)
                .unwrap();
            next += 1;
        }
        let mut records = Records::default();
        records.push(&Record::OwnSpill(OwnSpillRecord::Loaded {
            spill: spill.id(),
            from,
            next,
            expired: 0,
            deliveries: &deliveries,
        }));
        Some(records)
    }

    /// Applies a load twice, as with two leaders.
    fn load(&mut self, records: &Records) {
        for _ in 0..2 {
            self.queues
                .apply(records.as_bytes(), &mut self.files)
                .unwrap();
        }
    }

    /// Completes the head of [`SECOND`], and returns its serial numbers.
    fn take_head(&mut self) -> Vec<u32> {
        let head = self.queue().after(0);
        let serials = Vec::from_iter(head.map(|delivery| serial(self.queues.message(delivery))));
        let (claim, first, last) = (SECOND, 1, self.queue().last_number());
        self.apply(Record::Done { claim, first, last });
        serials
    }

    /// Connects, and takes all messages. While each load is on its way, so many more arrive.
    fn drain(&mut self, arrivals: usize) -> Vec<u32> {
        self.connect(SECOND, self.queue().limits());
        let mut serials = self.take_head();
        while let Some(records) = self.next_load() {
            self.publish(arrivals);
            self.reload();
            self.load(&records);
            assert!(self.queues.bytes() < MEMORY_BYTES / 2 && self.last_serial < 100_000);
            serials.extend(self.take_head());
        }
        serials
    }

    fn reload(&mut self) {
        let saved = snapshot(&self.queues);
        let start = Queues::read_streams_from(&mut &saved[..]).unwrap();
        let files = |queues: &Queues| {
            Vec::from_iter(
                queues
                    .segment_lists()
                    .map(|list| (list.id, list.segments.clone())),
            )
        };
        assert_eq!(
            files(&start),
            files(&self.queues),
            "a new node finds all files"
        );
        self.queues = Queues::read_from(&mut &saved[..]).unwrap();
        assert_eq!(snapshot(&self.queues), saved);
    }
}

#[test]
fn a_backlog_of_many_times_the_memory_arrives_whole_and_in_order_while_new_messages_come() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(5_000);
    assert!(node.queues.bytes() < MEMORY_BYTES * 6 / 10);
    assert_eq!(
        (node.length(FIRST), node.queues.offline_on(|_| true).waiting),
        (5_000, 5_000)
    );
    let serials = node.drain(3);
    assert!(serials.into_iter().eq(1..=node.last_serial));
    assert!(
        node.queues.own_spills().is_empty()
            && node.files.entries.is_empty()
            && node.files.lost.is_empty()
    );
    assert_eq!(
        (
            node.queues.message_bytes(),
            node.queues.spilled_file_bytes()
        ),
        (0, 0)
    );
}

#[test]
fn nothing_goes_to_disk_before_the_queues_use_half_of_their_memory() {
    let mut node = Node::new(DropPolicy::Newest);
    while node.queues.own_spills().is_empty() {
        node.publish(1);
    }
    assert!(node.queues.bytes().abs_diff(MEMORY_BYTES / 2) < 2 * FRAME_BYTES as u64);
}

#[test]
fn without_a_part_of_the_disk_the_rules_for_memory_apply() {
    let mut node = Node::with_disk(0);
    node.add_offline(FIRST, growing(DropPolicy::Newest));
    node.publish(1_000);
    assert!(node.files.entries.is_empty() && node.lost(FIRST, Loss::NoRoom) > 500);
}

#[test]
fn messages_for_a_fleet_begin_no_spill_and_no_more_than_the_most_queues_get_one() {
    let mut node = Node::with_disk(DISK_BYTES);
    let fleet = Vec::from_iter((1..=OWN_SPILLS_MAX as u64 + 1).map(|id| claim(id, id)));
    let targets = Vec::from_iter(fleet.iter().map(|device| target(*device, 1)));
    (fleet.iter()).for_each(|device| node.add_offline(*device, growing(DropPolicy::Newest)));
    node.publish_to(&targets, 10);
    assert!(node.queues.bytes() > MEMORY_BYTES / 2 && node.queues.own_spills().is_empty());
    targets.iter().for_each(|one| node.publish_to(&[*one], 1));
    assert_eq!(node.queues.own_spills().len(), OWN_SPILLS_MAX);
}

#[test]
fn a_delivery_keeps_its_options_on_disk() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(200);
    let rich = Options {
        qos: 2,
        retain: true,
        packed_ids: &[[1, 0, 0, 0], [255, 255, 255, 15]],
        group: "a b/\u{e9}/#",
    };
    for options in [rich, Options::default()] {
        node.publish_to(
            &[Target {
                options,
                ..target(FIRST, 0)
            }],
            1,
        );
    }
    let spill = node.queues.own_spill_of(node.queue()).unwrap();
    assert!(spill.has_jobs() && spill.has_qos_0());
    node.connect(SECOND, ROOMY);
    node.take_head();
    node.load(&node.next_load().unwrap());
    let last = node.queue().after(node.queue().last_number() - 2);
    assert!(last.map(Delivery::options).eq([rich, Options::default()]));
}

#[test]
fn a_full_disk_applies_the_policy_and_counts_each_loss() {
    const COUNT: u32 = 10_000;
    for policy in [DropPolicy::Newest, DropPolicy::Oldest] {
        let mut node = Node::new(policy);
        node.publish(COUNT as usize);
        assert!((DISK_BYTES * 8 / 10..DISK_BYTES).contains(&node.queues.spilled_file_bytes()));
        let (lost, serials) = (node.lost(FIRST, Loss::NoDisk), node.drain(0));
        assert!(lost > 0 && serials.is_sorted());
        assert_eq!(serials.len() as u64 + lost, COUNT.into());
        assert_eq!(serials.last() == Some(&COUNT), policy == DropPolicy::Oldest);
    }
    let mut node = Node::new(DropPolicy::Refuse);
    while !node.queues.refuses(node.queue(), 1, 0) {
        node.publish(1);
    }
    node.publish(3);
    assert!(node.queues.spilled_file_bytes() > DISK_BYTES * 8 / 10 && node.files.lost.is_empty());
}

#[test]
fn an_abandoned_backlog_gives_way_to_a_smaller_one() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(10_000);
    node.add_offline(OTHER, growing(DropPolicy::Newest));
    node.publish_to(&[target(OTHER, 1)], 3_000);
    assert_eq!(node.length(OTHER), 3_000);
    assert_eq!(node.length(FIRST) + node.lost(FIRST, Loss::NoDisk), 10_000);
    assert!(node.queues.spilled_file_bytes() <= DISK_BYTES + 200);
}

#[test]
fn the_limits_on_messages_and_on_a_user_count_head_and_spill() {
    let mut node = Node::with_disk(DISK_BYTES);
    node.add_offline(
        FIRST,
        QueueLimits {
            growth: Growth::Fixed,
            ..limits(1_000, 2, DropPolicy::Newest)
        },
    );
    node.publish(1_100);
    assert_eq!(
        (node.length(FIRST), node.lost(FIRST, Loss::QueueFull)),
        (1_000, 100)
    );

    let (mut node, bytes) = (Node::new(DropPolicy::Newest), 200_000);
    let (session, quota) = (FIRST.session, Some(Quota { user: "u", bytes }));
    node.apply(Record::Quota { session, quota });
    node.publish(2_000);
    assert!(node.queue().has_spill() && node.length(FIRST).abs_diff(bytes / 196) < 10);
}

#[test]
fn a_shortage_of_memory_takes_the_large_head_once_and_never_the_spill() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(3_000);
    let in_memory = node.queue().counts().deliveries();
    let fleet = Vec::from_iter((10..90).map(|id| claim(id, id)));
    (fleet.iter()).for_each(|device| node.add_offline(*device, growing(DropPolicy::Newest)));
    for _ in 0..100 {
        node.publish_to(
            &Vec::from_iter(fleet.iter().map(|device| target(*device, 1))),
            1,
        );
        node.next_load().inspect(|records| node.load(records));
    }
    assert!((1..=in_memory).contains(&node.lost(FIRST, Loss::NoRoom)));
    assert!(node.queues.bytes() < MEMORY_BYTES);
}

#[test]
fn a_purge_and_the_end_of_a_session_drop_the_files_and_count_the_messages() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(1_000);
    let (first, count) = (
        node.queues.own_spills()[0].id(),
        node.queues.spilled(node.queue()),
    );
    node.apply(Record::OwnSpill(OwnSpillRecord::Purged {
        spill: first,
        before: count + 1,
    }));
    assert_eq!(node.lost(FIRST, Loss::Purged), count);
    node.publish(500);
    let ids = node.queues.known_ids();
    assert!(
        node.queues.own_spills()[0].id() > first
            && !ids.may_come(first)
            && ids.may_come(StreamId(first.0 + 2))
    );
    node.apply(Record::Ended(FIRST.session));
    assert_eq!(node.lost(FIRST, Loss::SessionEnded), 1_500 - count);
    assert!(node.files.entries.is_empty() && node.queues.own_spills().is_empty());
}

#[test]
fn a_load_counts_what_has_expired_and_what_no_member_has() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(1_000);
    node.apply(Record::OwnSpill(OwnSpillRecord::Loaded {
        spill: node.queues.own_spills()[0].id(),
        from: 1,
        next: 11,
        expired: 3,
        deliveries: &[],
    }));
    assert_eq!(
        [Loss::Expired, Loss::Damaged].map(|loss| node.lost(FIRST, loss)),
        [3, 7]
    );
    assert_eq!(node.length(FIRST), 990);
}

#[test]
fn withheld_messages_stop_the_loading_only_while_all_subscriptions_are_suspended() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(1_000);
    node.connect(SECOND, growing(DropPolicy::Newest));
    let numbers = &Vec::from_iter(
        node.queue()
            .after(0)
            .map(|delivery| delivery.number.to_le_bytes()),
    );
    node.apply(Record::Withheld {
        claim: SECOND,
        until_ms: 10,
        numbers,
    });
    let loads = |rights| {
        node.queues
            .wanted_own_load(&node.queues.own_spills()[0], rights)
            .is_some()
    };
    assert_eq!([Rights::Some, Rights::Suspended].map(loads), [true, false]);
}

#[test]
fn the_jobs_of_an_absent_member_are_loaded_in_large_parts_and_other_messages_in_small_ones() {
    let wanted = |one| {
        let mut node = Node::new(DropPolicy::Newest);
        node.publish_to(&[one], 1_000);
        node.apply(Record::Purged {
            session: FIRST.session,
            upto: u64::MAX,
        });
        node.queues
            .wanted_own_load(&node.queues.own_spills()[0], Rights::Some)
    };
    assert_eq!(wanted(job(FIRST)), Some(MEMORY_BYTES / 4));
    assert_eq!(wanted(target(FIRST, 1)), Some(MEMORY_BYTES / 512));
}

#[test]
fn the_jobs_in_flight_to_a_dead_member_do_not_hold_up_its_spill() {
    let mut node = Node::with_disk(DISK_BYTES);
    let wide = QueueLimits {
        window: 1_000,
        ..growing(DropPolicy::Newest)
    };
    node.add_offline(FIRST, wide);
    node.publish_to(&[job(FIRST)], 1_000);
    assert!(node.next_load().is_none());
    node.connect(SECOND, wide);
    let sent_upto = Some(node.queue().last_number());
    node.apply(Record::Disconnected {
        claim: SECOND,
        sent_upto,
    });
    node.load(&node.next_load().unwrap());
    assert!(node.next_load().is_none(), "one load at a time");
}

#[test]
fn the_end_of_a_session_drops_no_job_that_has_just_entered_its_spill() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(1_000);
    node.publish_to(&[job(FIRST)], 1);
    node.apply(Record::Ended(FIRST.session));
    assert_eq!(node.lost(FIRST, Loss::SessionEnded), 0);
    assert_eq!(node.length(FIRST), 1_001);
}

#[test]
fn a_job_from_a_spill_moves_only_to_a_member_without_one_and_may_begin_one_there() {
    let mut node = Node::new(DropPolicy::Newest);
    node.add_offline(OTHER, growing(DropPolicy::Newest));
    node.publish_to(&[job(FIRST)], 1_000);
    let mut moves = Vec::new();
    for delivery in node.queue().after(0) {
        moves.extend(delivery.number.to_le_bytes());
        job(OTHER).append_to(&mut moves);
    }
    node.publish_to(&[job(OTHER)], 1);
    node.apply(Record::Moved {
        claim: FIRST,
        at_ms: 0,
        moves: &moves,
    });
    assert!(node.queues.queue(OTHER.session).unwrap().has_spill());
    assert!(node.length(OTHER) < 10 && node.length(FIRST) + node.length(OTHER) == 1_001);
}

#[test]
fn a_restored_backlog_spills_again_and_stays_before_the_messages_that_arrive_meanwhile() {
    let mut old = Node::new(DropPolicy::Newest);
    old.publish(3_000);
    let mut parts = Vec::from_iter(old.queues.backup(FIRST.session, "1"));
    let (front, mut spilled) = (
        parts.pop(),
        old.queues.spilled_parts(FIRST.session).unwrap(),
    );
    for from in spilled.numbers.clone().step_by(500) {
        parts.push(
            spilled
                .part(old.entries(spilled.id, from).take(500))
                .unwrap(),
        );
    }
    let mut new = Node::with_disk(DISK_BYTES);
    new.last_serial = old.last_serial;
    let restored = Owner {
        client_id: "1",
        ..owner(FIRST, growing(DropPolicy::Newest))
    };
    for part in parts.iter().chain(&parts).chain(&front) {
        let mut records = Records::default();
        records.restore(restored, part).unwrap();
        new.load(&records);
        new.publish(1);
    }
    assert!(new.queue().has_spill() && new.files.lost.is_empty());
    assert!(new.drain(0).into_iter().eq(1..=new.last_serial));
}

#[test]
fn the_space_of_a_large_queue_is_that_on_disk() {
    let mut node = Node::new(DropPolicy::Newest);
    let mut earlier = DISK_BYTES;
    for _ in 0..20 {
        node.publish(20);
        let spaces = Vec::from_iter(node.queues.space_of(node.queue(), 0));
        let [
            Space {
                limit: Limit::Disk,
                free,
            },
        ] = spaces[..]
        else {
            panic!("{spaces:?}");
        };
        assert!((DISK_BYTES * 8 / 10..earlier).contains(&free));
        earlier = free;
    }
}

#[test]
fn an_own_spill_drains_before_the_later_messages_of_the_next_protocol() {
    let mut node = Node::new(DropPolicy::Newest);
    node.publish(1_000);
    let limits = node.queues.own_spill_limits().unwrap();
    node.apply(Record::Spill(SpillRecord::Limits(limits)));
    let own_count = node.queues.own_spills()[0].count();
    node.publish(1);
    node.reload();
    assert_eq!(node.queues.own_spills()[0].count(), own_count);
    node.connect(SECOND, growing(DropPolicy::Newest));
    assert!(
        node.queues
            .wanted_load(node.queue(), Rights::Some)
            .is_none()
    );
    let mut serials = node.take_head();
    while let Some(records) = node.next_load() {
        node.load(&records);
        node.queues.validate().unwrap();
        serials.extend(node.take_head());
    }
    assert!(serials.into_iter().eq(1..=1_000));
    assert_eq!(node.length(FIRST), 1);
    assert!(
        node.queues
            .wanted_load(node.queue(), Rights::Some)
            .is_some()
    );
}
