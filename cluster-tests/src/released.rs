//! Archives of data directories written by released versions, with a list of their contents.
//!
//! An archive holds the directory of each node (`1/`, `2/`, …), `expected.json`, and sometimes a backup of the same
//! state. `bin/released_data.rs` writes them; every later version must open them without loss.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::cluster::Cluster;

const EXPECTED: &str = "expected.json";
const BACKUP: &str = "cluster.backup";

/// A persistent session.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReleasedSession {
    /// Topic filters with the QoS that was granted.
    pub filters: BTreeMap<String, u8>,
    /// Topic and payload of each message that the client has not acknowledged, in the order of their publication.
    pub messages: Vec<(String, String)>,
    /// The node that has the session, counted from 0.
    pub node: u64,
}

/// The contents of an archive with sessions, retained messages and a ban.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Released {
    /// Number of nodes.
    pub nodes: u64,
    /// The persistent sessions, by client identifier.
    pub sessions: BTreeMap<String, ReleasedSession>,
    /// All retained messages: topic and payload.
    pub retained: BTreeMap<String, String>,
    /// A client identifier that is banned for ever.
    pub banned: String,
}

impl Released {
    /// Unpacks an archive into the data directories of a cluster that has not started yet.
    ///
    /// # Panics
    /// When the archive cannot be unpacked, or has other nodes than the cluster.
    #[must_use]
    pub fn unpack(archive: &Path, cluster: &Cluster) -> Self {
        let archive = Archive::open(archive);
        archive.move_into(cluster);
        archive.expected()
    }
}

/// The contents of an archive with broadcasts that have not reached all queues.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReleasedBroadcasts {
    /// The size of the [`Crowd`](crate::Crowd) that subscribes.
    pub clients: u32,
    /// The number of broadcasts. Their payloads are the numbers below it, in this order.
    pub messages: u64,
}

/// The files of an archive, in a temporary folder.
pub struct Archive {
    folder: TempDir,
}

impl Archive {
    /// An archive without files.
    ///
    /// # Panics
    /// When there is no temporary folder.
    #[must_use]
    pub fn empty() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        Self { folder }
    }

    /// Unpacks the archive `file`.
    ///
    /// # Panics
    /// When it cannot be unpacked.
    #[must_use]
    pub fn open(file: &Path) -> Self {
        let archive = Self::empty();
        tar(Command::new("tar")
            .arg("-xzf")
            .arg(file)
            .arg("-C")
            .arg(archive.folder.path()));
        archive
    }

    /// The list of the contents.
    ///
    /// # Panics
    /// When the list is missing, or has another shape.
    #[must_use]
    pub fn expected<T: DeserializeOwned>(&self) -> T {
        let text = std::fs::read(self.path(EXPECTED)).expect("a list of the contents");
        serde_json::from_slice(&text).expect("a list of this shape")
    }

    /// The path of the backup. The archives of the first releases have no such file.
    #[must_use]
    pub fn backup(&self) -> PathBuf {
        self.path(BACKUP)
    }

    /// Gives the data directories to a cluster that has not started yet.
    ///
    /// # Panics
    /// When the archive has other nodes than the cluster.
    pub fn move_into(&self, cluster: &Cluster) {
        for node in cluster.nodes() {
            let unpacked = self.path(&node.id().to_string());
            std::fs::rename(unpacked, node.data_dir()).expect("a directory for each node");
        }
        let next = (cluster.nodes().len() + 1).to_string();
        assert!(!self.path(&next).exists(), "the archive has more nodes");
    }

    /// Takes the data directories of a cluster whose nodes have ended, and writes the archive `file`.
    ///
    /// # Panics
    /// When it cannot be written.
    pub fn write(self, file: &Path, cluster: &Cluster, expected: &impl Serialize) {
        let text = serde_json::to_vec(expected).expect("the list becomes JSON");
        std::fs::write(self.path(EXPECTED), text).expect("the list is written");
        for node in cluster.nodes() {
            let packed = self.path(&node.id().to_string());
            std::fs::rename(node.data_dir(), packed).expect("the directory is moved");
        }
        tar(Command::new("tar")
            .args([
                "--owner=0",
                "--group=0",
                "--use-compress-program=gzip -9n",
                "-cf",
            ])
            .arg(file)
            .arg("-C")
            .arg(self.folder.path())
            .arg(EXPECTED)
            .args(self.backup().exists().then_some(BACKUP))
            .args(cluster.ids().iter().map(u64::to_string)));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

fn tar(command: &mut Command) {
    let status = command.status().expect("tar runs");
    assert!(status.success(), "{command:?}: {status}");
}
