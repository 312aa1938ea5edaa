mod flush_order;
mod histories;

use std::io::{self, BufRead};
use std::path::Path;
use std::process::{Command as Process, Stdio};
use std::time::{Duration, Instant};

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, RaftLogReader, StorageError};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;

use super::disk::{LogDisk, RAFT_DIR};
use super::{LogConfig, LogOpenError, LogStore};
use crate::fixtures;
use crate::raft::state_machine::StateMachine;
use crate::storage::failure::Failure;
use crate::storage::reserve::Reserve;
use crate::storage::segments::{Owner, SEGMENT_BYTES, fail_point, numbers, path_of, power_cut};
use crate::storage::snapshot::DurableSnapshot;
use crate::types::{Command, LogEntry, LogId, TypeConfig, Vote, log_id};

type TestResult = Result<(), Box<dyn std::error::Error>>;

fn id(term: u64, index: u64) -> LogId {
    log_id(term, 1, index)
}

fn entry(term: u64, index: u64, bytes: usize) -> LogEntry {
    let command = Command {
        only_in_term: 0,
        entry: vec![index as u8; bytes].into(),
    };
    LogEntry {
        log_id: id(term, index),
        payload: EntryPayload::Normal(command),
    }
}

fn open(dir: &Path) -> Result<LogStore, LogOpenError> {
    open_with(dir, &everything())
}

fn open_with(dir: &Path, snapshot: &DurableSnapshot) -> Result<LogStore, LogOpenError> {
    open_on(dir, snapshot, Reserve::new(dir, 0), Failure::new())
}

fn open_on(
    dir: &Path,
    snapshot: &DurableSnapshot,
    reserve: Reserve,
    failure: Failure,
) -> Result<LogStore, LogOpenError> {
    let groups = [(0, snapshot.clone())];
    let mut logs = open_groups(dir, &groups, reserve, failure)?;
    Ok(logs.remove(0))
}

fn open_groups(
    dir: &Path,
    groups: &[(u32, DurableSnapshot)],
    reserve: Reserve,
    failure: Failure,
) -> Result<Vec<LogStore>, LogOpenError> {
    let config = LogConfig {
        segment_bytes: crate::segments::SEGMENT_BYTES,
        dir,
        owner: owner(),
        reserve,
        failure,
    };
    super::open(config, groups, || Ok(()))
}

fn owner() -> Owner {
    Owner {
        node_id: 1,
        disk_id: "disk".into(),
    }
}

/// A snapshot that covers every index, so every purge is allowed.
fn everything() -> DurableSnapshot {
    let snapshot = DurableSnapshot::default();
    snapshot.reaches(Some(u64::MAX - 1));
    snapshot
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let broken = |error: &dyn std::error::Error| {
            StorageError::read(TypeConfig::err_from_string(error.to_string()))
        };
        let dir = tempfile::tempdir().map_err(|error| broken(&error))?;
        let log = open(dir.path()).map_err(|error| broken(&error))?;
        let state_machine = fixtures::state_machine(dir.path()).map_err(|error| broken(&*error))?;
        Ok((dir, log, state_machine))
    }
}

#[tokio::test]
async fn the_store_passes_the_suite_of_openraft() -> TestResult {
    Box::pin(Suite::test_all(Builder)).await?;
    Ok(())
}

#[tokio::test]
async fn entries_and_votes_survive_reopening() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    assert!(log.is_pristine());
    log.save_vote(&Vote::new_committed(2, 1)).await?;
    log.blocking_append((0..50).map(|index| entry(2, index, 300)))
        .await?;
    log.truncate_after(Some(id(2, 39))).await?;
    log.purge(id(2, 9)).await?;
    log.save_committed(Some(id(2, 39))).await?;
    log.close();
    drop(log);
    let mut log = open(dir.path())?;
    assert_eq!(log.read_vote().await?, Some(Vote::new_committed(2, 1)));
    assert_eq!(log.read_committed().await?, Some(id(2, 39)));
    let state = log.get_log_state().await?;
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(id(2, 9)), Some(id(2, 39)))
    );
    let entries = log.try_get_log_entries(..).await?;
    assert_eq!(
        entries,
        (10..40)
            .map(|index| entry(2, index, 300))
            .collect::<Vec<_>>()
    );
    assert_eq!(log.bytes(), 30 * 364);
    Ok(())
}

