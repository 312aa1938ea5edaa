//! Serves a node to its peers: the other end of [`PeerNode`](super::PeerNode).

use std::collections::VecDeque;
use std::sync::Arc;

use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use prost::Message;
use raftmq_proto::v1::node_query_server::{NodeQuery, NodeQueryServer};
use raftmq_proto::v1::{self, QueryOrigin};
use raftmq_proto::versions::Speaker;
use tokio::runtime::Handle;
use tonic::{Request, Response, Status};

use super::peer::{MESSAGE_BYTES_MAX, NOT_JOINED, TABLE_FULL};
use super::{
    ClientOrder, ClientPage, ClientPlace, ClientQuery, ClientRow, ExplainQuestion, HistoryQuery,
    Identity, Node, NodeError, PluginCommand, feed, history,
};

/// A message of a list of clients is closed as soon as it is this large.
const PART_BYTES: usize = 256 * 1024;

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

struct QueryService {
    identity: Arc<Identity>,
    node: Arc<dyn Node>,
    questions: Handle,
}

impl QueryService {
    /// Runs a query on the `questions` runtime, where it delays only other queries.
    async fn apart<T, F, A>(&self, ask: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(Arc<dyn Node>) -> A,
        A: Future<Output = Result<T, NodeError>> + Send + 'static,
    {
        let answer = self.questions.spawn(ask(self.node.clone()));
        match answer.await {
            Ok(answer) => answer.map_err(status),
            Err(_) => Err(Status::unavailable("this node stops")),
        }
    }

    fn admit(&self, origin: Option<QueryOrigin>) -> Result<(), Status> {
        let origin = origin.unwrap_or_default();
        let asker = Speaker::sender(origin.speaker.as_ref(), origin.from_node_id);
        let common = asker.common(self.identity.speaker());
        common.map_err(Status::unimplemented)?;
        let here = self.identity.cluster_id();
        let Some(here) = here else {
            return Err(status(NodeError::NotJoined(
                "this node has not joined its cluster yet".into(),
            )));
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

fn status(error: NodeError) -> Status {
    let message = error.to_string();
    match error {
        NodeError::Unreachable(_) | NodeError::Incompatible(_) => Status::unavailable(message),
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
        NodeError::Failed(_) => Status::internal(message),
    }
}

fn qos(qos: u32) -> Result<u8, Status> {
    u8::try_from(qos)
        .ok()
        .filter(|q| *q <= 2)
        .ok_or_else(|| Status::invalid_argument("QoS above 2"))
}

/// Splits a page into messages. The last one carries the page's metadata.
fn parts(page: ClientPage, order: ClientOrder) -> impl Iterator<Item = v1::ClientsReply> {
    let mut rows: VecDeque<ClientRow> = page.rows.into();
    let mut done = false;
    std::iter::from_fn(move || {
        if done {
            return None;
        }
        let (mut part, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && let Some(row) = rows.pop_front()
        {
            bytes += row.encoded_len();
            part.push(row);
        }
        done = rows.is_empty();
        Some(v1::ClientsReply {
            rows: part,
            more: done.then_some(page.more),
            sort: if done { order.name() } else { String::new() },
            total: page.total.filter(|_| done),
        })
    })
}

#[tonic::async_trait]
impl NodeQuery for QueryService {
    async fn broker(&self, r: Request<QueryOrigin>) -> Result<Response<v1::BrokerReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        self.node.broker().await.map(Response::new).map_err(status)
    }

    async fn node(&self, r: Request<QueryOrigin>) -> Result<Response<v1::NodeReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        self.node.node().await.map(Response::new).map_err(status)
    }

    type ClientsStream = BoxStream<'static, Result<v1::ClientsReply, Status>>;

    async fn clients(
        &self,
        r: Request<v1::ClientsRequest>,
    ) -> Result<Response<Self::ClientsStream>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let order = match r.sort.as_str() {
            "" => ClientOrder::default(),
            sort => ClientOrder::parse(sort)
                .ok_or_else(|| Status::invalid_argument("this node cannot sort by that field"))?,
        };
        let after = r.after.map(|client_id| ClientPlace {
            text: client_id.clone(),
            client_id,
            ..Default::default()
        });
        let query = ClientQuery {
            filter: r.filter.unwrap_or_default(),
            order,
            after: r.after_place.or(after),
            client_ids: r.client_ids,
            limit: r.limit,
            count_all: r.count_all,
        };
        let page = self
            .apart(|node| async move { node.clients(query).await })
            .await?;
        Ok(Response::new(Box::pin(stream::iter(
            parts(page, order).map(Ok),
        ))))
    }

    async fn client(
        &self,
        r: Request<v1::ClientRequest>,
    ) -> Result<Response<v1::ClientReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let row = self.node.client(r.client_id).await.map_err(status)?;
        Ok(Response::new(v1::ClientReply { row }))
    }

    async fn publish(
        &self,
        r: Request<v1::AdminPublishRequest>,
    ) -> Result<Response<v1::AdminPublishReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let publication = r.publication.unwrap_or_default();
        qos(publication.qos)?;
        self.node.publish(publication).await.map_err(status)?;
        Ok(Response::new(v1::AdminPublishReply {}))
    }

