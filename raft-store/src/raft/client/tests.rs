//! The leader's side of AppendEntries. The test takes the place of Raft, and scripts the replies of a peer.

use std::time::Duration;

use openraft::EntryPayload;
use openraft::async_runtime::watch::WatchSender;
use openraft::raft::AppendError;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use raftmq_proto::v1::append_reply::Result as Reply;
use raftmq_proto::versions::WITH_APPENDS_IN_FLIGHT;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::fixtures::group::{
    LEADER, blank, committing, id, network, open_log, patient_timing, request,
};
use crate::fixtures::peer::{PEER, PROBED_END, Peer, Received};
use crate::fixtures::waiting::{TestResult, soon, until};
use crate::storage::log::{REPLICATION_BYTES_MAX, hold_writer};
use crate::types::{Command, Membership, StoredMembership};

const SLOW_DISK: Duration = Duration::from_hours(1);
const FAST_DISK: Duration = Duration::ZERO;

/// The leader of three voters. It announces an early commit only for entries that the test has put into its log.
struct Leader {
    clients: Clients,
    peer: Peer,
    dir: TempDir,
}

/// A session in its own task.
struct Running {
    requests: mpsc::UnboundedSender<AppendRequest>,
    task: JoinHandle<(PeerClient, Results)>,
}

/// The results that Raft gets. `None` is a failure.
type Results = Vec<Option<AppendResult>>;

impl Leader {
    async fn start(timing: Timing) -> TestResult<Self> {
        let dir = tempfile::tempdir()?;
        let voters = [LEADER, PEER, 3].map(|voter| (voter, Arc::default()));
        let members = Membership::from(BTreeMap::from(voters));
        let metrics = watch::Sender::new(RaftMetrics {
            vote: request(0..0).vote,
            last_log_index: Some(100),
            membership_config: StoredMembership::new(Some(id(0)), members).into(),
            ..RaftMetrics::new_initial(LEADER)
        });
        let clients = Clients::new(
            network(dir.path(), timing)?,
            open_log(dir.path())?,
            Arc::new(metrics.subscribe().into()),
        );
        let peer = Peer::start().await?;
        Ok(Self { clients, peer, dir })
    }

    async fn client(&mut self) -> PeerClient {
        self.clients.new_client(PEER, &self.peer.member()).await
    }

    /// Runs a session of one request, as Raft does for a heartbeat.
    async fn exchange(
        &mut self,
        client: PeerClient,
        request: AppendRequest,
        reply: impl FnOnce(Received),
    ) -> TestResult<(PeerClient, Results)> {
        let session = Running::start(client, [request])?;
        reply(self.peer.next().await?);
        session.finish().await
    }

    /// A client that knows its round trip, in a cluster that uses `protocol`.
    async fn client_with(&mut self, protocol: u32, flush: Duration) -> TestResult<PeerClient> {
        self.clients.network.local.peer_versions.require(protocol);
        self.clients.log.set_average_flush(flush);
        let client = self.client().await;
        let (client, _) = self
            .exchange(client, request(1..1), Received::confirm)
            .await?;
        Ok(client)
    }
}

impl Running {
    fn start(
        mut client: PeerClient,
        first: impl IntoIterator<Item = AppendRequest>,
    ) -> TestResult<Self> {
        let (requests, queue) = mpsc::unbounded_channel();
        for request in first {
            requests.send(request)?;
        }
        let task = tokio::spawn(async move {
            let queue = UnboundedReceiverStream::new(queue);
            let session = client.stream_append(queue, RPCOption::new(Duration::ZERO));
            let results = session.await.expect("a session").map(Result::ok);
            let results = results.collect().await;
            (client, results)
        });
        Ok(Self { requests, task })
    }

    async fn finish(self) -> TestResult<(PeerClient, Results)> {
        drop(self.requests);
        Ok(soon(self.task).await??)
    }
}

fn success(index: u64) -> Option<AppendResult> {
    Some(Ok(Some(id(index))))
}

fn commit_of(received: &Received) -> Option<u64> {
    received.request.leader_commit.map(|commit| commit.index)
}