#[tokio::test]
async fn entries_of_several_mebibytes_are_kept() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    for index in 0..6 {
        log.blocking_append([entry(1, index, 5 << 20)]).await?;
    }
    assert_eq!(
        log.limited_get_log_entries(1, 6).await?,
        [entry(1, 1, 5 << 20)]
    );
    log.close();
    let mut log = open(dir.path())?;
    assert_eq!(log.try_get_log_entries(5..).await?, [entry(1, 5, 5 << 20)]);
    Ok(())
}

#[tokio::test]
async fn old_entries_are_read_from_the_disk() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    let all: Vec<_> = (0..2000).map(|index| entry(1, index, 3000)).collect();
    for part in all.chunks(150) {
        log.blocking_append(part.to_vec()).await?;
    }
    assert!(!log.memory.read().slice(.., usize::MAX).on_disk.is_empty());
    assert_eq!(log.try_get_log_entries(..).await?, all);
    assert_eq!(log.try_get_log_entries(700..=900).await?, all[700..=900]);
    log.purge(id(1, 400)).await?;
    assert_eq!(log.try_get_log_entries(..500).await?, all[401..500]);
    Ok(())
}

#[tokio::test]
async fn a_missing_segment_and_a_gap_are_errors() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    for index in 0..20 {
        log.blocking_append([entry(1, index, 1 << 20)]).await?;
    }
    std::fs::remove_file(path_of(&dir.path().join(RAFT_DIR), 1))?;
    assert!(log.limited_get_log_entries(0, 20).await.is_err());
    assert_eq!(log.try_get_log_entries(19..).await?.len(), 1);
    assert!(log.blocking_append([entry(1, 25, 10)]).await.is_err());
    Ok(())
}

