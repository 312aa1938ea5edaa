//! The queries that one node can ask another. Each row becomes a method of [`Node`], its gRPC call and its gRPC handler.
//!
//! A row reads `fn METHOD(ARGUMENTS) -> ANSWER = RPC(REQUEST) -> REPLY`, with the names of `query.proto` behind the `=`.
//!
//! | part | meaning |
//! | --- | --- |
//! | `name: Type` | the request's field of that name |
//! | `..name: Type` | all fields of the request |
//! | `REPLY { field }` | the answer is this field, and not the whole reply |
//! | `client: method` | this method of `PeerNode` awaits the reply, in place of `ask` |
//! | `server: apart` | the query is slow, so it runs where it delays only other queries |
//!
//! An argument or answer whose type differs from that in the message implements `Wire`. A query with a stream of replies
//! names its two ends, which are in `streams`.

mod expand;
mod streams;
mod wire;

use raftmq_connector_api::Definition;
use raftmq_telemetry::counters::{Metrics, Sample, Stats};
use raftmq_telemetry::event::EventFilter;

use super::*;

expand::queries! {
    calls {
        /// Software, uptime and clock.
        fn broker() -> BrokerReply = broker(QueryOrigin) -> BrokerReply;

        /// Connections and machine statistics.
        fn node() -> NodeReply = node(QueryOrigin) -> NodeReply;

        /// One session; `None` when this node does not own one of that client.
        fn client(client_id: String) -> Option<ClientRow> = client(ClientRequest) -> ClientReply { row };

        /// The recent events of a client on this node, with or without a session.
        fn client_history(client_id: String) -> ClientHistoryReply
            = client_history(ClientRequest) -> ClientHistoryReply;

        /// The logins and the refused attempts with a user name on this node.
        fn logins(username: String) -> ClientHistoryReply = logins(LoginsRequest) -> ClientHistoryReply, server: apart;

        /// Publishes on every topic of the publication and counts each as `messages.publish.admin`.
        /// Completes when all are routed and, with QoS 1 and 2, stored by the nodes that own the sessions.
        /// A known key publishes nothing.
        ///
        /// # Errors
        /// [`NodeError::Refused`] and [`NodeError::TooLarge`] before anything is delivered;
        /// [`NodeError::NotKept`].
        fn publish(publication: AdminPublication) -> KeyUse = publish(AdminPublishRequest) -> AdminPublishReply;

        /// Subscribes inside the client's session, as if it had sent SUBSCRIBE (access rules, limits and
        /// retained messages apply). One answer per filter, in their order: whether it is subscribed now.
        /// Filters are valid and may carry `$share/<group>/`; `qos` is 0 to 2.
        ///
        /// # Errors
        /// [`NodeError::UnknownClient`], [`NodeError::ClientOffline`].
        fn subscribe(client_id: String, filters: Vec<String>, qos: u8) -> Vec<bool>
            = subscribe(AdminSubscribeRequest) -> AdminSubscribeReply { granted };

        /// Unsubscribes inside the client's session: whether there was such a subscription.
        ///
        /// # Errors
        /// [`NodeError::UnknownClient`], [`NodeError::ClientOffline`].
        fn unsubscribe(client_id: String, filter: String) -> bool
            = unsubscribe(AdminUnsubscribeRequest) -> AdminUnsubscribeReply { existed };

        /// Gauges.
        fn stats() -> Stats = stats(QueryOrigin) -> StatsReply;

        /// Counters.
        fn metrics() -> Metrics = metrics(QueryOrigin) -> MetricsReply;

        /// Whether the node serves, and further health figures.
        fn vitals() -> VitalsReply = vitals(QueryOrigin) -> VitalsReply;

        /// The features that the node offers its clients.
        fn features() -> FeaturesReply = features(QueryOrigin) -> FeaturesReply;

        /// The findings, leaders and states of nodes that this node has observed.
        fn timeline() -> Timeline = read_timeline(QueryOrigin) -> Timeline;

        /// The listeners and settings with which the node has started, without secrets.
        fn settings() -> SettingsReply = settings(QueryOrigin) -> SettingsReply;

        /// Past samples of the counters, in order of time.
        fn history(..query: HistoryQuery) -> Vec<Sample> = history(HistoryRequest) -> HistoryReply;

        /// All plugins that the node knows, loaded or not, in ascending order of name.
        fn plugins() -> Vec<PluginRow> = plugins(QueryOrigin) -> PluginsReply { plugins };

        /// The current settings of a plugin, as a JSON object without secrets.
        ///
        /// # Errors
        /// [`NodeError::UnknownPlugin`].
        fn plugin_config(name: String) -> String
            = plugin_config(PluginRequest) -> PluginConfigReply { config_json }, client: ask_about_plugin;

        /// Loads, unloads or reloads a plugin; whether that changed something.
        ///
        /// # Errors
        /// [`NodeError::UnknownPlugin`]; [`NodeError::Refused`] when it is immutable or its file is wrong,
        /// and nothing has changed; [`NodeError::LosesUnread`].
        fn command_plugin(name: String, command: PluginCommand, allows_loss: bool) -> bool
            = command_plugin(CommandPluginRequest) -> CommandPluginReply { changed }, client: ask_about_plugin;

        /// Applies the change, if there is one, and returns the filter of the node's log.
        ///
        /// # Errors
        /// [`NodeError::Refused`] when the filter is invalid, and nothing has changed.
        fn log(change: Option<LogChange>) -> LogReply = log(LogRequest) -> LogReply;

        /// The node as a member of its cluster.
        fn inspect() -> InspectReply = inspect(QueryOrigin) -> InspectReply, server: apart;

        /// This node's clients and sessions, and the progress of its drain.
        fn drain() -> DrainReply = drain(QueryOrigin) -> DrainReply;

        /// Disconnects one client, or begins this node's part of a rebalance. Sessions are kept.
        ///
        /// # Errors
        /// [`NodeError::ClientOffline`].
        fn disconnect(selection: Selection) -> () = disconnect(DisconnectRequest) -> DisconnectReply;

        /// The hash of this node's table at the checkpoint with this log index. Waits until the node has
        /// applied it.
        ///
        /// # Errors
        /// [`NodeError::Failed`] when this node never hashed its table there.
        fn table_hash(index: u64) -> u64 = table_hash(TableHashRequest) -> TableHashReply { hash };

        /// Like [`table_hash`](Self::table_hash), for the queues of persistent sessions and an index of their log.
        fn queues_hash(index: u64) -> u64 = queues_hash(TableHashRequest) -> TableHashReply { hash };

        /// Where a publication would go, if it came in at this node. Nothing is published.
        ///
        /// # Errors
        /// [`NodeError::Refused`] when no client can publish on the topic.
        fn explain(..question: ExplainQuestion) -> ExplainReply = explain(ExplainRequest) -> ExplainReply, server: apart;

        /// The connected clients that the demand for logins would disconnect: their number, and at most `limit` of them in the
        /// order of their identifiers.
        fn unchecked_clients(limit: u32) -> UncheckedReply = unchecked_clients(UncheckedRequest) -> UncheckedReply;

        /// This node's part of the members and backlogs of at most `limit` share groups, those with most jobs first.
        fn share_groups(limit: u32) -> Vec<ShareGroupState>
            = share_groups(ShareGroupsRequest) -> ShareGroupsReply { groups }, server: apart;

        /// The largest publishers of this node, and the largest backlogs of the cluster.
        fn traffic() -> TrafficReply = traffic(QueryOrigin) -> TrafficReply;

        /// The connectors that this node runs or has run.
        fn connectors() -> Vec<ConnectorRun> = connectors(QueryOrigin) -> ConnectorsReply { runs };

        /// Tests the target of a checked definition from this node. If the test passes, the node proposes `claim`. The caller
        /// sets the time limit.
        fn test_connector(definition: Definition, claim: Option<ClaimConnector>) -> ConnectorTestReply
            = test_connector(ConnectorTest) -> ConnectorTestReply, client: ask_without_deadline;
    }

    streams {
        /// Sessions that this node owns, connected or not, in the order of the query.
        /// [`PageBuilder`](super::PageBuilder) makes the page out of rows in any order.
        fn clients(query: ClientQuery) -> ClientPage
            = ClientsRequest -> ClientsStream<ClientsReply>, client: ask_clients, server: serve_clients;

        /// The events of this node's clients, starting when the call completes.
        ///
        /// # Errors
        /// [`NodeError::NotServing`] when the node has reached its limit of listeners.
        fn events(filter: EventFilter) -> EventFeed
            = EventsRequest -> EventsStream<EventsReply>, client: ask_events, server: serve_events;

        /// The messages that are published on this node and match a valid topic filter, starting when the call completes.
        ///
        /// # Errors
        /// [`NodeError::NotServing`] when the node has reached its limit of watchers.
        fn messages(filter: String) -> MessageFeed
            = MessagesRequest -> MessagesStream<MessagesReply>, client: ask_messages, server: serve_messages;
    }
}
