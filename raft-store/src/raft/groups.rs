//! The Raft groups of this node.
//!
//! Each has a Raft, a log and snapshots of its own, and a state that implements [`Replicated`]. They share the members, the
//! connections and the files of the log. Requests between nodes, records of the log and names of snapshots have the group's
//! number. The replicated table is group 0; leases and the fence belong to it alone. The queues are group 1.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use raftmq_proto::v1::RaftHeader;
use tonic::Status;

use crate::clock::Moment;
use crate::config::Limits;
use crate::error::OpenError;
use crate::raft::client::{Clients, Network};
use crate::raft::config::raft_config;
use crate::raft::leader::{LeaderLink, LeaderSeen};
use crate::raft::merger::Merger;
use crate::raft::quorum::QuorumContact;
use crate::raft::read_index::ReadIndex;
use crate::raft::snapshot_receivers::SnapshotReceivers;
use crate::raft::state_machine::StateMachine;
use crate::raft::{Raft, roles};
use crate::storage::log::LogStore;
use crate::storage::snapshot::DurableSnapshot;
use crate::types::RaftMetrics;
use crate::types::replicated::Replicated;

/// The log and the snapshot of a group, opened and checked.
pub(crate) struct Storage<M> {
    pub(crate) log: LogStore,
    pub(crate) state: Arc<M>,
    pub(crate) state_machine: StateMachine,
    pub(crate) snapshot: DurableSnapshot,
    pub(crate) snapshot_dir: PathBuf,
}

impl<M: Replicated> Storage<M> {
    /// See [`StateMachine::replay`].
    pub(crate) async fn replay(mut self) -> Result<Self, OpenError> {
        self.state_machine = self.state_machine.replay(self.log.clone()).await?;
        Ok(self)
    }
}

/// A running group. Clones share all state.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) leader: LeaderLink,
    pub(crate) leader_seen: LeaderSeen,
    pub(crate) contact: Arc<QuorumContact>,
    pub(crate) receivers: Arc<SnapshotReceivers>,
    pub(crate) read_index: ReadIndex,
    pub(crate) log: LogStore,
    pub(crate) snapshot: DurableSnapshot,
    pub(crate) snapshot_dir: PathBuf,
    /// Whether the group's state machine can read the format of a snapshot file.
    pub(crate) knows_snapshot: fn(&Path) -> std::io::Result<bool>,
}

impl Group {
    /// The committed part of the log has been applied when this returns.
    pub(crate) async fn start<M: Replicated>(
        limits: &Limits,
        network: Network,
        storage: Storage<M>,
    ) -> Result<Self, OpenError> {
        let starting = start(network.clone(), storage.log.clone(), storage.state_machine);
        let raft = Box::pin(starting).await?;
        let leader = LeaderLink {
            group: network.group,
            local: network.local,
            pool: network.pool,
            merger: Merger::start(network.group, raft.clone(), storage.log.clone(), limits),
            roles: roles::publish(&raft),
            raft,
            forwards: Arc::default(),
        };
        Ok(Self {
            read_index: ReadIndex::start(leader.clone(), &network.timing),
            leader,
            leader_seen: network.leader_seen,
            contact: network.contact,
            receivers: network.receivers,
            log: storage.log,
            snapshot: storage.snapshot,
            snapshot_dir: storage.snapshot_dir,
            knows_snapshot: crate::storage::snapshot::is_of_known_format::<M>,
        })
    }

    pub(crate) fn metrics(&self) -> RaftMetrics {
        self.leader.raft.metrics().borrow().clone()
    }

    /// Only on the leader: the last index that a member is known to hold.
    pub(crate) fn replicated_index(&self, raft_id: u64) -> Option<u64> {
        let replicated = self.metrics().replication?.remove(&raft_id)?;
        replicated.map(|id| id.index)
    }

    /// Only on the leader: when it last reached a majority of each of these sets.
    pub(crate) fn last_contact(&self, voters: &[BTreeSet<u64>]) -> Option<Moment> {
        let (own, term) = (self.leader.local.raft_id, self.leader.leadership()?.term);
        self.contact.last(own, term, voters, Moment::now())
    }

    /// Only on the leader: when it last reached a majority of its own voters.
    pub(crate) fn quorum_contact(&self) -> Option<Moment> {
        self.last_contact(&self.leader.leadership()?.voters)
    }

    /// When this node last heard a leader, or reached a majority as the leader. A deposed leader keeps that time, because it
    /// hears its successor only after the election.
    pub(crate) fn contact_in_any_role(&self) -> Option<Moment> {
        let as_leader = self.quorum_contact().or_else(|| {
            let stored = self.leader.membership();
            let voters = stored.membership().get_joint_config();
            let own = self.leader.local.raft_id;
            self.contact.last_as_leader(own, voters, Moment::now())
        });
        as_leader.max(self.leader_seen.at())
    }
}

