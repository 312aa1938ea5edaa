//! Runs all entries of one plugin on a dedicated thread, so that a remote broker cannot delay a shard or a heartbeat.

use super::{
    forecast,
    handover::Handover,
    loop_check::LoopCheck,
    runner::{Order, Runner},
    settings::{BridgeSettings, Direction, Entry},
    tally::Tally,
};
use parking_lot::Mutex;
use raftmq_mqtt::consent::Consent;
use raftmq_mqtt::text::shell_word;
use raftmq_plugin_api::Host;
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    runtime::Runtime,
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep},
};

/// Polling interval for the end of stopping tasks.
const END_POLL: Duration = Duration::from_millis(20);

/// The most entries whose problems the doctor names.
const TROUBLES_MAX: usize = 5;

/// The running entries.
pub(super) struct Service {
    direction: Direction,
    host: Arc<dyn Host>,
    loop_check: Arc<LoopCheck>,
    handover: Arc<Handover>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    threads: Option<Threads>,
    running: BTreeMap<String, RunningEntry>,
    /// Tasks that are stopping. An entry's next task waits for its previous one.
    stopping: BTreeMap<String, JoinHandle<()>>,
    /// Incremented by each load, reload and unload.
    revision: u64,
}

struct RunningEntry {
    entry: Arc<Entry>,
    tally: Arc<Tally>,
    orders: watch::Sender<Order>,
    task: JoinHandle<()>,
}

impl RunningEntry {
    fn is_removed(&self) -> bool {
        *self.orders.borrow() == Order::Retire
    }

    fn trouble(&self) -> Option<String> {
        let trouble = self.tally.trouble(&self.entry)?;
        if !self.is_removed() || self.entry.outgoing().is_none() {
            return Some(trouble);
        }
        Some(format!(
            "{trouble}; the file has lost the entry {:?}, which ends when it has sent its messages, or without them by: \
             raftmq ctl kick {}",
            self.entry.filter,
            shell_word(&self.entry.local_client_id())
        ))
    }

    fn shown(&self) -> Value {
        let mut shown = self.tally.shown(&self.entry);
        if self.is_removed() {
            shown["removed"] = true.into();
        }
        shown
    }
}

/// The bridge's runtime. Dropping it does not wait for its thread.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Threads {
    fn start() -> std::io::Result<Threads> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("bridge")
            .enable_all()
            .build()?;
        Ok(Threads(Some(runtime)))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Option<JoinHandle<()>> {
        Some(self.0.as_ref()?.spawn(task))
    }
}

impl Service {
    /// Creates the service without starting it.
    pub fn new(
        direction: Direction,
        host: Arc<dyn Host>,
        loop_check: Arc<LoopCheck>,
        handover: Arc<Handover>,
    ) -> Service {
        Service {
            direction,
            host,
            loop_check,
            handover,
            state: Mutex::default(),
        }
    }

    /// Applies these settings. Unchanged entries keep running.
    pub fn apply(&self, settings: &BridgeSettings, consent: Consent) {
        let mut state = self.state.lock();
        state.revision += 1;
        if state.threads.is_none() {
            match Threads::start() {
                Ok(threads) => state.threads = Some(threads),
                Err(error) => {
                    tracing::error!(%error, "a bridge has no thread: nothing is forwarded");
                    return;
                }
            }
        }
        let removed = self.handover.apply(self.direction, settings, consent);
        let present = settings.entries.iter().map(|entry| (entry, Order::Work));
        let removed = removed.iter().map(|entry| (entry, Order::Retire));
        let wanted: Vec<_> = present.chain(removed).collect();
        state.stop_changed_entries(&wanted);
        for (entry, order) in wanted {
            if !state.running.contains_key(&entry.id) {
                state.start_entry(self, entry, order);
            }
        }
    }

    /// The number of waiting messages that these settings would drop or skip.
    ///
    /// # Errors
    /// The node cannot count them.
    pub async fn forecast(&self, settings: &BridgeSettings) -> Result<u64, String> {
        let mut lost = 0;
        for new in &settings.entries {
            if let Some(old) = self.handover.predecessor(new) {
                lost += forecast::lost_between(&*self.host, &old, new).await?;
            }
        }
        Ok(lost)
    }