#[tokio::test]
async fn a_damaged_entry_fails_the_running_node_with_file_and_remedy() -> TestResult {
    let (dir, failure) = (tempfile::tempdir()?, Failure::new());
    let reserve = Reserve::new(dir.path(), 0);
    let mut log = open_on(dir.path(), &everything(), reserve, failure.clone())?;
    for index in 0..8 {
        log.blocking_append([entry(1, index, 100 << 10)]).await?;
    }
    let segment = path_of(&dir.path().join(RAFT_DIR), 1);
    let file = std::fs::File::options().write(true).open(&segment)?;
    std::os::unix::fs::FileExt::write_all_at(&file, b"rot", 50 << 10)?;
    raftmq_platform::disk::sync_all(&file)?;
    assert!(log.limited_get_log_entries(0, 8).await.is_err());
    let reason = failure.reason().ok_or("the log has not failed")?;
    assert!(reason.contains(&*segment.to_string_lossy()), "{reason}");
    assert!(reason.contains("raftmq ctl join"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn nothing_is_written_when_free_space_is_below_the_reserve() -> TestResult {
    let dir = tempfile::tempdir()?;
    let failure = Failure::new();
    let full = Reserve::new(dir.path(), u64::MAX);
    let mut log = open_on(dir.path(), &everything(), full, failure.clone())?;
    assert!(log.blocking_append([entry(1, 0, 10)]).await.is_err());
    let reason = failure.reason();
    assert!(
        reason.is_some_and(|reason| reason.contains("is full")),
        "the reason is told"
    );
    assert!(
        log.save_vote(&Vote::new(5, 1)).await.is_err(),
        "nothing is written after a failure"
    );
    log.close();
    drop(log);
    assert!(open(dir.path())?.is_pristine(), "nothing was written");
    Ok(())
}

#[tokio::test]
async fn the_waiting_entries_of_all_groups_share_one_flush() -> TestResult {
    let dir = tempfile::tempdir()?;
    let groups: Vec<_> = (0..9).map(|group| (group, everything())).collect();
    let reserve = Reserve::new(dir.path(), 0);
    let mut logs = open_groups(dir.path(), &groups, reserve, Failure::new())?;
    let idle = logs.remove(0);
    let appends = logs
        .iter_mut()
        .map(|log| log.blocking_append([entry(1, 0, 10)]));
    let mut appends = std::pin::pin!(futures::future::try_join_all(appends));
    {
        // The writer reads every group before a flush, so it stops at this lock with its first batch.
        let _busy = idle.memory.write();
        assert!(futures::FutureExt::now_or_never(appends.as_mut()).is_none());
    }
    appends.await?;
    let segment = std::fs::read(path_of(&dir.path().join(RAFT_DIR), 1))?;
    let flushes = segment.windows(4).filter(|bytes| *bytes == b"RMQB").count();
    assert!((1..=2).contains(&flushes), "{flushes} flushes for 8 groups");
    Ok(())
}

/// A second flush would report success for the pages that the first one lost.
#[tokio::test]
async fn nothing_is_acknowledged_or_written_after_a_failed_flush() -> TestResult {
    let dir = tempfile::tempdir()?;
    let (reserve, failure) = (Reserve::new(dir.path(), 0), Failure::new());
    let mut log = open_on(dir.path(), &everything(), reserve, failure.clone())?;
    log.blocking_append([entry(1, 0, 10)]).await?;
    let segment = path_of(&dir.path().join(RAFT_DIR), 1);
    fail_point::fail_next_sync(segment.clone())?;
    assert!(log.blocking_append([entry(1, 1, 10)]).await.is_err());
    let reason = failure.reason().ok_or("the log has not failed")?;
    assert!(reason.contains("injected flush error"), "{reason}");

    let at_failure = std::fs::read(&segment)?;
    assert!(log.blocking_append([entry(1, 2, 10)]).await.is_err());
    assert!(log.truncate_after(Some(id(1, 0))).await.is_err());
    assert!(log.save_vote(&Vote::new(5, 1)).await.is_err());
    assert!(std::fs::read(&segment)? == at_failure, "a later write");
    log.close();
    drop(log);

    let mut log = open(dir.path())?;
    assert_eq!(log.try_get_log_entries(..).await?, [entry(1, 0, 10)]);
    assert_eq!(log.read_vote().await?, None);
    Ok(())
}

/// Polls, because the writer creates and removes segments only after it has acknowledged a batch.
async fn has_segments(dir: &Path, expected: &[u64]) -> TestResult {
    let end = Instant::now() + Duration::from_secs(20);
    while numbers(dir)? != expected {
        if Instant::now() > end {
            return Err(format!("{:?} and not {expected:?}", numbers(dir)?).into());
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

#[tokio::test]
async fn segments_of_purged_entries_are_removed() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    let raft = dir.path().join(RAFT_DIR);
    for index in 0..40 {
        log.blocking_append([entry(1, index, SEGMENT_BYTES as usize / 8)])
            .await?;
    }
    has_segments(&raft, &[1, 2, 3, 4, 5, 6]).await?;
    log.purge(id(1, 30)).await?;
    log.blocking_append([entry(1, 40, 10)]).await?;
    has_segments(&raft, &[4, 5, 6]).await?;
    log.close();
    drop(log);
    let mut log = open(dir.path())?;
    let entries = log.try_get_log_entries(..).await?;
    assert_eq!(entries.len(), 10);
    assert_eq!(entries.first().map(|e| e.log_id), Some(id(1, 31)));
    log.purge(id(1, 40)).await?;
    log.blocking_append([entry(1, 41, 10)]).await?;
    // Segments from before the reopening are removed, too.
    has_segments(&raft, &[7]).await?;
    Ok(())
}

/// Several groups share the segments, and each has its own entries, vote and purges.
#[tokio::test]
async fn groups_do_not_mix() -> TestResult {
    let dir = tempfile::tempdir()?;
    let groups = [(0, everything()), (7, everything())];
    let open = || {
        open_groups(
            dir.path(),
            &groups,
            Reserve::new(dir.path(), 0),
            Failure::new(),
        )
    };
    let logs = open()?;
    let [mut first, mut second] = <[LogStore; 2]>::try_from(logs).map_err(|_| "two logs")?;
    first.save_vote(&Vote::new(3, 1)).await?;
    let large = SEGMENT_BYTES as usize / 3;
    for index in 0..8 {
        first.blocking_append([entry(1, index, large)]).await?;
        second.blocking_append([entry(2, index, 10)]).await?;
    }
    first.purge(id(1, 7)).await?;
    second.truncate_after(Some(id(2, 4))).await?;
    assert!(
        numbers(&dir.path().join(RAFT_DIR))?.contains(&1),
        "the other group needs it"
    );
    first.close();
    drop((first, second));
    let logs = open()?;
    let [mut first, mut second] = <[LogStore; 2]>::try_from(logs).map_err(|_| "two logs")?;
    let state = first.get_log_state().await?;
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(id(1, 7)), Some(id(1, 7)))
    );
    assert_eq!(second.try_get_log_entries(..).await?.len(), 5);
    let votes = (first.read_vote().await?, second.read_vote().await?);
    assert_eq!(votes, (Some(Vote::new(3, 1)), None));
    Ok(())
}

#[tokio::test]
async fn a_purge_that_no_durable_snapshot_covers_stops_the_log_and_keeps_its_entries() -> TestResult
{
    let dir = tempfile::tempdir()?;
    let snapshot = DurableSnapshot::default();
    snapshot.reaches(Some(98));
    let mut log = open_with(dir.path(), &snapshot)?;
    log.blocking_append((0..10).map(|index| entry(1, index, 10)))
        .await?;
    log.purge(id(1, 99)).await?;
    let appended = log.blocking_append([entry(1, 100, 10)]).await;
    assert!(appended.is_err(), "it would leave a gap");
    log.close();
    drop(log);

    let mut log = open_with(dir.path(), &snapshot)?;
    assert_eq!(log.try_get_log_entries(..).await?.len(), 10);
    snapshot.reaches(Some(99));
    log.purge(id(1, 99)).await?;
    log.blocking_append([entry(1, 100, 10)]).await?;
    log.close();
    drop(log);
    let state = open_with(dir.path(), &snapshot)?.get_log_state().await?;
    let ends = (state.last_purged_log_id, state.last_log_id);
    assert_eq!(ends, (Some(id(1, 99)), Some(id(1, 100))));
    Ok(())
}

/// sled releases its lock some time after the last handle to the database is dropped.
#[test]
fn opening_waits_for_a_log_that_is_still_closing() -> TestResult {
    let dir = tempfile::tempdir()?;
    let log = open(dir.path())?;
    log.close();
    drop(log);
    let database = std::fs::File::open(dir.path().join("raft/state/db"))?;
    // A blocking call, because sled may still hold the lock for a moment.
    rustix::fs::flock(&database, rustix::fs::FlockOperation::LockExclusive)?;
    let (begins, begun) = std::sync::mpsc::channel();
    let path = dir.path().to_owned();
    let opening = std::thread::spawn(move || begins.send(()).is_ok() && open(&path).is_ok());
    begun.recv()?;
    drop(database);
    assert!(opening.join().is_ok_and(|opened| opened));
    Ok(())
}

#[tokio::test]
async fn one_request_takes_a_bounded_part_of_the_log() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    log.blocking_append((0..40).map(|index| entry(1, index, 100 << 10)))
        .await?;
    let taken = log.limited_get_log_entries(0, 40).await?;
    assert_eq!(taken.len(), 10, "1 MiB");
    assert_eq!(log.limited_get_log_entries(39, 40).await?.len(), 1);
    Ok(())
}

/// The `acked` file is ahead of the log, as it is after recovery from a damaged tail.
#[tokio::test]
async fn a_log_that_lost_acknowledged_entries_or_its_vote_is_refused() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    log.save_vote(&Vote::new_committed(2, 1)).await?;
    log.blocking_append((0..10).map(|index| entry(2, index, 10)))
        .await?;
    log.close();
    drop(log);
    let kept = dir.path().join("kept");
    std::fs::rename(dir.path().join(RAFT_DIR), &kept)?;
    assert!(
        matches!(open(dir.path()), Err(LogOpenError::Lost { .. })),
        "an empty log in its place"
    );
    std::fs::remove_dir_all(dir.path().join(RAFT_DIR))?;
    std::fs::rename(kept, dir.path().join(RAFT_DIR))?;
    assert!(open(dir.path()).is_ok());
    Ok(())
}

/// A flipped bit anywhere in acknowledged data is detected, and the files stay unchanged for inspection.
#[tokio::test]
async fn a_flipped_bit_is_refused() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    for index in 0..20 {
        log.blocking_append([entry(1, index, 100)]).await?;
    }
    log.close();
    drop(log);
    let segment = path_of(&dir.path().join(RAFT_DIR), 1);
    let whole = std::fs::read(&segment)?;
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..40 {
        let mut damaged = whole.clone();
        let at = rng.random_range(0..whole.len());
        damaged[at] ^= 1 << rng.random_range(0..8);
        std::fs::write(&segment, &damaged)?;
        let refused = open(dir.path()).err();
        let refused = refused.ok_or_else(|| format!("byte {at} was not missed"))?;
        let is_told = matches!(
            refused,
            LogOpenError::Damaged { .. } | LogOpenError::Lost { .. }
        );
        assert!(is_told, "byte {at}: {refused}");
        assert_eq!(std::fs::read(&segment)?, damaged, "it is left as it is");
        assert_eq!(numbers(&dir.path().join(RAFT_DIR))?, [1]);
    }
    std::fs::write(&segment, &whole)?;
    assert!(open(dir.path()).is_ok());
    Ok(())
}

