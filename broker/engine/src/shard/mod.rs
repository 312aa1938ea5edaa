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
//! While none of its tasks runs, another thread may run a short turn for it: see `event_loop/visit`.
//!
//! Each part keeps its state in types of its own. Their methods return the work that others must do. A handler passes
//! it on: it borrows the state of its own part and the parts below that it changes, for one call. Only `event_loop`
//! works on the whole shard.
//!
//! A part calls only the parts below it in this table. The test `tidy` checks this, and lists the exceptions.
//!
//! | part | concern |
//! | --- | --- |
//! | [`event_loop`] | start, mailbox, timers, events of the table |
//! | [`admin`] | requests of the HTTP API |
//! | [`connect`] | from a socket to CONNACK: handshakes, authentication, bans, claim |
//! | [`connection`] | packets in, bytes out, back-pressure |
//! | [`subscribe`] | SUBSCRIBE and UNSUBSCRIBE |
//! | [`stream_readers`] | subscriptions that read a stream |
//! | [`publish`] | from PUBLISH to its destinations; acknowledgements; share groups; retained and delayed messages; wills |
//! | [`disconnect`] | the end of a connection, and the release of its session |
//! | [`proposals`] | the commands of a turn for the replicated table |
//! | [`deliver`] | into the sessions of this shard: send, queue, replicated queues, retained messages |
//! | [`policy`] | access rules, topic rewriting, full disk |
//! | [`report`] | events for `/tail`, plugins and metrics |
//! | [`output`] | buffers that are written once per turn, and the budget of a turn |
//! | [`records`] | the records of a turn for the replicated queues |
//! | [`sessions`] | the sessions by client identifier, their ownership and their memory |
//! | [`handle`] | the way back into the shard for tasks |
//!
//! No shard expires sessions. The table does, in `raft-store/state/src/table/apply`, and the shard gets an event.

mod admin;
pub(crate) mod connect;
mod connection;
mod deliver;
mod disconnect;
pub(crate) mod event_loop;
mod handle;
mod output;
mod policy;
mod proposals;
mod publish;
mod records;
mod report;
mod sessions;
mod stream_readers;
mod subscribe;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use crate::{clock::CoarseClock, engine::Engine, ids::ShardId, metrics::counters::ShardCounters};
use parking_lot::{Mutex, MutexGuard};
use raftmq_mqtt::fanout::Scratch;
use raftmq_plugin_api::ExtensionsView;
use sessions::Sessions;
use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
};
use subscribe::revoke::Change;

pub(crate) use admin::live_sessions::{
    subscribe as subscribe_in_session, unsubscribe as unsubscribe_in_session,
};
pub use admin::{
    consumers::Consumer,
    explain::ReceiverState,
    live_sessions::{DrainLoad, LiveSession, SubscribeRefusal},
};
pub(crate) use connect::{handshake::AcceptedSocket, hear_out::serve_hear_out};
pub(crate) use event_loop::shutdown::close_all;
pub use event_loop::threads::{ListenSockets, ShardThreads, start};
pub use policy::retain_limits::NotRetained;
pub(crate) use policy::retain_limits::{Candidate, fits_table, has_room_to_delay, may_retain};
pub use publish::pending_acks::PublishOutcome;
pub(crate) use report::dead_node_clients::{LostClient, report_lost_clients};

/// The handle that all tasks of a shard share. The lock is not reentrant. Only a visitor can contend for it.
pub(crate) type ShardRef = Arc<Mutex<Shard>>;

/// One shard's state.
pub struct Shard {
    // The state of the parts, from the top to the bottom.
    timers: event_loop::timers::Timers,
    arrivals: connect::old_connection::Arrivals,
    paused: connection::back_pressure::PausedConnections,
    read_barrier: connection::read_barrier::ReadBarrier,
    routes: publish::route::Routes,
    pending_acks: publish::pending_acks::PendingAcks,
    parked: publish::parked::Parked,
    broadcasts: publish::broadcast::OpenBroadcasts,
    proposals: proposals::Proposals,
    releases: disconnect::releases::Releases,
    left_members: deliver::share_group_leavers::LeftMembers,
    sweeps: deliver::absent::Sweeps,
    reports: report::Reports,
    output: output::Output,
    records: records::RecordBuffer,
    record_sender: records::RecordSender,
    sessions: Sessions,
    memory: sessions::memory::Memory,

