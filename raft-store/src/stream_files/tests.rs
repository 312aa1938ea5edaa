//! The files under a real state and a real writer. A test applies records as the log does, and keeps them for a replay.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt;
use raftmq_mqtt::budget::Budget;
use raftmq_mqtt::stream_filter::Start;
use tempfile::TempDir;

use super::{Batch, ReadLimits, SegmentKey, StreamFiles, StreamReadError};
use crate::queues::{Queues, Record, Records, Source, Target};
use crate::storage::failure::Failure;
use crate::storage::reserve::{Reserve, free_bytes};
use crate::streams::{Entry, Limits, StreamId, StreamRecord, encode_limits};

const ID: StreamId = StreamId(7);
/// Gives a backlog of 512 KiB, and about 240 KiB each for the latest messages and for blocks.
const BUDGET_BYTES: u64 = 16 << 20;
/// Gives segments of 512 KiB, which hold 512 messages of [`ENTRY_BYTES`].
const STREAM_BYTES: u64 = 8 << 20;
const ENTRY_BYTES: u64 = 1024;
const USER: &str = "user";
/// A reserve that no disk has.
const NO_SPACE: u64 = 1 << 60;
const DEADLINE: Duration = Duration::from_secs(20);
const PAGE: ReadLimits = ReadLimits {
    messages: 100,
    bytes: 1 << 20,
};

struct Node {
    files: StreamFiles,
    queues: Queues,
    failure: Failure,
    snapshot: Queues,
    /// The entries behind the snapshot.
    log: Vec<Vec<u8>>,
    dir: TempDir,
}

/// Every byte depends on the number.
fn frame(number: u64) -> Vec<u8> {
    let mut frame = number.to_le_bytes().repeat(ENTRY_BYTES as usize / 8);
    frame.truncate((ENTRY_BYTES - Entry::OVERHEAD_BYTES) as usize - USER.len());
    frame
}

/// Two messages share each time.
fn time_of(number: u64) -> u64 {
    1_000 + number / 2 * 10
}

fn key(first: u64) -> SegmentKey {
    SegmentKey { stream: ID, first }
}

async fn eventually(what: &str, is_true: impl Fn() -> bool) {
    let wait = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, wait).await.expect(what);
}

impl Node {
    fn open(dir: TempDir, snapshot: Queues, reserve_bytes: u64) -> Node {
        let (reserve, failure) = (Reserve::new(dir.path(), reserve_bytes), Failure::new());
        let budget = Budget::new(BUDGET_BYTES);
        let files = StreamFiles::new(dir.path(), reserve, &budget, failure.clone());
        let files = files.expect("a writer");
        files.start_at(&snapshot).expect("a start");
        Node {
            files,
            queues: snapshot.clone(),
            failure,
            snapshot,
            log: Vec::new(),
            dir,
        }
    }

    fn empty(reserve_bytes: u64) -> Node {
        let dir = tempfile::tempdir().expect("a temporary folder");
        Node::open(dir, Queues::default(), reserve_bytes)
    }

    async fn with_stream(reserve_bytes: u64) -> Node {
        let mut node = Node::empty(reserve_bytes);
        node.define(ID.0, &[(ID, STREAM_BYTES)]).await;
        node
    }

    /// Starts from the snapshot. Returns the log, which is not replayed yet.
    fn reopen(self, reserve_bytes: u64) -> (Node, Vec<Vec<u8>>) {
        self.files.close();
        (Node::open(self.dir, self.snapshot, reserve_bytes), self.log)
    }

    async fn restart(self, reserve_bytes: u64) -> Node {
        let (mut node, log) = self.reopen(reserve_bytes);
        node.replay(log).await;
        node
    }

    async fn replay(&mut self, log: Vec<Vec<u8>>) {
        for entry in log {
            self.apply_entry(entry).await;
        }
        self.files.settle();
    }

    async fn apply_entry(&mut self, entry: Vec<u8>) {
        let room = tokio::time::timeout(DEADLINE, self.files.backlog_has_room());
        room.await.expect("room in the backlog");
        self.apply_at_once(entry);
    }

