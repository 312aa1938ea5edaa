//! The order of reports, votes, truncations and commits, relative to the flush of an append.

use futures::FutureExt;
use openraft::storage::IOFlushed;
use tokio::sync::oneshot;

use super::*;
use crate::fixtures::waiting::{soon, until};
use crate::storage::log::hold_writer;

/// Begins an append. Returns the receiver of its report to Raft.
async fn begin_append(
    log: &mut LogStore,
    indexes: std::ops::Range<u64>,
) -> io::Result<oneshot::Receiver<io::Result<()>>> {
    let (callback, report) = TypeConfig::oneshot();
    let entries = indexes.map(|index| entry(1, index, 10));
    log.append(entries, IOFlushed::signal(callback)).await?;
    Ok(report)
}

#[tokio::test]
async fn an_append_is_reported_only_after_its_flush() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    let hold = hold_writer(dir.path());
    let report = begin_append(&mut log, 0..1).await?;
    until(|| hold.is_reached()).await?;
    assert!(report.is_empty());
    assert!(!log.has_flushed(id(1, 0)) && !log.unflushed().is_flushed(0));
    drop(hold);
    soon(report).await???;
    assert!(log.has_flushed(id(1, 0)) && log.unflushed().is_flushed(0));
    Ok(())
}

#[tokio::test]
async fn a_vote_is_saved_only_after_the_flush_of_all_earlier_appends() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    let hold = hold_writer(dir.path());
    // The first append keeps the writer busy, so that it finds the second one together with the vote.
    let first = begin_append(&mut log, 0..1).await?;
    until(|| hold.is_reached()).await?;
    let _second = begin_append(&mut log, 1..2).await?;
    let vote = Vote::new(2, 2);
    let mut saving = Box::pin(log.save_vote(&vote));
    assert!(saving.as_mut().now_or_never().is_none());
    while first.is_empty() {
        hold.allow_one();
        until(|| hold.is_reached()).await?;
    }
    assert!(saving.as_mut().now_or_never().is_none());
    drop(hold);
    Ok(soon(saving).await??)
}

/// In one batch, the append would move the `acked` file past the end of the log.
#[tokio::test]
async fn a_log_opens_after_the_truncation_of_entries_that_waited_for_their_flush() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    let hold = hold_writer(dir.path());
    let _first = begin_append(&mut log, 0..1).await?;
    until(|| hold.is_reached()).await?;
    let _second = begin_append(&mut log, 1..5).await?;
    let mut truncating = Box::pin(log.truncate_after(Some(id(1, 1))));
    assert!(truncating.as_mut().now_or_never().is_none());
    drop(hold);
    soon(truncating).await??;
    log.close();
    drop(log);
    let state = open(dir.path())?.get_log_state().await?;
    assert_eq!(state.last_log_id, Some(id(1, 1)));
    Ok(())
}

#[tokio::test]
async fn the_stored_commit_is_never_beyond_the_stored_entries() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open(dir.path())?;
    log.blocking_append([entry(1, 0, 10)]).await?;
    // The writer's view of an append that arrives after it has collected a batch.
    log.memory.write().insert(entry(1, 1, 10));
    log.save_committed(Some(id(1, 1))).await?;
    log.close();
    drop(log);
    assert_eq!(open(dir.path())?.read_committed().await?, Some(id(1, 0)));
    Ok(())
}
