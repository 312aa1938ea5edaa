//! Makes a stopped node the only member of a new cluster, with all its data.
//!
//! Each group gets a snapshot whose membership is this node, and an empty log behind it. Only the cluster id changes in
//! the identity, and that alone makes the node refuse the old members. The table lists them as removed, so that they
//! stop when they return (`membership::removal_watch`).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use raftmq_platform::clock::steady_ms;
use rustix::fs::FlockOperation;

use super::replay::{LogEnd, Replayed, SNAPSHOT_DIR};
use super::{StoppedDir, StoppedError, StoppedNode};
use super::{check_is_data_dir, exchange, io_error, locked};
use crate::commands::applied::Followers;
use crate::queue_log::offline::State;
use crate::queue_log::replica::Replica;
use crate::queues::{
    self, Claim, DropPolicy, Growth, QueueLimits, Queues, Record, Records, TABLE_LOG,
};
use crate::storage::identity::{self, Identity, is_recovery_interrupted};
use crate::storage::log::offline;
use crate::storage::segments::Owner;
use crate::storage::snapshot;
use crate::table::{Epoch, Recovery, Table};
use crate::types::replicated::Replicated;
use crate::types::{
    LogId, Member, Membership, QUEUES_GROUP, SnapshotMeta, StoredMembership, TABLE_GROUP, log_id,
};

/// A data directory that this process has locked for itself, in order to recover it.
#[derive(Debug)]
pub struct RecoverableDir(StoppedDir);

/// The result of a recovery.
#[derive(Debug)]
pub struct Recovered {
    /// The identity with the id of the new cluster.
    pub identity: Identity,
    /// The folder that holds the replaced files. It is a data directory itself, without the files of the streams.
    pub old_files: PathBuf,
}

impl RecoverableDir {
    /// Locks the directory.
    ///
    /// # Errors
    /// [`StoppedError`].
    pub fn open(path: &Path) -> Result<Self, StoppedError> {
        check_is_data_dir(path)?;
        let lock = path.join("lock");
        let is_new = !lock.exists();
        let file = File::options().create(true).append(true).open(&lock);
        let file = file.map_err(io_error(&lock))?;
        if is_new {
            exchange::hand_over(&lock, path).map_err(io_error(&lock))?;
        }
        let file = locked(path, file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Self(StoppedDir {
            path: path.to_owned(),
            _lock: Some(file),
        }))
    }

    /// Completes a recovery that a crash has interrupted. `None` if there is none.
    ///
    /// # Errors
    /// [`StoppedError`].
    pub fn resume(&self) -> Result<Option<Recovered>, StoppedError> {
        is_recovery_interrupted(&self.0.path)
            .then(|| self.finish())
            .transpose()
    }

    /// See [`StoppedDir::read`].
    ///
    /// # Errors
    /// [`StoppedError`].
    pub fn read(&self) -> Result<StoppedNode, StoppedError> {
        self.0.read()
    }

    /// Makes `node`, which [`RecoverableDir::read`] has returned, a cluster of one.
    ///
    /// # Errors
    /// [`StoppedError`]. The directory is unchanged then, or [`RecoverableDir::resume`] completes the recovery.
    pub fn recover(self, node: StoppedNode) -> Result<Recovered, StoppedError> {
        self.prepare(node)?;
        self.finish()
    }

    pub(super) fn prepare(&self, node: StoppedNode) -> Result<(), StoppedError> {
        let dir = &self.0.path;
        keep_streams(dir, &node).map_err(io_error(dir))?;
        exchange::stage(dir, |staging| write(staging, node)).map_err(io_error(dir))
    }

    fn finish(&self) -> Result<Recovered, StoppedError> {
        let dir = &self.0.path;
        let old_files = exchange::finish(dir).map_err(io_error(dir))?;
        let identity = identity::read(dir)?;
        Ok(Recovered {
            identity: identity.ok_or_else(|| StoppedError::NoDataDir(dir.clone()))?,
            old_files,
        })
    }
}