    fn apply_at_once(&mut self, entry: Vec<u8>) {
        let applied = self.queues.apply(&entry, &mut self.files.capture(&mut ()));
        applied.expect("valid records");
        self.files.follow(&self.queues);
        self.files.announce();
        self.log.push(entry);
    }

    async fn run(&mut self, record: StreamRecord<'_>) {
        let mut records = Records::default();
        records.push(&Record::Stream(record));
        self.apply_entry(records.as_bytes().to_vec()).await;
    }

    async fn define(&mut self, version: u64, sizes: &[(StreamId, u64)]) {
        let limits = |max_bytes| Limits {
            max_bytes,
            ..Limits::UNDEFINED
        };
        let streams = &encode_limits(sizes.iter().map(|(id, bytes)| (*id, limits(*bytes))));
        self.run(StreamRecord::Defined { version, streams }).await;
    }

    fn next(&self) -> u64 {
        self.queues.stream(ID).expect("the stream").next()
    }

    fn published(&self, frame: &[u8]) -> Vec<u8> {
        let (mut targets, mut records) = (Vec::new(), Records::default());
        Target::stream(ID, USER).append_to(&mut targets);
        records.push(&Record::Published {
            source: Source::Unchecked,
            at_ms: time_of(self.next()),
            frame,
            targets: &targets,
        });
        records.as_bytes().to_vec()
    }

    async fn publish_up_to(&mut self, last: u64) {
        for number in self.next()..=last {
            self.apply_entry(self.published(&frame(number))).await;
        }
    }

    async fn flush(&self) {
        let flushed = tokio::time::timeout(DEADLINE, self.files.flush()).await;
        flushed.expect("a flush in time").expect("a flush");
    }

    async fn take_snapshot(&mut self) {
        self.flush().await;
        (self.snapshot, self.log) = (self.queues.clone(), Vec::new());
    }

    /// Asserts that the writer fails, and holds back a flush.
    async fn expect_no_flush(&self) {
        let mut flush = Box::pin(self.files.flush());
        assert!((&mut flush).now_or_never().is_none());
        eventually("a stuck writer", || self.files.space().is_writer_stuck()).await;
        let waited = tokio::time::timeout(Duration::from_millis(250), flush).await;
        assert!(waited.is_err(), "a snapshot would replace the only copy");
    }

    async fn read(&self, from: u64) -> Result<Batch, StreamReadError> {
        self.files.read(ID, from, PAGE).await
    }

    /// Asserts that a reader gets exactly the messages from `first` to the end.
    async fn expect_from(&self, first: u64) {
        let mut next = first;
        loop {
            let batch = self.read(next).await.expect("a batch");
            for entry in &batch.entries {
                let found = (entry.sequence, entry.at_ms, &*entry.user);
                assert_eq!(found, (next, time_of(next), USER));
                assert!(entry.frame == frame(next), "the content of {next}");
                next += 1;
            }
            assert_eq!((batch.next, batch.gap), (next, 0));
            if batch.at_end {
                return assert_eq!(next, self.next());
            }
            assert!(!batch.entries.is_empty());
        }
    }

    fn path(&self, first: u64) -> PathBuf {
        self.files.path(key(first))
    }

    fn overwrite(&self, first: u64, offset: u64, bytes: &[u8]) {
        let file = File::options().write(true).open(self.path(first));
        let written = file.and_then(|file| file.write_all_at(bytes, offset));
        written.expect("a segment file");
    }

    fn contents(&self) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(self.files.folder()).into_iter().flatten();
        let files = entries.flatten().filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            Some((name, fs::read(entry.path()).ok()?))
        });
        files.collect()
    }

    /// Asserts that the folder has the segments of the state with their sizes, and nothing else.
    fn expect_files_of_state(&self) {
        let streams = self.queues.streams();
        let named = streams.flat_map(|(_, stream)| stream.segments());
        let named = named.map(|it| (key(it.first).file_name(), it.bytes as usize));
        let found = self.contents().into_iter();
        let found = found.map(|(name, bytes)| (name, bytes.len()));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(named));
    }

    fn damaged(&self) -> Vec<u64> {
        self.files.damaged().iter().map(|it| it.key.first).collect()
    }

    /// A reserve with which the disk is tight: the writer goes on only if this node is needed.
    fn tight_reserve(&self) -> u64 {
        free_bytes(self.dir.path()) / 2
    }
}

