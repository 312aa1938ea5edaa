//! The identity of a data directory.
//!
//! At startup a node first locks its directory and reads `identity`: format version, node, cluster, the directory's own
//! id (`disk_id`) and the number of the node's current life (`incarnation`). A node that lost its disk returns with the
//! same node id but a new disk id. The other nodes know the old disk id from the membership and refuse the node,
//! because an empty log that votes in place of a full one would break Raft's safety (§5.4).

use raftmq_mqtt::text::shell_word;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

/// Version 1 stores the Raft log in a database, version 2 in segments. Version 3 has the queues in that log.
/// docs/internals/formats.md has the rules for all formats.
const FORMAT_VERSION: u32 = 3;
/// The oldest format that can be migrated.
const OLDEST_FORMAT_VERSION: u32 = 1;
pub(crate) const IDENTITY: &str = "identity";
/// The folder in which a recovery completes the new files of the directory.
pub(crate) const STAGING: &str = "recovery";

/// The contents of the `identity` file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Version of the directory's format.
    pub format_version: u32,
    /// The cluster (a random UUID); `None` until the node was part of one.
    pub cluster_id: Option<String>,
    /// The node's id in the configuration.
    pub node_id: u64,
    /// The directory's id in the Raft group. Never reused, so that one log cannot be mistaken for another.
    pub raft_id: u64,
    /// The name when the directory was last opened.
    pub node_name: String,
    /// The directory itself (a random UUID).
    pub disk_id: String,
    /// The number of the node's life. Increases at each start, and after the cluster has declared the node down.
    pub incarnation: u64,
}

/// Why a data directory cannot be used. The text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Another process holds the lock.
    #[error(
        "the data directory {0} is in use by another raftmq: stop that one, or give this one a directory of its own"
    )]
    InUse(PathBuf),
    /// The directory was written by another version.
    #[error(
        "the data directory {path} has format version {found}, this program knows version {FORMAT_VERSION}: \
         use the program that wrote it"
    )]
    UnknownFormat {
        /// The directory.
        path: PathBuf,
        /// The directory's format version.
        found: u32,
    },
    /// The directory belongs to another node.
    #[error(
        "the data directory {path} belongs to node {found}, this node is {configured}: start with that id, \
         or give this node a directory of its own"
    )]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node id stored in the directory.
        found: u64,
        /// The node id of the configuration.
        configured: u64,
    },
    /// The file is there but not readable as an identity.
    #[error(
        "{path} is damaged ({reason}). Start the node with an empty data directory, and let it take the place of \
         the lost one: raftmq ctl join NODE HOST:PORT"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        reason: String,
    },
    /// There is no identity although the directory holds other files.
    #[error(
        "the directory {0} is not empty, and it is not a data directory of raftmq. Set node.data_dir to an empty directory, or to the one of this node"
    )]
    Foreign(PathBuf),
    /// A crash has left the directory between two clusters.
    #[error("the recovery of {0} was interrupted. To complete it: raftmq recover --data-dir {dir}", dir = shell_word(&.0.display()))]
    RecoveryInterrupted(PathBuf),
    /// Reading or writing failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// Names that may be in a directory that no node has used: a crash between creating the directory and writing the
/// identity leaves the lock and perhaps the temporary file; a volume may come with `lost+found`.
const OF_AN_UNUSED_DIRECTORY: [&str; 3] = ["lock", "identity.new", "lost+found"];
/// The first characters of the directories that file systems and storage servers put into a new volume, such as
/// `.snapshot`, `~snapshot`, `.zfs`, `.trashcan`, `#recycle` and `@eaDir`.
const OF_A_VOLUME: [char; 4] = ['.', '~', '#', '@'];

impl Identity {
    /// The identity of the same directory in a new cluster.
    pub(crate) fn in_new_cluster(self) -> Self {
        Self {
            format_version: FORMAT_VERSION,
            cluster_id: Some(uuid::Uuid::new_v4().to_string()),
            ..self
        }
    }

