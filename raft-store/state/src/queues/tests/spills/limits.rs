//! The limits of a queue whose backlog is on disk, and those of the disk.

use super::*;

const SMALL_DISK_BYTES: u64 = 1 << 20;

fn fixed(waiting_max: u32, policy: DropPolicy) -> QueueLimits {
    QueueLimits {
        growth: Growth::Fixed,
        ..super::super::limits(waiting_max, 2, policy)
    }
}

#[test]
fn oldest_keeps_the_newest_messages_and_gives_back_the_disk_of_the_others() {
    let mut node = Node::with_disk(DISK_BYTES);
    node.add_offline(1, fixed(2_000, DropPolicy::Oldest));
    node.publish(1, 1, 10_000);
    assert_eq!((node.length(1), node.lost(Loss::QueueFull)), (2_000, 8_000));
    let trim = node.next_load(1).unwrap();
    node.load(&[trim]);
    node.sweep();
    assert!(node.queues.spilled_file_bytes() < 2_000 * 250);
    assert!(node.drain(1).into_iter().eq(8_001..=10_000));
    assert_eq!(node.files.lost.len(), 8_000, "each loss is reported once");
}

#[test]
fn qos_0_on_disk_gives_way_first() {
    let mut node = Node::with_disk(DISK_BYTES);
    node.add_offline(1, fixed(2_000, DropPolicy::Newest));
    node.publish(1, 1, 500);
    node.publish(1, 0, 1_500);
    node.publish(1, 1, 500);
    assert!(node.drain(1).into_iter().eq((1..=500).chain(1_001..=2_500)));
}

#[test]
fn the_limit_of_a_user_counts_the_disk() {
    for policy in [DropPolicy::Newest, DropPolicy::Oldest] {
        let mut node = Node::with_disk(DISK_BYTES);
        node.add_offline(1, growing(policy));
        let bytes = 2_000 * (FRAME_BYTES as u64 + 96);
        let (session, quota) = (FIRST.session, Some(Quota { user: "u", bytes }));
        node.apply(Record::Quota { session, quota });
        node.publish(1, 1, 3_000);
        node.reload();
        let first = if policy == DropPolicy::Oldest {
            1_001
        } else {
            1
        };
        assert!(node.drain(1).into_iter().eq(first..first + 2_000));
    }
}

#[test]
fn denied_messages_on_disk_count_against_no_limit_of_their_queue_until_they_are_allowed() {
    for has_quota in [true, false] {
        let mut node = Node::with_disk(DISK_BYTES);
        if has_quota {
            node.add_offline(1, GROWING);
            let bytes = 2_000 * (FRAME_BYTES as u64 + 96);
            let (session, quota) = (FIRST.session, Some(Quota { user: "u", bytes }));
            node.apply(Record::Quota { session, quota });
        } else {
            node.add_offline(1, fixed(2_000, DropPolicy::Newest));
        }
        node.publish(1, 1, 2_000);
        let deny = |node: &mut Node, count| {
            let mut denied = Denied::default();
            (0..count).for_each(|_| denied.add(&[0; FRAME_BYTES]));
            node.apply(Record::Spill(SpillRecord::Denied {
                claim: node.claim(1),
                spill: node.queue(1).spill().unwrap().id(),
                denied,
            }));
            node.reload();
        };
        deny(&mut node, 2_000);
        node.add_offline(2, GROWING);
        node.publish(2, 1, 1_000);
        assert!(node.queue(1).spill().unwrap().is_all_denied());
        node.publish(1, 1, 1_000);
        assert!(node.files.lost.is_empty());
        deny(&mut node, 0);
        node.publish(1, 1, 10);
        assert_eq!(node.lost(Loss::QueueFull), 10);
        deny(&mut node, 1_500);
        assert!(
            node.drain(1)
                .into_iter()
                .eq((1..=2_000).chain(3_001..=4_000))
        );
        assert_eq!(node.queues.denied_count(), 0);
    }
}

#[test]
fn expired_messages_on_disk_make_room_for_live_ones() {
    let mut node = Node::with_disk(DISK_BYTES);
    node.add_offline(1, fixed(2_000, DropPolicy::Newest));
    node.add_offline(2, GROWING);
    node.publish(1, 1, 20);
    node.expiry_ms = 2_100 * 10_000;
    node.publish(1, 1, 1_980);
    node.expiry_ms = 0;
    node.publish(2, 1, 1_000);
    let bytes = node.queues.spilled_file_bytes();
    node.sweep();
    assert_eq!((node.length(1), node.lost(Loss::Expired)), (20, 1_980));
    assert!(node.queues.spilled_file_bytes() < bytes / 3);
    node.publish(1, 1, 10);
    assert!(node.drain(1).into_iter().eq((1..=20).chain(3_001..=3_010)));
}

#[test]
fn a_load_and_a_thinning_count_an_expired_message_once() {
    for is_load_first in [true, false] {
        let mut node = Node::with_fleet(1..2);
        node.expiry_ms = 100 * 10_000;
        node.publish(1, 1, 30);
        node.expiry_ms = 0;
        node.publish(1, 1, 1_000);
        node.connect(1, GROWING);
        let load = node.next_load(1).unwrap();
        let file = node.queues.spill_files(StreamId(0)).next().unwrap();
        let survey = node.survey(file);
        if is_load_first {
            node.load(std::slice::from_ref(&load));
        }
        survey.with_record(|record| node.apply(Record::Spill(record)));
        node.load(&[load]);
        assert_eq!((node.length(1), node.lost(Loss::Expired)), (1_000, 30));
        assert!(node.drain(1).into_iter().eq(31..=1_030));
    }
}

