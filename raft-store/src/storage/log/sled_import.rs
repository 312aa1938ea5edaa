//! Migrates the Raft log of version 0.1.0, which also stored the entries in sled.
//!
//! The new log is built next to the old one and renamed when it is complete. The format number of the data directory is
//! raised before the rename, so the old version can never run on a stale log. A crash at any moment leaves either the
//! old log, which is migrated again, or the new one.

use std::fs;
use std::io;
use std::path::Path;

use prost::Message;
use raftmq_proto::v1 as proto;

use super::disk::{LogDisk, RAFT_DIR};
use super::state::{self, PURGED, VOTE};
use super::{GROUP_OF_THE_FIRST_VERSION, LogOpenError};
use crate::storage::segments::{Owner, sync_dir};
use crate::types::wire::ToRaft;
use crate::types::{LogEntry, LogId, Vote};

/// The directory of the old database.
const OLD_DIR: &str = "log";
const NEW_DIR: &str = "raft.new";
/// The sled segment size that the old version used.
const SEGMENT_BYTES: usize = 8 << 20;
const CACHE_BYTES: u64 = 16 << 20;
/// Approximate size of a write batch.
const BATCH_BYTES: usize = 4 << 20;

/// Migrates the old log in `dir`, if there is one that is not migrated yet. `raise_format` must durably mark the
/// directory so that the old version refuses it.
pub(super) fn migrate(
    dir: &Path,
    owner: &Owner,
    raise_format: impl FnOnce() -> io::Result<()>,
) -> Result<(), LogOpenError> {
    let io_error = |source| LogOpenError::Io {
        path: dir.to_owned(),
        source,
    };
    let (old, new) = (dir.join(OLD_DIR), dir.join(NEW_DIR));
    let has_moved = dir.join(RAFT_DIR).exists();
    if !has_moved {
        remove(&new).map_err(io_error)?;
        if old.exists() {
            tracing::info!(path = %old.display(), "taking over the Raft log of an earlier version");
            copy(dir, &old, &new, owner)?;
        }
        raise_format().map_err(io_error)?;
        if new.exists() {
            sync_dir(dir).map_err(io_error)?;
            fs::rename(&new, dir.join(RAFT_DIR)).map_err(io_error)?;
            sync_dir(dir).map_err(io_error)?;
        }
    }
    remove(&old).map_err(io_error)
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Copies the log from `old` to `new`. `dir` holds the `acked` file.
fn copy(dir: &Path, old: &Path, new: &Path, owner: &Owner) -> Result<(), LogOpenError> {
    let group = GROUP_OF_THE_FIRST_VERSION;
    let io_error = |source| LogOpenError::Io {
        path: new.to_owned(),
        source,
    };
    let config = sled::Config::new()
        .segment_size(SEGMENT_BYTES)
        .cache_capacity(CACHE_BYTES);
    let (db, values) = state::open_database(old, config, "state")?;
    let vote: Option<proto::RaftVote> = state::read(old, &values, group, VOTE)?;
    let purged: Option<proto::RaftLogId> = state::read(old, &values, group, PURGED)?;
    let committed: Option<proto::RaftLogId> = state::read(old, &values, group, b"committed")?;
    let entries = db.open_tree("log");
    let entries = entries.map_err(|error| state::database_error(old, &error))?;

    let mut disk = LogDisk::create(new, owner.clone())?;
    let vote: Option<Vote> = vote.map(ToRaft::to_raft);
    let purged: Option<LogId> = purged.map(ToRaft::to_raft);
    disk.take_state(group, vote, purged).map_err(io_error)?;
    let first = purged.map_or(0, |id| id.index + 1);
    let found = entries.range(key(group, first)..=key(group, u64::MAX));
    for (next, item) in (first..).zip(found) {
        let (key, value) = item.map_err(|error| state::database_error(old, &error))?;
        let index = index_of(&key);
        let damaged = |reason: &str| LogOpenError::Entry {
            path: old.to_owned(),
            index,
            reason: reason.to_owned(),
        };
        let entry = decode(&value).map_err(damaged)?;
        if entry.log_id.index != index {
            return Err(damaged("the value belongs to another index"));
        }
        if index != next {
            return Err(LogOpenError::Lost {
                path: old.to_owned(),
                reason: format!("entry {next} is missing, {index} follows"),
            });
        }
        disk.stage_entry(group, &entry);
        if disk.staged_bytes() > BATCH_BYTES {
            disk.commit().map_err(io_error)?;
        }
    }
    if let Some(committed) = committed {
        disk.stage_committed(group, committed.to_raft());
    }
    disk.commit().map_err(io_error)?;
    drop(disk);
    // Opening fails if acknowledged data is missing. The old log is kept in that case.
    LogDisk::open(new, dir, owner.clone(), &[group]).map(drop)
}

/// Group and index, big endian.
fn key(group: u32, index: u64) -> Vec<u8> {
    [&group.to_be_bytes()[..], &index.to_be_bytes()].concat()
}

fn index_of(key: &[u8]) -> u64 {
    let index = key.get(4..).and_then(|index| index.try_into().ok());
    index.map_or(u64::MAX, u64::from_be_bytes)
}

/// Layout: CRC-32 of the remaining bytes, index, term, entry as protobuf.
fn decode(value: &[u8]) -> Result<LogEntry, &'static str> {
    let (crc, rest) = value.split_first_chunk::<4>().ok_or("it is too short")?;
    if crc32fast::hash(rest) != u32::from_be_bytes(*crc) {
        return Err("the checksum does not match");
    }
    let body = rest.get(16..).ok_or("it is too short")?;
    let entry = proto::RaftLogEntry::decode(body).map_err(|_| "it cannot be decoded")?;
    entry.to_raft().map_err(|_| "it cannot be decoded")
}

