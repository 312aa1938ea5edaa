//! Maps the methods of the gRPC service to their handlers.

use futures::{Stream, StreamExt, TryStreamExt};
use raftmq_proto::v1 as proto;
use raftmq_proto::v1::forward_reply::Result::CommittedIndex;
use raftmq_proto::v1::raft_server::Raft as RaftRpc;
use std::pin::Pin;
use std::sync::Arc;
use tokio::task::coop::unconstrained;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status, Streaming};

use super::reply_batches::{Reply, batched};
use super::{RaftService, unavailable};
use crate::raft::client::REQUESTS_IN_FLIGHT_MAX;
use crate::raft::pipeline::BATCHES_MAX;
use crate::types::QUEUES_GROUP;

/// The requests that a leader has in flight, and the notices between them.
const APPENDS_AT_ONCE: usize = 3 * REQUESTS_IN_FLIGHT_MAX;

#[tonic::async_trait]
impl RaftRpc for RaftService {
    type AppendEntriesStream =
        Pin<Box<dyn Stream<Item = Result<proto::AppendReply, Status>> + Send>>;

    async fn append_entries(
        &self,
        requests: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendEntriesStream>, Status> {
        let parts = Arc::clone(&self.parts);
        let replies = requests.into_inner().map_ok(move |request| {
            let parts = Arc::clone(&parts);
            let is_answered = !request.is_notice;
            let reply = async move { Ok(is_answered.then_some(parts.append(request).await?)) };
            // If tokio made one request yield on its way into Raft, the next one could overtake it, and be refused.
            // The buffer would copy a future without a box several times.
            unconstrained(Box::pin(reply))
        });
        let replies = replies
            .try_buffered(APPENDS_AT_ONCE)
            .try_filter_map(|reply| std::future::ready(Ok(reply)));
        Ok(Response::new(Box::pin(replies)))
    }

    async fn append(
        &self,
        request: Request<proto::AppendRequest>,
    ) -> Result<Response<proto::AppendReply>, Status> {
        self.parts
            .append(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteReply>, Status> {
        let parts = Arc::clone(&self.parts);
        let voting = tokio::spawn(async move { parts.vote(request.into_inner()).await });
        let reply = voting.await.map_err(|error| unavailable(&error))?;
        reply.map(Response::new)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> Result<Response<proto::SnapshotReply>, Status> {
        self.parts
            .install(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn hello(
        &self,
        request: Request<proto::HelloRequest>,
    ) -> Result<Response<proto::HelloReply>, Status> {
        self.parts.hello(request.into_inner()).map(Response::new)
    }

    type ForwardStream = Pin<Box<dyn Stream<Item = Result<proto::ForwardReply, Status>> + Send>>;

    async fn forward(
        &self,
        requests: Request<Streaming<proto::ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let parts = Arc::clone(&self.parts);
        let replies = requests.into_inner().map_ok(move |request| {
            let parts = Arc::clone(&parts);
            let group = request.header.as_ref().map(|header| header.group_id);
            async move { Ok((group, parts.forward(request).await?)) }
        });
        let replies = replies
            .try_buffered(BATCHES_MAX)
            .map(|answer| match answer {
                Ok((Some(QUEUES_GROUP), reply))
                    if matches!(reply.result, Some(CommittedIndex(_))) =>
                {
                    Reply::Unawaited(Ok(reply))
                }
                other => Reply::Awaited(other.map(|(_, reply)| reply)),
            });
        Ok(Response::new(Box::pin(batched(replies))))
    }

    type ProgressStream = Pin<Box<dyn Stream<Item = Result<proto::ProgressReport, Status>> + Send>>;

    async fn progress(
        &self,
        request: Request<proto::ProgressRequest>,
    ) -> Result<Response<Self::ProgressStream>, Status> {
        self.parts.admission.member(request.into_inner().header)?;
        // A slow peer gets fewer reports, not old ones.
        let reports = WatchStream::new(self.parts.settled.follow_own());
        let local = Arc::clone(&self.parts.local);
        Ok(Response::new(Box::pin(reports.map(move |own| {
            Ok(proto::ProgressReport {
                applied_index: own.applied,
                settled_index: own.settled,
                large: own.large,
                ended_incarnation: local.ended_incarnation(),
            })
        }))))
    }

    type PingStream = Pin<Box<dyn Stream<Item = Result<proto::PingReply, Status>> + Send>>;

    async fn ping(
        &self,
        requests: Request<Streaming<proto::PingRequest>>,
    ) -> Result<Response<Self::PingStream>, Status> {
        let parts = Arc::clone(&self.parts);
        let replies = requests.into_inner().map(move |request| {
            parts.admission.member(request?.header)?;
            Ok(parts.leases.pings.reply())
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn lease(
        &self,
        request: Request<proto::LeaseRequest>,
    ) -> Result<Response<proto::LeaseReply>, Status> {
        self.parts.lease(request.into_inner()).map(Response::new)
    }

    type LeasesStream = Pin<Box<dyn Stream<Item = Result<proto::LeaseReply, Status>> + Send>>;

    async fn leases(
        &self,
        requests: Request<Streaming<proto::LeaseRequest>>,
    ) -> Result<Response<Self::LeasesStream>, Status> {
        let parts = Arc::clone(&self.parts);
        let replies = requests
            .into_inner()
            .map(move |request| parts.lease(request?));
        Ok(Response::new(Box::pin(replies)))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> Result<Response<proto::ReadIndexReply>, Status> {
        self.parts
            .read_index(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn change_membership(
        &self,
        request: Request<proto::MembershipRequest>,
    ) -> Result<Response<proto::MembershipReply>, Status> {
        self.parts
            .change_membership(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn leave(
        &self,
        request: Request<proto::LeaveRequest>,
    ) -> Result<Response<proto::LeaveReply>, Status> {
        self.parts
            .leave(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn fetch_segment(
        &self,
        request: Request<proto::FetchSegmentRequest>,
    ) -> Result<Response<proto::FetchSegmentReply>, Status> {
        let mut request = request.into_inner();
        self.parts.admission.member(request.header.take())?;
        let reply = self.parts.stream_copy.serve(&request).await;
        reply.map(Response::new)
    }

    async fn campaign(
        &self,
        request: Request<proto::CampaignRequest>,
    ) -> Result<Response<proto::CampaignReply>, Status> {
        self.parts
            .campaign(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn probe(
        &self,
        request: Request<proto::ProbeRequest>,
    ) -> Result<Response<proto::ProbeReply>, Status> {
        self.parts
            .probe(request.into_inner())
            .await
            .map(Response::new)
    }
}
