//! Applies the log on this node: first to the state, then the observer is notified, then proposals are answered.
//!
//! Entries that are committed together share the last two steps, and so the writes to their subscribers.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use prost::Message;
use raftmq_proto::v1::QueueEntry;
use tokio::sync::watch;

use super::proposals::Proposals;
use super::state::{State, id_of};
use crate::commands::applied::Followers;
use crate::commands::checkpoints::Checkpoints;
use crate::node::lease::Lease;
use crate::node::local::LocalNode;
use crate::queues::{Applied, BatchId, Effects, IdSpace, Queues};
use crate::stream_files::StreamFiles;
use crate::types::replicated::Replicated;

/// The estimated size of an empty queue in a snapshot.
const QUEUE_BYTES: u64 = 128;

/// Receives the effects of the records, in log order, on a thread of the store. The queues are locked during the calls
/// of [`Effects`]. No call may wait, or work for long.
pub trait QueueObserver: Effects + Send + 'static {
    /// One or more entries were applied, and their proposals are not answered yet. The observer may read the queues, and
    /// propose.
    fn applied(&mut self);
}

/// The work that the applied entries leave for [`Replicated::applied_up_to`].
#[derive(Default)]
struct PendingEffects {
    has_effects: bool,
    /// The last batch of this node, its index, and the results of its proposals. An earlier one cannot be in flight.
    own: Vec<(BatchId, u64, Vec<Applied>)>,
}

pub(crate) struct Replica {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) streams: StreamFiles,
    pub(super) observer: Mutex<Option<Box<dyn QueueObserver>>>,
    pub(super) checkpoints: Checkpoints,
    local: Arc<LocalNode>,
    lease: Lease,
    state: RwLock<State>,
    pending: Mutex<PendingEffects>,
    applied: watch::Sender<u64>,
    bytes: AtomicU64,
    pub(super) fed_bytes: AtomicU64,
    pub(super) unreleased_max: AtomicU64,
    sessions: AtomicU64,
    pub(super) may_refuse: AtomicBool,
    frozen_bytes: AtomicU64,
}

impl Replica {
    pub(crate) fn new(
        table: &Followers,
        proposals: Arc<Proposals>,
        packet_ids: IdSpace,
        streams: StreamFiles,
    ) -> Self {
        Self {
            streams,
            proposals,
            observer: Mutex::default(),
            checkpoints: Checkpoints::default(),
            local: Arc::clone(&table.local),
            lease: table.lease.clone(),
            state: RwLock::new(State::new(Queues::with_id_space(packet_ids))),
            pending: Mutex::default(),
            applied: watch::Sender::new(0),
            bytes: AtomicU64::new(0),
            fed_bytes: AtomicU64::new(0),
            unreleased_max: AtomicU64::new(u64::MAX),
            sessions: AtomicU64::new(0),
            may_refuse: AtomicBool::new(false),
            frozen_bytes: AtomicU64::new(0),
        }
    }

    /// Makes the files of the streams match the loaded snapshot, before the log is replayed. Blocks.
    pub(crate) fn start_streams(&self) -> io::Result<()> {
        self.streams.start_at(&self.queues())
    }

    pub(super) fn queues(&self) -> MappedRwLockReadGuard<'_, Queues> {
        RwLockReadGuard::map(self.state.read(), |state| &state.queues)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// A generous estimate of the size of a snapshot.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        let fed_bytes = self.fed_bytes.load(Ordering::Relaxed);
        self.bytes() + fed_bytes + QUEUE_BYTES * self.sessions.load(Ordering::Relaxed)
    }

    /// [`Replica::snapshot_bytes`] at the last snapshot.
    pub(crate) fn last_snapshot_bytes(&self) -> u64 {
        self.frozen_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn applied_index(&self) -> u64 {
        *self.applied.borrow()
    }

    pub(super) async fn reached(&self, index: u64) {
        let mut applied = self.applied.subscribe();
        // Cannot fail, because `self` owns the sender.
        let _ = applied.wait_for(|applied| *applied >= index).await;
    }

    fn measure(&self, queues: &Queues) {
        self.bytes.store(queues.bytes(), Ordering::Relaxed);
        self.fed_bytes.store(queues.fed_bytes(), Ordering::Relaxed);
        self.unreleased_max
            .store(queues.unreleased_max(), Ordering::Relaxed);
        self.may_refuse
            .store(queues.may_refuse(), Ordering::Relaxed);
        self.sessions
            .store(queues.iter().len() as u64, Ordering::Relaxed);
    }
}

