//! The queues and their tasks, which survive a reload. The tasks run on dedicated threads, so that a web hook cannot
//! delay a shard or a heartbeat.

use super::{
    outbox::{LANES, Outbox, Put, lane_of},
    rules::{RuleSet, Target},
    sending::{Sending, empty_lane},
    settings::WebHookSettings,
};
use crate::observers::event_json;
use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{Host, Inbox, InboxLimits, Notice, NoticeKind};
use raftmq_proto::v1::UnsentEvent;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{runtime::Runtime, time::Instant};

/// Notices that are dispatched per batch.
const PIECE_NOTICES: usize = 256;
/// Polling interval while waiting for the queues to empty.
pub(super) const IDLE_POLL: Duration = Duration::from_millis(10);

/// A notice, with the rules that were in effect when it was created.
pub(super) type QueuedNotice = (Arc<RuleSet>, Arc<Notice>);

/// Queues and tasks.
pub(super) struct Service {
    host: Arc<dyn Host>,
    compatibility: Compatibility,
    pub inbox: Arc<Inbox<QueuedNotice>>,
    state: Mutex<State>,
    /// Unsent events that were dropped when the plugin was unloaded.
    abandoned: AtomicU64,
    pub is_stopping: AtomicBool,
}

struct State {
    limits: InboxLimits,
    sending: Arc<Sending>,
    outboxes: BTreeMap<Target, Arc<Outbox>>,
    threads: Option<Threads>,
    /// Incremented by each load, reload and unload.
    revision: u64,
    /// Incremented when the threads start or stop.
    generation: u64,
}

impl State {
    fn outbox(&mut self, target: &Target) -> Arc<Outbox> {
        let new = || Arc::new(Outbox::new(target.clone(), self.limits));
        self.outboxes
            .entry(target.clone())
            .or_insert_with(new)
            .clone()
    }
}

/// The plugin's runtime. Dropping it does not wait for its threads.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Threads {
    fn start(count: usize) -> std::io::Result<Threads> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(count)
            .max_blocking_threads(count)
            .thread_name("web-hook")
            .enable_all()
            .build()?;
        Ok(Threads(Some(runtime)))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.0 {
            runtime.spawn(task);
        }
    }
}

