//! Each query of [`Node`] as a gRPC call to the peer.

use raftmq_proto::v1::{self, node_query_client::NodeQueryClient};
use raftmq_telemetry::counters::{Metrics, Sample, Stats};
use raftmq_telemetry::event::EventFilter;
use tonic::{Code, Response};

use super::PeerNode;
use crate::node::{
    AdminPublication, Answer, BrokerReply, ClientPage, ClientQuery, ClientRow, DrainReply,
    EventFeed, ExplainQuestion, ExplainReply, FeaturesReply, HistoryQuery, InspectReply,
    MessageFeed, Node, NodeError, NodeReply, PluginCommand, PluginRow, VitalsReply, feed, history,
};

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

    fn timeline(&self) -> Answer<'_, v1::Timeline> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            match client.read_timeline(origin).await {
                // A node older than 0.5.0 has observed nothing.
                Err(status) if status.code() == Code::Unimplemented => {
                    Ok(Response::new(v1::Timeline::default()))
                }
                answer => answer,
            }
        };
        Box::pin(self.ask(ask, |reply| reply))
    }

    fn settings(&self) -> Answer<'_, v1::SettingsReply> {
        let ask = |mut client: NodeQueryClient<_>, origin| async move {
            client
                .settings(origin)
                .await
                .map_err(|status| match status.code() {
                    Code::Unimplemented => tonic::Status::unimplemented(
                        "a node older than 0.5.0 does not report its settings",
                    ),
                    _ => status,
                })
        };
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

    fn disconnect(&self, selection: crate::node::Selection) -> Answer<'_, ()> {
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