#[cfg(test)]
mod tests {
    use openraft::{EntryPayload, RaftLogReader};

    use super::*;
    use crate::storage::failure::Failure;
    use crate::storage::log::{self, LogConfig};
    use crate::storage::reserve::Reserve;
    use crate::storage::snapshot::DurableSnapshot;
    use crate::types::wire::ToWire;
    use crate::types::{Command, log_id};

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    const GROUP: u32 = GROUP_OF_THE_FIRST_VERSION;
    const TERM: u64 = 2;

    fn owner() -> Owner {
        Owner {
            node_id: 1,
            disk_id: "disk".into(),
        }
    }

    fn entry(index: u64) -> LogEntry {
        LogEntry {
            log_id: log_id(TERM, 1, index),
            payload: EntryPayload::Normal(Command {
                only_in_term: 0,
                entry: vec![index as u8; 100].into(),
            }),
        }
    }

    /// Writes a vote and `count` entries in the format of version 0.1.0.
    fn write_old_log(dir: &Path, count: u64) -> TestResult {
        let with_crc = |body: &[u8]| [&crc32fast::hash(body).to_be_bytes()[..], body].concat();
        let config = sled::Config::new().segment_size(SEGMENT_BYTES);
        fs::create_dir_all(dir.join(OLD_DIR))?;
        let (db, values) = state::open_database(&dir.join(OLD_DIR), config, "state")?;
        let vote = Vote::new_committed(TERM, 1).to_wire().encode_to_vec();
        values.insert([&GROUP.to_be_bytes(), VOTE].concat(), with_crc(&vote))?;
        let entries = db.open_tree("log")?;
        for index in 0..count {
            let mut value = [index.to_be_bytes(), TERM.to_be_bytes()].concat();
            value.extend(entry(index).to_wire().encode_to_vec());
            entries.insert(key(GROUP, index), with_crc(&value))?;
        }
        db.flush()?;
        Ok(())
    }

    async fn opens_with_entries(dir: &Path, count: u64) -> TestResult {
        let config = LogConfig {
            segment_bytes: crate::segments::SEGMENT_BYTES,
            dir,
            owner: owner(),
            reserve: Reserve::new(dir, 0),
            failure: Failure::new(),
        };
        let groups = [(GROUP, DurableSnapshot::default())];
        let mut log = log::open(config, &groups, || Ok(()))?.remove(0);
        let expected: Vec<_> = (0..count).map(entry).collect();
        assert_eq!(log.try_get_log_entries(..).await?, expected);
        assert_eq!(log.read_vote().await?, Some(Vote::new_committed(TERM, 1)));
        assert!(!dir.join(OLD_DIR).exists() && !dir.join(NEW_DIR).exists());
        log.close();
        Ok(())
    }

    #[tokio::test]
    async fn an_import_interrupted_before_the_rename_is_repeated() -> TestResult {
        let dir = tempfile::tempdir()?;
        write_old_log(dir.path(), 10)?;
        let crash = || Err(io::Error::other("interrupted"));
        assert!(migrate(dir.path(), &owner(), crash).is_err());
        assert!(dir.path().join(NEW_DIR).exists());
        // The format is not raised yet, so the old version may run again.
        write_old_log(dir.path(), 15)?;
        opens_with_entries(dir.path(), 15).await
    }

    #[tokio::test]
    async fn an_import_interrupted_after_the_rename_keeps_the_new_log() -> TestResult {
        let dir = tempfile::tempdir()?;
        write_old_log(dir.path(), 10)?;
        migrate(dir.path(), &owner(), || Ok(()))?;
        // The remains of the old log.
        write_old_log(dir.path(), 3)?;
        opens_with_entries(dir.path(), 10).await
    }

    #[tokio::test]
    async fn a_truncated_snapshot_of_sled_does_not_stop_the_import() -> TestResult {
        let dir = tempfile::tempdir()?;
        write_old_log(dir.path(), 10)?;
        let old = dir.path().join(OLD_DIR);
        fs::write(old.join("snap.00000000FFFFFFFF.generating"), [7; 20])?;
        opens_with_entries(dir.path(), 10).await
    }
}
