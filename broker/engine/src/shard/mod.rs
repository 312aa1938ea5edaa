//! A shard: a set of connections with their sessions. The [`scheduler`](crate::scheduler) runs one of its tasks at a time.
//!
//! A hash assigns each client identifier to one shard of the node. So one shard owns a session, even while it is
//! offline. All input for the session arrives at that shard: bytes from its socket, publications
//! from other shards and nodes, and events of the replicated table.
//!
//! A turn is one pass of the event loop. Tasks with readable sockets decode packets in place and stage the output: they
//! append it to the out-buffers of this shard's subscribers, to one buffer per other shard and to one buffer per link.
//! The first of these tasks wakes the flusher, which runs after all ready tasks and writes each buffer once. So all
//! messages of a turn share the cost of a system call, a lock or a wake-up.
//!
//! While none of its tasks runs, another thread may run a short turn for it: see `runtime/event_loop/visit`.
//!
//! Each part keeps its state in types of its own. Their methods return the work that others must do. A handler passes
//! it on: it borrows the state of its own part and the parts below that it changes, for one call. Only `runtime`
//! adds methods to `Shard` that do more than lend a handler.
//!
//! The parts in this folder are the path of an ordinary message. Each imports only from those below it.
//!
//! | part | concern |
//! | --- | --- |
//! | [`connection`] | packets in, bytes out, back-pressure |
//! | [`subscribe`] | SUBSCRIBE and UNSUBSCRIBE |
//! | [`publish`] | from PUBLISH to its destinations; acknowledgements; retained and delayed messages; wills |
//! | [`disconnect`] | the end of a connection, and the release of its session |
//! | [`deliver`] | into the sessions of this shard: send, queue or drop; retained messages |
//! | [`proposals`] | the commands of a turn for the replicated table |
//! | [`policy`] | applies access rules, topic rewriting and limits to a packet |
//!
//! No shard expires sessions. The table does, in `raft-store/state/src/table/apply`, and the shard gets an event.
//!
//! # Invariants
//!
//! - While the node has no lease, each established connection holds its output back (G10). `Writer::write` asserts that
//!   none was missed.
//! - Acknowledgements wait for a link in the order of its batches. `PendingAcks` asserts it.
//! - The tasks of a shard come from `scheduler::spawn`, so no two run at once. `tidy` checks that.

pub(crate) mod connection;
pub(crate) mod deliver;
pub(crate) mod disconnect;
pub(crate) mod policy;
pub(crate) mod proposals;
pub(crate) mod publish;
pub(crate) mod subscribe;

use crate::{
    node::{clock::CoarseClock, engine::Engine, ids::ShardId, metrics::counters::ShardCounters},
    observe::Reporter,
    session::entries::Sessions,
};
use parking_lot::{Mutex, MutexGuard};
use raftmq_mqtt::fanout::Scratch;
use raftmq_plugin_api::ExtensionsView;
use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
};

/// The handle that all tasks of a shard share. The lock is not reentrant. Only a visitor can contend for it.
pub(crate) type ShardRef = Arc<Mutex<Shard>>;

/// One shard's state.
pub struct Shard {
    // The state of the parts, from the top to the bottom.
    pub(crate) timers: crate::runtime::event_loop::timers::Timers,
    pub(crate) arrivals: crate::connect::old_connection::Arrivals,
    pub(crate) paused: connection::back_pressure::PausedConnections,
    pub(crate) read_barrier: connection::read_barrier::ReadBarrier,
    pub(crate) routes: publish::route::Routes,
    pending_acks: publish::pending_acks::PendingAcks,
    parked: crate::durable::parked::Parked,
    broadcasts: crate::durable::broadcast_acks::OpenBroadcasts,
    pub(crate) proposals: proposals::Proposals,
    pub(crate) releases: crate::session::releases::Releases,
    pub(crate) left_members: crate::session::left_members::LeftMembers,
    /// The offers of jobs, and their answers, that have come since the last tick.
    pub(crate) job_signals: Vec<raftmq_mqtt::publication::Stored>,
    pub(crate) sweeps: deliver::absent::Sweeps,
    pub(crate) reports: crate::observe::Reports,
    pub(crate) output: crate::session::output::Output,
    pub(crate) records: crate::session::records::RecordBuffer,
    pub(crate) record_sender: crate::session::records::RecordSender,
    pub(crate) sessions: Sessions,
    pub(crate) memory: crate::session::memory::Memory,

    // The surroundings that all parts share.
    pub(crate) id: ShardId,
    pub(crate) engine: Arc<Engine>,
    pub(crate) me: crate::node::mailbox::Handle,
    pub(crate) counters: Arc<ShardCounters>,
    pub(crate) extensions: ExtensionsView,
    pub(crate) clock: CoarseClock,
    /// Buffer that sockets are read into, one for all connections.
    read_buffer: Vec<u8>,
    pub(crate) fanout: Scratch,
    pub(crate) stopping: bool,
    /// The life of the node that the connections belong to.
    pub(crate) life: u64,
    /// Whether any listener limits the number of topic levels.
    limits_levels: bool,
    /// Whether any listener has a mount point or its own highest QoS, or any client has had a topic prefix.
    pub(crate) listeners_differ: bool,
}

