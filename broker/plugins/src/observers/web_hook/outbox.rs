//! The event queue of one URL, independent of the queues of other URLs.
//!
//! Events of one client are sent in order, and events of different clients concurrently. For this, the queue has lanes:
//! the client identifier selects a lane, and each lane has one request in flight. An event stays in its lane until it
//! is sent or its retries run out.

use super::rules::Target;
use crate::loader::http_client;
use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_mqtt::budget::{Account, Budget, Holding};
use raftmq_plugin_api::InboxLimits;
use raftmq_proto::v1::UnsentEvent;
use raftmq_telemetry::log_limit::LogLimit;
use serde_json::{Value, json};
use std::{
    collections::VecDeque,
    hash::{Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

/// Lanes of one URL.
pub(super) const LANES: usize = 64;
/// The share of the memory budget for the events of nodes that have ended. It holds the end of each connection that a
/// node with that budget admits.
const RESERVE_PERCENT: u64 = 3;
/// Minimum interval between log lines about dropped events.
const LOSSES_LOGGED_EVERY: Duration = Duration::from_secs(10);

/// The space beyond the limits of the queues, which all URLs share.
static RESERVE: OnceLock<Arc<Account>> = OnceLock::new();

/// Gives the webhook its reserve. Call it before the node has events.
pub fn reserve_for_web_hook(budget: &Budget) {
    RESERVE.get_or_init(|| Arc::new(Account::new(budget.total_bytes() / 100 * RESERVE_PERCENT)));
}

/// One URL's queue.
pub(super) struct Outbox {
    pub target: Target,
    lanes: Mutex<Lanes>,
    sent: AtomicU64,
    retries: AtomicU64,
    given_up: AtomicU64,
    dropped: AtomicU64,
    /// The error of the last request; `None` if it succeeded.
    problem: Mutex<Option<String>>,
    loss_lines: LogLimit,
}

struct Lanes {
    limits: InboxLimits,
    all: Vec<Lane>,
    /// The number of events that have left each lane.
    done: [u64; LANES],
    events: usize,
    bytes: usize,
    /// The parts of `events` and `bytes` that are in the reserve.
    reserve_events: usize,
    reserve: Holding,
}

impl Lanes {
    fn fits_limits(&self, events: usize, bytes: usize) -> bool {
        self.events - self.reserve_events + events <= self.limits.entries_max
            && self.bytes - self.reserve.bytes() as usize + bytes <= self.limits.bytes_max
    }

    fn push(&mut self, lane: usize, event: Queued) -> Put {
        self.events += 1;
        self.bytes += event.body.len();
        let lane = &mut self.all[lane];
        lane.waiting.push_back(event);
        match std::mem::replace(&mut lane.has_task, true) {
            true => Put::Nothing,
            false => Put::Task,
        }
    }
}

struct Queued {
    body: Bytes,
    is_in_reserve: bool,
}

#[derive(Default)]
struct Lane {
    waiting: VecDeque<Queued>,
    /// Whether a task is sending this lane's events.
    has_task: bool,
}

/// The result of queueing an event.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Put {
    /// The caller must start a task for the lane.
    Task,
    Nothing,
    /// The queue is full.
    Dropped,
}

/// The result of sending the events at the front of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Sent,
    /// The time for retries is over.
    GivenUp,
}

/// The lane of a client.
pub(super) fn lane_of(client_id: &str) -> usize {
    let mut hasher = rustc_hash::FxHasher::default();
    client_id.hash(&mut hasher);
    (hasher.finish() >> 32) as usize % LANES
}

impl Outbox {
    pub fn new(target: Target, limits: InboxLimits) -> Outbox {
        Outbox {
            target,
            lanes: Mutex::new(Lanes {
                limits,
                all: (0..LANES).map(|_| Lane::default()).collect(),
                done: [0; LANES],
                events: 0,
                bytes: 0,
                reserve_events: 0,
                reserve: RESERVE
                    .get()
                    .cloned()
                    .unwrap_or_else(|| Arc::new(Account::new(0)))
                    .holding(),
            }),
            sent: AtomicU64::new(0),
            retries: AtomicU64::new(0),
            given_up: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
            problem: Mutex::default(),
            loss_lines: LogLimit::every(LOSSES_LOGGED_EVERY),
        }
    }

    /// Changes the limits. Queued events are kept.
    pub fn limit(&self, limits: InboxLimits) {
        self.lanes.lock().limits = limits;
    }