    /// Reads the identity without changing or locking the directory. `None` if the directory is missing or unused.
    ///
    /// # Errors
    /// This node cannot use the directory.
    pub fn inspect(path: &Path, node_id: u64) -> Result<Option<Self>, IdentityError> {
        let io_error = |source| IdentityError::Io {
            path: path.to_owned(),
            source,
        };
        match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error(error)),
            Ok(found) if !found.is_dir() => {
                return Err(io_error(io::ErrorKind::NotADirectory.into()));
            }
            Ok(_) => {}
        }
        match read(path)? {
            Some(identity) => checked(path, identity, node_id).map(Some),
            None => {
                check_unused(path)?;
                Ok(None)
            }
        }
    }
}

/// A locked data directory with its identity. The lock ends with the process or with this value.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    identity: Identity,
    lock: Option<FileLock>,
}

impl DataDir {
    /// Creates or opens the directory, locks it and begins a new life of the node.
    pub(crate) fn open(path: &Path, node_id: u64, node_name: &str) -> Result<Self, IdentityError> {
        let io_error = |source| IdentityError::Io {
            path: path.to_owned(),
            source,
        };
        fs::create_dir_all(path).map_err(io_error)?;
        let lock = lock(path)?;
        let identity = match read(path)? {
            Some(identity) => checked(path, identity, node_id)?,
            None => {
                check_unused(path)?;
                new_identity(node_id)
            }
        };
        let mut dir = Self {
            path: path.to_owned(),
            identity,
            lock: Some(lock),
        };
        node_name.clone_into(&mut dir.identity.node_name);
        dir.begin_life(0).map_err(io_error)?;
        Ok(dir)
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Begins a new life, later than `after`. It is on disk when this returns.
    pub(crate) fn begin_life(&mut self, after: u64) -> io::Result<u64> {
        let incarnation = self.identity.incarnation.max(after) + 1;
        self.update(|identity| identity.incarnation = incarnation)?;
        Ok(incarnation)
    }

    /// Raises the stored format version, so that older programs refuse the directory. Call before writing the new
    /// format.
    pub(crate) fn raise_format(&mut self) -> io::Result<()> {
        if self.identity.format_version == FORMAT_VERSION {
            return Ok(());
        }
        self.update(|identity| identity.format_version = FORMAT_VERSION)
    }

    /// Makes the directory part of a cluster, for good.
    pub(crate) fn join_cluster(&mut self, cluster_id: &str) -> io::Result<()> {
        self.update(|identity| identity.cluster_id = Some(cluster_id.to_owned()))
    }

    /// Unlocks the directory for another process, or for a later store in this process.
    pub(crate) fn release(&mut self) {
        self.lock = None;
    }

    fn update(&mut self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        if self.lock.is_none() {
            return Err(io::Error::other("the data directory has been released"));
        }
        let mut identity = self.identity.clone();
        change(&mut identity);
        write(&self.path, &identity)?;
        self.identity = identity;
        Ok(())
    }
}

/// A file with an `flock`, which ends with this value.
#[derive(Debug)]
pub(crate) struct FileLock(pub(crate) File);

impl Drop for FileLock {
    /// Closing is not enough: a child that another thread is starting shares the file until it executes its program.
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

fn lock(path: &Path) -> Result<FileLock, IdentityError> {
    let io_error = |source| IdentityError::Io {
        path: path.to_owned(),
        source,
    };
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path.join("lock"))
        .map_err(io_error)?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(FileLock(file)),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(IdentityError::InUse(path.to_owned())),
        Err(error) => Err(io_error(error.into())),
    }
}

pub(crate) fn read(path: &Path) -> Result<Option<Identity>, IdentityError> {
    let file = path.join(IDENTITY);
    let text = match fs::read(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(IdentityError::Io { path: file, source }),
    };
    #[derive(Deserialize)]
    struct Version {
        format_version: u32,
    }
    let damaged = |error: serde_json::Error| IdentityError::Damaged {
        path: file.clone(),
        reason: error.to_string(),
    };
    let version: Version = serde_json::from_slice(&text).map_err(damaged)?;
    if !(OLDEST_FORMAT_VERSION..=FORMAT_VERSION).contains(&version.format_version) {
        return Err(IdentityError::UnknownFormat {
            path: path.to_owned(),
            found: version.format_version,
        });
    }
    serde_json::from_slice(&text).map(Some).map_err(damaged)
}