/// Session 1 has filled the disk up to its mark, and the sweep has found it to be the largest.
fn at_the_ceiling(policy: DropPolicy) -> Node {
    let mut node = Node::with_disk(SMALL_DISK_BYTES);
    node.add_offline(1, growing(policy));
    node.apply(Record::Spill(SpillRecord::Swept(Ceiling {
        spill_bytes: SMALL_DISK_BYTES / 2,
        dead_bytes: 0,
    })));
    while !node.queues.is_at_limit(node.queue(1), 0) {
        node.publish(1, 1, 1);
    }
    assert!(node.queues.spilled_file_bytes() >= SMALL_DISK_BYTES / 10 * 9);
    node
}

#[test]
fn only_the_largest_backlog_is_full_at_the_mark_of_the_disk() {
    for policy in [DropPolicy::Newest, DropPolicy::Oldest, DropPolicy::Refuse] {
        let mut node = at_the_ceiling(policy);
        let count = node.last_serial;
        node.publish(1, 1, 10);
        node.add_offline(2, GROWING);
        node.publish(2, 1, 300);
        assert_eq!(node.length(2), 300);
        let refuses = node.queues.refuses(node.queue(1), 1, 0);
        let expected = match policy {
            DropPolicy::Newest => (1..=count, 10, false),
            DropPolicy::Oldest => (11..=count + 10, 10, false),
            DropPolicy::Refuse => (1..=count + 10, 0, true),
        };
        assert_eq!((node.lost(Loss::NoDisk), refuses), (expected.1, expected.2));
        assert!(node.drain(1).into_iter().eq(expected.0));
    }
}

#[test]
fn a_backlog_that_outruns_the_sweep_leaves_memory_to_the_others() {
    let mut node = at_the_ceiling(DropPolicy::Oldest);
    node.add_offline(2, growing(DropPolicy::Oldest));
    for _ in 0..3 {
        node.publish(1, 1, 5_000);
        node.publish(2, 1, 1);
    }
    assert!(node.queues.is_disk_full() && !node.queues.is_beyond_mark());
    assert_eq!(node.length(2), 3);
    assert_eq!(node.drain(1).last(), Some(&(node.last_serial - 1)));
}

#[test]
fn no_backlog_is_full_while_thinning_can_free_space() {
    let mut node = at_the_ceiling(DropPolicy::Newest);
    node.apply(Record::Spill(SpillRecord::Swept(Ceiling {
        dead_bytes: SMALL_DISK_BYTES / 10,
        ..node.queues.ceiling()
    })));
    node.publish(1, 1, 100);
    assert!(node.files.lost.is_empty());
}

#[test]
fn abandoned_sessions_that_fill_disk_and_memory_do_not_starve_a_client_that_keeps_up() {
    let mut node = Node::with_disk(SMALL_DISK_BYTES);
    node.add_offline(1, GROWING);
    node.publish(1, 1, 10_000);
    assert_eq!(node.length(1) + node.lost(Loss::NoDisk), 10_000);
    assert!(node.queues.spilled_file_bytes() < SMALL_DISK_BYTES / 20 * 21);
    assert!(node.queues.bytes() < MEMORY_BYTES);
    node.connect(2, GROWING);
    for _ in 0..100 {
        node.publish(2, 1, 1);
        assert_eq!(node.take(2, 1), [node.last_serial]);
    }
}

#[test]
fn an_eviction_takes_the_oldest_messages_and_counts_them() {
    let mut node = at_the_ceiling(DropPolicy::Newest);
    let reader = node.queues.waiting_reader(node.queue(1).spill().unwrap());
    let load = node.read(reader, Portion::Evicted(1_000 * (FRAME_BYTES as u64 + 96)));
    node.load(&[load]);
    node.sweep();
    assert!(!node.queues.is_at_limit(node.queue(1), 0));
    assert_eq!(node.lost(Loss::NoDisk), 1_000);
    assert!(node.drain(1).into_iter().eq(1_001..=node.last_serial));
}

#[test]
fn a_stalled_client_and_a_fleet_lose_nothing_beside_a_free_disk() {
    let mut node = Node::with_fleet(2..100);
    node.connect(1, GROWING);
    for _ in 0..40 {
        node.publish(1, 1, 100);
        (2..100).for_each(|device| node.publish(device, 1, 1));
    }
    assert!(node.queues.bytes() < MEMORY_BYTES / 10 * 9 && node.files.lost.is_empty());
    assert_eq!([1, 2].map(|it| node.drain(it).len()), [4_000, 40]);
}

#[test]
fn queues_too_small_for_the_disk_refuse_their_publishers_and_drop_nothing() {
    let mut node = Node::with_fleet(1..500);
    node.frame_bytes = 180;
    node.connect(500, GROWING);
    assert!(!node.queues.may_refuse());
    (1..500).for_each(|device| node.publish(device, 1, 1));
    assert!(node.files.lost.is_empty() && node.files.entries.is_empty());
    let refuses = |session| node.queues.refuses(node.queue(session), 180, node.now_ms());
    assert!(node.queues.may_refuse() && refuses(1) && !refuses(500));
    for device in 1..100 {
        assert_eq!(node.drain(device), [device as u32]);
    }
    assert!(!node.queues.refuses(node.queue(100), 180, node.now_ms()));
}
