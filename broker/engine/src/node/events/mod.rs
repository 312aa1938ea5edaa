//! Events of this node's clients, for the HTTP API's tail and other listeners in this process.
//!
//! Shards report to an [`EventSink`], and listeners subscribe to it with a filter. Without listeners, reporting costs
//! one relaxed load and the event is not built. With listeners, the filter runs where the event happens, so only
//! matching events are queued. A listener's queue is bounded and shards never wait for it: events that do not fit are
//! counted, and the listener receives the count.
//!
//! Plugins receive notices instead, which have all fields of RMQTT's hooks and also cover messages. Each shard
//! collects its notices and hands them over once a turn.

mod audit_log;
mod client_log;
mod drops;
mod listener;
mod losses;
mod trace;
mod traffic;
mod watch;

use listener::{Ledger, Listener};
use parking_lot::Mutex;
use raftmq_mqtt::codec::ReasonCode;
use raftmq_telemetry::clock::wall_clock_ms;
use raftmq_telemetry::event::{Budget, Event, EventClient, EventFilter, EventKind};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};
use tokio::sync::{Notify, mpsc};

pub use audit_log::Order;
pub(crate) use client_log::{ClientLog, RefusedClient};
pub use drops::DropTally;
pub use listener::EventStream;
pub(crate) use losses::{LossTally, Losses};
pub(crate) use trace::{ROUTED, Stepper, shown_payload};
pub(crate) use watch::Tap;
pub use watch::{Watch, Watched};

/// Maximum number of listeners on one node: 64 at the HTTP API of each of up to five nodes, plus others in this
/// process.
const LISTENERS_MAX: usize = 512;

/// A listener's filter and limits.
#[derive(Clone, Debug)]
pub struct Terms {
    /// Selects the events.
    pub filter: EventFilter,
    /// Maximum number of queued events, at least 1.
    pub queue_events_max: usize,
    /// Maximum total size of the queued events. Clients choose their identifiers and topics, of up to 64 KiB.
    pub queue_bytes_max: usize,
    /// Maximum number of events per second, or `None` for no limit.
    pub per_second_max: Option<u32>,
}

/// The limit of listeners is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{LISTENERS_MAX} listen to this node's events already")]
pub struct TooManyListeners;

/// Distributes this node's events to its listeners.
#[derive(Default)]
pub struct EventSink {
    /// The number of listeners, readable without the lock.
    count: AtomicUsize,
    /// Whether one of them is a trace.
    is_tracing: AtomicBool,
    listeners: Mutex<Listeners>,
    /// Clients refused and connections closed, for the log.
    pub(crate) client_log: ClientLog,
    /// Clients that lose messages.
    pub losses: Losses,
    /// The largest publishers.
    pub traffic: traffic::Traffic,
    /// A shard has events that the files of the history lack.
    pub history_changed: Notify,
}

#[derive(Default)]
struct Listeners {
    all: Vec<Listener>,
    last_id: u64,
}

impl EventSink {
    /// Whether there is any listener. A listener may miss an event that happens while it subscribes.
    pub fn is_heard(&self) -> bool {
        self.count.load(Relaxed) > 0
    }

    /// Sends an event to all listeners whose filter matches. Never waits for them.
    pub fn tell(&self, event: Event) {
        let event = Arc::new(event);
        for listener in &mut self.listeners.lock().all {
            listener.offer(&event);
        }
    }

    /// Reports a refused client to the log and to all listeners.
    pub(crate) fn refused(&self, node_id: u64, refused_client: RefusedClient<'_>) {
        self.client_log.refused(refused_client, Instant::now());
        self.tell_refused(node_id, refused_client);
    }

    /// Like `refused`, for one of the few reasons that name a wrong protocol.
    pub(crate) fn refused_on_wrong_port(&self, node_id: u64, refused_client: RefusedClient<'_>) {
        self.client_log.wrong_port(refused_client, Instant::now());
        self.tell_refused(node_id, refused_client);
    }

    /// Reports a refused client to the listeners only, for callers that log it themselves.
    pub(crate) fn tell_refused(&self, node_id: u64, refused_client: RefusedClient<'_>) {
        if !self.is_heard() {
            return;
        }
        let client = EventClient {
            client_id: refused_client.client_id.into(),
            username: refused_client.username.map(Into::into),
            peer: Some(refused_client.address),
        };
        let kind = EventKind::Refused {
            reason: refused_client.reason.to_owned(),
            reason_code: refused_client.code.map(ReasonCode::byte),
        };
        self.tell(Event {
            node_id,
            at_ms: wall_clock_ms(),
            client,
            kind,
        });
    }

    /// Logs the counts of suppressed lines and lost messages. Called once a second.
    pub(crate) fn log_counts(&self, now: Instant) {
        self.client_log.count_left_out(now);
        self.losses.log(now);
    }

    /// Adds `count` unreported events to every listener's losses.
    pub fn lose(&self, count: u64) {
        for listener in &self.listeners.lock().all {
            listener.lose(count);
        }
    }

    /// Subscribes to future events until the stream is dropped.
    ///
    /// # Errors
    /// There are too many listeners.
    pub fn subscribe(self: &Arc<Self>, terms: Terms) -> Result<EventStream, TooManyListeners> {
        let (sender, queue) = mpsc::channel(terms.queue_events_max.max(1));
        let ledger = Arc::new(Ledger::default());
        let mut listeners = self.listeners.lock();
        if listeners.all.len() >= LISTENERS_MAX {
            return Err(TooManyListeners);
        }
        listeners.last_id += 1;
        let id = listeners.last_id;
        listeners.all.push(Listener {
            id,
            filter: terms.filter,
            budget: terms.per_second_max.map(Budget::new),
            queue: sender,
            queue_bytes_max: terms.queue_bytes_max,
            ledger: ledger.clone(),
        });
        self.recount(&listeners);
        Ok(EventStream::new(self.clone(), id, queue, ledger))
    }

    fn recount(&self, listeners: &Listeners) {
        self.count.store(listeners.all.len(), Relaxed);
        let is_tracing = listeners.all.iter().any(|it| it.filter.is_trace());
        self.is_tracing.store(is_tracing, Relaxed);
    }

    fn unsubscribe(&self, id: u64) {
        let mut listeners = self.listeners.lock();
        listeners.all.retain(|listener| listener.id != id);
        self.recount(&listeners);
    }
}

#[cfg(test)]
mod tests;
