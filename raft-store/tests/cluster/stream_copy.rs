//! Nodes fetch the segments of streams from each other: before they install a snapshot, and after damage.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;

use raftmq_store::queues::{Options, Path, Record, Records, SessionId, Source, Target};
use raftmq_store::streams::{self, StreamId, StreamRecord, encode_limits};
use raftmq_store::{Limits, MembershipError, Mode, Store, Urgency};

use crate::harness::{Cluster, TestResult, until};
use crate::queue_members::join;
use crate::queues::{applied, log_bytes};

const STREAM: StreamId = StreamId(7);
/// A segment then has 15 messages.
const STREAM_BYTES_MAX: u64 = 1 << 20;
const MESSAGE_BYTES: usize = 4 << 10;
/// The history of [`with_history`] takes three seconds at this rate.
const SLOW: u64 = 128 << 10;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// The leader keeps 128 KiB for a follower that is down.
fn small() -> Limits {
    Limits {
        snapshot_log_bytes: 32 << 10,
        log_keep_bytes: 16 << 10,
        ..Limits::default()
    }
}

async fn propose(store: &Store, records: Records) -> TestResult {
    applied(vec![
        store.queues().proposer().propose(records, Urgency::Awaited),
    ])
    .await
}

async fn append(store: &Store, count: u8) -> TestResult {
    let (mut records, mut targets) = (Records::default(), Vec::new());
    let target = Target {
        session: SessionId(STREAM.0),
        path: Path::Stream(""),
        options: Options::default(),
    };
    target.append_to(&mut targets);
    for number in 0..count {
        records.push(&Record::Published {
            source: Source::Unchecked,
            at_ms: 1,
            frame: &[number; MESSAGE_BYTES],
            targets: &targets,
        });
    }
    propose(store, records).await
}

/// Makes the running nodes purge the entries of all messages so far.
async fn purge_logs(cluster: &Cluster) -> TestResult {
    let leader = cluster.store(cluster.leader().await?);
    log_bytes(leader, 400 << 10).await?;
    let end = leader.queues().status().applied_index;
    for id in cluster.running() {
        let is_short = || {
            let status = cluster.store(id).queues().status();
            status.applied_index >= end && status.log_bytes < 256 << 10
        };
        until("the log is purged", || async { is_short().then_some(()) }).await?;
    }
    Ok(())
}

/// Three nodes with 100 messages in seven segments, and in no log.
async fn with_history() -> Outcome<Cluster> {
    let cluster = Cluster::serving_with(3, small()).await?;
    let limits = streams::Limits {
        max_bytes: STREAM_BYTES_MAX,
        max_age_ms: 0,
        refuses: false,
    };
    let mut records = Records::default();
    records.push(&Record::Stream(StreamRecord::Defined {
        version: STREAM.0,
        streams: &encode_limits([(STREAM, limits)]),
    }));
    propose(cluster.store(1), records).await?;
    append(cluster.store(1), 100).await?;
    files_agree(&cluster).await?;
    purge_logs(&cluster).await?;
    Ok(cluster)
}

fn stream_bytes(store: &Store) -> u64 {
    store
        .queues()
        .read()
        .stream(STREAM)
        .map_or(0, |it| it.bytes())
}

/// All entries of the folder `streams`. A subfolder has no content.
fn files(cluster: &Cluster, id: u64) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(cluster.data_dir(id).join("streams"));
    let entries = entries.into_iter().flatten().flatten();
    let named = entries.map(|it| (it.file_name().to_string_lossy().into_owned(), it.path()));
    named
        .map(|(name, path)| (name, std::fs::read(path).unwrap_or_default()))
        .collect()
}

/// Waits until all running nodes have the same files, which hold the whole stream, and returns them.
async fn files_agree(cluster: &Cluster) -> Outcome<BTreeMap<String, Vec<u8>>> {
    until("equal files", || async {
        let first = files(cluster, cluster.running()[0]);
        let bytes: usize = first.values().map(Vec::len).sum();
        let agrees =
            |id| files(cluster, id) == first && stream_bytes(cluster.store(id)) == bytes as u64;
        let is_at_work = first.contains_key("incoming");
        (bytes > 0 && !is_at_work && cluster.running().into_iter().all(agrees)).then_some(first)
    })
    .await
}

