//! The queues in the blocks of a backup.

use raftmq_proto::v1::BackupBlock;

use super::*;

impl Node {
    fn export(&mut self) -> Vec<BackupBlock> {
        let mut blocks = Vec::new();
        let mut push = |block| {
            blocks.push(block);
            Ok::<_, Infallible>(())
        };
        let mut export = Export::of(
            &self.queues,
            self.queues.iter().map(|it| it.0),
            self.now_ms(),
        );
        let Ok(()) = export.write_heads(&mut push);
        let Ok(()) = export.finish(&mut self.files, &mut push);
        blocks
    }

    fn restore(&mut self, saved: &BackupBlock) {
        let mut records = Records::default();
        records.restore_block(&Block::parse(saved).unwrap(), |client_id| {
            Some(Owner {
                client_id,
                ..owner(claim(client_id.parse().unwrap(), 1), GROWING)
            })
        });
        self.last_epoch = self.last_epoch.max(1);
        self.apply_all(&records);
    }

    /// Imports the backup of `old` within the memory, and expects its queues. Returns the size of the backup's messages.
    fn imports_whole(mut old: Node) -> usize {
        let blocks = old.export();
        let mut new = Node::with_disk(DISK_BYTES);
        for block in &blocks {
            new.restore(block);
            assert!(new.queues.bytes() < MEMORY_BYTES);
        }
        new.reload();
        assert!(new.files.lost.is_empty() && !new.queues.is_importing());
        assert!(
            new.queues.spilled_file_bytes() < 2 * old.queues.spilled_file_bytes() + MEMORY_BYTES
        );
        for session in Vec::from_iter(old.queues.iter().map(|it| it.0.0)) {
            assert_eq!(new.drain(session), old.drain(session), "{session}");
        }
        blocks.iter().map(|block| block.bodies.len()).sum()
    }
}

#[test]
fn one_message_for_a_fleet_is_in_the_backup_once() {
    let mut old = Node::with_fleet(1..250);
    old.frame_bytes = 20_000;
    old.publish_to(&one_topic(1..250));
    assert!(Node::imports_whole(old) < 20_100);
}

#[test]
fn groups_of_devices_with_own_commands_keep_each_message_about_once() {
    const ROUNDS: usize = 200;
    let mut old = Node::with_fleet(1..41);
    old.frame_bytes = 2_000;
    for round in 0..ROUNDS as u64 {
        old.publish(1 + round % 40, 1, 1);
        for group in 0..4 {
            old.publish_to(&one_topic(1 + 10 * group..11 + 10 * group));
        }
    }
    let stored_bytes = old.queues.spilled_file_bytes() as usize;
    assert!(stored_bytes > 5 * MEMORY_BYTES as usize);
    let bytes = Node::imports_whole(old);
    assert!(
        bytes < 5 * ROUNDS * 2_000 * 3 / 2,
        "{bytes} of {stored_bytes}"
    );
}

#[test]
fn devices_that_have_returned_their_heads_to_the_disk_still_share_the_rest() {
    let mut old = Node::with_fleet(1..21);
    (0..4_000).for_each(|_| old.publish_to(&one_topic(1..21)));
    for device in 1..21 {
        old.connect(device, GROWING);
        let load = old.next_load(device);
        old.load(load.as_slice());
        old.disconnect(device, 2);
    }
    (0..1_000).for_each(|_| old.publish_to(&one_topic(1..21)));
    old.sweep();
    let bytes = Node::imports_whole(old);
    assert!(bytes < 2 * 5_000 * FRAME_BYTES, "{bytes}");
}

#[test]
fn a_small_queue_opens_before_the_large_ones_are_complete() {
    let mut old = Node::with_fleet(1..4);
    old.publish(1, 1, 5);
    old.publish(2, 1, 3_000);
    old.publish(3, 1, 5);
    assert!(old.queue(1).has_spill() && !old.queue(3).has_spill());
    let mut new = Node::with_disk(DISK_BYTES);
    let blocks = old.export();
    blocks[..2].iter().for_each(|block| new.restore(block));
    assert_eq!([1, 2, 3].map(|it| new.queue(it).epoch()), [1, 0, 1]);
}