    async fn subscribe(
        &self,
        r: Request<v1::AdminSubscribeRequest>,
    ) -> Result<Response<v1::AdminSubscribeReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let granted = self.node.subscribe(r.client_id, r.filters, qos(r.qos)?);
        Ok(Response::new(v1::AdminSubscribeReply {
            granted: granted.await.map_err(status)?,
        }))
    }

    async fn unsubscribe(
        &self,
        r: Request<v1::AdminUnsubscribeRequest>,
    ) -> Result<Response<v1::AdminUnsubscribeReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let existed = self
            .node
            .unsubscribe(r.client_id, r.filter)
            .await
            .map_err(status)?;
        Ok(Response::new(v1::AdminUnsubscribeReply { existed }))
    }

    async fn stats(&self, r: Request<QueryOrigin>) -> Result<Response<v1::StatsReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        let (count, max) = self.node.stats().await.map_err(status)?.to_named();
        Ok(Response::new(v1::StatsReply { count, max }))
    }

    async fn metrics(&self, r: Request<QueryOrigin>) -> Result<Response<v1::MetricsReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        let values = self.node.metrics().await.map_err(status)?.to_named();
        Ok(Response::new(v1::MetricsReply { values }))
    }
    async fn vitals(&self, r: Request<QueryOrigin>) -> Result<Response<v1::VitalsReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        self.node.vitals().await.map(Response::new).map_err(status)
    }

    async fn read_timeline(
        &self,
        r: Request<QueryOrigin>,
    ) -> Result<Response<v1::Timeline>, Status> {
        self.admit(Some(r.into_inner()))?;
        let timeline = self.node.timeline().await;
        timeline.map(Response::new).map_err(status)
    }

    async fn settings(
        &self,
        r: Request<QueryOrigin>,
    ) -> Result<Response<v1::SettingsReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        let settings = self.node.settings().await;
        settings.map(Response::new).map_err(status)
    }

    async fn features(
        &self,
        r: Request<QueryOrigin>,
    ) -> Result<Response<v1::FeaturesReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        let features = self.node.features().await;
        features.map(Response::new).map_err(status)
    }

    async fn history(
        &self,
        r: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let query = HistoryQuery {
            from_ms: r.from_ms,
            window_ms: r.window_ms,
            limit: r.limit,
        };
        let samples = self.node.history(query).await.map_err(status)?;
        Ok(Response::new(history::encode(samples)))
    }

    async fn plugins(&self, r: Request<QueryOrigin>) -> Result<Response<v1::PluginsReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        let plugins = self.node.plugins().await.map_err(status)?;
        Ok(Response::new(v1::PluginsReply { plugins }))
    }

    async fn plugin_config(
        &self,
        r: Request<v1::PluginRequest>,
    ) -> Result<Response<v1::PluginConfigReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let config_json = self.node.plugin_config(r.name).await.map_err(status)?;
        Ok(Response::new(v1::PluginConfigReply { config_json }))
    }

    async fn command_plugin(
        &self,
        r: Request<v1::CommandPluginRequest>,
    ) -> Result<Response<v1::CommandPluginReply>, Status> {
        let r = r.into_inner();
        let command = PluginCommand::try_from(r.command()).map_err(status)?;
        self.admit(r.origin)?;
        let changed = self.node.command_plugin(r.name, command);
        let changed = changed.await.map_err(status)?;
        Ok(Response::new(v1::CommandPluginReply { changed }))
    }

    async fn log(&self, r: Request<v1::LogRequest>) -> Result<Response<v1::LogReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let reply = self.node.log(r.change).await;
        reply.map(Response::new).map_err(status)
    }

    type EventsStream = BoxStream<'static, Result<v1::EventsReply, Status>>;

    async fn events(
        &self,
        r: Request<v1::EventsRequest>,
    ) -> Result<Response<Self::EventsStream>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let filter = r.filter.unwrap_or_default().into();
        let feed = self.node.events(filter).await.map_err(status)?;
        Ok(Response::new(feed::to_peer(feed)))
    }

    type MessagesStream = BoxStream<'static, Result<v1::MessagesReply, Status>>;

    async fn messages(
        &self,
        r: Request<v1::MessagesRequest>,
    ) -> Result<Response<Self::MessagesStream>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let feed = self.node.messages(r.filter).await.map_err(status)?;
        Ok(Response::new(Box::pin(feed.map_err(status))))
    }

    async fn inspect(&self, r: Request<QueryOrigin>) -> Result<Response<v1::InspectReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        self.apart(|node| async move { node.inspect().await })
            .await
            .map(Response::new)
    }

    async fn drain(&self, r: Request<QueryOrigin>) -> Result<Response<v1::DrainReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        self.node.drain().await.map(Response::new).map_err(status)
    }

    async fn disconnect(
        &self,
        r: Request<v1::DisconnectRequest>,
    ) -> Result<Response<v1::DisconnectReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let selection = r
            .selection
            .ok_or_else(|| Status::invalid_argument("no client is selected"))?;
        self.node.disconnect(selection).await.map_err(status)?;
        Ok(Response::new(v1::DisconnectReply {}))
    }

    async fn table_hash(
        &self,
        r: Request<v1::TableHashRequest>,
    ) -> Result<Response<v1::TableHashReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let hash = self.node.table_hash(r.index).await.map_err(status)?;
        Ok(Response::new(v1::TableHashReply { hash }))
    }

    async fn queues_hash(
        &self,
        r: Request<v1::TableHashRequest>,
    ) -> Result<Response<v1::TableHashReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let hash = self.node.queues_hash(r.index).await.map_err(status)?;
        Ok(Response::new(v1::TableHashReply { hash }))
    }

    async fn client_history(
        &self,
        r: Request<v1::ClientRequest>,
    ) -> Result<Response<v1::ClientHistoryReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let reply = self.node.client_history(r.client_id).await;
        reply.map(Response::new).map_err(status)
    }

    async fn unchecked_clients(
        &self,
        r: Request<v1::UncheckedRequest>,
    ) -> Result<Response<v1::UncheckedReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let reply = self.node.unchecked_clients(r.limit).await;
        reply.map(Response::new).map_err(status)
    }

    async fn connectors(
        &self,
        r: Request<QueryOrigin>,
    ) -> Result<Response<v1::ConnectorsReply>, Status> {
        self.admit(Some(r.into_inner()))?;
        let runs = self.node.connectors().await.map_err(status)?;
        Ok(Response::new(v1::ConnectorsReply { runs }))
    }

    async fn test_connector(
        &self,
        r: Request<v1::ConnectorTest>,
    ) -> Result<Response<v1::ConnectorTestReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        // The parser's error could quote a secret.
        let definition = serde_json::from_str(&r.definition)
            .map_err(|_| Status::invalid_argument("this node cannot read the definition"))?;
        let reply = self.node.test_connector(definition, r.claim).await;
        reply.map(Response::new).map_err(status)
    }

    async fn explain(
        &self,
        r: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainReply>, Status> {
        let r = r.into_inner();
        self.admit(r.origin)?;
        let invalid = |e: raftmq_mqtt::topic::TopicError| Status::invalid_argument(e.to_string());
        raftmq_mqtt::topic::validate_name(&r.topic).map_err(invalid)?;
        let ip_address = match &*r.ip_address {
            "" => None,
            text => {
                let wrong = |_| Status::invalid_argument("ip_address is not an IP address");
                Some(text.parse().map_err(wrong)?)
            }
        };
        let question = ExplainQuestion {
            topic: r.topic,
            publisher: r.publisher,
            username: r.username,
            ip_address,
            limit: r.limit.max(1),
            as_routed: r.as_routed,
            addressee: r.addressee,
        };
        self.apart(|node| async move { node.explain(question).await })
            .await
            .map(Response::new)
    }
}
