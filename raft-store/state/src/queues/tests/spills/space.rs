//! The disk space that backlogs take, and give back.

use super::*;

#[test]
fn the_subscribers_of_one_topic_share_each_body() {
    const SUBSCRIBERS: u64 = 100;
    const MESSAGES: u64 = 2_000;
    let limits = SpillLimits {
        disk_bytes: DISK_BYTES,
        may_begin: true,
        memory_bytes: 4 << 20,
    };
    let mut node = Node::with(limits.memory_bytes, limits);
    node.frame_bytes = 2_000;
    (1..=SUBSCRIBERS).for_each(|session| node.add_offline(session, GROWING));
    (0..MESSAGES).for_each(|_| node.publish_to(&one_topic(1..SUBSCRIBERS + 1)));
    let written = MESSAGES - node.queue(1).spill().unwrap().tail_after(0).len() as u64;
    let most_bytes = written * (2_000 * 13 / 10 + 16 * SUBSCRIBERS);
    let bytes = node.queues.spilled_file_bytes();
    assert!(
        written > MESSAGES / 2 && bytes <= most_bytes,
        "{bytes} bytes"
    );
    assert!(node.drain(SUBSCRIBERS).into_iter().eq(1..=MESSAGES as u32));
}

#[test]
fn one_message_for_a_fleet_stays_in_memory_because_its_extents_would_take_more() {
    let mut node = Node::with_fleet(1..300);
    node.frame_bytes = 20_000;
    node.publish_to(&one_topic(2..300));
    node.publish(1, 1, 50);
    assert!(node.queue(1).has_spill() && !node.queue(2).has_spill());
}

#[test]
fn a_returning_fleet_has_a_shared_body_in_memory_once() {
    let mut node = Node::with_fleet(1..21);
    node.frame_bytes = 20_000;
    (0..20).for_each(|_| node.publish_to(&one_topic(1..21)));
    (1..21).for_each(|session| node.connect(session, GROWING));
    let loads = Vec::from_iter((1..21).filter_map(|session| node.next_load(session)));
    let before = node.queues.message_bytes();
    node.load(&loads);
    assert!((1..21).all(|session| node.queue(session).after(0).len() == 1));
    assert!(node.queues.message_bytes() < before + 2 * 20_000);
}

#[test]
fn space_comes_back_although_one_device_in_a_hundred_never_returns() {
    let mut node = Node::with_fleet(1..201);
    for _ in 0..50 {
        (1..201).for_each(|device| node.publish(device, 1, 1));
    }
    let all_bytes = node.queues.spilled_file_bytes();
    // Each round thins the files of the one before again.
    for (devices, part) in [(3..101, 0.6), (101..201, 0.02)] {
        devices.for_each(|device| drop(node.drain(device)));
        node.sweep();
        node.reload();
        assert!((node.queues.spilled_file_bytes() as f64) < all_bytes as f64 * part);
    }
    for device in 1..3 {
        let expected = (0..50).map(|round| round * 200 + device as u32);
        assert!(node.drain(device).into_iter().eq(expected));
    }
}

#[test]
fn witnesses_tell_the_dead_part_of_a_file_without_a_read() {
    let mut node = Node::with_fleet(1..2);
    node.publish(1, 1, 1_000);
    let file = node.queues.spill_files(StreamId(0)).next().unwrap();
    let survey = node.survey(file);
    let live_count = |node: &Node| {
        let all = survey.witnesses.iter();
        all.filter(|it| node.queues.is_live(it, 0)).count()
    };
    assert_eq!(live_count(&node), 16);
    let reader = node.queues.waiting_reader(node.queue(1).spill().unwrap());
    let half = file.bytes / 2 / (FRAME_BYTES as u64 + 28) * (FRAME_BYTES as u64 + 96);
    let load = node.read(reader, Portion::Evicted(half));
    node.load(&[load]);
    assert!((6..=10).contains(&live_count(&node)));
}

#[test]
fn the_open_file_is_not_thinned_if_it_has_grown_since_its_survey() {
    let mut node = Node::with_fleet(1..2);
    let open = |node: &Node| node.queues.spill_files(StreamId(0)).last();
    while open(&node).is_none() {
        node.publish(1, 1, 1);
    }
    let file = open(&node).unwrap();
    let survey = node.survey(file);
    while open(&node) == Some(file) {
        node.publish(1, 1, 1);
    }
    assert_eq!(open(&node).unwrap().id, file.id);
    survey.with_record(|record| node.apply(Record::Spill(record)));
    assert!(node.drain(1).into_iter().eq(1..=node.last_serial));
}

#[test]
fn the_space_of_a_queue_is_that_on_disk() {
    let mut node = Node::with_disk(1 << 20);
    node.add_offline(1, GROWING);
    let mut earlier = u64::MAX;
    for _ in 0..10 {
        node.publish(1, 1, 200);
        let spaces = Vec::from_iter(node.queues.space_of(node.queue(1), 0));
        assert_eq!((spaces.len(), spaces[0].limit), (1, Limit::Disk));
        assert!((1..earlier).contains(&spaces[0].free));
        earlier = spaces[0].free;
    }
}