fn conflict_with(hint: Option<ConflictHint<TypeConfig>>) -> impl FnOnce(Received) {
    let hint = hint.map(ToWire::to_wire);
    |received| received.reply(Reply::Conflict(proto::AppendConflict { hint }))
}

fn hint(index: u64) -> Option<ConflictHint<TypeConfig>> {
    Some(ConflictHint::new(vec![id(index)]))
}

/// Two of its entries fill a request.
fn large(indexes: std::ops::Range<u64>) -> AppendRequest {
    let mut request = request(indexes);
    for entry in &mut request.entries {
        entry.payload = EntryPayload::Normal(Command {
            only_in_term: 0,
            entry: vec![0; REPLICATION_BYTES_MAX * 2 / 5].into(),
        });
    }
    request
}

#[tokio::test]
async fn a_notice_yields_no_result() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    let session = Running::start(leader.client().await, [request(1..2), committing(2..2, 1)])?;
    leader.peer.next().await?.confirm();
    let notice = leader.peer.next().await?;
    assert!(notice.request.is_notice);
    assert_eq!(commit_of(&notice), Some(1));
    assert_eq!(session.finish().await?.1, [success(1)]);
    Ok(())
}

#[tokio::test]
async fn the_first_request_of_a_session_is_never_a_notice() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    let mut client = leader.client().await;
    // Only the first heartbeat has to open a stream.
    for commit in [1, 2, 2] {
        let heartbeat = committing(3..3, commit);
        let results;
        (client, results) = leader
            .exchange(client, heartbeat, Received::confirm)
            .await?;
        assert_eq!(results, [success(2)]);
    }
    Ok(())
}

#[tokio::test]
async fn a_reply_that_completes_a_majority_is_followed_by_a_notice() -> TestResult {
    for has_leader_flushed in [true, false] {
        let mut leader = Leader::start(patient_timing()).await?;
        let session = Running::start(leader.client().await, [request(1..2)])?;
        let entries = leader.peer.next().await?;
        assert_eq!(commit_of(&entries), None);
        if has_leader_flushed {
            let log = &mut leader.clients.log;
            log.blocking_append([blank(0), blank(1)]).await?;
        }
        entries.confirm();
        if has_leader_flushed {
            let notice = leader.peer.next().await?;
            assert!(notice.request.is_notice);
            assert_eq!(commit_of(&notice), Some(1));
        }
        assert!(leader.peer.hears_nothing().await);
        assert_eq!(session.finish().await?.1, [success(1)]);
    }
    Ok(())
}

/// The follower would take it for a true commit, because it is not the end of that request.
#[tokio::test]
async fn an_early_commit_is_not_repeated_before_its_reply() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    leader
        .clients
        .log
        .blocking_append([blank(0), blank(1)])
        .await?;
    let client = leader
        .client_with(WITH_APPENDS_IN_FLIGHT, SLOW_DISK)
        .await?;
    let session = Running::start(client, [request(1..2), request(2..3)])?;
    let first = leader.peer.next().await?;
    let second = leader.peer.next().await?;
    assert_eq!([&first, &second].map(commit_of), [Some(1), None]);
    first.confirm();
    second.confirm();
    assert_eq!(session.finish().await?.1, [success(1), success(2)]);
    Ok(())
}

