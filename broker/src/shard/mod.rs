//! A shard: one single-threaded runtime with its connections and their sessions.
//!
//! A hash assigns each client identifier to one shard of the node. So one thread owns a session, even while it is
//! offline, and needs no lock. All input for the session arrives at that shard: bytes from its socket, publications
//! from other shards and nodes, and events of the replicated table.
//!
//! A turn is one pass of the event loop. Tasks with readable sockets decode packets in place and stage the output: they
//! append it to the out-buffers of this shard's subscribers, to one buffer per other shard and to one buffer per link.
//! The first of these tasks wakes the flusher, which runs after all ready tasks and writes each buffer once. So all
//! messages of a turn share the cost of a system call, a lock or a wake-up.
//!
//! A part calls only the parts below it in this table. The test `tidy` checks this, and lists the exceptions.
//!
//! | part | concern |
//! | --- | --- |
//! | [`event_loop`] | thread, mailbox, timers, events of the table |
//! | [`admin`] | requests of the HTTP API |
//! | [`connect`] | from a socket to CONNACK: handshakes, authentication, bans, claim |
//! | [`connection`] | packets in, back-pressure, the end of a connection |
//! | [`subscribe`] | SUBSCRIBE and UNSUBSCRIBE |
//! | [`publish`] | from PUBLISH to its destinations; acknowledgements; share groups; retained and delayed messages; wills |
//! | [`proposals`] | the commands of a turn for the replicated table |
//! | [`deliver`] | into the sessions of this shard: send, queue, replicated queues, retained messages |
//! | [`policy`] | access rules, topic rewriting, full disk |
//! | [`report`] | events for `/tail`, plugins and metrics |
//! | [`output`] | buffers that are written once per turn |
//! | [`records`] | the records of a turn for the replicated queues |
//! | [`sessions`] | the sessions by client identifier |
//!
//! No shard expires sessions. The table does, in `raft-store/src/table/apply`, and the shard gets an event.

mod admin;
pub(crate) mod connect;
mod connection;
mod deliver;
pub(crate) mod event_loop;
mod output;
mod policy;
mod proposals;
mod publish;
mod records;
mod report;
mod sessions;
mod subscribe;

use crate::{
    clock::CoarseClock,
    engine::Engine,
    engine_settings::EngineSettings,
    events::{DropTally, LossTally, Notice},
    ids::ShardId,
    link::LinkList,
    metrics::counters::ShardCounters,
    plugin::ExtensionsView,
    router::TopicCache,
};
use connection::state::{Connection, ConnectionId};
use raftmq_mqtt::fanout::Scratch;
use sessions::{SessionKey, Sessions};
use std::{
    cell::RefCell,
    rc::{Rc, Weak},
    sync::Arc,
    task::Waker,
    time::Instant,
};

pub use admin::explain::ReceiverState;
pub use admin::live_sessions::{LiveSession, SubscribeRefusal};
pub(crate) use admin::live_sessions::{
    subscribe as subscribe_in_session, unsubscribe as unsubscribe_in_session,
};
pub(crate) use connect::handshake::AcceptedSocket;
pub(crate) use connect::old_connection::finish_old_connection;
pub use connection::drain::DrainLoad;
pub(crate) use deliver::retained::publication_of;
pub use event_loop::threads::{ListenSockets, ShardThreads, start};
pub use publish::pending_acks::PublishOutcome;
pub use publish::retain::NotRetained;
pub(crate) use publish::retain::{Candidate, fits_table, may_retain};
pub(crate) use report::dead_node_clients::LostClient;

/// The handle that all tasks of a shard share. Never borrow it across an await.
pub(crate) type ShardRef = Rc<RefCell<Shard>>;