    // The surroundings that all parts share.
    id: ShardId,
    engine: Arc<Engine>,
    me: handle::Handle,
    counters: Arc<ShardCounters>,
    extensions: ExtensionsView,
    clock: CoarseClock,
    /// Buffer that sockets are read into, one for all connections.
    read_buffer: Vec<u8>,
    fanout: Scratch,
    stopping: bool,
    /// The life of the node that the connections belong to.
    life: u64,
    /// Whether any listener limits the number of topic levels.
    limits_levels: bool,
    /// Whether any listener has a mount point or its own highest QoS, or any client has had a topic prefix.
    listeners_differ: bool,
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
    fn new(id: ShardId, engine: Arc<Engine>, me: handle::Handle) -> Shard {
        // So the first turn under a lease takes the cluster's time.
        let mut sessions = Sessions::default();
        sessions.withhold_output();
        Shard {
            timers: event_loop::timers::Timers::default(),
            arrivals: connect::old_connection::Arrivals::default(),
            paused: connection::back_pressure::PausedConnections::default(),
            read_barrier: connection::read_barrier::ReadBarrier::default(),
            routes: publish::route::Routes::new(id, &engine),
            pending_acks: publish::pending_acks::PendingAcks::default(),
            parked: publish::parked::Parked::default(),
            broadcasts: publish::broadcast::OpenBroadcasts::default(),
            proposals: proposals::Proposals::default(),
            releases: disconnect::releases::Releases::default(),
            left_members: deliver::share_group_leavers::LeftMembers::default(),
            sweeps: deliver::absent::Sweeps::default(),
            reports: report::Reports::new(
                engine.node_id,
                engine.events.clone(),
                report::history::History::new(
                    engine.budget.of(raftmq_mqtt::budget::Part::Caches),
                    engine.mailboxes.len(),
                ),
            ),
            output: output::Output::new(id, &engine.mailboxes),
            records: records::RecordBuffer::default(),
            record_sender: records::RecordSender::new(&engine),
            sessions,
            memory: sessions::memory::Memory::new(&engine),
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
    fn begin_turn(mut shard: MutexGuard<'_, Shard>) -> Turn<'_> {
        shard.clock.tick();
        let mut turn = Shard::continue_turn(shard);
        turn.follow_lease();
        turn
    }

    /// Like `begin_turn`, for a clock that the caller has set a moment ago.
    #[inline(always)]
    fn continue_turn(mut shard: MutexGuard<'_, Shard>) -> Turn<'_> {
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

    /// Loads the changed plugins, and applies their logins and access rules to the cached routes and to all sessions.
    #[cold]
    #[inline(never)]
    fn plugins_changed(&mut self) {
        // Collected notices go to the old set of plugins, which asked for them.
        self.reporter().hand_over_notices();
        let old = self.extensions.get().clone();
        self.extensions.refresh();
        self.reports.plugins_changed();
        let change = match Arc::ptr_eq(&old, self.extensions.get()) {
            true => Change::Accounts,
            false => Change::Anything,
        };
        self.routes.forget_all();
        self.subscriptions().revoke_all(change);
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

    /// Applies the changed accounts to the clients that they concern, and to the cached routes.
    #[cold]
    #[inline(never)]
    fn accounts_changed(&mut self) {
        let changes = self.engine.observed.account_news[self.id.index()].take();
        if self.subscriptions().follow_accounts(&changes) {
            self.routes.forget_all();
        }
    }

    /// Resolves when all records so far are applied, and fails if one is lost.
    pub(crate) fn records_applied(&mut self) -> tokio::sync::oneshot::Receiver<()> {
        self.output.wake();
        self.records.barrier()
    }
}