#[tokio::test]
async fn only_a_slow_disk_in_a_cluster_of_protocol_19_has_several_requests_in_flight() -> TestResult
{
    for (protocol, flush, in_flight) in [
        (WITH_APPENDS_IN_FLIGHT - 1, SLOW_DISK, 1),
        (WITH_APPENDS_IN_FLIGHT, FAST_DISK, 1),
        (WITH_APPENDS_IN_FLIGHT, SLOW_DISK, REQUESTS_IN_FLIGHT_MAX),
    ] {
        let mut leader = Leader::start(patient_timing()).await?;
        let client = leader.client_with(protocol, flush).await?;
        let _session = Running::start(client, (1..20).map(|index| request(index..index + 1)))?;
        for _ in 0..in_flight {
            leader.peer.next().await?;
        }
        assert!(leader.peer.hears_nothing().await, "{protocol}, {flush:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_pause_between_attempts_does_not_grow_while_a_follower_is_away() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    let mut pauses = leader.client().await.backoff().ok_or("Raft's own pauses")?;
    assert_eq!(pauses.nth(100), Some(BACKOFF));
    Ok(())
}

#[tokio::test]
async fn a_cut_request_ends_its_session() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    let session = Running::start(leader.client().await, [large(1..4), request(4..5)])?;
    let (_, results) = leader.peer.follow_during(session.finish()).await??;
    assert_eq!(results, [success(2)]);
    Ok(())
}

#[tokio::test]
async fn requests_shrink_when_their_stream_does_not_open_in_time() -> TestResult {
    let timing = Timing {
        election_max: Duration::from_millis(5),
        ..patient_timing()
    };
    let mut leader = Leader::start(timing).await?;
    let unserved = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let member = Arc::new(Member {
        address: unserved.local_addr()?.to_string(),
        ..Member::default()
    });
    let client = leader.clients.new_client(PEER, &member).await;
    let (client, results) = Running::start(client, [large(1..3)])?.finish().await?;
    assert_eq!(results, [None]);
    let mut entries = large(1..3).entries;
    client.append_size.cut(&mut entries);
    assert_eq!(entries.len(), 1);
    Ok(())
}

#[tokio::test]
async fn raft_gets_the_hint_of_a_conflict_or_else_the_probed_end_of_the_log() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    for (sent, expected) in [(hint(6), hint(6)), (None, hint(PROBED_END))] {
        let client = leader.client().await;
        let (_, results) = leader
            .exchange(client, request(9..10), conflict_with(sent))
            .await?;
        let conflict = AppendError::Conflict {
            log_id: id(8),
            hint: expected,
        };
        assert_eq!(results, [Some(Err(conflict))]);
    }
    Ok(())
}

#[tokio::test]
async fn a_follower_is_told_of_lost_entries_that_only_a_heartbeat_has_missed() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    let of_entries = leader.client().await;
    let of_heartbeats = leader.client().await;
    let (mut of_entries, _) = leader
        .exchange(of_entries, request(1..3), Received::confirm)
        .await?;
    leader
        .exchange(of_heartbeats, request(3..3), conflict_with(hint(0)))
        .await?;
    for is_told in [true, false] {
        let check = |received: Received| {
            assert_eq!(received.request.has_lost_entries, is_told);
            received.confirm();
        };
        (of_entries, _) = leader.exchange(of_entries, request(1..3), check).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_stream_is_used_until_the_other_client_fails() -> TestResult {
    let mut leader = Leader::start(patient_timing()).await?;
    let mut streams = Vec::new();
    let mut note = |received: Received| {
        streams.push(received.stream);
        received.confirm();
    };
    let client = leader.client().await;
    let other = leader.client().await;
    let (client, _) = leader.exchange(client, request(1..2), &mut note).await?;
    let (client, _) = leader.exchange(client, request(2..3), &mut note).await?;
    leader
        .exchange(other, request(3..3), Received::fail)
        .await?;
    let (client, _) = leader.exchange(client, request(3..4), &mut note).await?;
    leader.exchange(client, request(4..5), &mut note).await?;
    assert_eq!(streams, [0, 0, 2, 2]);
    Ok(())
}

#[tokio::test]
async fn a_leader_with_a_stalled_flush_sends_no_heartbeat() -> TestResult {
    // A slow disk has stalled after a heartbeat, and a fast one at once.
    let brief = Duration::from_millis(1);
    for (flush, heartbeat) in [(SLOW_DISK, brief), (FAST_DISK, patient_timing().heartbeat)] {
        let timing = Timing {
            heartbeat,
            ..patient_timing()
        };
        let mut leader = Leader::start(timing).await?;
        let client = leader.client_with(WITH_APPENDS_IN_FLIGHT, flush).await?;
        let hold = hold_writer(leader.dir.path());
        let log = &mut leader.clients.log;
        log.append([blank(0)], IOFlushed::noop()).await?;
        until(|| log.unflushed().stalled_for() > brief).await?;
        let _session = Running::start(client, [request(0..0)])?;
        assert!(leader.peer.hears_nothing().await, "{flush:?}");
        drop(hold);
        leader.peer.next().await?;
    }
    Ok(())
}
