//! The handlers for RPCs from other nodes.
//!
//! `grpc` maps the methods of the service to them, and `admission` checks the header of each request. `consensus` has
//! AppendEntries and RequestVote.

pub(crate) mod admission;
mod consensus;
mod grpc;
mod reply_batches;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use raftmq_platform::clock::steady_ms;
use raftmq_proto::v1 as proto;
use tonic::{Status, Streaming};

use self::admission::Admission;
use crate::clock::{Moment, millis};
use crate::commands::progress::Progress;
use crate::commands::settled::Settled;
use crate::liveness::leader_duties::LeaderDuties;
use crate::membership::recall::Recall;
use crate::membership::{ChangeRequest, Members, Mode, request};
use crate::node::local::LocalNode;
use crate::queue_log::{self, health::Health};
use crate::raft::Raft;
use crate::raft::abdication::Served;
use crate::raft::groups::Groups;
use crate::raft::leader::LeaderSeen;
use crate::raft::merger::{EncodedBatch, SubmitError};
use crate::raft::read_index::Scope;
use crate::raft::snapshot_stream;
use crate::rollback::contradiction;
use crate::storage::failure::Failure;
use crate::storage::log::LogStore;
use crate::stream_copy::StreamCopy;
use crate::types::TABLE_GROUP;
use crate::types::wire::{ToRaft, ToWire};

/// Timeout for the first part of a snapshot.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the `NodeDown` that a node proposes when it is removed.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(4);
/// The interval at which a node that waits for disk space looks again.
const COMPACTION_PAUSE: Duration = Duration::from_millis(25);

/// The gRPC service of a store, to be added to the server at the node's RPC address.
#[derive(Clone)]
pub struct RaftService {
    pub(crate) parts: Arc<ServiceParts>,
}

pub(crate) struct ServiceParts {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) admission: Admission,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) leases: Arc<LeaderDuties>,
    pub(crate) leader_seen: LeaderSeen,
    pub(crate) progress: Arc<Progress>,
    pub(crate) settled: Arc<Settled>,
    pub(crate) queue_health: Arc<Health>,
    pub(crate) stream_copy: Arc<StreamCopy>,
    /// Held from the check of a candidate for the table until Raft has answered it. A leader's request that entered Raft
    /// meanwhile would extend leases, and the vote would break them.
    pub(crate) voting: tokio::sync::Mutex<()>,
    /// How long a candidate waits for a vote.
    pub(crate) vote_timeout: Duration,
    pub(crate) groups: Groups,
    pub(crate) failure: Failure,
    pub(crate) members: Arc<Members>,
    pub(crate) recall: Recall,
    pub(crate) served: Served,
}

impl ServiceParts {
    /// A node whose storage failed must not answer: it could acknowledge data that it cannot store.
    fn working(&self) -> Result<(), Status> {
        match self.failure.reason() {
            None => Ok(()),
            Some(reason) => Err(Status::unavailable(format!(
                "the storage of this node failed: {reason}"
            ))),
        }
    }

    async fn install(
        &self,
        mut parts: Streaming<proto::SnapshotPart>,
    ) -> Result<proto::SnapshotReply, Status> {
        self.working()?;
        let first = tokio::time::timeout(BEGIN_TIMEOUT, parts.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("the sender is silent"))??;
        let Some(proto::snapshot_part::Part::Begin(begin)) = first.and_then(|part| part.part)
        else {
            return Err(Status::invalid_argument(
                "the stream does not begin with its description",
            ));
        };
        let header = self.admission.raft(begin.header.clone())?;
        let group = self.groups.of(&header)?;
        let last = begin.meta.as_ref().and_then(|meta| meta.last_log_id);
        let leader = required(begin.vote, "vote")?.to_raft();
        self.local.doubt.check_leader(header.group_id, leader)?;
        contradiction::check(group, leader, last.map(ToRaft::to_raft).into_iter())?;
        let vote = snapshot_stream::receive(group, &*self.stream_copy, begin, parts).await?;
        Ok(proto::SnapshotReply {
            vote: Some(vote.to_wire()),
        })
    }

