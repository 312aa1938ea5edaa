//! The services of a node that a plugin's own tasks can use.

use super::{Agreement, Fingerprint, MessageStorage};
use futures::future::BoxFuture;
use raftmq_config::QueueLength;
use raftmq_mqtt::{codec::QoS, consent::Consent};
use raftmq_telemetry::counters::{LossReason, Metrics, Stats};
use std::{io, sync::Arc};
use tokio::net::UnixStream;

/// The node, as a plugin sees it. A plugin that only adds [`Extensions`](super::Extensions) does not need it.
///
/// Plugins are created before the node runs. Until then the status is [`NodeStatus::Unavailable`], queries have empty
/// results, and `publish` and `connect` fail. Call the methods from the plugin's own tasks, never from an extension:
/// they take locks that the engine may hold while it calls the extension.
pub trait Host: Send + Sync {
    /// The identifier of this node.
    fn node_id(&self) -> u64;

    /// The identifier of the cluster. Empty until the node belongs to one.
    fn cluster_id(&self) -> String;

    /// Whether the node serves clients now.
    fn status(&self) -> NodeStatus;

    /// The members of the cluster, including this node, in ascending order of identifier.
    fn nodes(&self) -> Vec<KnownMember>;

    /// Compares this node's version of a part of the files with the [fingerprints](super::Extensions::fingerprints) of
    /// the other nodes. `own` is `None` if this node's files lack the part.
    fn agreement(&self, part: &str, own: Option<Fingerprint>) -> Agreement;

    /// Looks up a client on any node. Returns `None` if the client has no session.
    fn session(&self, client_id: &str) -> Option<KnownClient>;

    /// The number of messages in the queue of a persistent session, with those in flight.
    fn queued_messages(&self, client_id: &str) -> usize;

    /// Looks up a stream, and the part that the persistent session of this client has yet to read.
    fn stream(&self, name: &str, client_id: &str) -> Option<KnownStream>;

    /// The backlog of a local client, which reads this stream or none. `None`: the node does not run.
    fn backlog(&self, client_id: &str, stream: Option<&str>) -> Option<Arc<dyn crate::Backlog>>;

    /// Looks up the retained message of a topic.
    fn retained(&self, topic: &str) -> Option<KnownRetained>;

    /// Searches a part of the retained messages, those behind `after`, for the topics that this client has set. Also
    /// returns the `after` for the next part, or `None` at the end.
    fn retained_by(&self, client_id: &str, after: Option<&str>) -> (Vec<String>, Option<String>);

    /// This node's gauges and counters.
    fn counters(&self) -> BoxFuture<'_, Option<Counters>>;

    /// Publishes a message as the broker itself, without access rules. The message is on its way when this returns.
    ///
    /// # Errors
    /// The node has not taken the message.
    fn publish(&self, message: Message<'_>) -> Result<Receipt, PublishError>;

    /// Opens an MQTT connection to this node that needs no port and no login. The plugin then sends CONNECT on it.
    /// Needs a tokio runtime.
    ///
    /// # Errors
    /// The node does not run, or `mqtt.max_connections` is reached.
    fn connect(&self, client: LocalClient<'_>) -> io::Result<UnixStream>;

    /// Reads a file of the plugin in this node's data directory. Returns `None` if it does not exist. This also works before
    /// the node runs.
    ///
    /// # Errors
    /// The file cannot be read.
    fn read_file(&self, name: &str) -> io::Result<Option<String>>;

    /// Replaces such a file in one step, and waits for the disk. Do not call it before the node has been available: the store
    /// refuses a new directory that has other files.
    ///
    /// # Errors
    /// The file cannot be written, and keeps its content.
    fn write_file(&self, name: &str, text: &str) -> io::Result<()>;

    /// Reports that the plugin's [`Accounts`](super::Accounts) have changed without a reload. Call it after the change.
    /// The node then checks the logins of all its clients again.
    fn access_changed(&self);

    /// Reports messages that the plugin has dropped to the counters, the log and the doctor.
    fn count_loss(&self, client_id: &str, reason: LossReason, messages: u64);

    /// Makes the stream and the node's index follow [`Extensions::message_storage`](super::Extensions::message_storage).
    fn keep_message_storage(
        &self,
        consent: Consent,
    ) -> BoxFuture<'_, Result<StorageCounts, String>>;

    /// The number of unread messages that a change would drop or skip.
    fn forecast<'a>(&'a self, change: PlannedChange<'a>) -> BoxFuture<'a, Result<u64, String>>;
}

/// A change of a plugin's settings that can lose messages.
#[derive(Clone, Copy)]
pub enum PlannedChange<'a> {
    /// A local client passes over more topics of its stream.
    Topics {
        /// The client's identifier.
        client_id: &'a str,
        /// The name of the stream.
        stream: &'a str,
        /// Whether the client takes a topic now, but not after the change.
        skips: &'a (dyn Fn(&str) -> bool + Sync),
    },
    /// A local client drops the large messages of its queue.
    PacketSize {
        /// The client's identifier.
        client_id: &'a str,
        /// The size of the largest packet that it will forward.
        bytes_max: u32,
    },
    /// The message storage gets these settings.
    MessageStorage(MessageStorage),
}

/// The figures of this node's index of stored messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageCounts {
    /// The unexpired messages.
    pub messages: u64,
    /// The messages that a limit has removed before they expired.
    pub displaced: u64,
}