#[tokio::test]
async fn a_damaged_database_of_votes_is_refused_without_a_panic() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    for term in 1..30 {
        log.save_vote(&Vote::new(term, 1)).await?;
    }
    log.close();
    drop(log);
    let file = dir.path().join("raft/state/db");
    let whole = std::fs::read(&file)?;
    let damages = [
        ("empty", Vec::new()),
        ("another file", b"this is no database".repeat(1000)),
        ("overwritten", vec![0xa5; whole.len()]),
    ];
    for (what, damaged) in damages {
        std::fs::write(&file, &damaged)?;
        assert!(open(dir.path()).is_err(), "{what}");
        assert!(
            file.exists(),
            "{what}: the file is left for people to look at"
        );
    }
    Ok(())
}

/// The log also has to open after each power cut.
#[test]
fn acknowledged_entries_survive_a_power_cut_at_any_moment() -> TestResult {
    let dir = tempfile::tempdir()?;
    let raft = dir.path().join(RAFT_DIR);
    // The terms of all entries at each acknowledgement. Each round has its own term.
    let mut promises: Vec<Vec<u64>> = Vec::new();
    let (result, changes) = power_cut::recorded(|| -> TestResult {
        let (mut disk, _) = LogDisk::open(&raft, dir.path(), owner(), &[0])?;
        let mut rng = StdRng::seed_from_u64(7);
        let mut terms: Vec<u64> = Vec::new();
        let mut acknowledge = |terms: &[u64]| {
            power_cut::record(|| power_cut::Change::Acknowledged(terms.len() as u64 - 1));
            promises.push(terms.to_vec());
        };
        for round in 0..60 {
            if round % 7 == 6 {
                // Truncate the tail, as after a leader change.
                terms.truncate(terms.len() - rng.random_range(0..3));
                let next = terms.len() as u64;
                let before = terms.last().map(|term| id(*term, next - 1));
                disk.stage_truncation(0, next, before)?;
                acknowledge(&terms);
            }
            for _ in 0..rng.random_range(1..5) {
                let (term, index) = (round + 1, terms.len() as u64);
                disk.stage_entry(0, &entry(term, index, rng.random_range(0..2000)));
                terms.push(term);
            }
            disk.commit()?;
            acknowledge(&terms);
        }
        Ok(())
    });
    result?;
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        let cut = &changes[..rng.random_range(0..=changes.len())];
        let left = tempfile::tempdir()?;
        power_cut::write_crash_state(cut, dir.path(), left.path(), &mut rng)?;
        let opened = LogDisk::open(&left.path().join(RAFT_DIR), left.path(), owner(), &[0]);
        let (_, memories) = opened.map_err(|error| format!("seed {seed}: {error}"))?;
        let is_promise = |change: &&_| matches!(change, power_cut::Change::Acknowledged(_));
        let promised = promises[..cut.iter().filter(is_promise).count()].last();
        for (index, term) in (0..).zip(promised.into_iter().flatten()) {
            let found = memories[&0].term_of(index);
            assert_eq!(found, Some(*term), "seed {seed}, entry {index}");
        }
    }
    Ok(())
}