    /// Queues an event in a lane, or drops it if the queue is full.
    pub fn put(&self, lane: usize, body: Bytes) -> Put {
        let mut lanes = self.lanes.lock();
        if !lanes.fits_limits(1, body.len()) {
            drop(lanes);
            self.count_dropped(1);
            return Put::Dropped;
        }
        let event = Queued {
            body,
            is_in_reserve: false,
        };
        lanes.push(lane, event)
    }

    /// Like `put`, but the event displaces no other while the reserve has space.
    pub fn put_in_reserve(&self, lane: usize, body: Bytes) -> Put {
        let mut lanes = self.lanes.lock();
        if !lanes.reserve.try_grow(body.len() as u64) {
            drop(lanes);
            return self.put(lane, body);
        }
        lanes.reserve_events += 1;
        let event = Queued {
            body,
            is_in_reserve: true,
        };
        lanes.push(lane, event)
    }

    /// Whether `put_in_reserve` would drop none of these events.
    pub fn can_adopt(&self, events: &[UnsentEvent]) -> bool {
        let bytes: usize = events.iter().map(|event| event.body.len()).sum();
        let lanes = self.lanes.lock();
        lanes.reserve.account().has_room_for(bytes as u64) || lanes.fits_limits(events.len(), bytes)
    }

    /// The events that are queued or in flight, lane by lane.
    pub fn unsent(&self) -> Vec<UnsentEvent> {
        let lanes = self.lanes.lock();
        let events = lanes.all.iter().zip(0..).flat_map(|(own, lane)| {
            let bodies = own.waiting.iter().map(|event| event.body.clone());
            bodies.map(move |body| UnsentEvent { lane, body })
        });
        events.collect()
    }

    /// Returns the oldest events of a lane without removing them. If there are none, the lane's task must end.
    pub fn front(&self, lane: usize, events_max: usize) -> Vec<Bytes> {
        let mut lanes = self.lanes.lock();
        let lane = &mut lanes.all[lane];
        let front = lane.waiting.iter().take(events_max);
        let front: Vec<_> = front.map(|event| event.body.clone()).collect();
        if front.is_empty() {
            *lane = Lane::default();
        }
        front
    }

    /// The present end of each lane.
    pub fn mark(&self) -> Vec<u64> {
        let lanes = self.lanes.lock();
        let ends = lanes.all.iter().zip(lanes.done);
        ends.map(|(lane, done)| done + lane.waiting.len() as u64)
            .collect()
    }

    /// Whether all events before a [mark](Outbox::mark) are done.
    pub fn has_passed(&self, mark: &[u64]) -> bool {
        let lanes = self.lanes.lock();
        lanes.done.iter().zip(mark).all(|(done, end)| done >= end)
    }

    /// Removes the `count` oldest events of a lane, and counts their outcome.
    pub fn done(&self, lane: usize, count: usize, outcome: Outcome) {
        let mut guard = self.lanes.lock();
        let lanes = &mut *guard;
        for event in lanes.all[lane].waiting.drain(..count) {
            lanes.bytes -= event.body.len();
            if event.is_in_reserve {
                lanes.reserve_events -= 1;
                lanes
                    .reserve
                    .set(lanes.reserve.bytes() - event.body.len() as u64);
            }
        }
        lanes.done[lane] += count as u64;
        lanes.events -= count;
        drop(guard);
        let counter = match outcome {
            Outcome::Sent => &self.sent,
            Outcome::GivenUp => &self.given_up,
        };
        counter.fetch_add(count as u64, Relaxed);
    }

    /// The number of events that are queued or in flight.
    pub fn waiting(&self) -> usize {
        self.lanes.lock().events
    }

    /// Records a successful request.
    pub fn works(&self) {
        if self.problem.lock().take().is_some() {
            tracing::info!(
                url = self.server_name(),
                "rmqtt-web-hook: the server accepts events again"
            );
        }
    }

    /// Records a failed request.
    pub fn fails(&self, problem: String) {
        self.retries.fetch_add(1, Relaxed);
        let url = self.server_name();
        let mut known = self.problem.lock();
        if known.is_none() {
            tracing::warn!(
                url,
                problem,
                "rmqtt-web-hook: the server does not accept events; they are queued and sent again"
            );
        }
        *known = Some(problem);
    }

    /// The current delivery error, if any.
    pub fn trouble(&self) -> Option<String> {
        let problem = self.problem.lock().clone()?;
        Some(format!(
            "cannot deliver events to {}: {problem}",
            self.server_name()
        ))
    }

    fn count_dropped(&self, count: u64) {
        if count == 0 {
            return;
        }
        let dropped = self.dropped.fetch_add(count, Relaxed) + count;
        if self.loss_lines.admit(Instant::now()).is_some() {
            let url = self.server_name();
            tracing::warn!(
                url,
                dropped,
                "rmqtt-web-hook: events are lost, because the queue is full (queue_capacity)"
            );
        }
    }