fn checked(path: &Path, identity: Identity, node_id: u64) -> Result<Identity, IdentityError> {
    if identity.node_id == node_id {
        return Ok(identity);
    }
    Err(IdentityError::OtherNode {
        path: path.to_owned(),
        found: identity.node_id,
        configured: node_id,
    })
}

fn new_identity(node_id: u64) -> Identity {
    Identity {
        format_version: FORMAT_VERSION,
        cluster_id: None,
        node_id,
        raft_id: new_raft_id(node_id),
        node_name: String::new(),
        disk_id: uuid::Uuid::new_v4().to_string(),
        incarnation: 0,
    }
}

/// The upper half is random. The lower half is the node id, to make logs readable.
fn new_raft_id(node_id: u64) -> u64 {
    (u64::from(rand::random::<u32>()) << 32) | (node_id & u64::from(u32::MAX))
}

/// Whether a Raft id is that of some directory of the node.
pub(crate) fn is_of_node(raft_id: u64, node_id: u64) -> bool {
    raft_id as u32 == node_id as u32
}

/// Whether a recovery has begun to move the files of `dir`, and has not finished.
pub(crate) fn is_recovery_interrupted(dir: &Path) -> bool {
    !dir.join(IDENTITY).exists() && dir.join(STAGING).join(IDENTITY).exists()
}

/// Refuses a directory that has no identity but contains unknown files.
fn check_unused(path: &Path) -> Result<(), IdentityError> {
    if is_recovery_interrupted(path) {
        return Err(IdentityError::RecoveryInterrupted(path.to_owned()));
    }
    let io_error = |source| IdentityError::Io {
        path: path.to_owned(),
        source,
    };
    for entry in fs::read_dir(path).map_err(io_error)? {
        let entry = entry.map_err(io_error)?;
        let name = entry.file_name();
        let is_of_volume = name.to_string_lossy().starts_with(OF_A_VOLUME)
            && entry.file_type().map_err(io_error)?.is_dir();
        if !is_of_volume && !OF_AN_UNUSED_DIRECTORY.iter().any(|ours| name == *ours) {
            return Err(IdentityError::Foreign(path.to_owned()));
        }
    }
    Ok(())
}

pub(crate) fn write(path: &Path, identity: &Identity) -> io::Result<()> {
    let text = serde_json::to_vec_pretty(identity).map_err(io::Error::other)?;
    replace_file(path, IDENTITY, &text)
}