/// The file of the second segment.
fn segment(cluster: &Cluster, id: u64) -> PathBuf {
    let name = format!("streams/{:016x}-{:016x}.v1", STREAM.0, 16);
    cluster.data_dir(id).join(name)
}

fn flip_bit(cluster: &Cluster, id: u64, offset: usize) -> TestResult {
    let mut bytes = std::fs::read(segment(cluster, id))?;
    bytes[offset] ^= 1;
    Ok(std::fs::write(segment(cluster, id), bytes)?)
}

async fn lose_disk(cluster: &mut Cluster, id: u64) -> TestResult {
    cluster.kill(id).await?;
    Ok(std::fs::remove_dir_all(cluster.data_dir(id))?)
}

/// Replaces the disk of node 3, and does not wait for the end of its copy.
async fn begin_replacement(cluster: &mut Cluster) -> TestResult {
    lose_disk(cluster, 3).await?;
    cluster.start(3).await?;
    let address = cluster.address_for_others(3);
    let admit = || async { cluster.store(1).admit(3, &address, Mode::Do).await.ok() };
    tokio::select! {
        admitted = until("the node is admitted", admit) => admitted.map(drop),
        copying = not_ready_for(cluster, 3, "is copying the streams") => copying,
    }
}

async fn not_ready_for(cluster: &Cluster, id: u64, text: &str) -> TestResult {
    until(text, || async {
        let health = cluster.store(id).health();
        health.to_string().contains(text).then_some(())
    })
    .await
}