#[test]
fn live_messages_for_an_incomplete_queue_leave_memory_to_its_import_and_to_others() {
    let mut old = Node::with_fleet(1..2);
    old.publish(1, 1, 3_000);
    let blocks = old.export();
    let mut new = Node::with_fleet(2..3);
    new.last_serial = old.last_serial;
    new.restore(&blocks[0]);
    let refuses = |node: &Node, session| {
        node.queues.may_refuse() && node.queues.refuses(node.queue(session), 1, node.now_ms())
    };
    while !refuses(&new, 1) {
        new.publish(1, 1, 1);
        assert!(new.queues.bytes() < MEMORY_BYTES / 10 * 8);
    }
    assert!(!refuses(&new, 2));
    for block in &blocks {
        new.restore(block);
        assert!(new.queues.bytes() < MEMORY_BYTES / 10 * 9);
    }
    assert!(new.drain(1).into_iter().eq(1..=new.last_serial));
}

#[test]
fn another_backup_does_not_continue_an_interrupted_import() {
    let mut old = Node::with_fleet(1..2);
    old.publish(1, 1, 1_000);
    let first = old.export();
    old.drain(1);
    old.disconnect(1, 0);
    old.publish(1, 1, 1_000);
    let second = old.export();
    let mut new = Node::with_disk(DISK_BYTES);
    first[..1]
        .iter()
        .chain(&second)
        .for_each(|it| new.restore(it));
    assert!(
        new.queues
            .awaits_other_backup(FIRST.session, second[0].backup_id)
    );
    first.iter().for_each(|block| new.restore(block));
    assert!(new.drain(1).into_iter().eq(1..=1_000));
}

#[test]
fn a_repeated_import_keeps_each_message_once_and_before_the_live_ones() {
    for disk_bytes in [DISK_BYTES, 0] {
        let (mut old, begun) = with_begun_on_disk();
        (0..100).for_each(|_| old.publish_to(&one_topic(1..3)));
        let blocks = old.export();
        let limits = SpillLimits {
            disk_bytes,
            may_begin: disk_bytes > 0,
            memory_bytes: MEMORY_BYTES,
        };
        let mut new = Node::with(8 * MEMORY_BYTES, limits);
        new.last_serial = old.last_serial;
        for block in blocks[..blocks.len() / 2]
            .iter()
            .chain(&blocks)
            .chain(&blocks)
        {
            new.restore(block);
            new.publish_to(&one_topic(1..3));
            new.reload();
        }
        assert_eq!(new.queues.has_spills(), disk_bytes > 0);
        new.connect(1, GROWING);
        let load = new.next_load(1);
        new.load(load.as_slice());
        let front = new.queue(1).after(0).take(2);
        assert!(front.map(|it| (it.stage, it.packet_id)).eq(begun));
        for session in 1..3 {
            let expected = old.drain(session);
            let restored = new.drain(session);
            assert!(restored.starts_with(&expected) && restored.is_sorted_by(|a, b| a < b));
            assert_eq!(restored.last(), Some(&new.last_serial));
        }
    }
}

#[test]
fn a_backup_with_a_copy_for_each_queue_needs_disk_but_no_more_memory() {
    let mut old = Node::with_fleet(1..200);
    old.frame_bytes = 20_000;
    old.publish_to(&one_topic(1..200));
    let mut new = Node::with_disk(DISK_BYTES);
    new.last_epoch = 1;
    for session in 1..200 {
        let client_id = &session.to_string();
        let restored = Owner {
            client_id,
            ..owner(claim(session, 1), GROWING)
        };
        for part in old.queues.backup(SessionId(session), client_id) {
            let mut records = Records::default();
            records.restore(restored, &part).unwrap();
            new.apply_all(&records);
            assert!(new.queues.bytes() < MEMORY_BYTES / 10 * 9);
        }
    }
    assert!((1..200).all(|session| new.drain(session) == [1]));
}

#[test]
fn a_block_that_names_a_missing_message_is_malformed() {
    let mut old = Node::with_fleet(1..2);
    old.publish(1, 1, 2);
    let mut saved = old.export().remove(0);
    assert_eq!(Block::parse(&saved).unwrap().delivery_count(), 2);
    saved.bodies.truncate(saved.bodies.len() / 2);
    assert!(Block::parse(&saved).is_err());
}
