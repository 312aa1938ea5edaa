//! `rmqtt-sys-topic`: publishes each node's state, and client and session events, on `$SYS` topics.
//!
//! ```toml
//! publish_qos = 1
//! publish_interval = "1m"
//! message_expiry_interval = "5m"
//! ```
//!
//! These messages are routed like any others, so subscribers on every node get them. They cause no further `$SYS`
//! events. By default, clients may not publish below `$SYS`; see `shard::policy::access`. A subscription to `#` does
//! not match these topics [MQTT-4.7.2-1].

mod publisher;
mod settings;
#[cfg(test)]
mod tests;
mod topics;

use parking_lot::Mutex;
use publisher::{Publisher, Tally};
use raftmq_config::Compatibility;
use raftmq_plugin_api::{
    Extensions, Host, IgnoredSettings, Inbox, InboxLimits, Interest, Notice, NoticeKind,
    NoticeListener, Plugin, Prepared,
};
use serde_json::{Value, json};
use settings::SysTopicSettings;
use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use tokio::{runtime::Handle, sync::watch, task::AbortHandle};

/// Limits of the event queue. Further events are dropped and counted.
const WAITING_LIMITS: InboxLimits = InboxLimits {
    entries_max: 10_000,
    bytes_max: 16 << 20,
};

/// The events that are published.
const KINDS: [NoticeKind; 6] = [
    NoticeKind::ClientConnected,
    NoticeKind::ClientDisconnected,
    NoticeKind::SessionCreated,
    NoticeKind::SessionTerminated,
    NoticeKind::SessionSubscribed,
    NoticeKind::SessionUnsubscribed,
];

/// The plugin.
pub(crate) struct SysTopic(Arc<Shared>);

/// The state that survives a reload.
struct Shared {
    compatibility: Compatibility,
    host: Arc<dyn Host>,
    inbox: Arc<Inbox<Arc<Notice>>>,
    interest: Interest,
    tally: Arc<Tally>,
    running: Mutex<Option<RunningTask>>,
}

struct RunningTask {
    settings: watch::Sender<Arc<SysTopicSettings>>,
    task: AbortHandle,
}

impl Drop for RunningTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SysTopic {
    /// Creates the plugin without starting it.
    pub fn new(host: Arc<dyn Host>, compatibility: Compatibility) -> SysTopic {
        let mut interest = Interest::default();
        KINDS.into_iter().for_each(|kind| interest.add(kind, None));
        SysTopic(Arc::new(Shared {
            compatibility,
            host,
            inbox: Arc::new(Inbox::new(WAITING_LIMITS)),
            interest,
            tally: Arc::default(),
            running: Mutex::new(None),
        }))
    }
}

struct PreparedTopics {
    shared: Arc<Shared>,
    settings: Arc<SysTopicSettings>,
    runtime: Handle,
}

impl Plugin for SysTopic {
    fn name(&self) -> &'static str {
        "rmqtt-sys-topic"
    }

    fn description(&self) -> &'static str {
        "The state of nodes, clients and sessions as messages on $SYS topics"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &settings::IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        Ok(Box::new(PreparedTopics {
            shared: self.0.clone(),
            settings: Arc::new(SysTopicSettings::read(text)?),
            // Plugins are prepared on the node's main runtime, at the start and by the HTTP API alike.
            runtime: Handle::try_current().map_err(|error| error.to_string())?,
        }))
    }
}

impl Prepared for PreparedTopics {
    fn config(&self) -> Value {
        self.settings.shown.clone()
    }

    fn attributes(&self) -> Value {
        let shared = &self.shared;
        json!({
            "waiting": shared.inbox.unfinished(),
            "dropped": shared.inbox.lost(),
            "published": shared.tally.published.load(Relaxed),
            "failed": shared.tally.failed.load(Relaxed),
        })
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.listeners.add(self.shared.clone());
    }

    fn begin(&self) {
        let mut running = self.shared.running.lock();
        if let Some(running) = &*running {
            running.settings.send_replace(self.settings.clone());
            return;
        }
        let (settings, receiver) = watch::channel(self.settings.clone());
        let publisher = Publisher {
            compatibility: self.shared.compatibility,
            host: self.shared.host.clone(),
            inbox: self.shared.inbox.clone(),
            settings: receiver,
            tally: self.shared.tally.clone(),
            in_flight: VecDeque::new(),
        };
        let task = self.runtime.spawn(publisher.run()).abort_handle();
        *running = Some(RunningTask { settings, task });
    }

    fn end(&self) {
        *self.shared.running.lock() = None;
        self.shared.inbox.clear();
    }
}

impl NoticeListener for Shared {
    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn receive(&self, notices: &[Arc<Notice>]) {
        let wanted = notices
            .iter()
            .filter(|notice| self.interest.has(notice.kind()))
            .map(|notice| (notice.size_bytes(), notice.clone()));
        self.inbox.put(wanted);
    }

    fn has_room(&self) -> bool {
        self.inbox.has_room()
    }

    fn flushed(&self) -> futures::future::BoxFuture<'static, ()> {
        Box::pin(self.inbox.all_finished())
    }
}
