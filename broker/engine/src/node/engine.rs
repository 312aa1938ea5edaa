//! The state that all threads of a node share: settings, the replicated table, shard mailboxes and links. Built once,
//! then only read.

pub mod control;

use super::{
    account_news::AccountNews,
    disk_watch::DiskWatch,
    draining::Draining,
    entrance::Entrance,
    events::{EventSink, LossTally},
    ids::ShardId,
    link::{self, Links},
    mailbox::Mailbox,
    metrics::{counters::Counters, gauges::Gauges, not_retained::NotRetainedLog},
    moves::Moves,
    proposer::Proposer,
    router::{PendingSubscriptions, Resolver},
};
use crate::cluster_port::ClusterPort;
use raftmq_mqtt::budget::{Budget, Part};
use raftmq_net::{engine_settings::EngineSettings, listener::Listener};
use raftmq_plugin_api::ExtensionsCell;
use raftmq_store::{Lease, Store};
use raftmq_telemetry::counters::LossReason;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};
use tokio::sync::{Notify, watch};

/// One node's MQTT engine.
pub struct Engine {
    /// This node.
    pub node_id: u64,
    /// Settings of listeners, connections and sessions.
    pub settings: EngineSettings,
    /// The part of its settings that the node reports to the table.
    pub(crate) settings_report: raftmq_proto::v1::NodeSettings,
    /// The node's memory, and how much of it each part holds.
    pub budget: Budget,
    /// Plain TCP or TLS between the nodes.
    pub cluster_port: Arc<ClusterPort>,
    /// The replicated table.
    pub store: Store,
    /// Proposes commands to it.
    pub proposer: Proposer,
    /// What its events have changed on this node.
    pub observed: Observed,
    /// Limits and checks for new connections.
    pub entrance: Entrance,
    /// Readers, counts and the index of the streams.
    pub streaming: crate::streams::Streaming,
    /// Subscriptions of this node's clients that are not in the table yet.
    pub(crate) pending: PendingSubscriptions,
    /// Whether this node may serve.
    pub lease: Lease,
    /// The mailbox of each shard.
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Work for this node while it leads the queues' group.
    pub queue_duties: Arc<crate::durable::duties::Duties>,
    /// Whether this node's disk is nearly full.
    pub(crate) disk_watch: DiskWatch,
    /// Links to the other members.
    pub links: Arc<Links>,
    /// Counters of the shards.
    pub counters: Counters,
    /// Receives the client events that shards report.
    pub events: Arc<EventSink>,
    /// Current and peak values.
    pub gauges: Gauges,
    /// The MQTT listeners, the one at `mqtt.addr` first.
    pub listeners: Vec<Arc<Listener>>,
    /// Executes the requests on mosquitto's control topic. The node sets it when it starts.
    pub control: std::sync::OnceLock<Box<dyn control::ControlService>>,
    /// Whether an operator is draining this node.
    pub draining: Draining,
    /// Set when the node begins to stop: nothing new is accepted.
    pub stopping: watch::Receiver<bool>,
    /// Set when everything has been sent: the shards end.
    pub ended: watch::Receiver<bool>,
    /// Counts messages that could not be retained.
    pub not_retained: NotRetainedLog,
    /// The connections that messages have ended.
    pub(crate) strikes: Arc<super::strikes::Strikes>,
    /// The access rules of the nodes whose files differ.
    pub(crate) parsed_rules: crate::access::other_rules::ParsedRules,
    /// The extensions of the loaded plugins.
    pub extensions: Arc<ExtensionsCell>,
}

impl Engine {
    /// Reads the table for this node.
    pub fn resolver(&self) -> Resolver {
        Resolver {
            node: self.node_id.into(),
            shards: self.mailboxes.len(),
        }
    }

    /// Whether a CONNECT is handled now. Otherwise it is held or redirected.
    pub(crate) fn answers_connects(&self) -> bool {
        self.lease.is_held()
            && self.draining.order().is_none()
            && !*self.stopping.borrow()
            && !self.entrance.lockouts.is_locked()
    }

    /// Whether this node is drained, and can name another one to MQTT 5 clients.
    pub(crate) fn redirects_clients(&self) -> bool {
        self.settings.disconnect_at_stop
            && self.draining.order().is_some()
            && self
                .store
                .table()
                .read()
                .nodes()
                .any(|(_, node)| node.takes_clients() && !node.server_reference.is_empty())
    }

