//! The state that all threads of a node share: settings, the replicated table, shard mailboxes and links. Built once,
//! then only read.

use crate::{
    account::AccountNews,
    cluster_port::ClusterPort,
    disk_watch::DiskWatch,
    drain::Draining,
    events::{EventSink, LossTally, Order, Watch},
    ids::ShardId,
    link::{self, Links},
    metrics::{
        counters::Counters, gauges::Gauges, not_retained::NotRetainedLog, takeovers::Takeovers,
    },
    moves::Moves,
    router::{PendingSubscriptions, Resolver},
    shard::event_loop::mailbox::Mailbox,
};
use raftmq_mqtt::budget::{Budget, Part};
use raftmq_net::{
    connection_limit::ConnectionLimit, engine_settings::EngineSettings, listener::Listener,
};
use raftmq_plugin_api::{ExtensionsCell, PasswordChecker};
use raftmq_proto::{v1, versions::WITH_USER_GUARDS};
use raftmq_store::{Lease, ProposeError, Store, table::Outcome};
use raftmq_telemetry::counters::LossReason;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::{Notify, Semaphore, watch};

/// How long a command waits for a proposal permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// One node's MQTT engine.
pub struct Engine {
    /// This node.
    pub node_id: u64,
    /// Settings of listeners, connections and sessions.
    pub settings: EngineSettings,
    /// The node's memory, and how much of it each part holds.
    pub budget: Budget,
    /// Plain TCP or TLS between the nodes.
    pub cluster_port: ClusterPort,
    /// The replicated table.
    pub store: Store,
    /// Subscriptions of this node's clients that are not in the table yet.
    pub(crate) pending: PendingSubscriptions,
    /// Whether this node may serve.
    pub lease: Lease,
    /// The mailbox of each shard.
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Work for this node while it leads the queues' group.
    pub queue_duties: Arc<crate::queues::Duties>,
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
    /// Limits the number of connections.
    pub admission: ConnectionLimit,
    /// Decide when a TLS handshake begins.
    pub gates: raftmq_net::listener::gate::Gates,
    /// Limits the memory of connections.
    pub(crate) connection_memory: raftmq_net::connection_memory::ConnectionMemory,
    /// The message rates that the connections of a user share.
    pub(crate) user_rates: raftmq_net::listener::user_rate::UserRates,
    /// The MQTT listeners, the one at `mqtt.addr` first.
    pub listeners: Vec<Arc<Listener>>,
    /// Executes the requests on mosquitto's control topic. The node sets it when it starts.
    pub control: std::sync::OnceLock<Box<dyn crate::control::ControlService>>,
    /// The index of `rmqtt-message-storage`.
    pub(crate) storage: crate::streams::storage::Storage,
    /// Whether an operator is draining this node.
    pub draining: Draining,
    /// Set when the node begins to stop: nothing new is accepted.
    pub stopping: watch::Receiver<bool>,
    /// Set when everything has been sent: the shards end.
    pub ended: watch::Receiver<bool>,
    /// Permits for CONNECTs that wait until this node serves.
    pub(crate) held_connects: Semaphore,
    /// Counts messages that could not be retained.
    pub not_retained: NotRetainedLog,
    /// Counts messages that streams did not take.
    pub(crate) uncaptured: crate::streams::Uncaptured,
    /// Permits for commands in flight, as many as the store accepts at once.
    pub(crate) proposals: Semaphore,
    /// The memory of the clients' commands that the table has not decided yet.
    pub(crate) commands: Arc<raftmq_mqtt::budget::Account>,
    /// The total number of proposal permits.
    pub(crate) proposals_max: usize,
    /// Client identifiers that are taken over from connected clients.
    pub takeovers: Arc<Takeovers>,
    /// The clients that have moved from one node to another.
    pub(crate) moves: Arc<Moves>,
    /// The connections that messages have ended.
    pub(crate) strikes: Arc<crate::strikes::Strikes>,
    /// Shared by the readers of streams.
    pub(crate) readers: crate::streams::Readers,
    /// The groups of streams that a member has joined lately.
    pub joined_groups: crate::streams::JoinedGroups,
    /// Set for good when the cluster uses a protocol in which commands and records name the publisher's connection.
    pub(crate) names_publishers: AtomicBool,
    /// Whether all nodes know [`Source::Holder`](raftmq_store::queues::Source::Holder).
    pub(crate) names_holders: AtomicBool,
    /// Set for good when the cluster uses the commands and records of `versions::WITH_BUDGETS`.
    pub(crate) uses_budgets: AtomicBool,
    /// Counts the node's lives in the cluster.
    pub(crate) lives: Arc<AtomicU64>,
    /// Notified when delayed messages are due.
    pub(crate) delayed_due: Arc<Notify>,
    /// The extensions of the loaded plugins.
    pub extensions: Arc<ExtensionsCell>,
    /// Verifies the passwords of the table's users, apart from generated ones.
    pub(crate) password_checker: Option<Arc<dyn PasswordChecker>>,
    /// For each shard, the changes of the accounts that it has not applied yet.
    pub(crate) account_news: Arc<[AccountNews]>,
}