    /// Stops all entries and keeps their sessions.
    pub fn end(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.revision += 1;
        let revision = state.revision;
        state.stop_all_entries();
        self.handover.unloaded(self.direction);
        let service = self.clone();
        let Some(threads) = &state.threads else {
            return;
        };
        threads.spawn(async move {
            while !service.has_ended(revision) {
                sleep(END_POLL).await
            }
        });
    }

    /// Stops the thread once its tasks have ended, unless the plugin has been loaded again since `revision`. Returns
    /// whether the caller can stop polling.
    fn has_ended(&self, revision: u64) -> bool {
        let mut state = self.state.lock();
        if state.revision != revision {
            return true;
        }
        let is_over = state.stopping.values().all(JoinHandle::is_finished);
        if is_over {
            state.threads = None;
        }
        is_over
    }

    /// Stops all entries at node shutdown, and waits for them until the deadline.
    pub async fn stop(&self, deadline: Instant) {
        let stopping = {
            let mut state = self.state.lock();
            state.revision += 1;
            state.stop_all_entries();
            std::mem::take(&mut state.stopping)
        };
        let all = futures::future::join_all(stopping.into_values());
        let _ = tokio::time::timeout_at(deadline, all).await;
        self.state.lock().threads = None;
    }

    /// The problems of the first entries that cannot forward messages.
    pub fn trouble(&self) -> Option<String> {
        let mut state = self.state.lock();
        state.forget_finished();
        let entries = state.running.values();
        let mut all: Vec<_> = entries.filter_map(RunningEntry::trouble).collect();
        all.dedup();
        all.truncate(TROUBLES_MAX);
        (!all.is_empty()).then(|| all.join(". "))
    }

    /// For the plugin's attributes.
    pub fn shown(&self) -> Value {
        let mut state = self.state.lock();
        state.forget_finished();
        let mut entries: Vec<_> = state.running.values().collect();
        entries.sort_by_key(|at| at.is_removed());
        let entries: Vec<_> = entries.into_iter().map(RunningEntry::shown).collect();
        json!({ "entries": entries })
    }

    pub fn progress(&self) -> Vec<raftmq_plugin_api::Progress> {
        let mut state = self.state.lock();
        state.forget_finished();
        let entries = state.running.values();
        entries.map(|at| at.tally.progress(&at.entry)).collect()
    }
}

impl State {
    fn start_entry(&mut self, service: &Service, entry: &Arc<Entry>, order: Order) {
        let host = &service.host;
        let (orders, receiver) = watch::channel(order);
        let tally = Arc::new(Tally::new(host.clone(), entry));
        let runner = Runner {
            host: host.clone(),
            loop_check: service.loop_check.clone(),
            handover: service.handover.clone(),
            entry: entry.clone(),
            tally: tally.clone(),
            orders: receiver,
        };
        let before = self.stopping.remove(&entry.id);
        let threads = self.threads.as_ref();
        let Some(task) = threads.and_then(|threads| threads.spawn(runner.run(before))) else {
            return;
        };
        let running = RunningEntry {
            entry: entry.clone(),
            tally,
            orders,
            task,
        };
        self.running.insert(entry.id.clone(), running);
    }

    fn forget_finished(&mut self) {
        self.stopping.retain(|_, task| !task.is_finished());
        self.running
            .retain(|_, at| !at.is_removed() || !at.task.is_finished());
    }

    /// Stops the tasks whose entry or order differs from the wanted ones. A task that works goes on if it is to retire.
    fn stop_changed_entries(&mut self, wanted: &[(&Arc<Entry>, Order)]) {
        self.forget_finished();
        for (id, at) in std::mem::take(&mut self.running) {
            let is_same =
                |entry: &Entry| entry.id == id && entry.fingerprint == at.entry.fingerprint;
            match wanted.iter().find(|(entry, _)| is_same(entry)) {
                Some((_, Order::Work)) if !at.is_removed() => {}
                Some((_, Order::Retire)) if !at.is_removed() => {
                    _ = at.orders.send_replace(Order::Retire)
                }
                // A task that retires may be about to end, so it begins anew.
                _ => {
                    self.stop_entry(id, at);
                    continue;
                }
            }
            self.running.insert(id, at);
        }
    }

    fn stop_all_entries(&mut self) {
        for (id, at) in std::mem::take(&mut self.running) {
            self.stop_entry(id, at);
        }
    }

    fn stop_entry(&mut self, id: String, at: RunningEntry) {
        at.orders.send_replace(Order::StepDown);
        self.stopping.insert(id, at.task);
    }
}