/// Durably replaces a small file of the directory `path`. A crash leaves the old content or the new one.
pub(crate) fn replace_file(path: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let new = path.join(format!("{name}.new"));
    let mut file = File::create(&new)?;
    file.write_all(content)?;
    raftmq_platform::disk::sync_all(&file)?;
    fs::rename(&new, path.join(name))?;
    raftmq_platform::disk::sync_all(&File::open(path)?)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    #[test]
    fn the_lock_ends_although_a_copy_of_its_file_is_open() -> TestResult {
        let dir = tempfile::tempdir()?;
        let _inherited = lock(dir.path())?.0.try_clone()?;
        assert!(lock(dir.path()).is_ok());
        Ok(())
    }

    #[test]
    fn each_start_is_a_new_life_of_the_same_directory() -> TestResult {
        let dir = tempfile::tempdir()?;
        let first = DataDir::open(dir.path(), 2, "two")?.identity().clone();
        let second = DataDir::open(dir.path(), 2, "zwei")?.identity().clone();
        assert_eq!((first.incarnation, second.incarnation), (1, 2));
        assert_eq!(first.disk_id, second.disk_id);
        assert_eq!(second.node_name, "zwei");
        Ok(())
    }

    #[test]
    fn a_new_incarnation_exceeds_the_one_that_the_cluster_knows() -> TestResult {
        let dir = tempfile::tempdir()?;
        let mut data = DataDir::open(dir.path(), 2, "two")?;
        assert_eq!(data.begin_life(40)?, 41);
        drop(data);
        assert_eq!(
            DataDir::open(dir.path(), 2, "two")?.identity().incarnation,
            42
        );
        Ok(())
    }

    #[test]
    fn a_directory_in_use_is_refused() -> TestResult {
        let dir = tempfile::tempdir()?;
        let _held = DataDir::open(dir.path(), 1, "one")?;
        assert_matches!(
            DataDir::open(dir.path(), 1, "one"),
            Err(IdentityError::InUse(_))
        );
        Ok(())
    }

    #[test]
    fn a_directory_of_another_node_is_refused() -> TestResult {
        let dir = tempfile::tempdir()?;
        drop(DataDir::open(dir.path(), 1, "one")?);
        let refused = DataDir::open(dir.path(), 2, "two");
        assert_matches!(
            refused,
            Err(IdentityError::OtherNode {
                found: 1,
                configured: 2,
                ..
            })
        );
        Ok(())
    }

    #[test]
    fn the_read_only_check_refuses_the_same_directories_as_opening() -> TestResult {
        let dir = tempfile::tempdir()?;
        let (own, new) = (dir.path().join("own"), dir.path().join("new/data"));
        assert!(Identity::inspect(&new, 1)?.is_none());
        assert!(!new.exists() && !dir.path().join("new").exists());
        let held = DataDir::open(&own, 1, "one")?;
        let before = fs::read(own.join("identity"))?;
        assert_eq!(Identity::inspect(&own, 1)?.as_ref(), Some(held.identity()));
        assert_eq!(fs::read(own.join("identity"))?, before);
        let other = Identity::inspect(&own, 2);
        assert_matches!(other, Err(IdentityError::OtherNode { .. }));
        let foreign = Identity::inspect(dir.path(), 1);
        assert_matches!(foreign, Err(IdentityError::Foreign(_)));
        let file = Identity::inspect(&own.join("identity"), 1);
        assert_matches!(file, Err(IdentityError::Io { .. }));
        Ok(())
    }

    #[test]
    fn the_directories_of_a_new_volume_are_accepted_but_a_hidden_file_is_not() -> TestResult {
        let dir = tempfile::tempdir()?;
        for name in [
            "lost+found",
            ".snapshot",
            "~snapshot",
            ".zfs",
            "#recycle",
            "@eaDir",
        ] {
            fs::create_dir(dir.path().join(name))?;
        }
        assert!(Identity::inspect(dir.path(), 1)?.is_none());
        fs::write(dir.path().join(".profile"), "")?;
        let home = Identity::inspect(dir.path(), 1);
        assert_matches!(home, Err(IdentityError::Foreign(_)));
        Ok(())
    }

    #[test]
    fn an_unknown_format_is_refused() -> TestResult {
        let dir = tempfile::tempdir()?;
        fs::write(
            dir.path().join("identity"),
            r#"{"format_version": 9, "new_field": true}"#,
        )?;
        let refused = DataDir::open(dir.path(), 1, "one");
        assert_matches!(refused, Err(IdentityError::UnknownFormat { found: 9, .. }));
        Ok(())
    }

    #[test]
    fn a_damaged_identity_and_a_foreign_directory_are_refused_and_left_alone() -> TestResult {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("identity"), "{")?;
        assert_matches!(
            DataDir::open(dir.path(), 1, "one"),
            Err(IdentityError::Damaged { .. })
        );
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("thesis.tex"), "precious")?;
        assert_matches!(
            DataDir::open(dir.path(), 1, "one"),
            Err(IdentityError::Foreign(_))
        );
        assert_eq!(
            fs::read_to_string(dir.path().join("thesis.tex"))?,
            "precious"
        );
        Ok(())
    }
}