impl Engine {
    /// Reads the table for this node.
    pub fn resolver(&self) -> Resolver {
        Resolver {
            node: self.node_id.into(),
            shards: self.mailboxes.len(),
        }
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
        let waiting = self.commands.used_bytes() + self.store.queues().waiting_bytes();
        let bytes = waiting + links.chain(mailboxes).sum::<usize>() as u64;
        self.budget.of(Part::Replication).set_used(bytes);
    }

    /// Whether the cluster uses the commands and records of [`WITH_USER_GUARDS`]. Locks the table.
    pub(crate) fn guards_users(&self) -> bool {
        self.store.table().read().protocol_in_use() >= WITH_USER_GUARDS
    }

    /// Whether the accounts have changed since this shard last applied them to its clients.
    #[inline(always)]
    pub(crate) fn has_account_news(&self, shard: ShardId) -> bool {
        self.account_news[shard.index()].is_pending()
    }

    /// Identifier of the cluster; empty before the node belongs to one.
    pub fn cluster_id(&self) -> String {
        self.store.identity().cluster_id.unwrap_or_default()
    }

    /// Identifies this node's cluster and protocol versions in link requests.
    pub fn link_origin(&self) -> Option<v1::LinkOrigin> {
        Some(v1::LinkOrigin {
            cluster_id: self.cluster_id(),
            speaker: Some(self.store.peer_versions().own()),
        })
    }

    /// The number of the node's current life. A new life begins after the cluster has declared the node down.
    pub fn life(&self) -> u64 {
        self.lives.load(Ordering::Acquire)
    }

    /// Proposes a command, waiting for a permit if too many are in flight. Permits are granted in call order, so a
    /// client's commands keep their order.
    ///
    /// # Errors
    /// The store's errors, or `Overloaded` if no permit is available in time.
    pub async fn propose(&self, op: v1::Op) -> Result<Outcome, ProposeError> {
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, self.proposals.acquire()).await;
        let Ok(Ok(_permit)) = permit else {
            return Err(ProposeError::Overloaded);
        };
        let order = Order::of(&op);
        let outcome = self.store.propose(op).await;
        if let (Some(order), Ok(outcome)) = (order, &outcome) {
            order.log(outcome);
        }
        outcome
    }

    /// Proposes several commands of clients, as [`Engine::propose`] does with one. Calls that share `order` keep it: a
    /// later one could otherwise take spare permits before an earlier one has woken.
    pub async fn propose_all(
        &self,
        mut ops: Vec<v1::Op>,
        order: &tokio::sync::Mutex<()>,
    ) -> Vec<Result<Outcome, ProposeError>> {
        let mut outcomes = Vec::with_capacity(ops.len());
        loop {
            let later = ops.split_off(ops.len().min(self.proposals_max));
            let some = std::mem::replace(&mut ops, later);
            let Ok(count @ 1..) = u32::try_from(some.len()) else {
                return outcomes;
            };
            let permit = async { (order.lock().await, self.proposals.acquire_many(count).await) };
            let permit = tokio::time::timeout(PERMIT_TIMEOUT, permit).await;
            let Ok((turn, Ok(_permit))) = permit else {
                let refused = some.iter().map(|_| Err(ProposeError::Overloaded));
                outcomes.extend(refused);
                continue;
            };
            let proposed = self.store.propose_all(some);
            drop(turn);
            outcomes.extend(proposed.outcomes().await);
        }
    }

    /// Asks another node to process the remaining packets on the old connection of a client that has connected here.
    ///
    /// # Errors
    /// The node is unknown or does not answer.
    pub async fn hear_out(
        &self,
        node: u64,
        request: v1::HearOutRequest,
    ) -> Result<v1::HearOutReply, tonic::Status> {
        let place = self.links.place_of(node);
        link::hear_out(self, &self.links.list()[place], request).await
    }

    /// Waits until all records that the shards have staged for the queues are applied or lost.
    pub async fn records_applied(&self) {
        for mailbox in &self.mailboxes {
            if let Some(applied) = mailbox.ask(|shard| shard.records_applied()).await {
                let _ = applied.await;
            }
        }
    }

    /// Reports messages that were dropped outside of the shards to the counters, the log and the doctor.
    pub fn count_loss(&self, client_id: &str, reason: LossReason, messages: u64) {
        self.counters.add_dropped(reason, messages);
        let mut tally = LossTally::default();
        tally.add(client_id, reason, messages);
        self.events.losses.add(&tally.take(), Instant::now());
    }

    /// Watches a valid topic filter. Every message that is published after this returns is copied or counted.
    pub async fn watch(&self, filter: String) -> Watch {
        let watch = Watch::new(filter, self.mailboxes.len());
        let shards = self.mailboxes.iter().zip(watch.taps.clone());
        let added =
            shards.map(|(mailbox, tap)| mailbox.ask(move |shard| shard.reporter().add_tap(tap)));
        futures::future::join_all(added).await;
        watch
    }

    /// The mailbox of the shard that owns a client identifier.
    pub fn mailbox_of(&self, client_id: &str) -> &Arc<Mailbox> {
        let ShardId(index) = crate::ids::shard_of(client_id, self.mailboxes.len());
        &self.mailboxes[usize::from(index)]
    }
}