/// The last writes of a killed process may be only in the page cache, where a later power cut would lose them.
#[tokio::test]
async fn recovery_flushes_the_files_that_it_reads() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    log.blocking_append([entry(1, 0, 10)]).await?;
    log.close();
    drop(log);
    let (log, changes) = power_cut::recorded(|| open(dir.path()));
    log?.close();
    let raft = dir.path().join(RAFT_DIR);
    for file in [path_of(&raft, 1), raft.join("state/db")] {
        let is_flush =
            |change: &_| matches!(change, power_cut::Change::Sync(path) if *path == file);
        assert!(changes.iter().any(is_flush), "{}", file.display());
    }
    Ok(())
}

/// sled writes such a file at nearly each start. The power may fail before it is complete.
#[tokio::test]
async fn an_unfinished_file_of_the_database_does_no_harm() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    log.blocking_append((0..10).map(|index| entry(1, index, 10)))
        .await?;
    log.close();
    drop(log);
    let unfinished = dir
        .path()
        .join("raft/state/snap.00000000FFFFFFFF.generating");
    std::fs::write(&unfinished, [7; 20])?;
    let mut log = open(dir.path())?;
    assert_eq!(log.try_get_log_entries(..).await?.len(), 10);
    assert!(!unfinished.exists());
    Ok(())
}

