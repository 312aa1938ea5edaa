//! The gRPC client for a peer. Every short query has a deadline. The client connects lazily and reconnects after a failure,
//! so it can be created before the peer's name resolves.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raftmq_mqtt::consent::UnreadLoss;
use raftmq_proto::v1::{QueryOrigin, node_query_client::NodeQueryClient};
use raftmq_store::{PeerChannel, TlsFailure};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::{Identity, NodeError};

/// The largest message accepted from a peer. It fits one row with the largest possible Will (65,535 bytes of topic,
/// payload up to the maximum packet size).
pub(super) const MESSAGE_BYTES_MAX: usize = 288 * 1024 * 1024;
/// The details of a status that stands for [`NodeError::TableFull`].
pub(super) const TABLE_FULL: &[u8] = b"table_full";
/// Likewise for [`NodeError::QueuesFull`].
pub(super) const QUEUES_FULL: &[u8] = b"queues_full";
/// Likewise for [`NodeError::NotJoined`].
pub(super) const NOT_JOINED: &[u8] = b"not_joined";
/// The text of that error.
pub(crate) const HAS_NOT_JOINED: &str = "this node has not joined its cluster yet";

/// The least time for a probe, which decides whether a peer runs at all. A busy node answers well within it.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A gRPC call with the reply `T`.
pub(super) trait Call<T>: Future<Output = Result<Response<T>, Status>> {}

impl<T, F: Future<Output = Result<Response<T>, Status>>> Call<T> for F {}

/// Another node, queried at its rpc address.
#[derive(Debug)]
pub struct PeerNode {
    id: u64,
    address: String,
    identity: Arc<Identity>,
    pub(super) deadline: Duration,
    channel: PeerChannel,
    /// The start of the first query after the latest answer.
    unanswered_since: Mutex<Option<Instant>>,
}

impl PeerNode {
    /// A peer at `address` ("host:port"). Nothing is resolved or connected before the first
    /// query. `deadline` bounds each query as a whole, but leaves time for a probe.
    ///
    /// # Errors
    /// When `address` is not of that form.
    pub fn new(
        identity: Arc<Identity>,
        id: u64,
        address: &str,
        deadline: Duration,
    ) -> Result<Self, NodeError> {
        let deadline = deadline.max(PROBE_TIMEOUT);
        let bad = |e| NodeError::Failed(format!("'{address}' is not the address of a peer: {e}"));
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(bad)?;
        let endpoint = endpoint.connect_timeout(deadline).tcp_nodelay(true);
        let channel = PeerChannel::new(identity.dialer.clone(), endpoint);
        Ok(Self {
            id,
            address: address.to_owned(),
            identity,
            deadline,
            channel,
            unanswered_since: Mutex::default(),
        })
    }

    /// The peer's node identifier.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The peer's rpc address as it was given.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The peer's name in errors.
    pub(super) fn name(&self) -> String {
        format!("node {} at {}", self.id, self.address)
    }

    fn unanswered_since(&self) -> MutexGuard<'_, Option<Instant>> {
        let since = self.unanswered_since.lock();
        since.unwrap_or_else(PoisonError::into_inner)
    }

    /// Leaves a silent connection first. If the peer's machine is gone, TCP needs minutes to give up, while the peer
    /// may be back at another address.
    pub(super) fn query_client(&self) -> NodeQueryClient<Channel> {
        let mut since = self.unanswered_since();
        if since.get_or_insert_with(Instant::now).elapsed() >= self.deadline {
            self.channel.redial();
        }
        NodeQueryClient::new(self.channel.current()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(super) fn origin(&self) -> Result<QueryOrigin, NodeError> {
        let none = || NodeError::NotServing(HAS_NOT_JOINED.into());
        Ok(QueryOrigin {
            cluster_id: self.identity.cluster_id().ok_or_else(none)?.to_owned(),
            group_id: 0,
            from_node_id: self.identity.node_id(),
            to_node_id: self.id,
            speaker: Some(self.identity.speaker().into()),
        })
    }

    /// Awaits a reply until the deadline.
    pub(super) async fn ask<T>(&self, call: impl Call<T>) -> Result<T, NodeError> {
        let reply = tokio::time::timeout(self.deadline, self.ask_without_deadline(call)).await;
        reply.map_err(|_| NodeError::Late(self.name(), self.deadline))?
    }

    /// For a query that can take long. Its caller decides when to give up.
    pub(super) async fn ask_without_deadline<T>(&self, call: impl Call<T>) -> Result<T, NodeError> {
        let reply = call.await.map(Response::into_inner);
        *self.unanswered_since() = None;
        reply.map_err(|status| self.error(&status))
    }

    /// In a query about a plugin, "not found" refers to the plugin and not to a client.
    pub(super) async fn ask_about_plugin<T>(&self, call: impl Call<T>) -> Result<T, NodeError> {
        self.ask(call).await.map_err(|error| match error {
            NodeError::UnknownClient => NodeError::UnknownPlugin,
            other => other,
        })
    }

    pub(super) fn error(&self, status: &Status) -> NodeError {
        if matches!(status.code(), Code::PermissionDenied | Code::Unavailable) {
            // An outdated name may have led to another node.
            self.channel.redial();
        }
        let message = status.message().to_owned();
        if raftmq_proto::versions::is_version_refusal(&message) {
            return NodeError::Incompatible(message);
        }
        match status.code() {
            Code::NotFound => NodeError::UnknownClient,
            Code::FailedPrecondition => NodeError::ClientOffline,
            Code::ResourceExhausted => NodeError::NotServing(message),
            Code::InvalidArgument => match status.details().try_into().map(u64::from_le_bytes) {
                Ok(messages) => NodeError::LosesUnread(UnreadLoss { messages }),
                Err(_) => NodeError::Refused(message),
            },
            Code::OutOfRange => NodeError::TooLarge(message),
            Code::Aborted if status.details() == TABLE_FULL => NodeError::TableFull(message),
            Code::Aborted if status.details() == QUEUES_FULL => NodeError::QueuesFull(message),
            Code::Aborted => NodeError::NotKept(message),
            Code::Internal => NodeError::Failed(message),
            code if status.details() == NOT_JOINED => {
                NodeError::NotJoined(format!("{}: {code:?}: {message}", self.name()))
            }
            code => NodeError::Unreachable {
                node: format!("{}: {code:?}", self.name()),
                cause: message,
                is_tls: TlsFailure::has_caused(status),
            },
        }
    }
}
