//! Runs all entries of one plugin on a dedicated thread, so that a remote broker cannot delay a shard or a heartbeat.

use super::{
    loop_check::LoopCheck,
    runner::{Order, Runner},
    settings::{BridgeSettings, Entry},
    tally::Tally,
};
use parking_lot::Mutex;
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
    host: Arc<dyn Host>,
    loop_check: Arc<LoopCheck>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    threads: Option<Threads>,
    running: BTreeMap<String, RunningEntry>,
    /// Tasks that are stopping. An entry's next task waits for its previous one.
    leaving: BTreeMap<String, JoinHandle<()>>,
    /// Incremented by each load, reload and unload.
    revision: u64,
}

struct RunningEntry {
    entry: Arc<Entry>,
    tally: Arc<Tally>,
    orders: watch::Sender<Order>,
    task: JoinHandle<()>,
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
    pub fn new(host: Arc<dyn Host>, loop_check: Arc<LoopCheck>) -> Service {
        Service {
            host,
            loop_check,
            state: Mutex::default(),
        }
    }

    /// Applies these settings. Unchanged entries keep running.
    pub fn apply(&self, settings: &BridgeSettings) {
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
        state.stop_changed_entries(&*self.host, settings);
        for entry in &settings.entries {
            if !state.running.contains_key(&entry.id) {
                state.start_entry(self, entry);
            }
        }
    }

    /// Stops all entries and keeps their sessions.
    pub fn end(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.revision += 1;
        let revision = state.revision;
        state.stop_all_entries();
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
        let is_over = state.leaving.values().all(JoinHandle::is_finished);
        if is_over {
            state.threads = None;
        }
        is_over
    }

    /// Stops all entries at node shutdown, and waits for them until the deadline.
    pub async fn stop(&self, deadline: Instant) {
        let leaving = {
            let mut state = self.state.lock();
            state.revision += 1;
            state.stop_all_entries();
            std::mem::take(&mut state.leaving)
        };
        let all = futures::future::join_all(leaving.into_values());
        let _ = tokio::time::timeout_at(deadline, all).await;
        self.state.lock().threads = None;
    }

    /// The problems of the first entries that cannot forward messages.
    pub fn trouble(&self) -> Option<String> {
        let mut state = self.state.lock();
        state.forget_finished();
        let entries = state.running.values();
        let mut all: Vec<_> = entries
            .filter_map(|at| at.tally.trouble(&at.entry))
            .collect();
        all.dedup();
        all.truncate(TROUBLES_MAX);
        (!all.is_empty()).then(|| all.join(". "))
    }

    /// For the plugin's attributes.
    pub fn shown(&self) -> Value {
        let mut state = self.state.lock();
        state.forget_finished();
        let entries = state.running.values();
        let entries: Vec<_> = entries.map(|at| at.tally.shown(&at.entry)).collect();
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
    fn start_entry(&mut self, service: &Service, entry: &Arc<Entry>) {
        let host = &service.host;
        let (orders, receiver) = watch::channel(Order::Work);
        let tally = Arc::new(Tally::new(host.clone(), entry));
        let runner = Runner {
            host: host.clone(),
            loop_check: service.loop_check.clone(),
            entry: entry.clone(),
            tally: tally.clone(),
            orders: receiver,
        };
        let before = self.leaving.remove(&entry.id);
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
        self.leaving.retain(|_, task| !task.is_finished());
        self.running
            .retain(|_, at| *at.orders.borrow() != Order::Retire || !at.task.is_finished());
    }

    /// Stops the entries that were changed, disabled or removed.
    fn stop_changed_entries(&mut self, host: &dyn Host, settings: &BridgeSettings) {
        self.forget_finished();
        let running = std::mem::take(&mut self.running);
        for (id, at) in running {
            let wanted = settings.entries.iter().find(|entry| entry.id == id);
            let was_removed = *at.orders.borrow() == Order::Retire;
            if !was_removed && wanted.is_some_and(|entry| entry.fingerprint == at.entry.fingerprint)
            {
                self.running.insert(id, at);
                continue;
            }
            if wanted.is_some() || settings.disabled.contains(&id) {
                self.stop_entry(id, at, Order::StepDown);
            } else if at.entry.is_removal_agreed(host) {
                self.stop_entry(id, at, Order::Retire);
            } else {
                tracing::info!(
                    entry = id,
                    "a removed bridge entry runs until a majority of the nodes has removed it"
                );
                at.orders.send_replace(Order::Retire);
                self.running.insert(id, at);
            }
        }
    }

    fn stop_all_entries(&mut self) {
        for (id, at) in std::mem::take(&mut self.running) {
            self.stop_entry(id, at, Order::StepDown);
        }
    }

    fn stop_entry(&mut self, id: String, at: RunningEntry, order: Order) {
        at.orders.send_replace(order);
        self.leaving.insert(id, at.task);
    }
}
