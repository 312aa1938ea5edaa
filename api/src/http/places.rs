//! The places of HTTP connections: their number, and their memory in the budget's `Part::Http`.
//!
//! Bytes count when they arrive, so a body that is only announced takes nothing from others. A connection whose client
//! keeps the node waiting is closed when a new connection needs its place, or a request needs its memory. A request
//! whose handler runs is never closed. Instead, large requests wait for their turn.
//!
//! A new connection takes a place only from its own address, or from one that holds more. So no address can displace
//! the others, and a proxy that is the only address can use all places.

mod events;
mod surplus;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use raftmq_mqtt::budget::{Account, Holding};
use raftmq_telemetry::log_limit::LogLimit;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::head;
use crate::rate::Network;

/// A connection up to this size counts as empty, and never waits. `http.max_connections` bounds the sum.
const SMALL_BYTES: u64 = 16 << 10;
/// A client that has neither sent nor read for this long loses its memory as soon as the share is used up.
const STALLED: Duration = Duration::from_secs(1);
/// Active clients lose their memory only beyond this multiple of the share.
const BURST_FACTOR: u64 = 2;
/// The time that a client has for its next step before a new connection takes its place.
const GRACE: Duration = Duration::from_millis(250);
/// An address that holds more than this multiple of a newcomer's places gets no [`GRACE`].
const UNFAIR_FACTOR: usize = 2;
/// The most accepted connections without a place. In the listener's queue their addresses would be unknown.
const WAITING_MAX: usize = 256;
/// How often a new connection looks for a place while all are busy.
const RETRY: Duration = Duration::from_millis(20);
/// The shortest time between two log lines of one cause.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// All connections of one server.
pub(crate) struct Places {
    limit: u32,
    free: Arc<Semaphore>,
    /// One permit for each further connection that may wait for a place.
    waiting: Arc<Semaphore>,
    /// Held by the connection that is next to get a place.
    entering: tokio::sync::Mutex<()>,
    /// Held by the large request that is next to run.
    next_to_work: tokio::sync::Mutex<()>,
    work_ended: Notify,
    ledger: Mutex<Ledger>,
}

struct Ledger {
    occupants: HashMap<u64, Occupant>,
    last_id: u64,
    holding: Holding,
    /// The part of `holding` that running handlers have.
    working_bytes: u64,
    /// The bytes of closed connections, until their tasks run and free them. A thousand other tasks can run first.
    closed: HashMap<u64, u64>,
    closed_bytes: u64,
    /// The connections that may read again when `closed_bytes` has fallen.
    paused: HashMap<u64, Waker>,
    /// By [`Cause`].
    log_limits: [LogLimit; 3],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// No complete header has arrived since the last answer.
    Idle,
    /// The request waits for its body or for its turn.
    Waiting,
    Working,
    Answering,
    /// The answer has no end. Its events count until the socket has them.
    Streaming,
    /// hyper has the rest of the answer in its buffer.
    Flushing,
}

#[derive(Clone, Copy)]
enum Cause {
    Connections,
    Descriptors,
    Memory,
}

/// How urgently a new connection needs a place. Each level may take the places of those before it.
#[derive(Clone, Copy)]
enum Need {
    /// It takes the place of a connection that is silent, or whose address holds an unfair share.
    New,
    /// The line is full and hides other addresses. It takes the place of any connection older than [`GRACE`].
    Crowded,
    /// It has been first in line for [`GRACE`].
    Overdue,
}

/// A connection hands its permit to the one that replaces it.
type Permit = Arc<OwnedSemaphorePermit>;

struct Occupant {
    from: SocketAddr,
    permit: Permit,
    entered: Instant,
    step: Step,
    /// The last progress. The bytes of a header are none, because a client can stretch it.
    since: Instant,
    /// Bytes read for the current request.
    received: u64,
    /// hyper's read buffer, which grows with the largest request of the connection.
    buffer_bytes: u64,
    /// The body, the handler's data or the answer.
    content_bytes: u64,
    /// The data from which the next events are made.
    source_bytes: u64,
    closing: Arc<Notify>,
}