/// The state of a node, reduced to the cases that a plugin acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// The node is starting, or has lost contact with the cluster. Its view of the cluster may be stale.
    Unavailable,
    /// The node serves clients.
    Serving,
    /// The node is draining or stopping. It still publishes messages, but should take no new work.
    Leaving,
}

/// One member of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownMember {
    /// The node's identifier.
    pub id: u64,
    /// Whether the cluster considers the node up.
    pub is_up: bool,
}

/// A client that has a session in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownClient {
    /// The node that has its session.
    pub node_id: u64,
    /// Whether the client is connected to that node, and the node is up.
    pub is_online: bool,
    /// The user name of its last connection.
    pub user_name: Option<String>,
    /// `ip:port` of its last connection.
    pub peer_address: Option<String>,
    /// The number of its subscriptions.
    pub subscriptions: usize,
}

/// A stream, as one of its readers sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownStream {
    /// The filters of the topics that it captures.
    pub filters: Vec<String>,
    /// The messages that have not entered the reader's queue yet.
    pub lag: u64,
    /// If the reader stops now: the seconds until the stream drops unread messages or refuses new ones, at the recent
    /// rate. `None` without a lag.
    pub full_in_seconds: Option<u64>,
    /// The seconds until the stream drops the reader's oldest dead letter, at the recent rate. `None` without a letter.
    pub letters_end_in_seconds: Option<u64>,
}

/// A retained message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownRetained {
    /// The client identifier of its publisher.
    pub publisher: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// When the cluster received it, Unix milliseconds.
    pub received_at_ms: u64,
}

/// The figures of one node.
#[derive(Clone, Default)]
pub struct Counters {
    /// The gauges of `/stats`.
    pub stats: Stats,
    /// The counters of `/metrics`.
    pub metrics: Metrics,
}

/// A message of the broker itself.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    /// The topic name.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// The node lowers it to `mqtt.max_qos`.
    pub qos: QoS,
    /// Ignored if the node offers no retained messages.
    pub retain: bool,
    /// The Message Expiry Interval; `None` never expires.
    pub expiry_seconds: Option<u32>,
    /// Messages with the same key keep their order. Different keys spread the work over the shards.
    pub ordering_key: &'a str,
}

/// Resolves to whether a message was routed and, with QoS 1 and 2, stored for all of its subscribers. Dropping the
/// receipt does not cancel the message.
pub type Receipt = BoxFuture<'static, bool>;

/// The reason why a node has not taken a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// The node has not started yet, or has stopped.
    NotRunning,
    /// The topic is not a valid name, or has more levels than `mqtt.max_topic_levels`.
    InvalidTopic,
}

/// A plugin's own MQTT client.
#[derive(Clone, Copy, Debug)]
pub struct LocalClient<'a> {
    /// The client identifier that CONNECT will carry.
    pub client_id: &'a str,
    /// The listener name under which operators see the client.
    pub listener: &'static str,
    /// The most messages that the client's session queues.
    pub queue_length: QueueLength,
    /// Whether QoS 0 messages wait in that queue, too. `None`: as `mqtt.queue_qos0` says.
    pub queues_qos_0: Option<bool>,
}