/// The child process of `acknowledged_entries_survive_kill_9`: appends entries and prints each acknowledged index.
#[tokio::test]
#[ignore = "it is started by another test, which kills it"]
async fn append_until_killed() -> TestResult {
    let Some(dir) = std::env::var_os("RAFTMQ_TEST_DIR") else {
        return Ok(());
    };
    let mut log = open(Path::new(&dir))?;
    let mut next = log
        .get_log_state()
        .await?
        .last_log_id
        .map_or(0, |last| last.index + 1);
    loop {
        let count = 1 + next % 7;
        log.blocking_append((next..next + count).map(|index| entry(1, index, 500)))
            .await?;
        next += count;
        println!("acked {}", next - 1);
        if next % 64 < 7 && next > 1000 {
            log.purge(id(1, next - 500)).await?;
        }
    }
}

/// `RAFTMQ_KILLS` sets the number of rounds.
#[tokio::test]
async fn acknowledged_entries_survive_kill_9() -> TestResult {
    let rounds: u64 = std::env::var("RAFTMQ_KILLS").map_or(Ok(20), |kills| kills.parse())?;
    // The page cache survives a kill, so a real disk would only slow the test down.
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    let mut before = None;
    for round in 0..rounds {
        let delay = Duration::from_micros(StdRng::seed_from_u64(round).random_range(0..10_000));
        let acked = run_and_kill(dir.path(), delay)?;
        assert!(acked > before, "round {round}: no progress");
        let mut log = open(dir.path()).map_err(|error| format!("round {round}: {error}"))?;
        let last = log.memory.read().last().map(|last| last.index);
        assert!(
            last >= acked,
            "round {round}: acknowledged {acked:?}, found {last:?}"
        );
        let first = log.purged_index().map_or(0, |purged| purged + 1);
        let end = last.map_or(0, |last| last + 1);
        assert!(
            first <= end.saturating_sub(499),
            "round {round}: too much is purged"
        );
        let found = log.try_get_log_entries(..).await?;
        let written = (first..end).map(|index| entry(1, index, 500));
        assert!(
            written.eq(found),
            "round {round}: entries {first}..{end} differ"
        );
        log.close();
        before = last;
    }
    Ok(())
}

/// Kills the child `delay` after its first acknowledgement. Returns the last acknowledged index.
fn run_and_kill(dir: &Path, delay: Duration) -> io::Result<Option<u64>> {
    let mut child = Process::new(std::env::current_exe()?)
        .args([
            "--exact",
            "storage::log::tests::append_until_killed",
            "--ignored",
            "--nocapture",
        ])
        .env("RAFTMQ_TEST_DIR", dir)
        .stdout(Stdio::piped())
        .spawn()?;
    let output = child
        .stdout
        .take()
        .ok_or_else(|| io::Error::other("no output"))?;
    let lines = io::BufReader::new(output).lines().map_while(Result::ok);
    let mut acked = lines.filter_map(|line| line.split("acked ").nth(1)?.parse().ok());
    let first = acked.next();
    std::thread::sleep(delay);
    child.kill()?;
    match child.wait()?.code() {
        Some(code) => Err(io::Error::other(format!("the child exited with {code}"))),
        None => Ok(acked.last().or(first)),
    }
}