    fn server_name(&self) -> String {
        http_client::server_name(&self.target.url)
    }

    /// For the plugin's attributes.
    pub fn shown(&self) -> Value {
        let (waiting, waiting_bytes) = {
            let lanes = self.lanes.lock();
            (lanes.events, lanes.bytes)
        };
        json!({
            "url": http_client::shown_url(&self.target.url),
            "waiting": waiting,
            "waiting_bytes": waiting_bytes,
            "sent": self.sent.load(Relaxed),
            "failed_requests": self.retries.load(Relaxed),
            "given_up": self.given_up.load(Relaxed),
            "dropped": self.dropped.load(Relaxed),
            "problem": self.problem.lock().clone(),
        })
    }

    pub fn progress(&self) -> raftmq_plugin_api::Progress {
        raftmq_plugin_api::Progress {
            of: raftmq_plugin_api::ProgressOf::WebHook(
                http_client::shown_url(&self.target.url).unwrap_or_default(),
            ),
            done: self.sent.load(Relaxed),
            waiting: self.waiting() as u64,
            is_own: true,
            cause: match &*self.problem.lock() {
                Some(problem) => format!("its requests fail: {problem}"),
                None => "its server does not answer".to_owned(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observers::web_hook::rule_settings::Method;

    fn outbox(entries_max: usize, bytes_max: usize) -> Outbox {
        let target = Target {
            url: "http://127.0.0.1:1/".into(),
            method: Method::Post,
        };
        let limits = InboxLimits {
            entries_max,
            bytes_max,
        };
        Outbox::new(target, limits)
    }

    #[test]
    fn a_lane_has_one_task_and_keeps_its_order_until_events_are_done() {
        let outbox = outbox(10, 1_000);
        assert_eq!(outbox.put(1, "a".into()), Put::Task);
        assert_eq!(outbox.put(1, "b".into()), Put::Nothing);
        assert_eq!(outbox.put(2, "c".into()), Put::Task);
        assert_eq!(outbox.front(1, 1), ["a"]);
        assert_eq!(outbox.front(1, 5), ["a", "b"], "nothing is done yet");
        outbox.done(1, 1, Outcome::Sent);
        assert_eq!(outbox.front(1, 5), ["b"]);
        outbox.done(1, 1, Outcome::GivenUp);
        assert!(outbox.front(1, 5).is_empty());
        assert_eq!(outbox.put(1, "d".into()), Put::Task, "the task has ended");
        let shown = outbox.shown();
        assert_eq!(shown["waiting"], 2);
        assert_eq!((&shown["sent"], &shown["given_up"]), (&json!(1), &json!(1)));
    }

    #[test]
    fn the_reserve_is_bounded_and_takes_no_space_from_other_events() {
        reserve_for_web_hook(&Budget::new(100_000));
        let of_other_url = outbox(0, 0);
        let outbox = outbox(1, 10);
        assert_eq!(outbox.put_in_reserve(1, vec![0; 3_000].into()), Put::Task);
        assert_eq!(outbox.put(1, "a".into()), Put::Nothing);
        assert_eq!(outbox.put_in_reserve(1, "b".into()), Put::Dropped);
        assert_eq!(of_other_url.put_in_reserve(1, "b".into()), Put::Dropped);
        let unsent = outbox.unsent();
        assert!(!outbox.can_adopt(&unsent[1..]));
        outbox.done(1, 1, Outcome::Sent);
        assert!(outbox.can_adopt(&unsent[..1]));
    }

    #[test]
    fn a_mark_is_passed_although_later_events_wait() {
        let outbox = outbox(10, 1_000);
        outbox.put(1, "early".into());
        let mark = outbox.mark();
        outbox.put(1, "late".into());
        outbox.put(2, "late".into());
        outbox.done(2, 1, Outcome::Sent);
        assert!(!outbox.has_passed(&mark));
        outbox.done(1, 1, Outcome::Sent);
        assert!(outbox.has_passed(&mark) && outbox.waiting() == 1);
    }

    #[test]
    fn an_event_is_dropped_and_counted_when_the_queue_is_full() {
        let outbox = outbox(2, 10);
        assert_eq!(outbox.put(1, "12345678".into()), Put::Task);
        assert_eq!(outbox.put(2, "123".into()), Put::Dropped);
        assert_eq!(outbox.put(2, "12".into()), Put::Task);
        assert_eq!(outbox.put(3, "".into()), Put::Dropped);
        assert_eq!(outbox.shown()["dropped"], 2);
        assert_eq!(outbox.waiting(), 2);
    }
}