/// The files of the streams stay in their place. They get the messages of the log, which the new directory lacks.
fn keep_streams(dir: &Path, node: &StoppedNode) -> io::Result<()> {
    let written = node.streams().write_log_to_files();
    // Also after a failure, because the node cannot write a file that belongs to root.
    let folder = node.streams().path();
    if folder.exists() {
        exchange::hand_over(folder, &dir.join("identity"))?;
    }
    written
}

/// Writes a whole data directory into the empty folder `dir`.
fn write(dir: &Path, node: StoppedNode) -> io::Result<()> {
    let StoppedNode { identity, replayed } = node;
    let own = identity.raft_id;
    let alone = Membership::from(BTreeMap::from([(own, member(&identity, &replayed).into())]));
    let (mut table, mut queues) = (replayed.table, replayed.queues);
    let behind = |end: LogEnd, index: u64| log_id(end.term + 1, own, index + 1);
    // Epochs and session ids are positions in the table's log, and the queues can know later ones than the table.
    let known = Epoch(queues.highest_epoch()).index();
    let table_end = behind(replayed.table_end, replayed.table_end.index.max(known));
    table.recover(&Recovery {
        index: table_end.index,
        now_ms: steady_ms(),
        node: identity.node_id.into(),
        raft_id: own,
        members: replayed.membership.nodes().map(|(id, _)| *id).collect(),
        last_forwarded: queues.carried(TABLE_LOG),
    });
    table.recover_connectors(&queues);
    let snapshots = dir.join(SNAPSHOT_DIR);
    fs::create_dir(&snapshots)?;
    let mut ends = vec![(TABLE_GROUP, table_end)];
    write_snapshot::<Followers>(&snapshots, ends[0], &alone, &table.freeze())?;
    // Otherwise the node forms the group itself, as after an upgrade.
    if table.queues_formed().is_some() {
        add_missing_queues(&table, &mut queues)?;
        let end = behind(replayed.queues_end, replayed.queues_end.index);
        ends.push((QUEUES_GROUP, end));
        write_snapshot::<Replica>(&snapshots, ends[1], &alone, &State::of(queues))?;
    }
    let owner = Owner {
        node_id: identity.node_id,
        disk_id: identity.disk_id.clone(),
    };
    offline::create(dir, owner, &ends)?;
    identity::write(dir, &identity.in_new_cluster())
}

/// The node may come back at another address, so the lists of peers decide where it is.
fn member(identity: &Identity, replayed: &Replayed) -> Member {
    let known = replayed.membership.get_node(&identity.raft_id);
    Member {
        node_id: identity.node_id,
        name: identity.node_name.clone(),
        address: known.map(|known| known.address.clone()).unwrap_or_default(),
        disk_id: identity.disk_id.clone(),
        address_is_fixed: false,
        founding_version: 0,
    }
}

/// Queues that are behind the table lack its latest sessions, and would drop all messages for them. The limits come with
/// the client's next CONNECT.
fn add_missing_queues(table: &Table, queues: &mut Queues) -> io::Result<()> {
    let mut records = Records::default();
    for session in table.sessions_from(None) {
        let has_claimed = session.is_persistent && !table.is_inherited(session);
        if has_claimed && queues.queue(session.id).is_none() {
            let owner = queues::Owner {
                claim: Claim {
                    session: session.id,
                    epoch: session.epoch.0,
                },
                client_id: &session.client_id,
                node: session.node.0,
                limits: QueueLimits {
                    waiting_max: u32::MAX,
                    window: 0,
                    policy: DropPolicy::Newest,
                    growth: Growth::Unstated,
                },
            };
            records.push(&Record::Imported {
                owner,
                unreleased: &[],
                deliveries: &[],
            });
        }
    }
    let applied = queues.apply(records.as_bytes(), &mut ());
    applied.map(drop).map_err(io::Error::other)
}

fn write_snapshot<M: Replicated>(
    dir: &Path,
    (group, end): (u32, LogId),
    membership: &Membership,
    state: &M::Frozen,
) -> io::Result<()> {
    let meta = SnapshotMeta {
        last_log_id: Some(end),
        last_membership: StoredMembership::new(Some(end), membership.clone()),
    };
    let file = snapshot::write::<M>(dir, &meta, state)?;
    file.keep(dir, group, &meta).map(drop)
}
