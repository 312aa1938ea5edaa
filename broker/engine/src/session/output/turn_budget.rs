//! The work and the bytes that input may cause in one turn, and the work that waits for a later turn.
//!
//! A few bytes of input can cause a search of all retained topics, or many copies of a long name. So each such loop
//! charges the budget. Work and bytes have one unit, of roughly a nanosecond.
//!
//! No new work begins when the budget is *spent*. The packets of a read that has begun stop only when it is
//! *overdrawn*, so that an ordinary read needs no buffer. `event_loop/deferred` continues the stopped work.

use crate::session::{connection::ConnectionId, entries::SessionKey, replay::MovedReplay};
use std::{
    collections::VecDeque,
    task::{Context, Poll, Waker},
};
use tokio::sync::oneshot;

/// The budget of a turn: about 2 ms, or 1 MiB of staged copies. The overdraft is as large.
pub(crate) const TURN_COST: usize = 2 << 20;
/// The part of a turn that one deferred piece of work gets before the next one.
pub(crate) const SHARE_COST: usize = TURN_COST / 8;
/// Decoding and handling a packet, or a message of another shard or of a stream.
pub(crate) const PACKET_COST: usize = 128;
/// A look-up in the table: of a retained topic, a route or a filter.
pub(crate) const LOOKUP_COST: usize = 2_048;
/// A byte that waits for a shard, a link, the queues or the table. Their limits see it only after the turn.
const STAGED_BYTE_COST: usize = 2;
/// Bytes for out-buffers are cheap: the memory budget counts them at once, and a long turn saves writes.
const DELIVERED_BYTES_PER_COST: usize = 16;

/// Work that waits for a turn. A connection, a replay or a task has at most one entry.
pub(crate) enum Deferred {
    /// The buffered packets and the socket of a connection.
    Input(SessionKey, ConnectionId),
    /// The retained messages of a session.
    Replay(SessionKey),
    /// The same for a session that has left this node.
    Moved(Box<MovedReplay>),
    /// A task, whose next step counts as one share.
    Task(oneshot::Sender<()>),
}

/// See the module's documentation.
#[derive(Default)]
pub(crate) struct TurnBudget {
    used: usize,
    deferred: VecDeque<Deferred>,
    server: Option<Waker>,
}

impl TurnBudget {
    #[inline(always)]
    pub fn charge(&mut self, cost: usize) {
        self.used += cost;
    }

    #[inline(always)]
    pub fn charge_staged(&mut self, bytes: usize) {
        self.charge(bytes * STAGED_BYTE_COST);
    }

    #[inline(always)]
    pub fn charge_delivered(&mut self, bytes: usize) {
        self.charge(bytes / DELIVERED_BYTES_PER_COST);
    }

    #[inline(always)]
    pub fn is_spent(&self) -> bool {
        self.used >= TURN_COST
    }

    #[inline(always)]
    pub fn is_overdrawn(&self) -> bool {
        self.used >= 2 * TURN_COST
    }

    /// Sets the cost so far, and returns the previous one. 0 begins a new budget.
    pub fn reset(&mut self, used: usize) -> usize {
        std::mem::replace(&mut self.used, used)
    }

    /// Puts work at the end of the line.
    pub fn defer(&mut self, work: Deferred) {
        self.deferred.push_back(work);
        if let Some(server) = self.server.take() {
            server.wake();
        }
    }

    /// Ready while any work is deferred.
    pub fn poll_deferred(&mut self, cx: &Context<'_>) -> Poll<()> {
        if !self.deferred.is_empty() {
            return Poll::Ready(());
        }
        self.deferred = VecDeque::new();
        self.server = Some(cx.waker().clone());
        Poll::Pending
    }

    pub fn next_deferred(&mut self) -> Option<Deferred> {
        self.deferred.pop_front()
    }

    /// Lets a task yield. If the budget is spent, the task also waits in line.
    pub fn next_turn(&mut self) -> impl Future<Output = ()> + use<> {
        let called = self.is_spent().then(|| {
            let (call, called) = oneshot::channel();
            self.defer(Deferred::Task(call));
            called
        });
        async move {
            match called {
                Some(called) => _ = called.await,
                None => crate::scheduler::yield_now().await,
            }
        }
    }
}