#[tokio::test]
async fn a_node_without_streams_has_no_folder() {
    let node = Node::empty(0);
    node.flush().await;
    assert!(!node.restart(0).await.files.folder().exists());
}

#[tokio::test]
async fn messages_are_read_from_files_and_memory_without_a_seam() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(1_300).await;
    node.expect_from(1).await;
    node.take_snapshot().await;
    node.expect_files_of_state();
    assert_eq!(node.contents().len(), 3);
    let mut node = node.restart(0).await;
    node.publish_up_to(1_400).await;
    for first in [1_300, 700, 513, 512, 1, 1_401] {
        node.expect_from(first).await;
    }
}

#[tokio::test]
async fn a_small_backlog_is_written_without_a_flush() {
    let mut node = Node::with_stream(0).await;
    for last in [1, 2] {
        node.publish_up_to(last).await;
        eventually("an empty backlog", || node.files.backlog_bytes() == 0).await;
        node.expect_files_of_state();
    }
}

#[tokio::test]
async fn the_layout_of_a_file_is_fixed() {
    let mut node = Node::with_stream(0).await;
    node.apply_entry(node.published(b"frame")).await;
    node.flush().await;
    let body = b"\x01\0\0\0\0\0\0\0\xe8\x03\0\0\0\0\0\0\x04\0\0\0userframe";
    let checksum = crc32fast::hash(&[&7_u64.to_le_bytes()[..], body].concat());
    let file = [&29_u32.to_le_bytes()[..], &checksum.to_le_bytes(), body].concat();
    let name = "0000000000000007-0000000000000001.v1".to_owned();
    assert_eq!(node.contents(), BTreeMap::from([(name, file)]));
}

#[tokio::test]
async fn a_read_keeps_its_limits_but_returns_a_message_of_any_size() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(10).await;
    let large = vec![7; 300 << 10];
    node.apply_entry(node.published(&large)).await;
    node.publish_up_to(20).await;
    for _ in ["memory", "file"] {
        for (from, messages, bytes, count) in [(1, 3, 9_999, 3), (1, 9, 2_048, 2), (9, 9, 9_999, 2)]
        {
            let batch = node.files.read(ID, from, ReadLimits { messages, bytes });
            let batch = batch.await.expect("a batch");
            assert_eq!((batch.next, batch.at_end), (from + count, false));
        }
        let tiny = ReadLimits { bytes: 1, ..PAGE };
        let batch = node.files.read(ID, 11, tiny).await.expect("a batch");
        assert!(batch.next == 12 && batch.entries[0].frame == large);
        node.expect_from(12).await;
        node.take_snapshot().await;
        node = node.restart(0).await;
    }
}

#[tokio::test]
async fn a_time_leads_to_the_first_message_that_is_not_earlier() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(1_300).await;
    for _ in ["with an index", "without"] {
        for number in [1_300, 900, 2, 128, 130, 512, 514, 1_024, 1_290] {
            for (at_ms, expected) in [(time_of(number), number), (time_of(number) + 1, number + 2)]
            {
                let found = node.files.resolve(ID, Start::UnixMs(at_ms), 0).await;
                assert_eq!(found, Ok(expected.min(1_301)), "at {at_ms}");
            }
        }
        for (start, expected) in [
            (Start::Earliest, 1),
            (Start::Latest, 1_301),
            (Start::Sequence(9_999), 1_301),
            (Start::AgoMs(10), 598),
            (Start::AgoMs(u64::MAX), 1),
        ] {
            let found = node.files.resolve(ID, start, time_of(600)).await;
            assert_eq!(found, Ok(expected), "{start:?}");
        }
        node.take_snapshot().await;
        node = node.restart(0).await;
    }
}

