//! The data directory of a node that does not run: the way out when a cluster has lost its majority for good.
//!
//! | module | concern |
//! | --- | --- |
//! | `replay` | both states from their snapshots and logs, without a write |
//! | `recovery` | the files of a cluster of one with those states |
//! | `exchange` | putting those files in the place of the old ones, safe against a crash |

mod exchange;
mod recovery;
#[cfg(test)]
mod released_tests;
mod replay;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

pub use self::recovery::{RecoverableDir, Recovered};
pub use self::replay::LogEnd;
use self::replay::Replayed;
use crate::queues::{Effects, Queues};
use crate::storage::identity::{self, FileLock, Identity, IdentityError, is_recovery_interrupted};
use crate::stream_files::OfflineStreams;
use crate::table::{Epoch, Table};

/// The identity format of version 0.1.0, whose log is in sled.
const FORMAT_WITH_SLED: u32 = 1;

/// Why the directory of a stopped node cannot be read or recovered. The text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum StoppedError {
    /// The path leads to no identity.
    #[error(
        "{0} is not a data directory of raftmq: it has no file 'identity'. Name the directory of the setting \
         node.data_dir, which 'raftmq config' shows"
    )]
    NoDataDir(PathBuf),
    /// Another process holds the lock.
    #[error(
        "the data directory {0} is in use: stop its node first. While a cluster serves, 'raftmq ctl export' writes a \
         backup, and there is nothing to recover"
    )]
    InUse(PathBuf),
    /// The node has never received a log.
    #[error(
        "the data directory {0} holds no data: its node was never a member of a cluster. Use the directory of a member"
    )]
    Unused(PathBuf),
    /// The log has not been migrated.
    #[error(
        "the data directory {0} was written by version 0.1.0. Keep a copy of it. Then start its node once with this \
         version, which converts the log without the other nodes, stop it, and run 'raftmq recover'"
    )]
    FirstVersion(PathBuf),
    /// The cluster has used commands that this program does not know.
    #[error("the data directory {0} was written by a later version of raftmq: use that version")]
    LaterVersion(PathBuf),
    /// A snapshot or the log cannot be used.
    #[error("{0}. Use the directory of another member, or import a backup into a new cluster")]
    Unreadable(String),
    /// The identity cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Reading or writing failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> StoppedError + '_ {
    |source| StoppedError::Io {
        path: path.to_owned(),
        source,
    }
}

/// A locked data directory. No node can start on it while this value exists.
#[derive(Debug)]
pub struct StoppedDir {
    path: PathBuf,
    /// A copy of a directory may lack the file. No node runs on it then.
    _lock: Option<FileLock>,
}

impl StoppedDir {
    /// Locks the directory for reading. Creates and changes nothing, so a read-only file system will do.
    ///
    /// # Errors
    /// [`StoppedError`].
    pub fn open(path: &Path) -> Result<Self, StoppedError> {
        check_is_data_dir(path)?;
        let lock = path.join("lock");
        let lock = match File::open(&lock) {
            Ok(file) => Some(locked(path, file, FlockOperation::NonBlockingLockShared)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io_error(&lock)(error)),
        };
        Ok(Self {
            path: path.to_owned(),
            _lock: lock,
        })
    }

    /// Reads both states, with every entry of the logs: an acknowledged one may not be known as committed here.
    ///
    /// # Errors
    /// [`StoppedError`].
    pub fn read(&self) -> Result<StoppedNode, StoppedError> {
        let path = &self.path;
        let Some(identity) = identity::read(path)? else {
            return Err(IdentityError::RecoveryInterrupted(path.clone()).into());
        };
        if identity.format_version == FORMAT_WITH_SLED {
            return Err(StoppedError::FirstVersion(path.clone()));
        }
        if identity.cluster_id.is_none() {
            return Err(StoppedError::Unused(path.clone()));
        }
        crate::time::follow_directory(path).map_err(io_error(path))?;
        let replayed = replay::run(path, &identity)?;
        Ok(StoppedNode { identity, replayed })
    }
}

fn check_is_data_dir(path: &Path) -> Result<(), StoppedError> {
    path.read_dir().map_err(io_error(path))?;
    let file = path.join("identity");
    match file.try_exists().map_err(io_error(&file))? || is_recovery_interrupted(path) {
        true => Ok(()),
        false => Err(StoppedError::NoDataDir(path.to_owned())),
    }
}

fn locked(path: &Path, file: File, operation: FlockOperation) -> Result<FileLock, StoppedError> {
    match flock(&file, operation) {
        Ok(()) => Ok(FileLock(file)),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(StoppedError::InUse(path.to_owned())),
        Err(error) => Err(io_error(path)(error.into())),
    }
}

/// The content of a data directory.
pub struct StoppedNode {
    identity: Identity,
    replayed: Replayed,
}

impl StoppedNode {
    /// The node and its cluster.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The table after the last entry of its log.
    pub fn table(&self) -> &Table {
        &self.replayed.table
    }

    /// The queues after the last entry of their log.
    pub fn queues(&self) -> &Queues {
        &self.replayed.queues
    }

    /// The messages of the streams, up to the last entry of the log.
    pub fn streams(&self) -> &OfflineStreams {
        &self.replayed.streams
    }

    /// Lets `work` take the next steps of the leader. Only the copy in memory changes.
    pub fn catch_up<T>(
        &mut self,
        work: impl FnOnce(&Table, &mut Queues, &mut dyn Effects) -> T,
    ) -> T {
        let Replayed {
            table,
            queues,
            streams,
            ..
        } = &mut self.replayed;
        work(table, queues, &mut streams.capture(&mut ()))
    }

    /// Where the log of the table ends.
    pub fn table_end(&self) -> LogEnd {
        self.replayed.table_end
    }

    /// Where the log of the queues ends.
    pub fn queues_end(&self) -> LogEnd {
        self.replayed.queues_end
    }

    /// The node ids of the members, ascending.
    pub fn members(&self) -> Vec<u64> {
        let members = self.replayed.membership.nodes();
        let mut ids: Vec<_> = members.map(|(_, member)| member.node_id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The number of queued messages whose sessions are later than the table. Their subscriptions are unknown, and a
    /// client that resumed such a session would not subscribe again. So neither a backup nor a recovery keeps them.
    pub fn messages_without_session(&self) -> u64 {
        let last = Epoch::last_of(self.table_end().index);
        let later = self.queues().iter().filter(|(id, _)| id.0 > last.0);
        later
            .map(|(_, queue)| self.queues().counts_of(queue).deliveries())
            .sum()
    }
}
