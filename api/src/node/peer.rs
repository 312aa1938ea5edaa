//! The gRPC client for a peer. Every short query has a deadline. The client connects lazily and reconnects after a failure,
//! so it can be created before the peer's name resolves.

use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raftmq_proto::v1::{self, QueryOrigin, node_query_client::NodeQueryClient};
use raftmq_store::PeerChannel;
use raftmq_store::health::NodeState;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};

use super::{
    AdminPublication, Answer, BrokerReply, ClientPage, ClientQuery, ClientRow, FeaturesReply,
    HistoryQuery, Identity, Node, NodeError, NodeReply, PluginCommand, PluginRow, VitalsReply,
    feed, history,
};
use super::{DrainReply, ExplainQuestion, ExplainReply, InspectReply};
use crate::node::{EventFeed, MessageFeed};
use raftmq_telemetry::counters::{Metrics, Sample, Stats};
use raftmq_telemetry::event::EventFilter;

/// The largest message accepted from a peer. It fits one row with the largest possible Will (65,535 bytes of topic,
/// payload up to the maximum packet size).
pub(super) const MESSAGE_BYTES_MAX: usize = 288 * 1024 * 1024;
/// The details of a status that stands for [`NodeError::TableFull`].
pub(super) const TABLE_FULL: &[u8] = b"table_full";
/// Likewise for [`NodeError::NotJoined`].
pub(super) const NOT_JOINED: &[u8] = b"not_joined";

/// The least time for a probe, which decides whether a peer runs at all. A busy node answers well within it.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Another node, queried at its rpc address.
#[derive(Debug)]
pub struct PeerNode {
    id: u64,
    address: String,
    identity: Arc<Identity>,
    deadline: Duration,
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

    fn unanswered_since(&self) -> MutexGuard<'_, Option<Instant>> {
        let since = self.unanswered_since.lock();
        since.unwrap_or_else(PoisonError::into_inner)
    }

    /// Leaves a silent connection first. If the peer's machine is gone, TCP needs minutes to give up, while the peer
    /// may be back at another address.
    fn query_client(&self) -> NodeQueryClient<Channel> {
        let mut since = self.unanswered_since();
        if since.get_or_insert_with(Instant::now).elapsed() >= self.deadline {
            self.channel.redial();
        }
        NodeQueryClient::new(self.channel.current()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn origin(&self) -> Result<QueryOrigin, NodeError> {
        let none = || NodeError::NotServing("this node has not joined its cluster yet".into());
        Ok(QueryOrigin {
            cluster_id: self.identity.cluster_id().ok_or_else(none)?.to_owned(),
            group_id: 0,
            from_node_id: self.identity.node_id(),
            to_node_id: self.id,
            speaker: Some(self.identity.speaker().into()),
        })
    }

    /// Runs one query with its deadline.
    async fn ask<T, R, F>(
        &self,
        question: impl FnOnce(NodeQueryClient<Channel>, QueryOrigin) -> F,
        read: impl FnOnce(T) -> R,
    ) -> Result<R, NodeError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = question(self.query_client(), self.origin()?);
        let answer = self.within_deadline(call).await?;
        answer
            .map(|response| read(response.into_inner()))
            .map_err(|status| self.error(&status))
    }

    async fn within_deadline<T>(&self, call: impl Future<Output = T>) -> Result<T, NodeError> {
        tokio::time::timeout(self.deadline, call)
            .await
            .inspect(|_| *self.unanswered_since() = None)
            .map_err(|_| {
                let (id, address) = (self.id, &self.address);
                let after = self.deadline;
                NodeError::Unreachable(format!(
                    "node {id} at {address} did not answer in {after:?}"
                ))
            })
    }

    fn error(&self, status: &Status) -> NodeError {
        if matches!(status.code(), Code::PermissionDenied | Code::Unavailable) {
            // An outdated name may have led to another node.
            self.channel.redial();
        }
        let message = status.message().to_owned();
        if let Some(reason) = self.identity.speaker().refused_by(self.id, &message) {
            return NodeError::Incompatible(reason);
        }
        match status.code() {
            Code::NotFound => NodeError::UnknownClient,
            Code::FailedPrecondition => NodeError::ClientOffline,
            Code::ResourceExhausted => NodeError::NotServing(message),
            Code::InvalidArgument => NodeError::Refused(message),
            Code::OutOfRange => NodeError::TooLarge(message),
            Code::Aborted if status.details() == TABLE_FULL => NodeError::TableFull(message),
            Code::Aborted => NodeError::NotKept(message),
            Code::Internal => NodeError::Failed(message),
            code => {
                let text = format!("node {} at {}: {code:?}: {message}", self.id, self.address);
                match status.details() == NOT_JOINED
                    || super::older::silence(&message) == NodeState::NotJoined
                {
                    true => NodeError::NotJoined(text),
                    false => NodeError::Unreachable(text),
                }
            }
        }
    }

    async fn stream_clients(&self, request: v1::ClientsRequest) -> Result<ClientPage, Status> {
        let mut client = self.query_client();
        let sort = request.sort.clone();
        let mut stream = client.clients(Request::new(request)).await?.into_inner();
        let mut page = ClientPage::default();
        while let Some(part) = stream.message().await? {
            page.rows.extend(part.rows);
            if let Some(more) = part.more {
                if !sort.is_empty() && part.sort != sort {
                    return Err(Status::unimplemented(
                        "this node has an older version, which cannot sort clients",
                    ));
                }
                (page.more, page.total) = (more, part.total);
                return Ok(page);
            }
        }
        Err(Status::unavailable("the list of clients was cut off"))
    }
}