/// The shard with its clock, plugins and links up to date, as `Shard::enter` returns it. Entry points that depend on
/// these are methods of this type, so a plain lock guard cannot call them.
pub struct Turn<'s>(MutexGuard<'s, Shard>);

impl Deref for Turn<'_> {
    type Target = Shard;

    #[inline(always)]
    fn deref(&self) -> &Shard {
        &self.0
    }
}

impl DerefMut for Turn<'_> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut Shard {
        &mut self.0
    }
}

/// Bytes read from a socket at once.
const READ_BUFFER_BYTES: usize = 256 * 1024;

impl Shard {
    pub(crate) fn new(id: ShardId, engine: Arc<Engine>, me: crate::node::mailbox::Handle) -> Shard {
        // So the first turn under a lease takes the cluster's time.
        let mut sessions = Sessions::default();
        sessions.withhold_output();
        Shard {
            timers: crate::runtime::event_loop::timers::Timers::default(),
            arrivals: crate::connect::old_connection::Arrivals::default(),
            paused: connection::back_pressure::PausedConnections::default(),
            read_barrier: connection::read_barrier::ReadBarrier::default(),
            routes: publish::route::Routes::new(id, &engine),
            pending_acks: publish::pending_acks::PendingAcks::default(),
            parked: crate::durable::parked::Parked::default(),
            broadcasts: crate::durable::broadcast_acks::OpenBroadcasts::default(),
            proposals: proposals::Proposals::default(),
            releases: crate::session::releases::Releases::default(),
            left_members: crate::session::left_members::LeftMembers::default(),
            job_signals: Vec::new(),
            sweeps: deliver::absent::Sweeps::default(),
            reports: crate::observe::Reports::new(
                engine.node_id,
                engine.events.clone(),
                crate::observe::history::History::new(
                    engine.budget.of(raftmq_mqtt::budget::Part::Caches),
                    engine.mailboxes.len(),
                ),
            ),
            output: crate::session::output::Output::new(id, &engine.mailboxes),
            records: crate::session::records::RecordBuffer::default(),
            record_sender: crate::session::records::RecordSender::new(&engine),
            sessions,
            memory: crate::session::memory::Memory::new(&engine),
            id,
            me,
            counters: engine.counters.shard(id),
            extensions: ExtensionsView::new(engine.extensions.clone()),
            clock: CoarseClock::new(),
            read_buffer: vec![0; READ_BUFFER_BYTES],
            fanout: Scratch::default(),
            stopping: false,
            life: engine.life(),
            limits_levels: engine.limits_levels(),
            listeners_differ: engine.listeners_differ(),
            engine,
        }
    }

    /// Locks the shard for a task. Refreshes the clock, plugins, accounts, links and lease, and schedules the flusher.
    pub(crate) fn enter(shard: &ShardRef) -> Turn<'_> {
        Shard::begin_turn(shard.lock())
    }

    #[inline(always)]
    pub(crate) fn begin_turn(mut shard: MutexGuard<'_, Shard>) -> Turn<'_> {
        shard.clock.tick();
        let mut turn = Shard::continue_turn(shard);
        turn.follow_lease();
        turn
    }

    /// Like `begin_turn`, for a clock that the caller has set a moment ago.
    #[inline(always)]
    pub(crate) fn continue_turn(mut shard: MutexGuard<'_, Shard>) -> Turn<'_> {
        if shard.extensions.is_stale() {
            shard.plugins_changed();
        }
        if shard.engine.has_account_news(shard.id) {
            shard.accounts_changed();
        }
        let Shard { output, engine, .. } = &mut *shard;
        output.refresh_links(&engine.links);
        // The flusher also updates the gauges, so it must run even if there is nothing to write.
        output.wake();
        Turn(shard)
    }

    /// Lets a new trace see the messages of this shard, and the output for its client.
    pub(crate) fn begin_trace(&mut self, client_id: Option<&str>) {
        self.reports.plugins_changed();
        let entry = client_id.and_then(|id| self.sessions.get_mut(self.sessions.find(id)?));
        if let Some(entry) = entry
            && let Some(connection) = &mut entry.connection
        {
            connection.begin_trace(&entry.client_id, &self.engine);
        }
    }

    /// Resolves when all records so far are applied, and fails if one is lost.
    pub(crate) fn records_applied(&mut self) -> tokio::sync::oneshot::Receiver<()> {
        self.output.wake();
        self.records.barrier()
    }
}

impl Shard {
    #[inline(always)]
    pub(crate) fn reporter(&mut self) -> Reporter<'_> {
        self.reports.reporter(
            &mut self.output,
            &self.sessions,
            self.extensions.get(),
            &self.clock,
        )
    }
}
