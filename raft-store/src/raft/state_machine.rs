//! openraft's state machine for a group: applies entries, and builds and installs snapshots.
//!
//! The state is held in memory. A restart recovers it from the last snapshot and the committed entries after it,
//! before Raft starts.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftLogReader, RaftSnapshotBuilder};
use parking_lot::Mutex;

use super::any_state::{AnyState, WriteFrozen};
use crate::error::OpenError;
use crate::storage::failure::Failure;
use crate::storage::loading::Loading;
use crate::storage::log::{LogStore, Unflushed, entry_bytes};
use crate::storage::snapshot::{self, DurableSnapshot};
use crate::types::replicated::Replicated;
use crate::types::snapshot_file::SnapshotFile;
use crate::types::{
    Command, LogEntry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
};

/// A node that catches up applies many entries at once. After this time it lets its thread send and answer heartbeats.
const APPLY_SLICE: Duration = Duration::from_millis(2);

/// A group that installs a snapshot holds its state twice. The memory budget has room for one such copy.
static INSTALLING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

type CurrentSnapshot = Arc<Mutex<Option<(SnapshotMeta, SnapshotFile)>>>;

/// The snapshot storage of a group.
#[derive(Clone, Debug)]
struct Place {
    group: u32,
    dir: PathBuf,
    current: CurrentSnapshot,
    /// Held while a file is flushed and renamed. Raft's thread locks only `current`, and so never waits for the disk.
    keeping: Arc<Mutex<()>>,
    durable: DurableSnapshot,
}

/// See the module's documentation.
pub(crate) struct StateMachine {
    place: Place,
    state: Arc<dyn AnyState>,
    /// Those of the group's log, from [`StateMachine::replay`] on.
    unflushed: Unflushed,
    failure: Failure,
    applied: Option<LogId>,
    membership: StoredMembership,
}

impl StateMachine {
    /// Loads the latest snapshot in `dir` into the state, if there is one.
    pub(crate) fn open(
        dir: PathBuf,
        group: u32,
        durable: DurableSnapshot,
        state: Arc<impl Replicated>,
        failure: Failure,
    ) -> Result<Self, OpenError> {
        let io_error = |source| OpenError::Io {
            path: dir.clone(),
            source,
        };
        std::fs::create_dir_all(&dir).map_err(io_error)?;
        snapshot::remove_unfinished(&dir).map_err(io_error)?;
        let place = Place {
            group,
            dir: dir.clone(),
            current: CurrentSnapshot::default(),
            keeping: Arc::default(),
            durable,
        };
        let mut this = Self {
            place,
            state,
            unflushed: Unflushed::default(),
            failure,
            applied: None,
            membership: StoredMembership::default(),
        };
        if let Some(path) = snapshot::latest(&dir, group).map_err(io_error)? {
            let unreadable = |reason: String| OpenError::Snapshot {
                path: path.clone(),
                reason,
            };
            let read = Arc::clone(&this.state).read(&path);
            let (meta, replace) = read.map_err(|error| unreadable(error.to_string()))?;
            let file =
                SnapshotFile::open(path.clone()).map_err(|error| unreadable(error.to_string()))?;
            replace(true);
            this.applied = meta.last_log_id;
            this.membership = meta.last_membership.clone();
            this.place.durable.reaches(this.applied_index());
            this.place.durable.set_file(&file);
            this.state.applied_up_to(this.applied_index().unwrap_or(0));
            *this.place.current.lock() = Some((meta, file));
        }
        Ok(this)
    }