#[tokio::test]
async fn dropped_segments_lose_their_files_and_readers_learn_the_gap() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(1_300).await;
    node.flush().await;
    let (stream, before) = (ID, 600);
    node.run(StreamRecord::Trimmed { stream, before }).await;
    eventually("a removed file", || !node.path(1).exists()).await;
    node.expect_files_of_state();
    let batch = node.read(13).await.expect("a batch");
    assert_eq!((batch.gap, batch.entries[0].sequence), (500, 513));

    node.publish_up_to(1_310).await;
    node.run(StreamRecord::Emptied { stream }).await;
    let batch = node.read(1_301).await.expect("a batch");
    assert_eq!((batch.gap, batch.next, batch.at_end), (10, 1_311, true));
    node.publish_up_to(1_320).await;
    node.flush().await;
    node.expect_files_of_state();
    node.expect_from(1_311).await;
}

#[tokio::test]
async fn a_waiting_reader_wakes_for_a_message_and_for_the_end_of_the_stream() {
    let mut node = Node::with_stream(0).await;
    let files = node.files.clone();
    let [mut first, mut second] = [1, 2].map(|number| Box::pin(files.wait_for(ID, number)));
    assert_eq!((&mut first).now_or_never(), None);
    node.publish_up_to(1).await;
    assert_eq!(first.now_or_never(), Some(Ok(())));
    assert_eq!((&mut second).now_or_never(), None);
    node.flush().await;
    node.define(ID.0 + 1, &[]).await;
    assert_eq!(second.now_or_never(), Some(Err(StreamReadError::Ended)));
    assert_eq!(node.read(1).await, Err(StreamReadError::Ended));
    eventually("an empty folder", || node.contents().is_empty()).await;
}

#[tokio::test]
async fn a_start_trusts_no_byte_behind_the_snapshot() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(600).await;
    node.take_snapshot().await;
    node.publish_up_to(1_600).await;
    node.flush().await;
    let intact = node.contents();
    // A power cut loses a page, a whole file and the end of a file, and leaves foreign bytes in another.
    node.overwrite(513, 88 * ENTRY_BYTES, &[0; 4_096]);
    node.overwrite(513, 512 * ENTRY_BYTES, b"foreign");
    fs::remove_file(node.path(1_025)).expect("a file");
    fs::write(node.path(1_537), b"torn").expect("a file");

    let (mut node, log) = node.reopen(0);
    node.expect_files_of_state();
    node.replay(log).await;
    node.flush().await;
    assert!(node.contents() == intact && node.damaged().is_empty());
    node.expect_from(1).await;
}

#[tokio::test]
async fn a_file_that_the_log_drops_is_not_missed_at_a_start() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(600).await;
    node.take_snapshot().await;
    node.publish_up_to(1_100).await;
    let (stream, before) = (ID, 1_025);
    node.run(StreamRecord::Trimmed { stream, before }).await;
    node.flush().await;
    let node = node.restart(0).await;
    node.flush().await;
    node.expect_files_of_state();
    assert_eq!(node.files.damaged_total(), 0);
}

#[tokio::test]
async fn a_short_file_stays_damaged_after_later_writes_have_hidden_its_gap() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(100).await;
    node.take_snapshot().await;
    fs::write(node.path(1), b"").expect("a file");
    let mut node = node.restart(0).await;
    node.publish_up_to(110).await;
    node.take_snapshot().await;
    assert_eq!(node.restart(0).await.damaged(), [1]);
}

#[tokio::test]
async fn a_wrong_byte_is_found_by_its_reader_and_never_delivered() {
    // In the length, the checksum, the sequence number and the frame of message 301.
    for offset in [0, 3, 5, 8, 500] {
        let mut node = Node::with_stream(0).await;
        node.publish_up_to(600).await;
        node.take_snapshot().await;
        node.overwrite(1, 300 * ENTRY_BYTES + offset, &[0x0f]);
        let node = node.restart(0).await;
        assert!(node.damaged().is_empty(), "a start reads no message");
        let batch = node.read(250).await.expect("the intact messages");
        assert_eq!((batch.next, batch.at_end), (301, false));
        let refused = node.read(301).await;
        assert_matches!(refused, Err(StreamReadError::Unavailable(_)));
        assert_eq!(node.damaged(), [1]);
        node.expect_from(513).await;
    }
}