/// One shard's state; lives on its thread.
pub struct Shard {
    id: ShardId,
    engine: Arc<Engine>,
    /// The shard itself, for tasks that outlive a call.
    me: Weak<RefCell<Shard>>,
    counters: Arc<ShardCounters>,
    sessions: Sessions,
    /// This shard's current contribution to the node's gauges.
    reported_load: report::gauges::Load,
    cache: TopicCache<publish::route::Route>,
    /// The initial round-robin counter for the share groups of the next new route.
    first_round_robin: usize,
    extensions: ExtensionsView,
    pending_releases: connect::old_connection::PendingReleases,
    left_members: deliver::share_group_leavers::LeftMembers,
    records: records::RecordBuffer,
    parked: publish::parked::Parked,
    pending_acks: publish::pending_acks::PendingAcks,
    /// The links as of this turn, by link index.
    links: LinkList,
    output: output::Output,
    proposals: proposals::Proposals,
    /// Dropped messages that the next sweep reports to event listeners.
    drops: DropTally,
    /// Messages that clients have lost since the last sweep.
    losses: LossTally,
    /// Clients of dead nodes that are not yet reported to plugins and event listeners.
    lost_clients: report::dead_node_clients::LostClients,
    /// The cluster has declared this node down, so another node reports the disconnection of its clients.
    pub(crate) is_reported_by_others: bool,
    /// Notices that plugins get at the end of the turn.
    notices: Vec<Arc<Notice>>,
    /// Connections whose input waits for a lease, a link or a shard.
    paused: Vec<connection::back_pressure::Paused>,
    read_barrier: publish::read_barrier::ReadBarrier,
    resumer_waker: Option<Waker>,
    /// Buffer that sockets are read into, one for all connections.
    read_buffer: Vec<u8>,
    fanout: Scratch,
    clock: CoarseClock,
    last_connection_id: u64,
    lease_lost_at: Option<Instant>,
    /// Sessions whose keep alive may expire before the next sweep.
    near_keep_alive_timeout: Vec<SessionKey>,
    stopping: bool,
    /// Whether any listener limits the number of topic levels.
    limits_levels: bool,
    /// Whether any listener has a mount point, or its own highest QoS.
    listeners_differ: bool,
}

/// Bytes read from a socket at once.
const READ_BUFFER_BYTES: usize = 256 * 1024;

impl Shard {
    fn new(id: ShardId, engine: Arc<Engine>) -> Shard {
        Shard {
            id,
            counters: engine.counters.shard(id),
            cache: TopicCache::new(engine.store.table().clone()),
            first_round_robin: 0,
            extensions: ExtensionsView::new(engine.extensions.clone()),
            me: Weak::new(),
            output: output::Output::new(&engine),
            proposals: proposals::Proposals::default(),
            records: records::RecordBuffer::new(engine.clone()),
            parked: publish::parked::Parked::default(),
            pending_acks: publish::pending_acks::PendingAcks::default(),
            links: LinkList::default(),
            sessions: Sessions::default(),
            reported_load: report::gauges::Load::default(),
            drops: DropTally::default(),
            losses: LossTally::default(),
            lost_clients: report::dead_node_clients::LostClients::new(),
            is_reported_by_others: false,
            notices: Vec::new(),
            pending_releases: connect::old_connection::PendingReleases::default(),
            left_members: deliver::share_group_leavers::LeftMembers::default(),
            paused: Vec::new(),
            read_barrier: publish::read_barrier::ReadBarrier::default(),
            resumer_waker: None,
            read_buffer: vec![0; READ_BUFFER_BYTES],
            fanout: Scratch::default(),
            clock: CoarseClock::new(),
            last_connection_id: 0,
            lease_lost_at: None,
            near_keep_alive_timeout: Vec::new(),
            stopping: false,
            limits_levels: engine.limits_levels(),
            listeners_differ: engine.listeners_differ(),
            engine,
        }
    }

    /// The settings that apply to a client: its listener's, or the `mqtt` settings while it is offline.
    fn settings_of(&self, key: SessionKey) -> &EngineSettings {
        let entry = self.sessions.get(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        connection.map_or(&self.engine.settings, |c| &c.listener.settings)
    }

    /// The session's connection, unless connection `id` has ended or was replaced.
    fn connection_of(&mut self, key: SessionKey, id: ConnectionId) -> Option<&mut Connection> {
        let connection = self.sessions.get_mut(key)?.connection.as_deref_mut()?;
        (connection.id == id).then_some(connection)
    }

    /// Refreshes the clock, the plugins and the links, and schedules the flusher. Call this when a task enters the
    /// shard.
    fn begin_turn(&mut self) {
        self.clock.tick();
        if self.extensions.is_stale() {
            // Collected notices go to the old set of plugins, which asked for them.
            self.hand_over_notices();
            self.extensions.refresh();
            self.renew_read_filters();
        }
        self.refresh_links();
        // The flusher also updates the gauges, so it must run even if there is nothing to write.
        self.output.wake();
    }

    /// Picks up links that were created since the last call.
    fn refresh_links(&mut self) {
        if self.links.len() < self.engine.links.count() {
            self.links = self.engine.links.list();
            self.output.grow(self.links.len());
            self.pending_acks.grow(self.links.len());
        }
    }

    /// The index of the link to a node. Creates the link if there is none.
    fn link_index(&mut self, node: u64) -> usize {
        let known = self.links.iter().position(|link| link.peer() == node);
        known.unwrap_or_else(|| {
            let place = self.engine.links.place_of(node);
            self.refresh_links();
            place
        })
    }
}