    /// The last index that the loaded snapshot contains.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.applied.map(|id| id.index)
    }

    /// Applies the committed entries behind the snapshot. Raft would do that at its start, but on its own thread, and
    /// so for one group after the other.
    pub(crate) async fn replay(mut self, mut log: LogStore) -> Result<Self, OpenError> {
        let failed = |error: &dyn std::error::Error| OpenError::Raft(error.to_string());
        self.unflushed = log.unflushed().clone();
        let name = self.state.name();
        let (applied, committed) = (self.applied_index(), log.committed_index());
        let Some(last) = committed.filter(|_| committed > applied) else {
            return Ok(self);
        };
        let bytes = log.bytes_after(applied) - log.bytes_after(committed);
        let mut loading = Loading::begin(format!("replaying the log of {name}"), bytes);
        let mut entries = Vec::new().into_iter();
        while self.applied_index() < committed {
            if entries.as_slice().is_empty() {
                let next = self.applied_index().map_or(0, |index| index + 1);
                let read = log.limited_get_log_entries(next, last + 1).await;
                let read = read.map_err(|error| failed(&error))?;
                if read.first().is_none_or(|entry| entry.log_id.index != next) {
                    let lack = format!("the log of {name} lacks the committed entry {next}");
                    return Err(OpenError::Raft(lack));
                }
                loading.advance(read.iter().map(entry_bytes).sum());
                entries = read.into_iter();
            }
            if let Some(pause) = self.state.pause() {
                pause.await;
            }
            let applying = raftmq_platform::spawn_blocking(move || {
                self.apply_until_pause(&mut entries)
                    .map(|()| (self, entries))
            });
            let applied = applying.await.map_err(|error| failed(&error))?;
            (self, entries) = applied?;
        }
        loading.finish();
        Ok(self)
    }

    fn apply_until_pause(
        &mut self,
        entries: &mut impl Iterator<Item = LogEntry>,
    ) -> Result<(), OpenError> {
        for entry in entries {
            let applied = self.apply_entry(entry);
            applied.map_err(|error| OpenError::Raft(error.to_string()))?;
            if self.state.pause().is_some() {
                break;
            }
        }
        self.report_applied();
        Ok(())
    }

    fn report_applied(&self) {
        if let Some(index) = self.applied_index() {
            self.state.applied_up_to(index);
        }
    }

    fn apply_entry(&mut self, entry: LogEntry) -> io::Result<()> {
        let log_id = entry.log_id;
        crate::audit::applies(self.place.group, log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(command) => self.apply_command(log_id, &command)?,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(log_id), membership);
            }
        }
        self.applied = Some(log_id);
        Ok(())
    }

    fn apply_command(&self, log_id: LogId, command: &Command) -> io::Result<()> {
        if command.only_in_term != 0 && command.only_in_term != log_id.leader_id.term {
            return Ok(());
        }
        let applied = self.state.apply(log_id.index, command.entry.clone());
        applied.map_err(|error| self.fatal_apply(log_id, &error))
    }

    /// Stops the node because of an entry that this version cannot decode.
    fn fatal_apply(&self, log_id: LogId, error: &io::Error) -> io::Error {
        self.fatal(&format!("log entry {log_id} cannot be applied"), error)
    }

    fn fatal(&self, what: &str, error: &dyn std::error::Error) -> io::Error {
        let reason = format!("{what}: {error}");
        self.failure.set(&reason);
        io::Error::other(reason)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        // A writer hears of its entry only after the state has reported it.
        let mut writers = Vec::new();
        let mut working_since = Instant::now();
        while let Some((entry, writer)) = entries.try_next().await? {
            if working_since.elapsed() > APPLY_SLICE {
                self.report_applied();
                tokio::task::yield_now().await;
                working_since = Instant::now();
            }
            // Other nodes can commit an entry before this one has flushed it: see `Unflushed`.
            if !self.unflushed.is_flushed(entry.log_id.index) {
                self.report_applied();
                self.unflushed.flushed(entry.log_id.index).await?;
                working_since = Instant::now();
            }
            if let Some(pause) = self.state.pause() {
                self.report_applied();
                pause.await;
            }
            self.apply_entry(entry)?;
            writers.extend(writer);
        }
        self.report_applied();
        for writer in writers {
            writer.send(());
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            place: self.place.clone(),
            applied: self.applied,
            membership: self.membership.clone(),
            frozen: Some(self.state.freeze()),
            state: Arc::clone(&self.state),
            failure: self.failure.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let _alone = INSTALLING.lock().await;
        let path = snapshot.path.clone();
        let state = Arc::clone(&self.state);
        let read = raftmq_platform::spawn_blocking(move || state.read(&path)).await;
        let (_, replace) = read
            .map_err(|error| self.fatal("a received snapshot cannot be read", &error))?
            .map_err(|error| self.fatal("a received snapshot cannot be read", &error))?;
        let kept = self.place.keep(meta, &snapshot).await;
        kept.map_err(|error| self.fatal("a received snapshot cannot be kept", &error))?;
        replace(false);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        if let Some(applied) = self.applied {
            self.state.applied_up_to(applied.index);
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = self.place.current.lock().clone();
        Ok(current.map(|(meta, file)| Snapshot {
            meta,
            snapshot: file,
        }))
    }
}

/// Writes a frozen state to a file while the live state keeps changing.
pub(crate) struct SnapshotBuilder {
    place: Place,
    applied: Option<LogId>,
    membership: StoredMembership,
    frozen: Option<WriteFrozen>,
    state: Arc<dyn AnyState>,
    failure: Failure,
}

impl SnapshotBuilder {
    fn fatal(&self, error: &dyn std::error::Error) -> io::Error {
        let reason = format!("a snapshot cannot be written: {error}");
        self.failure.set(&reason);
        io::Error::other(reason)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
        };
        let used = std::io::Error::other("this builder has built its snapshot");
        let write_frozen = self.frozen.take().ok_or_else(|| self.fatal(&used))?;
        let flushed = self.state.flush().await;
        flushed.map_err(|error| self.fatal(&error))?;
        let (dir, described) = (self.place.dir.clone(), meta.clone());
        let write = move || write_frozen(&dir, &described);
        let written = raftmq_platform::spawn_blocking(write).await;
        let file = written
            .map_err(|error| self.fatal(&error))?
            .map_err(|error| self.fatal(&error))?;
        let kept = self.place.keep(&meta, &file).await;
        kept.map_err(|error| self.fatal(&error))?;
        Ok(Snapshot {
            meta,
            snapshot: file,
        })
    }
}

impl Place {
    /// Runs [`Place::keep_latest`] on another thread, because flushing or removing a large file takes long.
    async fn keep(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<()> {
        let (place, meta, file) = (self.clone(), meta.clone(), file.clone());
        raftmq_platform::spawn_blocking(move || place.keep_latest(&meta, &file)).await?
    }

    /// Makes a finished file the current snapshot, unless the current one is newer: a snapshot may be received while
    /// another is being built.
    fn keep_latest(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<()> {
        let _alone = self.keeping.lock();
        let current = self.current.lock().clone();
        if current
            .as_ref()
            .is_some_and(|(known, _)| known.last_log_id > meta.last_log_id)
        {
            return std::fs::remove_file(&file.path);
        }
        let kept = file.keep(&self.dir, self.group, meta)?;
        *self.current.lock() = Some((meta.clone(), kept.clone()));
        self.durable.reaches(meta.last_log_id.map(|id| id.index));
        self.durable.set_file(&kept);
        // `current` still holds the old file, which is therefore freed in steps.
        snapshot::remove_others(&self.dir, self.group, Some(&kept.path))
    }
}