#[tokio::test]
async fn an_installed_snapshot_removes_other_files_and_names_the_missing_ones() {
    let (mut node, mut leader) = (Node::with_stream(0).await, Node::with_stream(0).await);
    node.publish_up_to(1_100).await;
    node.flush().await;
    leader.publish_up_to(1_600).await;
    let (stream, before) = (ID, 513);
    leader.run(StreamRecord::Trimmed { stream, before }).await;
    node.queues = leader.queues.clone();
    node.files.reset_to(&node.queues);
    node.publish_up_to(1_610).await;
    node.flush().await;
    node.files.settle();
    assert!(!node.path(1).exists());
    assert_eq!(node.damaged(), [1_025, 1_537]);
    assert_eq!(node.read(513).await.map(|batch| batch.next), Ok(613));
    node.expect_from(1_601).await;
}

#[tokio::test]
async fn applying_waits_for_a_slow_disk_and_memory_stays_bounded() {
    let mut node = Node::with_stream(0).await;
    let files = node.files.clone();
    {
        let _slow = files.shared.changing_files.lock();
        while !files.is_backlog_full() {
            assert!(node.next() <= 512, "the backlog has no limit");
            node.apply_at_once(node.published(&frame(node.next())));
        }
        assert!(files.backlog_has_room().now_or_never().is_none());
    }
    node.publish_up_to(3_000).await;
    node.flush().await;
    node.expect_from(1).await;
    // Only the latest messages and blocks outlive their files.
    fs::remove_dir_all(files.folder()).expect("a folder");
    assert!(node.read(2_000).await.is_err() && node.read(1).await.is_err());
    node.expect_from(2_950).await;
}

fn majority(spare_bytes: i64, age_seconds: u64) -> Option<super::MajoritySpace> {
    let age = Duration::from_secs(age_seconds);
    Some(super::MajoritySpace { spare_bytes, age })
}

#[tokio::test]
async fn a_backlog_without_space_holds_back_the_snapshot_until_it_is_written() {
    let node = Node::with_stream(0).await;
    let reserve_bytes = node.tight_reserve();
    let mut node = node.restart(reserve_bytes).await;
    node.publish_up_to(100).await;
    node.expect_no_flush().await;
    assert!(node.files.space().refuses());
    node.expect_from(1).await;

    node.files.space().judge(0, -1, majority(-1, 0));
    node.flush().await;
    node.expect_files_of_state();
    assert!(node.damaged().is_empty() && node.failure.reason().is_none());
}

#[tokio::test]
async fn a_replay_on_a_tight_disk_writes_again_all_that_the_start_has_cut_off() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(100).await;
    node.take_snapshot().await;
    node.publish_up_to(2_000).await;
    node.flush().await;
    let reserve_bytes = node.tight_reserve();
    let node = node.restart(reserve_bytes).await;
    node.flush().await;
    node.expect_files_of_state();
}

#[tokio::test]
async fn a_full_disk_never_stops_applying_and_keeps_the_log_for_its_gaps() {
    let mut node = Node::with_stream(NO_SPACE).await;
    node.publish_up_to(2_000).await;
    node.expect_no_flush().await;
    assert!(node.failure.reason().is_none());

    let node = node.restart(0).await;
    node.flush().await;
    node.expect_files_of_state();
    node.expect_from(1).await;

    let mut node = node.restart(NO_SPACE).await;
    node.run(StreamRecord::Emptied { stream: ID }).await;
    node.flush().await;
    eventually("a free writer", || !node.files.space().is_writer_stuck()).await;
    assert!(node.damaged().is_empty());
}

#[tokio::test]
async fn a_node_that_alone_lacks_space_takes_snapshots_and_remembers_its_gaps() {
    let mut node = Node::with_stream(NO_SPACE).await;
    node.files.space().judge(0, -1, majority(i64::MAX, 0));
    tokio::time::sleep(Duration::from_millis(500)).await;
    // This report is older than the lack of space. The other disks may be full, too.
    node.files.space().judge(0, -1, majority(i64::MAX, 3_600));
    node.publish_up_to(600).await;
    node.expect_no_flush().await;

    node.files.space().judge(0, -1, majority(i64::MAX, 0));
    let files = node.files.clone();
    eventually("two gaps", || files.unsecured_gaps().len() == 2).await;
    let waited = tokio::time::timeout(Duration::from_millis(500), files.flush()).await;
    assert!(waited.is_err(), "no other node is known to have the gaps");
    for key in files.unsecured_gaps().into_keys() {
        files.secure(key, u64::MAX);
    }
    drop(files);
    node.take_snapshot().await;
    assert_eq!(node.restart(0).await.damaged(), [1, 513]);
}