impl Service {
    /// Creates the service without starting it.
    pub fn new(
        host: Arc<dyn Host>,
        compatibility: Compatibility,
        limits: InboxLimits,
        sending: Arc<Sending>,
    ) -> Service {
        Service {
            host,
            compatibility,
            inbox: Arc::new(Inbox::new(limits)),
            state: Mutex::new(State {
                limits,
                sending,
                outboxes: BTreeMap::new(),
                threads: None,
                revision: 0,
                generation: 0,
            }),
            abandoned: AtomicU64::new(0),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// The current HTTP client and settings.
    pub fn sending(&self) -> Arc<Sending> {
        self.state.lock().sending.clone()
    }

    /// Applies these settings. Queued events are kept.
    pub fn apply(self: &Arc<Self>, settings: &WebHookSettings, sending: Arc<Sending>) {
        self.inbox.limit(settings.limits);
        let mut state = self.state.lock();
        state.revision += 1;
        state.limits = settings.limits;
        state.sending = sending;
        let is_used = |target: &Target| settings.rules.targets().any(|used| used == target);
        state
            .outboxes
            .retain(|target, outbox| is_used(target) || outbox.waiting() > 0);
        for outbox in state.outboxes.values() {
            outbox.limit(settings.limits);
        }
        if state.threads.is_some() {
            return;
        }
        match Threads::start(settings.worker_threads) {
            Ok(threads) => {
                state.generation += 1;
                threads.spawn(self.clone().dispatch(state.generation));
                state.threads = Some(threads);
            }
            Err(error) => {
                tracing::error!(%error, "rmqtt-web-hook sends no events: its threads could not start")
            }
        }
    }

    /// Called on unload. Sends queued events for up to `flush_timeout` and then stops, unless the plugin has been
    /// loaded again.
    pub fn end(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.revision += 1;
        let revision = state.revision;
        let deadline = Instant::now() + state.sending.settings.flush_timeout;
        let service = self.clone();
        if let Some(threads) = &state.threads {
            threads.spawn(async move {
                service.until_idle(deadline).await;
                service.finish(revision);
            });
        }
    }

    /// Waits until all queued events are sent, or until the deadline.
    pub async fn until_idle(&self, deadline: Instant) {
        while !self.is_idle() && Instant::now() < deadline {
            tokio::time::sleep(IDLE_POLL).await;
        }
    }

    /// Whether a connection or session has ended with its node. These notices come all at once.
    pub fn is_of_ending_node(&self, notice: &Notice) -> bool {
        matches!(
            notice.kind(),
            NoticeKind::ClientDisconnected | NoticeKind::SessionTerminated
        ) && (self.is_stopping.load(Relaxed) || notice.node_id != self.host.node_id())
    }

    /// Removes the queues of all URLs. Later events get new ones.
    pub fn take_outboxes(&self) -> Vec<Arc<Outbox>> {
        std::mem::take(&mut self.state.lock().outboxes)
            .into_values()
            .collect()
    }

    /// Queues all these events of a stopped node, or none.
    pub fn adopt(
        self: &Arc<Self>,
        target: &Target,
        events: &[UnsentEvent],
    ) -> Result<(), &'static str> {
        let mut state = self.state.lock();
        let outbox = state.outbox(target);
        let threads = state
            .threads
            .as_ref()
            .filter(|_| !self.is_stopping.load(Relaxed));
        let threads = threads.ok_or("the plugin stops")?;
        if !outbox.can_adopt(events) {
            return Err("the queue is full");
        }
        for event in events {
            let lane = event.lane as usize % LANES;
            if outbox.put_in_reserve(lane, event.body.clone()) == Put::Task {
                threads.spawn(empty_lane(self.clone(), outbox.clone(), lane));
            }
        }
        Ok(())
    }

    /// Drops the remaining events and stops the threads, unless the plugin has been loaded again since `revision`.
    fn finish(&self, revision: u64) {
        let mut state = self.state.lock();
        if revision != state.revision {
            return;
        }
        let left: usize = state.outboxes.values().map(|outbox| outbox.waiting()).sum();
        if left > 0 {
            tracing::warn!(
                events = left,
                "rmqtt-web-hook is unloaded with events that it could not send in time (flush_timeout)"
            );
        }
        self.abandoned.fetch_add(left as u64, Relaxed);
        // The lanes' tasks end with the threads, so the queues cannot be reused.
        state.outboxes.clear();
        state.generation += 1;
        state.threads = None;
        drop(state);
        self.inbox.clear();
    }

    /// Whether all queues are at most half full.
    pub fn has_room(&self) -> bool {
        let state = self.state.lock();
        let waiting_max = state.limits.entries_max / 2;
        let mut outboxes = state.outboxes.values();
        self.inbox.has_room() && outboxes.all(|outbox| outbox.waiting() <= waiting_max)
    }

    /// Waits until the events so far are answered. A slow or failing server would delay every client that moves between
    /// nodes, so the wait is short.
    pub async fn until_sent(self: Arc<Self>) {
        const LONGEST: Duration = Duration::from_millis(100);
        const POLL: Duration = Duration::from_millis(1);
        let sent = async {
            self.inbox.all_finished().await;
            let outboxes: Vec<_> = self.state.lock().outboxes.values().cloned().collect();
            let marks: Vec<_> = outboxes.iter().map(|outbox| outbox.mark()).collect();
            for (outbox, mark) in outboxes.iter().zip(&marks) {
                while !outbox.has_passed(mark) {
                    tokio::time::sleep(POLL).await;
                }
            }
        };
        let _ = tokio::time::timeout(LONGEST, sent).await;
    }

    fn is_idle(&self) -> bool {
        let outboxes: Vec<_> = self.state.lock().outboxes.values().cloned().collect();
        self.inbox.unfinished() == 0 && outboxes.iter().all(|outbox| outbox.waiting() == 0)
    }

    /// Converts notices to JSON and queues them for their URLs. Runs forever.
    async fn dispatch(self: Arc<Self>, generation: u64) {
        loop {
            let notices = self.inbox.take(PIECE_NOTICES).await;
            let count = notices.len();
            for (rules, notice) in notices {
                self.queue(&rules, &notice, generation);
            }
            self.inbox.finished(count);
            tokio::task::yield_now().await;
        }
    }

    fn queue(self: &Arc<Self>, rules: &RuleSet, notice: &Notice, generation: u64) {
        let mut body = event_json::body(notice, self.compatibility, &|client_id| {
            self.host.session(client_id)
        });
        let lane = lane_of(client_of(notice));
        for rule in rules.applying(notice) {
            body.insert("action".to_owned(), json!(rule.action));
            let Ok(text) = serde_json::to_vec(&body) else {
                continue;
            };
            let text = Bytes::from(text);
            for target in &rule.targets {
                // If the service has stopped meanwhile, no task would empty the queue.
                let Some(outbox) = self.outbox(target, generation) else {
                    return;
                };
                let put = match self.is_of_ending_node(notice) {
                    true => outbox.put_in_reserve(lane, text.clone()),
                    false => outbox.put(lane, text.clone()),
                };
                if put == Put::Task {
                    tokio::spawn(empty_lane(self.clone(), outbox, lane));
                }
            }
        }
    }

    /// The queue of a URL. `None`: the caller's threads have been stopped.
    fn outbox(&self, target: &Target, generation: u64) -> Option<Arc<Outbox>> {
        let mut state = self.state.lock();
        (state.generation == generation).then(|| state.outbox(target))
    }

    /// The current delivery error of the first failing URL.
    pub fn trouble(&self) -> Option<String> {
        let outboxes: Vec<_> = self.state.lock().outboxes.values().cloned().collect();
        outboxes.iter().find_map(|outbox| outbox.trouble())
    }

    /// For the plugin's attributes.
    pub fn shown(&self) -> Value {
        let outboxes: Vec<_> = self.state.lock().outboxes.values().cloned().collect();
        json!({
            "waiting": self.inbox.unfinished(),
            "dropped": self.inbox.lost(),
            "abandoned": self.abandoned.load(Relaxed),
            "urls": outboxes.iter().map(|outbox| outbox.shown()).collect::<Vec<_>>(),
        })
    }

    pub fn progress(&self) -> Vec<raftmq_plugin_api::Progress> {
        let outboxes: Vec<_> = self.state.lock().outboxes.values().cloned().collect();
        outboxes.iter().map(|outbox| outbox.progress()).collect()
    }
}

/// The ordering key of a notice: its client, or else the publisher of its message.
fn client_of(notice: &Notice) -> &str {
    let publisher = || notice.copy().map(|copy| &*copy.message.publisher);
    let client = notice.client.as_ref().map(|client| &*client.client_id);
    client.or_else(publisher).unwrap_or_default()
}