/// The groups, by id.
#[derive(Default)]
pub(crate) struct Groups(BTreeMap<u32, Group>);

impl Groups {
    pub(crate) fn with(mut self, group: Group) -> Self {
        self.0.insert(group.leader.group, group);
        self
    }

    /// The group that a request addresses.
    pub(crate) fn of(&self, header: &RaftHeader) -> Result<&Group, Status> {
        let group = self.0.get(&header.group_id);
        group.ok_or_else(|| {
            Status::failed_precondition(format!("there is no group {}", header.group_id))
        })
    }
}

async fn start(
    network: Network,
    log: LogStore,
    state_machine: StateMachine,
) -> Result<Raft, OpenError> {
    let raft_id = network.local.raft_id;
    let config = Arc::new(raft_config(&network.timing)?);
    log.forget_leadership(raft_id);
    let own_metrics = Arc::new(OnceLock::new());
    let clients = Clients::new(network, log.clone(), Arc::clone(&own_metrics));
    let raft = Raft::new(raft_id, config, clients, log, state_machine).await;
    let raft = raft.map_err(|error| OpenError::Raft(error.to_string()))?;
    own_metrics.get_or_init(|| raft.metrics());
    // The metrics name no members until Raft's task has run, and any answers would count as those of all voters. Raft
    // reports them before it takes a request. An error means that it has stopped, which ends the store.
    let _ = raft.with_raft_state(|_| ()).await;
    Ok(raft)
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::path::Path;
    use std::time::Duration;

    use bytes::Bytes;
    use parking_lot::Mutex;

    use super::*;
    use crate::config::{StoreConfig, Timing};
    use crate::fixtures;
    use crate::network::pool::PeerPool;
    use crate::node::local::LocalNode;
    use crate::storage::failure::Failure;
    use crate::storage::identity::DataDir;
    use crate::storage::log::{self, LogConfig};
    use crate::storage::reserve::Reserve;
    use crate::storage::segments::Owner;
    use crate::types::{Command, log_id};

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    const GROUP: u32 = 7;

    /// A state machine that concatenates all commands, and lists the reported indexes.
    #[derive(Default)]
    struct Text(Mutex<Vec<u8>>, Mutex<Vec<u64>>);

    impl Replicated for Text {
        type Frozen = Vec<u8>;
        type Restored = Vec<u8>;

        const NAME: &'static str = "the text";

        fn apply(&self, _index: u64, command: Bytes) -> io::Result<()> {
            if command == "slow" {
                std::thread::sleep(Duration::from_millis(10));
            }
            self.0.lock().extend_from_slice(&command);
            Ok(())
        }

        fn applied_up_to(&self, index: u64) {
            self.1.lock().push(index);
        }

        fn freeze(&self) -> Vec<u8> {
            self.0.lock().clone()
        }

        fn write(frozen: &Vec<u8>, out: &mut impl Write) -> io::Result<()> {
            out.write_all(frozen)
        }

        fn knows_format(_input: &mut dyn Read) -> io::Result<bool> {
            Ok(true)
        }

        fn read(input: &mut impl Read) -> Result<Vec<u8>, String> {
            let mut text = Vec::new();
            let read = input.read_to_end(&mut text);
            read.map(|_| text).map_err(|error| error.to_string())
        }

        fn replace(&self, state: Vec<u8>, _is_start: bool) {
            *self.0.lock() = state;
        }
    }

    struct Opened {
        raft: Raft,
        log: LogStore,
        text: Arc<Text>,
        /// The text before Raft has started.
        replayed: Vec<u8>,
    }

    async fn open(config: &StoreConfig) -> Result<Opened, Box<dyn std::error::Error>> {
        let dir = DataDir::open(&config.data_dir, 1, "one")?;
        let owner = Owner {
            node_id: 1,
            disk_id: dir.identity().disk_id.clone(),
        };
        let local = Arc::new(LocalNode::new(dir, config));
        let (durable, failure) = (DurableSnapshot::default(), Failure::new());
        let log_config = LogConfig {
            segment_bytes: crate::segments::SEGMENT_BYTES,
            dir: &config.data_dir,
            owner,
            reserve: Reserve::new(&config.data_dir, 0),
            failure: failure.clone(),
        };
        let groups = [(0, DurableSnapshot::default()), (GROUP, durable.clone())];
        let log = log::open(log_config, &groups, || Ok(()))?.remove(1);
        let text = Arc::new(Text::default());
        let snapshots = snapshots(config);
        let state_machine = StateMachine::open(snapshots, GROUP, durable, text.clone(), failure)?;
        let state_machine = state_machine.replay(log.clone()).await?;
        let replayed = text.0.lock().clone();
        let network = Network {
            group: GROUP,
            local,
            pool: Arc::new(PeerPool::new(&[])),
            addresses: None,
            contact: Arc::default(),
            receivers: Arc::default(),
            process_exits: Default::default(),
            leader_seen: crate::raft::leader::LeaderSeen::default(),
            timing: Timing::default(),
        };
        let raft = start(network, log.clone(), state_machine).await?;
        raft.runtime_config().elect(true);
        Ok(Opened {
            raft,
            log,
            text,
            replayed,
        })
    }

    fn snapshots(config: &StoreConfig) -> PathBuf {
        config.data_dir.join("snapshots")
    }

    async fn close(opened: Opened) -> TestResult {
        opened.raft.shutdown().await?;
        raftmq_platform::spawn_blocking(move || opened.log.close()).await?;
        Ok(())
    }

    async fn say(opened: &Opened, word: &'static str) -> TestResult {
        let leads = opened.raft.wait(Some(Duration::from_secs(10)));
        leads
            .state(openraft::ServerState::Leader, "the only member")
            .await?;
        let command = Command {
            only_in_term: 0,
            entry: Bytes::from_static(word.as_bytes()),
        };
        opened.raft.client_write(command).await?;
        Ok(())
    }

    fn files_of(dir: &Path) -> io::Result<Vec<String>> {
        let names = std::fs::read_dir(dir)?.map(|file| Ok(file?.file_name()));
        let names: io::Result<Vec<_>> = names.collect();
        let names = names?.into_iter();
        Ok(names.filter_map(|name| name.into_string().ok()).collect())
    }

    /// A second group, with another state machine than the table, has its own log entries and snapshots.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn another_group_keeps_its_state_over_restarts() -> TestResult {
        let dir = tempfile::tempdir()?;
        let config = fixtures::config(dir.path());
        let opened = open(&config).await?;
        let member = Arc::new(crate::types::Member::default());
        let raft_id = opened.raft.metrics().borrow().id;
        let members = std::collections::BTreeMap::from([(raft_id, member)]);
        opened.raft.initialize(members).await?;
        say(&opened, "one ").await?;
        opened.raft.trigger().snapshot().await?;
        let snapshot = opened.raft.wait(Some(Duration::from_secs(10)));
        snapshot
            .metrics(|metrics| metrics.snapshot.is_some(), "a snapshot")
            .await?;
        say(&opened, "two ").await?;
        close(opened).await?;
        assert!(files_of(&snapshots(&config))?[0].starts_with("snapshot-00000007-"));

        let opened = open(&config).await?;
        assert_eq!(opened.replayed, b"one two ");
        say(&opened, "three").await?;
        assert_eq!(*opened.text.0.lock(), b"one two three");
        close(opened).await
    }

    /// With one thread, Raft's task runs only if the start waits for it.
    #[tokio::test]
    async fn a_group_knows_its_voters_as_soon_as_it_has_started() -> TestResult {
        let dir = tempfile::tempdir()?;
        let config = fixtures::config(dir.path());
        let opened = open(&config).await?;
        let raft_id = opened.raft.metrics().borrow().id;
        let members = BTreeMap::from([(raft_id, Arc::default())]);
        opened.raft.initialize(members).await?;
        say(&opened, "one").await?;
        close(opened).await?;

        let opened = open(&config).await?;
        let metrics = opened.raft.server_metrics().borrow().clone();
        assert!(metrics.membership_config.voter_ids().eq([raft_id]));
        close(opened).await
    }

    #[tokio::test]
    async fn a_long_series_of_entries_is_reported_in_parts() -> TestResult {
        use openraft::storage::RaftStateMachine;
        let (dir, text) = (tempfile::tempdir()?, Arc::new(Text::default()));
        let (path, durable) = (dir.path().to_owned(), DurableSnapshot::default());
        let mut machine = StateMachine::open(path, GROUP, durable, text.clone(), Failure::new())?;
        let entry = |index| openraft::Entry {
            log_id: log_id(1, 1, index),
            payload: openraft::EntryPayload::Normal(Command {
                only_in_term: 0,
                entry: Bytes::from_static(b"slow"),
            }),
        };
        let entries = [1, 2, 3].map(|index| Ok((entry(index), None)));
        machine.apply(futures::stream::iter(entries)).await?;
        assert_eq!(*text.1.lock(), [1, 2, 3]);
        Ok(())
    }

    #[test]
    fn a_request_for_an_unknown_group_is_refused() {
        let header = RaftHeader {
            group_id: GROUP,
            ..RaftHeader::default()
        };
        let refused = Groups::default().of(&header).err();
        let message = refused.map(|status| status.message().to_owned());
        assert_eq!(message.as_deref(), Some("there is no group 7"));
    }
}
