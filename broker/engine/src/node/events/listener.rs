//! One event listener: a filter and a queue on the sink's side, a stream on the listener's side.

use super::EventSink;
use raftmq_telemetry::event::{Budget, Event, EventFilter, Told};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

/// Interval at which lost events are reported to a listener.
const LOSSES_TOLD_EVERY: Duration = Duration::from_secs(1);

/// Counters shared by both sides.
#[derive(Default)]
pub(super) struct Ledger {
    /// Matching events that were dropped and not yet reported as lost.
    lost: AtomicU64,
    /// Total size of the queued events.
    waiting_bytes: AtomicUsize,
}

/// The sink's end.
pub(super) struct Listener {
    pub id: u64,
    pub filter: EventFilter,
    pub budget: Option<Budget>,
    pub queue: mpsc::Sender<Arc<Event>>,
    pub queue_bytes_max: usize,
    pub ledger: Arc<Ledger>,
}

impl Listener {
    /// Queues the event if it matches the filter and is within the limits.
    pub fn offer(&mut self, event: &Arc<Event>) {
        if !self.filter.wants(event) {
            return;
        }
        let at_ms = event.at_ms;
        let is_due = self.budget.as_mut().is_none_or(|b| b.take(at_ms));
        if !is_due || !self.enqueue(event) {
            self.lose(1);
        }
    }

    fn enqueue(&self, event: &Arc<Event>) -> bool {
        let bytes = event.size_bytes();
        let waiting = &self.ledger.waiting_bytes;
        if waiting.load(Relaxed) + bytes > self.queue_bytes_max {
            return false;
        }
        // Count before sending, because the receiver may subtract at once.
        waiting.fetch_add(bytes, Relaxed);
        let is_sent = self.queue.try_send(event.clone()).is_ok();
        if !is_sent {
            waiting.fetch_sub(bytes, Relaxed);
        }
        is_sent
    }

    pub fn lose(&self, count: u64) {
        self.ledger.lost.fetch_add(count, Relaxed);
    }
}

/// The listener's end. Dropping it ends the subscription.
pub struct EventStream {
    sink: Arc<EventSink>,
    id: u64,
    queue: mpsc::Receiver<Arc<Event>>,
    ledger: Arc<Ledger>,
    losses_told_at: Instant,
}

impl EventStream {
    pub(super) fn new(
        sink: Arc<EventSink>,
        id: u64,
        queue: mpsc::Receiver<Arc<Event>>,
        ledger: Arc<Ledger>,
    ) -> EventStream {
        EventStream {
            sink,
            id,
            queue,
            ledger,
            losses_told_at: Instant::now(),
        }
    }

    /// The next event or loss report, or `None` if the sink is gone. Losses are reported about once a second, even if
    /// no events arrive.
    pub async fn next(&mut self) -> Option<Told> {
        loop {
            let left = LOSSES_TOLD_EVERY.saturating_sub(self.losses_told_at.elapsed());
            if left.is_zero() {
                self.losses_told_at = Instant::now();
                if let Some(told) = self.told_losses() {
                    return Some(told);
                }
                continue;
            }
            if let Ok(event) = tokio::time::timeout(left, self.queue.recv()).await {
                return event.map(|event| self.taken(event));
            }
        }
    }

    fn taken(&self, event: Arc<Event>) -> Told {
        let bytes = event.size_bytes();
        self.ledger.waiting_bytes.fetch_sub(bytes, Relaxed);
        Told::Event(event)
    }

    /// The number of lost events that are not reported yet.
    #[cfg(test)]
    pub(super) fn lost(&self) -> u64 {
        self.ledger.lost.load(Relaxed)
    }

    fn told_losses(&self) -> Option<Told> {
        match self.ledger.lost.swap(0, Relaxed) {
            0 => None,
            count => Some(Told::Skipped(count)),
        }
    }
}

impl Drop for EventStream {
    fn drop(&mut self) {
        self.sink.unsubscribe(self.id);
    }
}
