//! AppendEntries over one long-lived stream, which saves the headers and the task of a call for each request.
//!
//! Only the queues' group uses it. The table's group tells an ended process from a silent one by the errors of its calls.

use raftmq_proto::v1::raft_client::RaftClient;
use raftmq_proto::v1::{AppendReply, AppendRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// A stream without an unanswered request. Each exchange consumes it, so a late reply cannot answer a later request.
pub(super) struct AppendStream {
    requests: mpsc::Sender<AppendRequest>,
    replies: Streaming<AppendReply>,
}

impl AppendStream {
    /// Opens a stream with its first request.
    pub(super) async fn open(
        mut client: RaftClient<Channel>,
        first: AppendRequest,
    ) -> Result<(Self, AppendReply), Status> {
        let (requests, receiver) = mpsc::channel(1);
        requests.try_send(first).map_err(|_| ended())?;
        let replies = client
            .appends(ReceiverStream::new(receiver))
            .await?
            .into_inner();
        Self { requests, replies }.reply().await
    }

    pub(super) async fn exchange(
        self,
        request: AppendRequest,
    ) -> Result<(Self, AppendReply), Status> {
        self.requests.try_send(request).map_err(|_| ended())?;
        self.reply().await
    }

    async fn reply(mut self) -> Result<(Self, AppendReply), Status> {
        let reply = self.replies.message().await?.ok_or_else(ended)?;
        Ok((self, reply))
    }
}

fn ended() -> Status {
    Status::unavailable("the stream has ended")
}
