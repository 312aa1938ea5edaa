//! Serves a node to its peers: the other end of [`PeerNode`](super::PeerNode).

use std::sync::Arc;

use raftmq_proto::v1::QueryOrigin;
use raftmq_proto::v1::node_query_server::{NodeQuery, NodeQueryServer};
use raftmq_proto::versions::Speaker;
use tokio::runtime::Handle;
use tonic::Status;

use super::peer::{HAS_NOT_JOINED, MESSAGE_BYTES_MAX, NOT_JOINED, QUEUES_FULL, TABLE_FULL};
use super::{Identity, Node, NodeError};

/// The tonic service that answers peers' queries about `node`. It refuses queries for another cluster or node with
/// PERMISSION_DENIED, and queries in other protocol versions with UNIMPLEMENTED. Slow queries run on the runtime
/// `questions`.
pub fn query_server(
    identity: Arc<Identity>,
    node: Arc<dyn Node>,
    questions: Handle,
) -> NodeQueryServer<impl NodeQuery> {
    let service = QueryService {
        identity,
        node,
        questions,
    };
    NodeQueryServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(super) struct QueryService {
    identity: Arc<Identity>,
    pub(super) node: Arc<dyn Node>,
    questions: Handle,
}

impl QueryService {
    /// Runs a query on the `questions` runtime, where it delays only other queries.
    pub(super) async fn apart<T: Send + 'static>(
        &self,
        query: impl Future<Output = Result<T, Status>> + Send + 'static,
    ) -> Result<T, Status> {
        let answer = self.questions.spawn(query).await;
        answer.map_err(|_| Status::unavailable("this node stops"))?
    }

    pub(super) fn admit(&self, origin: Option<QueryOrigin>) -> Result<(), Status> {
        let origin = origin.unwrap_or_default();
        let asker = Speaker::sender(origin.speaker.as_ref(), origin.from_node_id);
        let common = asker.common(self.identity.speaker());
        common.map_err(Status::unimplemented)?;
        let here = self.identity.cluster_id();
        let Some(here) = here else {
            return Err(status(NodeError::NotJoined(HAS_NOT_JOINED.into())));
        };
        if origin.cluster_id != here {
            return Err(Status::permission_denied(
                "this node is part of another cluster",
            ));
        }
        if origin.to_node_id != self.identity.node_id() || origin.group_id != 0 {
            let id = self.identity.node_id();
            return Err(Status::permission_denied(format!(
                "this is node {id}, group 0"
            )));
        }
        Ok(())
    }
}

pub(super) fn status(error: NodeError) -> Status {
    let message = error.to_string();
    match error {
        NodeError::Unreachable { .. } | NodeError::Late(..) | NodeError::Incompatible(_) => {
            Status::unavailable(message)
        }
        NodeError::NotJoined(_) => {
            Status::with_details(tonic::Code::Unavailable, message, NOT_JOINED.into())
        }
        NodeError::NotServing(_) => Status::resource_exhausted(message),
        NodeError::UnknownClient | NodeError::UnknownPlugin => Status::not_found(message),
        NodeError::ClientOffline => Status::failed_precondition(message),
        NodeError::Refused(_) => Status::invalid_argument(message),
        NodeError::TooLarge(_) => Status::out_of_range(message),
        NodeError::NotKept(_) => Status::aborted(message),
        NodeError::TableFull(_) => {
            Status::with_details(tonic::Code::Aborted, message, TABLE_FULL.into())
        }
        NodeError::QueuesFull(_) => {
            Status::with_details(tonic::Code::Aborted, message, QUEUES_FULL.into())
        }
        NodeError::LosesUnread(loss) => {
            let count = loss.messages.to_le_bytes().to_vec();
            Status::with_details(tonic::Code::InvalidArgument, message, count.into())
        }
        NodeError::Failed(_) => Status::internal(message),
    }
}