impl Occupant {
    fn bytes(&self) -> u64 {
        let bytes = self.buffer_bytes + self.content_bytes + self.source_bytes;
        if bytes > SMALL_BYTES { bytes } else { 0 }
    }

    fn working_bytes(&self) -> u64 {
        match self.step {
            Step::Working => self.bytes(),
            _ => 0,
        }
    }

    fn begin(&mut self, step: Step, content_bytes: u64) {
        (self.step, self.content_bytes, self.since) = (step, content_bytes, Instant::now());
    }
}

impl Ledger {
    fn closable(&self) -> impl Iterator<Item = (u64, &Occupant)> {
        let all = self.occupants.iter().map(|(id, occupant)| (*id, occupant));
        all.filter(|(_, occupant)| occupant.step != Step::Working)
    }

    fn is_behind(&self) -> bool {
        self.closed_bytes > self.holding.account().limit_bytes()
    }

    fn remove(&mut self, id: u64) -> Option<Occupant> {
        let occupant = self.occupants.remove(&id)?;
        self.holding.set(self.holding.bytes() - occupant.bytes());
        self.working_bytes -= occupant.working_bytes();
        Some(occupant)
    }

    fn close(&mut self, id: u64, cause: Cause) {
        let Some(occupant) = self.remove(id) else {
            return;
        };
        occupant.closing.notify_one();
        self.closed.insert(id, occupant.bytes());
        self.closed_bytes += occupant.bytes();
        let Some(left_out) = self.log_limits[cause as usize].admit(Instant::now()) else {
            return;
        };
        let (from, bytes, closed) = (occupant.from, occupant.bytes(), left_out + 1);
        match cause {
            Cause::Connections => tracing::warn!(
                %from, closed, "HTTP: http.max_connections is reached: closed a connection for a new one"
            ),
            Cause::Descriptors => tracing::warn!(
                %from, closed, "HTTP: the node's clients need its open files: closed a connection"
            ),
            Cause::Memory => tracing::warn!(
                %from, bytes, closed, "HTTP: the memory for requests is used up: closed one of its largest holders"
            ),
        }
    }

    /// Closes the connections with the most bytes and the longest silence until the rest fits. The last one stays, so
    /// that a message larger than the share can still be read.
    fn free_memory(&mut self) {
        self.free_down_to(self.holding.account().limit_bytes());
    }

    fn free_down_to(&mut self, most_bytes: u64) {
        let limit = self.holding.account().limit_bytes();
        while self.holding.bytes() > most_bytes {
            let (now, waiting_bytes) = (Instant::now(), self.holding.bytes() - self.working_bytes);
            let is_urgent = waiting_bytes > limit.saturating_mul(BURST_FACTOR);
            let candidates = self.closable().filter(|(_, occupant)| {
                (1..waiting_bytes).contains(&occupant.bytes())
                    && (is_urgent || now - occupant.since >= STALLED)
            });
            let worst = candidates.max_by_key(|(_, occupant)| {
                u128::from(occupant.bytes()) * ((now - occupant.since).as_millis() + 1)
            });
            let Some((id, _)) = worst else { return };
            self.holding.account().count_limited();
            self.close(id, Cause::Memory);
        }
    }

    /// Closes a connection for a new one of `from`, and returns its permit. Connections that have been idle for
    /// [`GRACE`] go first. Then the address with the most places decides, and then the longest silence.
    fn free_place(&mut self, from: SocketAddr, need: Need) -> Option<Permit> {
        let (now, own) = (Instant::now(), Network::of(from.ip()));
        let mut held = HashMap::from([(own, 0_usize)]);
        for occupant in self.occupants.values() {
            *held.entry(Network::of(occupant.from.ip())).or_default() += 1;
        }
        let own_places = held[&own];
        let ranked = self.closable().filter_map(|(id, it)| {
            let network = Network::of(it.from.ip());
            let places = held[&network];
            let (is_idle, is_silent) = (it.step == Step::Idle, now - it.since >= GRACE);
            let is_unfair = places > UNFAIR_FACTOR * (own_places + 1);
            let is_due = match need {
                Need::New => is_silent || is_unfair,
                Need::Crowded => now - it.entered >= GRACE || is_unfair,
                Need::Overdue => true,
            };
            let rank = (
                is_idle && is_silent,
                places,
                is_silent,
                is_idle,
                Reverse((it.since, id)),
            );
            (is_due && (network == own || places > own_places)).then_some((rank, id))
        });
        let (_, id) = ranked.max()?;
        let permit = self.occupants[&id].permit.clone();
        self.close(id, Cause::Connections);
        Some(permit)
    }
}