    fn hello(&self, request: proto::HelloRequest) -> Result<proto::HelloReply, Status> {
        let header = self.admission.greeting(request.header)?;
        let local = &self.local;
        let metrics = self.raft.server_metrics();
        let membership = metrics.borrow().membership_config.membership().to_wire();
        let (wanted_hash, is_drained) = local.wanted_hash();
        Ok(proto::HelloReply {
            wanted_hash,
            is_drained,
            newest_version: local.peer_versions.own().newest_version,
            cluster_id: local.cluster_id().unwrap_or_default().to_owned(),
            raft_id: local.raft_id,
            node_id: local.node_id,
            name: local.name.clone(),
            disk_id: local.disk_id.clone(),
            incarnation: local.incarnation(),
            peers_hash: local.peers_hash,
            initialized: !self.log.is_pristine(),
            membership: Some(membership),
            leader_seen_ms_ago: self.leases.reported_silence(&self.log).map(millis),
            removed: self.admission.is_removed(header.from),
            last_log_id: self.leases.leader.log_end().map(ToWire::to_wire),
            stood_ms_ago: self
                .leader_seen
                .stood_at(self.leases.leader.vote())
                .map(|at| millis(Moment::now().since(at))),
            votes_from: local.votes_from(TABLE_GROUP).map(ToWire::to_wire),
        })
    }

    async fn forward(&self, request: proto::ForwardRequest) -> Result<proto::ForwardReply, Status> {
        use proto::forward_reply::Result as Reply;
        self.working()?;
        let header = self.admission.member(request.header)?;
        let group = self.groups.of(&header)?;
        let entry_bytes = request.entry.len() as u64;
        while header.group_id != TABLE_GROUP && self.queue_health.postpones(entry_bytes) {
            tokio::time::sleep(COMPACTION_PAUSE).await;
        }
        let batch = EncodedBatch {
            entry: request.entry,
            ops: request.ops as usize,
            may_wait: request.is_lazy,
            from: (header.group_id != TABLE_GROUP).then_some(header.from),
        };
        let result = match group.leader.merger.submit(batch, 0).await {
            Ok(index) => Reply::CommittedIndex(index),
            Err(SubmitError::NotLeader(leader)) => Reply::NotLeader(proto::NotLeader {
                leader_id: leader.unwrap_or(0),
            }),
            Err(SubmitError::Busy) => Reply::Busy(proto::ForwardBusy {}),
        };
        Ok(proto::ForwardReply {
            result: Some(result),
        })
    }

    fn lease(&self, mut request: proto::LeaseRequest) -> Result<proto::LeaseReply, Status> {
        use proto::lease_reply::Result as Reply;
        self.working()?;
        let header = self.admission.member(request.header.take())?;
        self.local.peer_timings.note(&request, &self.leases.timing);
        if !request.is_stalled {
            self.served
                .note(header.from, request.flush_us.map(Duration::from_micros));
        }
        self.stream_copy.note(request.node_id, request.copy);
        let time = self.leases.tell_time(header.from, request.clock);
        let granted = self.leases.grant(
            (request.node_id, request.incarnation),
            request.applied_index,
        );
        self.leases.heard(request.node_id, request.applied_index);
        let health = &self.queue_health;
        let disk = crate::queue_log::health::DiskFacts {
            bytes: request.disk_bytes,
            id: request.disk_id,
        };
        let queues = match granted {
            Ok(_) => {
                Some(health.report_to(request.node_id, (request.spare_bytes, disk), request.shares))
            }
            Err(_) => health.latest_report(),
        };
        let result = match granted {
            Ok(span) => Reply::GrantedUs(u64::try_from(span.as_micros()).unwrap_or(0)),
            Err(reason) => Reply::Refused(reason),
        };
        let mut progress = self.progress.peers();
        progress.insert(self.local.node_id, self.progress.own());
        let progress = progress.into_iter();
        let progress = progress
            .map(|(node_id, applied_index)| proto::NodeProgress {
                node_id,
                applied_index,
                ended_incarnation: match node_id == self.local.node_id {
                    true => self.local.ended_incarnation(),
                    false => self.progress.ended_incarnation(node_id),
                },
            })
            .collect();
        Ok(proto::LeaseReply {
            result: Some(result),
            progress,
            queues,
            copies: self.stream_copy.all_progress(),
            time: Some(time),
            lease_ms: millis(self.local.peer_timings.shortest(&self.leases.timing).lease),
        })
    }