fn fetched_bytes(cluster: &Cluster, id: u64) -> u64 {
    cluster
        .store(id)
        .queues()
        .stream_repairs()
        .fetched_bytes_total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_survives_the_loss_of_each_disk_in_turn() -> TestResult {
    let mut cluster = with_history().await?;
    let history = files(&cluster, 1);
    for id in 1..=3 {
        lose_disk(&mut cluster, id).await?;
        join(&mut cluster, 1 + id % 3, id).await?;
        cluster.all_serve().await?;
        assert_eq!(fetched_bytes(&cluster, id), stream_bytes(cluster.store(id)));
        let repairs = cluster.store(id).queues().stream_repairs();
        assert_eq!(
            repairs.damaged_total, 0,
            "the segments came before the snapshot"
        );
    }
    assert!(files_agree(&cluster).await? == history);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_away_fetches_only_the_messages_that_it_has_missed() -> TestResult {
    let mut cluster = with_history().await?;
    let before = stream_bytes(cluster.store(3));
    cluster.stop(3).await?;
    append(cluster.store(1), 30).await?;
    purge_logs(&cluster).await?;
    cluster.start(3).await?;
    cluster.all_serve().await?;
    files_agree(&cluster).await?;
    assert_eq!(
        fetched_bytes(&cluster, 3),
        stream_bytes(cluster.store(3)) - before
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_shows_on_all_nodes_and_resumes_after_a_kill() -> TestResult {
    let mut cluster = with_history().await?;
    cluster.limits.copy_bytes_per_second = SLOW;
    begin_replacement(&mut cluster).await?;
    let total_bytes = stream_bytes(cluster.store(1));
    for id in 1..=3 {
        let copies = || cluster.store(id).queues().stream_copies().pop();
        let advanced = || async { copies().filter(|it| it.done_bytes > total_bytes / 3) };
        let copy = until("a third of the copy", advanced).await?;
        assert_eq!((copy.node_id, copy.total_bytes), (3, total_bytes));
    }
    assert_eq!(stream_bytes(cluster.store(3)), 0, "the snapshot waits");
    cluster.kill(3).await?;
    cluster.start(3).await?;
    cluster.all_serve().await?;
    assert!(fetched_bytes(&cluster, 3) <= total_bytes / 3 * 2);
    files_agree(&cluster).await?;
    let is_over = || cluster.store(2).queues().stream_copies().is_empty();
    until("no copy shows", || async { is_over().then_some(()) }).await
}

/// The publisher is several times as fast as the limit of the copy, and the leader keeps a fraction of a second of its log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_ends_although_the_stream_is_written_and_trimmed_meanwhile() -> TestResult {
    let mut cluster = with_history().await?;
    cluster.limits.copy_bytes_per_second = SLOW / 2;
    begin_replacement(&mut cluster).await?;
    let publishing = async {
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(50));
        loop {
            pace.tick().await;
            // A failover loses a proposal, which this test does not need.
            let _ = append(cluster.store(1), 5).await;
        }
    };
    let has_joined = || cluster.store(3).health().state.is_current();
    tokio::select! {
        () = publishing => {}
        joined = until("the copy ends", || async { has_joined().then_some(()) }) => joined?,
    }
    files_agree(&cluster).await?;
    assert!(!segment(&cluster, 3).exists(), "the stream was trimmed");
    assert_eq!(cluster.store(3).queues().stream_repairs().damaged_total, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_waits_for_the_only_node_with_an_intact_segment() -> TestResult {
    let mut cluster = with_history().await?;
    cluster.stop(3).await?;
    append(cluster.store(1), 30).await?;
    files_agree(&cluster).await?;
    purge_logs(&cluster).await?;
    cluster.stop(2).await?;
    for id in [1, 3] {
        std::fs::remove_file(segment(&cluster, id))?;
    }
    cluster.start(3).await?;
    not_ready_for(&cluster, 3, "Start node 2").await?;
    cluster.start(2).await?;
    cluster.all_serve().await?;
    assert!(std::fs::read(segment(&cluster, 3))? == std::fs::read(segment(&cluster, 2))?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_that_no_member_has_keeps_no_node_out() -> TestResult {
    let mut cluster = with_history().await?;
    for id in [1, 2] {
        flip_bit(&cluster, id, 30_000)?;
    }
    begin_replacement(&mut cluster).await?;
    until("the loss is reported", || async {
        let queues = cluster.store(3).queues();
        (queues.stream_repairs().lost_segments == 1 && queues.stream_copies().is_empty())
            .then_some(())
    })
    .await?;
    cluster.all_serve().await?;
    let kept = std::fs::read(segment(&cluster, 3))?;
    assert_eq!(
        kept.len(),
        7 * (MESSAGE_BYTES + streams::Entry::OVERHEAD_BYTES as usize)
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scan_makes_one_segment_of_copies_that_are_damaged_at_different_places() -> TestResult {
    let mut cluster = with_history().await?;
    let history = files(&cluster, 1);
    for id in 1..=3 {
        cluster.kill(id).await?;
        flip_bit(&cluster, id, id as usize * 15_000)?;
    }
    for id in 1..=3 {
        cluster.start(id).await?;
    }
    assert!(files_agree(&cluster).await? == history);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_is_removed_while_the_majority_needs_its_segments() -> TestResult {
    let mut cluster = with_history().await?;
    cluster.stop(3).await?;
    std::fs::remove_dir_all(cluster.data_dir(3).join("streams"))?;
    cluster.limits.copy_bytes_per_second = SLOW;
    cluster.start(3).await?;
    not_ready_for(&cluster, 3, "is copying the streams").await?;
    let forecast = || cluster.store(2).remove(1, Mode::Forecast);
    until("the removal is refused", || async {
        let is_for_streams = |reason: &str| reason.contains("node 3 lacks parts of the streams");
        matches!(forecast().await, Err(MembershipError::Refused { reason, .. }) if is_for_streams(&reason)).then_some(())
    })
    .await?;
    files_agree(&cluster).await?;
    until("the removal is allowed", || async {
        forecast().await.map(drop).ok()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_without_space_for_the_streams_does_not_join() -> TestResult {
    let mut cluster = with_history().await?;
    // Three reserves are free, and streams need four.
    cluster.limits.disk_reserve_bytes = raftmq_store::free_bytes(&cluster.data_dir(1)) / 3;
    begin_replacement(&mut cluster).await?;
    not_ready_for(&cluster, 3, "its disk has no space").await?;
    cluster.kill(3).await?;
    cluster.limits = small();
    cluster.start(3).await?;
    cluster.all_serve().await?;
    files_agree(&cluster).await.map(drop)
}