impl Node for PeerNode {
    fn broker(&self) -> Answer<'_, BrokerReply> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.broker(origin).await };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn node(&self) -> Answer<'_, NodeReply> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move { client.node(origin).await };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn clients(&self, query: ClientQuery) -> Answer<'_, ClientPage> {
        Box::pin(async move {
            // Nodes of older versions know only the order of the table.
            let (sort, after, after_place) = match query.order.is_of_table() {
                true => (
                    String::new(),
                    query.after.map(|place| place.client_id),
                    None,
                ),
                false => (query.order.name(), None, query.after),
            };
            let request = v1::ClientsRequest {
                origin: Some(self.origin()?),
                filter: Some(query.filter),
                after,
                client_ids: query.client_ids,
                limit: query.limit,
                sort,
                after_place,
                count_all: query.count_all,
            };
            // A search can take long, so its caller decides when to give up.
            let answer = self.stream_clients(request).await;
            *self.unanswered_since() = None;
            answer.map_err(|status| self.error(&status))
        })
    }

    fn client(&self, client_id: String) -> Answer<'_, Option<ClientRow>> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            client
                .client(v1::ClientRequest {
                    origin: Some(origin),
                    client_id,
                })
                .await
        };
        Box::pin(self.ask(ask, |reply| reply.row))
    }

    fn publish(&self, publication: AdminPublication) -> Answer<'_, ()> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            let publication = Some(publication);
            client
                .publish(v1::AdminPublishRequest {
                    origin: Some(origin),
                    publication,
                })
                .await
        };
        Box::pin(self.ask(ask, |_| ()))
    }

    fn subscribe(&self, client_id: String, filters: Vec<String>, qos: u8) -> Answer<'_, Vec<bool>> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            let (origin, qos) = (Some(origin), qos.into());
            client
                .subscribe(v1::AdminSubscribeRequest {
                    origin,
                    client_id,
                    filters,
                    qos,
                })
                .await
        };
        Box::pin(self.ask(ask, |reply| reply.granted))
    }

    fn unsubscribe(&self, client_id: String, filter: String) -> Answer<'_, bool> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            client
                .unsubscribe(v1::AdminUnsubscribeRequest {
                    origin,
                    client_id,
                    filter,
                })
                .await
        };
        Box::pin(self.ask(ask, |reply| reply.existed))
    }

    fn stats(&self) -> Answer<'_, Stats> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.stats(origin).await };
        Box::pin(self.ask(ask, |reply| Stats::from_named(&reply.count, &reply.max)))
    }

    fn metrics(&self) -> Answer<'_, Metrics> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.metrics(origin).await };
        Box::pin(self.ask(ask, |reply| Metrics::from_named(&reply.values)))
    }

    fn vitals(&self) -> Answer<'_, VitalsReply> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.vitals(origin).await };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn features(&self) -> Answer<'_, FeaturesReply> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.features(origin).await };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn history(&self, query: HistoryQuery) -> Answer<'_, Vec<Sample>> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            client
                .history(v1::HistoryRequest {
                    origin: Some(origin),
                    from_ms: query.from_ms,
                    window_ms: query.window_ms,
                    limit: query.limit,
                })
                .await
        };
        Box::pin(self.ask(ask, |reply| history::decode(&reply)))
    }

    fn plugins(&self) -> Answer<'_, Vec<PluginRow>> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.plugins(origin).await };
        Box::pin(self.ask(ask, |reply| reply.plugins))
    }

    fn plugin_config(&self, plugin: String) -> Answer<'_, String> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            let (origin, name) = (Some(origin), plugin);
            client
                .plugin_config(v1::PluginRequest { origin, name })
                .await
        };
        Box::pin(of_plugin(self.ask(ask, |reply| reply.config_json)))
    }

    fn command_plugin(&self, plugin: String, command: PluginCommand) -> Answer<'_, bool> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            let mut request = v1::CommandPluginRequest {
                origin: Some(origin),
                name: plugin,
                ..Default::default()
            };
            request.set_command(command.into());
            client.command_plugin(request).await
        };
        Box::pin(of_plugin(self.ask(ask, |reply| reply.changed)))
    }

    fn log(&self, change: Option<v1::LogChange>) -> Answer<'_, v1::LogReply> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            client.log(v1::LogRequest { origin, change }).await
        };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn events(&self, filter: EventFilter) -> Answer<'_, EventFeed> {
        Box::pin(async move {
            let request = v1::EventsRequest {
                origin: Some(self.origin()?),
                filter: Some((&filter).into()),
            };
            let mut client = self.query_client();
            let answer = self.within_deadline(client.events(request)).await?;
            let replies = answer.map_err(|status| self.error(&status))?.into_inner();
            let peer = format!("node {} at {}", self.id, self.address);
            Ok(feed::from_peer(replies, peer, self.deadline))
        })
    }

    fn messages(&self, filter: String) -> Answer<'_, MessageFeed> {
        Box::pin(async move {
            let origin = Some(self.origin()?);
            let request = v1::MessagesRequest { origin, filter };
            let mut client = self.query_client();
            let answer = self.within_deadline(client.messages(request)).await?;
            let replies = answer.map_err(|status| match status.code() {
                Code::Unimplemented if status.message().is_empty() => {
                    NodeError::NotServing("it runs an older version, which cannot send them".into())
                }
                _ => self.error(&status),
            })?;
            let peer = format!("node {} at {}", self.id, self.address);
            Ok(feed::replies(replies.into_inner(), peer, self.deadline))
        })
    }

    fn inspect(&self) -> Answer<'_, InspectReply> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.inspect(origin).await };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn drain(&self) -> Answer<'_, DrainReply> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.drain(origin).await };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn disconnect(&self, selection: super::Selection) -> Answer<'_, ()> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            let selection = Some(selection);
            let request = v1::DisconnectRequest { origin, selection };
            client.disconnect(request).await
        };
        Box::pin(self.ask(ask, |_| ()))
    }

    fn table_hash(&self, index: u64) -> Answer<'_, u64> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            client
                .table_hash(v1::TableHashRequest { origin, index })
                .await
        };
        Box::pin(self.ask(ask, |reply: v1::TableHashReply| reply.hash))
    }

    fn queues_hash(&self, index: u64) -> Answer<'_, u64> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            client
                .queues_hash(v1::TableHashRequest { origin, index })
                .await
        };
        Box::pin(self.ask(ask, |reply: v1::TableHashReply| reply.hash))
    }

    fn client_history(&self, client_id: String) -> Answer<'_, v1::ClientHistoryReply> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            let request = v1::ClientRequest { origin, client_id };
            client.client_history(request).await
        };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn unchecked_clients(&self, limit: u32) -> Answer<'_, v1::UncheckedReply> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            let origin = Some(origin);
            client
                .unchecked_clients(v1::UncheckedRequest { origin, limit })
                .await
        };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn connectors(&self) -> Answer<'_, Vec<v1::ConnectorRun>> {
        let ask =
            |mut client: NodeQueryClient<_>, origin| async move { client.connectors(origin).await };
        Box::pin(self.ask(ask, |reply| reply.runs))
    }

    fn test_connector(
        &self,
        definition: raftmq_connector_api::Definition,
        claim: Option<v1::ClaimConnector>,
    ) -> Answer<'_, v1::ConnectorTestReply> {
        Box::pin(async move {
            let (origin, definition) = (
                Some(self.origin()?),
                serde_json::json!(definition).to_string(),
            );
            let test = v1::ConnectorTest {
                origin,
                definition,
                claim,
            };
            let answer = self.query_client().test_connector(test).await;
            *self.unanswered_since() = None;
            answer
                .map(Response::into_inner)
                .map_err(|status| self.error(&status))
        })
    }

    fn explain(&self, question: ExplainQuestion) -> Answer<'_, ExplainReply> {
        let ask = move |mut client: NodeQueryClient<_>, origin| async move {
            client
                .explain(v1::ExplainRequest {
                    origin: Some(origin),
                    topic: question.topic,
                    publisher: question.publisher,
                    limit: question.limit,
                    username: question.username,
                    as_routed: question.as_routed,
                    addressee: question.addressee,
                    ip_address: question
                        .ip_address
                        .map_or_else(String::new, |ip| ip.to_string()),
                })
                .await
        };
        Box::pin(self.ask(ask, |reply| reply))
    }
}

/// In a query about a plugin, "not found" refers to the plugin and not to a client.
async fn of_plugin<T>(answer: impl Future<Output = Result<T, NodeError>>) -> Result<T, NodeError> {
    answer.await.map_err(|error| match error {
        NodeError::UnknownClient => NodeError::UnknownPlugin,
        other => other,
    })
}