impl Places {
    pub(crate) fn new(limit: u32, account: &Arc<Account>) -> Arc<Places> {
        Arc::new(Places {
            limit,
            free: Arc::new(Semaphore::new(limit as usize)),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            entering: tokio::sync::Mutex::default(),
            next_to_work: tokio::sync::Mutex::default(),
            work_ended: Notify::new(),
            ledger: Mutex::new(Ledger {
                occupants: HashMap::new(),
                last_id: 0,
                holding: account.holding(),
                working_bytes: 0,
                closed: HashMap::new(),
                closed_bytes: 0,
                paused: HashMap::new(),
                log_limits: [const { LogLimit::every(LOG_INTERVAL) }; 3],
            }),
        })
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until another connection may be accepted. The caller keeps the result until it has a place.
    pub(crate) async fn room_to_wait(&self) -> Option<OwnedSemaphorePermit> {
        self.waiting.clone().acquire_owned().await.ok()
    }

    /// A place for a new connection. The first in line waits longer than [`GRACE`] only while every connection that it
    /// may replace runs a handler.
    pub(crate) async fn enter(self: Arc<Self>, from: SocketAddr) -> Arc<Place> {
        if let Some(place) = self.try_enter(from, Need::New) {
            return place;
        }
        let _turn = self.entering.lock().await;
        let began = Instant::now();
        loop {
            let need = match (began.elapsed() >= GRACE, self.waiting.available_permits()) {
                (true, _) => Need::Overdue,
                (false, 0) => Need::Crowded,
                (false, _) => Need::New,
            };
            if let Some(place) = self.try_enter(from, need) {
                return place;
            }
            let permit = self.free.clone().acquire_owned();
            if let Ok(Ok(permit)) = tokio::time::timeout(RETRY, permit).await {
                return self.occupy(&mut self.ledger(), from, Arc::new(permit));
            }
        }
    }

    fn try_enter(self: &Arc<Self>, from: SocketAddr, need: Need) -> Option<Arc<Place>> {
        let mut ledger = self.ledger();
        let permit = match self.free.clone().try_acquire_owned() {
            Ok(permit) => Arc::new(permit),
            // A closed connection is about to return its permit.
            Err(_)
                if ledger.occupants.len() < self.limit as usize && !matches!(need, Need::New) =>
            {
                return None;
            }
            Err(_) => ledger.free_place(from, need)?,
        };
        Some(self.occupy(&mut ledger, from, permit))
    }

    fn occupy(
        self: &Arc<Self>,
        ledger: &mut Ledger,
        from: SocketAddr,
        permit: Permit,
    ) -> Arc<Place> {
        let (closing, now) = (Arc::new(Notify::new()), Instant::now());
        let occupant = Occupant {
            from,
            permit: permit.clone(),
            entered: now,
            step: Step::Idle,
            since: now,
            received: 0,
            buffer_bytes: 0,
            content_bytes: 0,
            source_bytes: 0,
            closing: closing.clone(),
        };
        ledger.last_id += 1;
        let id = ledger.last_id;
        ledger.occupants.insert(id, occupant);
        Arc::new(Place {
            places: self.clone(),
            id,
            closing,
            _permit: permit,
        })
    }

    /// Resolves when all connections have closed.
    pub(crate) async fn emptied(&self) {
        let _ = self.free.acquire_many(self.limit).await;
    }
}

/// The place of one connection. Its requests carry it as an extension.
pub(crate) struct Place {
    places: Arc<Places>,
    id: u64,
    closing: Arc<Notify>,
    _permit: Permit,
}

impl Place {
    fn change(&self, change: impl FnOnce(&mut Occupant)) {
        let ledger = &mut *self.places.ledger();
        let Some(occupant) = ledger.occupants.get_mut(&self.id) else {
            return;
        };
        let (bytes, working_bytes) = (occupant.bytes(), occupant.working_bytes());
        change(occupant);
        let (new_bytes, new_working_bytes) = (occupant.bytes(), occupant.working_bytes());
        (ledger.holding).set(ledger.holding.bytes() - bytes + new_bytes);
        ledger.working_bytes = ledger.working_bytes - working_bytes + new_working_bytes;
        if new_working_bytes < working_bytes {
            self.places.work_ended.notify_one();
        }
        if new_bytes > bytes || new_working_bytes < working_bytes {
            ledger.free_memory();
        }
    }