impl Replicated for Replica {
    type Frozen = State;
    type Restored = State;

    const NAME: &'static str = "the queues";

    fn apply(&self, index: u64, command: Bytes) -> io::Result<()> {
        let batches = QueueEntry::decode(command)?.batches;
        let is_checkpoint = batches.iter().any(|batch| batch.is_checkpoint);
        if batches.iter().any(|batch| batch.is_patient) {
            *self.proposals.last_patient.lock() = Some(tokio::time::Instant::now());
        }
        let (mut observer, mut state) = (self.observer.lock(), self.state.write());
        let is_up = self.proposals.is_up();
        let mut observer = observer.as_deref_mut().filter(|_| is_up);
        let mut pending = self.pending.lock();
        pending.has_effects |= observer.is_some();
        for batch in batches {
            let id = id_of(&batch);
            let applied = match observer.as_deref_mut() {
                Some(observer) => state.apply(batch, &mut self.streams.capture(observer)),
                None => state.apply(batch, &mut self.streams.capture(&mut ())),
            };
            if let Some(results) = applied.map_err(io::Error::other)?
                && id.node == self.local.node_id
            {
                pending.own.push((id, index, results));
            }
        }
        self.measure(&state.queues);
        self.streams.follow(&state.queues);
        // Otherwise the next entry takes the lock before a waiting reader has woken, for as long as entries follow.
        RwLockWriteGuard::unlock_fair(state);
        if is_checkpoint && is_up {
            let frozen = self.state.read().clone();
            self.checkpoints.compute(index, move || frozen.hash());
        }
        Ok(())
    }

    fn applied_up_to(&self, index: u64) {
        let PendingEffects { has_effects, own } = std::mem::take(&mut *self.pending.lock());
        self.streams.announce();
        if has_effects && let Some(observer) = &mut *self.observer.lock() {
            observer.applied();
        }
        for (id, index, results) in own {
            self.proposals.applied(id, index, results);
        }
        self.applied.send_replace(index);
    }

    fn pause(&self) -> Option<BoxFuture<'_, ()>> {
        let is_full = self.streams.is_backlog_full();
        is_full.then(|| Box::pin(self.streams.backlog_has_room()) as _)
    }

    fn flush(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.streams.flush())
    }

    fn freeze(&self) -> State {
        self.frozen_bytes
            .store(self.snapshot_bytes(), Ordering::Relaxed);
        self.state.read().clone()
    }

    fn write(frozen: &State, out: &mut impl Write) -> io::Result<()> {
        frozen.write_to(out)
    }

    fn knows_format(input: &mut dyn Read) -> io::Result<bool> {
        State::knows_format(input)
    }

    fn read(input: &mut impl Read) -> Result<State, String> {
        State::read_from(input).map_err(|error| error.to_string())
    }

    /// A node that is up has missed the messages for its connected clients, and the outcomes of its proposals. So it
    /// stops renewing its lease, and the leader declares it down.
    fn replace(&self, mut state: State, is_start: bool) {
        self.measure(&state.queues);
        self.frozen_bytes
            .store(self.snapshot_bytes(), Ordering::Relaxed);
        let mut current = self.state.write();
        state.queues.succeed(&current.queues);
        let incarnation = self.local.incarnation();
        if self.proposals.end_life() {
            tracing::warn!(
                "this node fell too far behind the log of the queues; it closes its connections and starts to serve again"
            );
            self.local.give_up(incarnation);
            self.lease.revoke();
        }
        if !is_start {
            self.streams.reset_to(&state.queues);
        }
        let outdated = std::mem::replace(&mut *current, state);
        drop(current);
        if !is_start {
            // Freeing millions of messages would delay heartbeats.
            raftmq_platform::spawn_blocking(move || drop(outdated));
        }
    }
}