    /// Whether the node or any listener restricts the number of topic levels.
    pub fn limits_levels(&self) -> bool {
        let settings = self.listeners.iter().map(|listener| &listener.settings);
        let mut all = settings.chain([&self.settings]);
        all.any(EngineSettings::limits_levels)
    }

    /// Whether any listener has a mount point, or its own highest QoS.
    pub fn listeners_differ(&self) -> bool {
        let mut settings = self.listeners.iter().map(|listener| &listener.settings);
        settings.any(|own| !own.mount_point.is_empty() || own.max_qos != self.settings.max_qos)
    }

    /// Whether this node's disk is nearly full. The node then refuses requests that need more disk space.
    pub fn is_disk_full(&self) -> bool {
        self.disk_watch.is_disk_full()
    }

    /// Whether the replicated queues take no more messages, for lack of memory or of disk space.
    pub fn are_queues_full(&self) -> bool {
        let queues = self.store.queues();
        queues.bytes() >= self.budget.of(Part::Queues).limit_bytes() || queues.lacks_disk_space()
    }

    /// Updates the account of the commands, records and publications that are on their way.
    pub fn count_replication(&self) {
        let links = self.links.list();
        let links = links.iter().map(|link| link.held_bytes());
        let mailboxes = self.mailboxes.iter().map(|mailbox| mailbox.waiting_bytes());
        let waiting = self.proposer.memory.used_bytes() + self.store.queues().waiting_bytes();
        let bytes = waiting + links.chain(mailboxes).sum::<usize>() as u64;
        self.budget.of(Part::Replication).set_used(bytes);
    }

    /// When the parts of a session that are denied now end for good. Locks the table.
    pub(crate) fn end_of_grace_ms(&self) -> u64 {
        let grace_ms = self
            .common_settings(&self.store.table().read())
            .revocation_grace_ms();
        raftmq_telemetry::clock::steady_ms() + grace_ms
    }

    /// Whether any session has suspended subscriptions or withheld messages. Locks the queues and the table.
    pub(crate) fn has_suspended_parts(&self) -> bool {
        let queues = self.store.queues().read();
        let has_messages = queues.withheld_count() > 0 || queues.denied_count() > 0;
        drop(queues);
        has_messages || self.store.table().read().suspension_count() > 0
    }

    /// Whether the accounts have changed since this shard last applied them to its clients.
    #[inline(always)]
    pub(crate) fn has_account_news(&self, shard: ShardId) -> bool {
        self.observed.account_news[shard.index()].is_pending()
    }

    /// Identifier of the cluster; empty before the node belongs to one.
    pub fn cluster_id(&self) -> String {
        self.store.identity().cluster_id.unwrap_or_default()
    }

    /// The parts that the links may use.
    pub(crate) fn link_host(&self) -> Arc<link::Host> {
        Arc::new(link::Host {
            node_id: self.node_id,
            store: self.store.clone(),
            budget: self.budget.clone(),
            cluster_port: self.cluster_port.clone(),
            links: self.links.clone(),
            moves: self.observed.moves.clone(),
            extensions: self.extensions.clone(),
            stopping: self.stopping.clone(),
            ended: self.ended.clone(),
        })
    }

    /// The number of the node's current life. A new life begins after the cluster has declared the node down.
    pub fn life(&self) -> u64 {
        self.observed.lives.load(Ordering::Acquire)
    }

    /// Reports messages that were dropped outside of the shards to the counters, the log and the doctor.
    pub fn count_loss(&self, client_id: &str, reason: LossReason, messages: u64) {
        self.counters.add_dropped(reason, messages);
        let mut tally = LossTally::default();
        tally.add(client_id, reason, messages);
        self.events.losses.add(&tally.take(), Instant::now());
    }

    /// The mailbox of the shard that owns a client identifier.
    pub fn mailbox_of(&self, client_id: &str) -> &Arc<Mailbox> {
        let ShardId(index) = super::ids::shard_of(client_id, self.mailboxes.len());
        &self.mailboxes[usize::from(index)]
    }
}

/// The state that the observer writes, and that the rest of the engine reads.
#[derive(Clone)]
pub struct Observed {
    /// The clients that have moved from one node to another.
    pub(crate) moves: Arc<Moves>,
    /// Counts the node's lives in the cluster.
    pub(crate) lives: Arc<AtomicU64>,
    /// Notified when delayed messages are due.
    pub(crate) delayed_due: Arc<Notify>,
    /// For each shard, the changes of the accounts that it has not applied yet.
    pub(crate) account_news: Arc<[AccountNews]>,
}