#[tokio::test]
async fn messages_beyond_the_backlog_are_shared_and_read_and_written_like_others() {
    let mut node = Node::with_stream(0).await;
    let (mut targets, mut records) = (Vec::new(), Records::default());
    Target::stream(ID, USER).append_to(&mut targets);
    for number in 1..=2_000 {
        let (source, at_ms, frame) = (Source::Unchecked, time_of(number), &frame(number));
        records.push(&Record::Published {
            source,
            at_ms,
            frame,
            targets: &targets,
        });
    }
    node.apply_at_once(records.as_bytes().to_vec());
    node.expect_from(1).await;
    node.take_snapshot().await;
    node.restart(0).await.expect_from(1).await;
}

#[tokio::test]
async fn damage_costs_only_its_own_messages_once_no_member_has_them() {
    // A length, a payload, a sector across five messages, and the end of the segment.
    for (offset, size, lost) in [
        (1, 1, 301..302),
        (500, 8, 301..302),
        (512, 4_096, 301..306),
        (211 * ENTRY_BYTES, 9, 512..513),
    ] {
        let mut node = Node::with_stream(0).await;
        node.publish_up_to(600).await;
        node.take_snapshot().await;
        node.overwrite(1, 300 * ENTRY_BYTES + offset, &vec![0x0f; size]);
        let node = node.restart(0).await;
        node.expect_from(lost.end).await;
        assert!(node.read(lost.start).await.is_err(), "a repair may come");
        node.files.report_loss(key(1));
        let before = node.read(lost.start - 1).await.expect("a message");
        assert_eq!((before.gap, before.next), (0, lost.start));
        let behind = node.read(lost.start).await.expect("a gap");
        assert_eq!(
            (behind.gap, behind.entries[0].sequence),
            (lost.end - lost.start, lost.end)
        );
    }
}

#[tokio::test]
async fn messages_that_follow_known_damage_are_read_after_a_restart() {
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(100).await;
    node.take_snapshot().await;
    node.overwrite(1, 99 * ENTRY_BYTES, &[0; 512]);
    let mut node = node.restart(0).await;
    assert!(node.read(100).await.is_err());
    node.publish_up_to(200).await;
    node.take_snapshot().await;
    node.restart(0).await.expect_from(101).await;
}

/// The bytes that this thread fetches from a disk during `work`.
#[cfg(target_os = "linux")]
fn bytes_from_disk(work: impl FnOnce()) -> u64 {
    let count = || -> u64 {
        let text = fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        let mut lines = text.lines();
        let bytes = lines.find_map(|line| line.strip_prefix("read_bytes: "));
        bytes.map_or(0, |bytes| bytes.parse().expect("a number"))
    };
    let before = count();
    work();
    count() - before
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_scan_reads_from_the_disk_and_leaves_nothing_in_the_page_cache() {
    const HALF_A_SEGMENT: u64 = 256 * ENTRY_BYTES;
    let mut node = Node::with_stream(0).await;
    node.publish_up_to(600).await;
    node.take_snapshot().await;
    let path = node.files.path(key(1));
    let read = || drop(fs::read(&path).expect("a segment"));
    raftmq_platform::os::drop_cache(&File::open(&path).expect("a segment")).expect("advice");
    if bytes_from_disk(read) < HALF_A_SEGMENT {
        println!("LEFT OUT: the folder for temporary files is on no disk");
        return;
    }
    let scan = || assert!(node.files.scrub(key(1)).expect("intact") > 0);
    assert!(
        bytes_from_disk(scan) >= HALF_A_SEGMENT,
        "the scan trusts the cache"
    );
    assert!(
        bytes_from_disk(read) >= HALF_A_SEGMENT,
        "the pages have stayed"
    );
}