    /// Resolves when the connection has to close, to make room for others.
    pub(super) async fn needed(&self) {
        self.closing.notified().await;
    }

    /// Ready when the connection may read. A large one pauses while closed connections still hold more than the share.
    pub(super) fn poll_may_read(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut ledger = self.places.ledger();
        let own = ledger.occupants.get(&self.id);
        if own.is_some_and(|own| !ledger.is_behind() || own.bytes() == 0) {
            return Poll::Ready(());
        }
        ledger.paused.insert(self.id, context.waker().clone());
        Poll::Pending
    }

    pub(super) fn received(&self, bytes: usize) {
        self.change(|occupant| {
            occupant.received += bytes as u64;
            let buffer_bytes = (2 * occupant.received).min(head::BUFFER_BYTES_MAX as u64);
            occupant.buffer_bytes = occupant.buffer_bytes.max(buffer_bytes);
        });
    }

    /// The header of a request is complete.
    pub(super) fn begin_request(&self) {
        self.change(|occupant| occupant.begin(Step::Working, 0));
    }

    /// The handler holds `bytes`, and waits for more of the body.
    pub(crate) fn wait_with(&self, bytes: usize) {
        self.change(|occupant| occupant.begin(Step::Waiting, bytes as u64));
    }

    /// Waits until the handler may allocate `bytes`. The handlers together exceed the share by one request at most.
    pub(crate) async fn work_with(&self, bytes: u64) {
        let begin = || self.change(|occupant| occupant.begin(Step::Working, bytes));
        if bytes <= SMALL_BYTES {
            return begin();
        }
        self.change(|occupant| occupant.begin(Step::Waiting, occupant.content_bytes));
        let _turn = self.places.next_to_work.lock().await;
        loop {
            {
                let ledger = self.places.ledger();
                if ledger.working_bytes + ledger.closed_bytes
                    <= ledger.holding.account().limit_bytes()
                {
                    break;
                }
                ledger.holding.account().count_limited();
            }
            self.places.work_ended.notified().await;
        }
        begin();
    }

    /// The handler has returned an answer that takes `bytes` until the client has read it.
    pub(super) fn begin_answer(&self, bytes: u64) {
        self.change(|occupant| occupant.begin(Step::Answering, bytes));
    }

    pub(super) fn sent(&self) {
        self.change(|occupant| occupant.since = Instant::now());
    }

    /// hyper has taken the whole answer.
    pub(super) fn end_answer(&self) {
        self.change(|occupant| (occupant.step, occupant.source_bytes) = (Step::Flushing, 0));
    }

    /// hyper's write buffer is empty.
    pub(super) fn flushed(&self) {
        self.change(|occupant| {
            if occupant.step == Step::Flushing {
                occupant.begin(Step::Idle, 0);
                occupant.received = 0;
            } else if occupant.step == Step::Streaming {
                occupant.content_bytes = 0;
            }
        });
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut ledger = self.places.ledger();
        ledger.remove(self.id);
        ledger.closed_bytes -= ledger.closed.remove(&self.id).unwrap_or(0);
        self.places.work_ended.notify_one();
        let own = ledger.paused.remove(&self.id);
        let resumed = (!ledger.is_behind()).then(|| std::mem::take(&mut ledger.paused));
        // A waker can be the last owner of a task that has a place.
        drop(ledger);
        drop(own);
        resumed
            .into_iter()
            .flatten()
            .for_each(|(_, waker)| waker.wake());
    }
}
