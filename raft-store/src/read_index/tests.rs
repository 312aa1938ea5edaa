//! Reads on a leader that has restarted within its term.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{CommittedLeaderId, EntryPayload, OptionalSend, ServerState};
use tokio::sync::watch;

use super::{NoIndex, complete, own_index};
use crate::batcher::merger::Merger;
use crate::config::{Limits, Timing};
use crate::failure::Failure;
use crate::fixtures;
use crate::leader::LeaderLink;
use crate::log::{self, LogConfig, LogOpenError, LogStore};
use crate::network::pool::PeerPool;
use crate::raft_types::{
    LogEntry, LogId, Member, Membership, Raft, Snapshot, TABLE_GROUP, TypeConfig, Vote,
};
use crate::reserve::Reserve;
use crate::segments::Owner;
use crate::snapshot::DurableSnapshot;

type TestResult = Result<(), Box<dyn Error>>;
type RpcError = RPCError<u64, Member, RaftError<u64>>;

const TERM: u64 = 1;
const SAVED_COMMITTED_INDEX: u64 = 2;
const LAST_INDEX: u64 = 3;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Answers heartbeats at once, and entries only when the test permits it.
#[derive(Clone)]
struct Follower {
    accepts_entries: watch::Receiver<bool>,
}

impl RaftNetworkFactory<TypeConfig> for Follower {
    type Network = Self;

    async fn new_client(&mut self, _target: u64, _node: &Member) -> Self {
        self.clone()
    }
}

impl RaftNetwork<TypeConfig> for Follower {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        if !rpc.entries.is_empty() {
            let _ = self.accepts_entries.wait_for(|accepts| *accepts).await;
        }
        Ok(AppendEntriesResponse::Success)
    }

    async fn vote(
        &mut self,
        _rpc: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcError> {
        unreachable!("the leader resumes its term")
    }

    async fn full_snapshot(
        &mut self,
        _vote: Vote,
        _snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        unreachable!("no entry is purged")
    }
}

fn open_log(dir: &Path) -> Result<LogStore, LogOpenError> {
    let config = LogConfig {
        dir,
        owner: Owner {
            node_id: 1,
            disk_id: "disk".into(),
        },
        reserve: Reserve::new(dir, 0),
        failure: Failure::new(),
    };
    let groups = [(TABLE_GROUP, DurableSnapshot::default())];
    Ok(log::open(config, &groups, || Ok(()))?.remove(0))
}

/// Writes the log of a leader of two voters that crashed before it saved its latest committed index.
async fn write_log_of_leader(dir: &Path, raft_id: u64) -> TestResult {
    let id = |index: u64| LogId::new(CommittedLeaderId::new(TERM, raft_id), index);
    let voters = BTreeSet::from([raft_id, raft_id + 1]);
    let mut entries = vec![LogEntry {
        log_id: LogId::default(),
        payload: EntryPayload::Membership(Membership::new(vec![voters], ())),
    }];
    entries.extend((1..=LAST_INDEX).map(|index| LogEntry {
        log_id: id(index),
        payload: EntryPayload::Blank,
    }));
    let mut log = open_log(dir)?;
    log.save_vote(&Vote::new_committed(TERM, raft_id)).await?;
    log.blocking_append(entries).await?;
    log.save_committed(Some(id(SAVED_COMMITTED_INDEX))).await?;
    log.close();
    Ok(())
}

#[tokio::test]
async fn a_restarted_leader_serves_reads_once_its_recovered_log_is_committed() -> TestResult {
    let dir = tempfile::tempdir()?;
    let local = fixtures::local_node(dir.path())?;
    write_log_of_leader(dir.path(), local.raft_id).await?;
    let log = open_log(dir.path())?;
    let state = fixtures::state_machine(&dir.path().join("table"))?;
    let config = Arc::new(crate::store::raft_config(&Timing::default())?);
    let (accept_entries, accepts_entries) = watch::channel(false);
    let follower = Follower { accepts_entries };
    let raft = Raft::new(local.raft_id, config, follower, log.clone(), state).await?;
    let leader = LeaderLink {
        group: crate::raft_types::TABLE_GROUP,
        local,
        raft: raft.clone(),
        pool: Arc::new(PeerPool::new(&[])),
        merger: Merger::start(raft.clone(), &Limits::default()),
        forwards: Arc::default(),
    };
    let wait = raft.wait(Some(TIMEOUT));
    wait.state(ServerState::Leader, "the same term").await?;

    // openraft confirms the leadership, but offers the stale index.
    let (offered, _) = raft.get_read_log_id().await?;
    assert_eq!(offered.map(|id| id.index), Some(SAVED_COMMITTED_INDEX));
    assert_eq!(leader.leadership().map(|own| own.term), Some(TERM));
    assert_eq!(own_index(&leader, &log).await, Err(NoIndex));

    accept_entries.send(true)?;
    wait.applied_index(Some(LAST_INDEX), "all entries").await?;
    assert_eq!(own_index(&leader, &log).await, Ok(LAST_INDEX));
    raft.shutdown().await?;
    log.close();
    Ok(())
}

#[test]
fn an_index_is_complete_when_it_covers_the_recovered_log() {
    assert_eq!(complete(9, Some(10)), Err(NoIndex));
    assert_eq!(complete(10, Some(10)), Ok(10));
    assert_eq!(complete(3, None), Ok(3));
}