    async fn read_index(
        &self,
        request: proto::ReadIndexRequest,
    ) -> Result<proto::ReadIndexReply, Status> {
        use proto::read_index_reply::Result as Reply;
        self.working()?;
        let group = self.groups.of(&self.admission.member(request.header)?)?;
        let result = match group.read_index.ask(Scope::ThisNode).await {
            Ok(index) => Reply::Index(index),
            Err(_) => Reply::NotLeader(proto::NotLeader { leader_id: 0 }),
        };
        Ok(proto::ReadIndexReply {
            result: Some(result),
        })
    }
}

impl ServiceParts {
    async fn campaign(
        &self,
        request: proto::CampaignRequest,
    ) -> Result<proto::CampaignReply, Status> {
        self.working()?;
        let header = self.admission.member(request.header)?;
        if header.group_id == TABLE_GROUP {
            // A leader that has paused can ask after it was replaced. A candidacy would then depose its successor.
            let leader = self.raft.server_metrics().borrow().current_leader;
            if leader.is_some_and(|leader| leader != header.from) {
                return Ok(proto::CampaignReply {});
            }
            self.leader_seen
                .stands_now(self.leases.leader.next_candidacy());
            let elected = self.raft.trigger().elect(false).await;
            elected.map_err(|error| unavailable(&error))?;
        } else {
            queue_log::leadership::stand(&self.groups.of(&header)?.leader).await;
        }
        Ok(proto::CampaignReply {})
    }

    async fn probe(&self, request: proto::ProbeRequest) -> Result<proto::ProbeReply, Status> {
        self.working()?;
        let header = self.admission.raft(request.header)?;
        let group = self.groups.of(&header)?;
        // A candidate counts on the vote of each node that answers, and would depose the interim leader in vain.
        let is_stalled = group.log.unflushed().stalled_for() > self.vote_timeout;
        if header.group_id != TABLE_GROUP && is_stalled {
            return Err(Status::unavailable("this node waits for its disk"));
        }
        // Has no effect unless this node leads.
        let sent = group.leader.raft.trigger().heartbeat().await;
        sent.map_err(|error| unavailable(&error))?;
        Ok(queue_log::describe(&group.leader))
    }

    async fn change_membership(
        &self,
        request: proto::MembershipRequest,
    ) -> Result<proto::MembershipReply, Status> {
        self.working()?;
        self.admission.member(request.header)?;
        let change = ChangeRequest::received(required(request.change, "change")?, &request.states);
        let mode = match request.dry_run {
            true => Mode::Forecast,
            false => Mode::Do,
        };
        Ok(request::reply(self.members.execute(&change, mode).await))
    }

    /// Stops serving and proposes `NodeDown`. The node resumes if the removal fails.
    async fn leave(&self, request: proto::LeaveRequest) -> Result<proto::LeaveReply, Status> {
        self.working()?;
        self.admission.member(request.header)?;
        tracing::warn!("the cluster removes this node: it stops serving");
        self.recall.dismiss();
        let (node_id, incarnation) = (self.local.node_id, self.local.incarnation());
        let farewell = proto::Op {
            kind: Some(proto::op::Kind::NodeDown(proto::NodeDown {
                node_id,
                incarnation,
                reason: "removed".into(),
                now_ms: steady_ms(),
            })),
        };
        let said = self.leases.queue.propose(farewell, incarnation);
        match tokio::time::timeout(FAREWELL_TIMEOUT, said).await {
            Ok(Ok(_)) => Ok(proto::LeaveReply {}),
            Ok(Err(error)) => Err(unavailable(&error)),
            Err(_) => Err(Status::deadline_exceeded("the others did not hear of it")),
        }
    }
}

fn required<T>(part: Option<T>, name: &str) -> Result<T, Status> {
    part.ok_or_else(|| Status::invalid_argument(format!("the request lacks its {name}")))
}

fn unavailable(error: &dyn std::error::Error) -> Status {
    Status::unavailable(error.to_string())
}
