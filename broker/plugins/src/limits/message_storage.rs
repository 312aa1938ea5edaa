//! `rmqtt-message-storage`: a stream keeps all messages until they expire, and a new subscription gets those that its
//! client has not had. The engine does both; the plugin has the settings, and the task that keeps the stream in place.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_mqtt::consent::Consent;
use raftmq_plugin_api::{
    Extensions, Fingerprint, Host, IgnoredSettings, MessageStorage, Mistake, NodeStatus,
    PlannedChange, Plugin, Prepared, StorageCounts, file,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    sync::{Arc, Once, Weak},
    time::Duration,
};
use tokio::runtime::Handle;

/// The smallest size of a stream.
const CAPACITY_BYTES_MIN: u64 = 64 << 10;
/// The time between two updates of the node's index.
const PERIOD: Duration = Duration::from_secs(1);
/// The same while the node does not serve. A new cluster stores nothing before the first update.
const PERIOD_AT_START: Duration = Duration::from_millis(100);

const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &[
        "cleanup_count",
        "timeout",
        "backend_timeout",
        "circuit_breaker",
        "circuit_breaker_enabled",
        "circuit_failure_threshold",
        "circuit_reset_timeout",
        "circuit_half_open_success_threshold",
    ],
    instead: "the messages are in the stream rmqtt-message-storage, on the disk of every node",
}];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    storage: Storage,
    /// RMQTT has this setting in each listener.
    message_expiry_interval: String,
    max_message_expiry_interval: String,
}

/// The other keys describe Redis. They can hold a password, so the plugin does not keep them.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Storage {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    ram: Ram,
}

#[derive(Serialize, Deserialize)]
#[serde(default)]
struct Ram {
    cache_capacity: String,
    cache_max_count: Option<u64>,
}

impl Default for File {
    fn default() -> Self {
        Self {
            storage: Storage::default(),
            message_expiry_interval: "5m".into(),
            max_message_expiry_interval: "1d".into(),
        }
    }
}

impl Default for Ram {
    fn default() -> Self {
        Self {
            cache_capacity: "2G".into(),
            cache_max_count: None,
        }
    }
}

impl File {
    fn settings(&self) -> Result<MessageStorage, Mistake> {
        let seconds =
            |key: &'static str, text: &str| match file::duration(text).map(|it| it.as_secs()) {
                Ok(0) => Err(Mistake::new(key, "must be at least 1s")),
                other => other.map_err(|problem| Mistake::new(key, problem)),
            };
        let ram = &self.storage.ram;
        let of_ram =
            |key: &str, problem: &str| Mistake::new(key, problem).within("ram").within("storage");
        let max_bytes = file::bytes(&ram.cache_capacity)
            .map_err(|problem| of_ram("cache_capacity", &problem))?;
        if max_bytes < CAPACITY_BYTES_MIN {
            return Err(of_ram("cache_capacity", "must be at least 64K"));
        }
        if ram.cache_max_count == Some(0) {
            return Err(of_ram("cache_max_count", "must be at least 1"));
        }
        Ok(MessageStorage {
            max_bytes,
            messages_max: ram.cache_max_count.unwrap_or(u64::MAX),
            default_expiry_seconds: seconds(
                "message_expiry_interval",
                &self.message_expiry_interval,
            )?,
            max_expiry_seconds: seconds(
                "max_message_expiry_interval",
                &self.max_message_expiry_interval,
            )?,
        })
    }
}

pub(crate) struct MessageStoragePlugin(Arc<Shared>);

struct Shared {
    host: Arc<dyn Host>,
    started: Once,
    /// Whether the settings in force may drop unread messages.
    consent: Mutex<Consent>,
    /// The result of the last update.
    state: Mutex<Result<StorageCounts, String>>,
}

impl MessageStoragePlugin {
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self(Arc::new(Shared {
            host,
            started: Once::new(),
            consent: Mutex::default(),
            state: Mutex::new(Ok(StorageCounts::default())),
        }))
    }
}

/// Also runs after an unload, which makes the node free its index.
async fn keep(shared: Weak<Shared>) {
    while let Some(shared) = shared.upgrade() {
        let mut pause = PERIOD_AT_START;
        if shared.host.status() != NodeStatus::Unavailable {
            let consent = *shared.consent.lock();
            let state = shared.host.keep_message_storage(consent).await;
            let before = std::mem::replace(&mut *shared.state.lock(), state.clone());
            if let (Ok(_), Err(error)) = (before, state) {
                tracing::warn!(
                    error,
                    "rmqtt-message-storage cannot use its stream, and tries again"
                );
            }
            pause = PERIOD;
        }
        drop(shared);
        tokio::time::sleep(pause).await;
    }
}

struct PreparedStorage {
    shared: Arc<Shared>,
    settings: MessageStorage,
    file: File,
    runtime: Handle,
    consent: Consent,
}

impl Plugin for MessageStoragePlugin {
    fn name(&self) -> &'static str {
        "rmqtt-message-storage"
    }

    fn description(&self) -> &'static str {
        "Gives a new subscription the unexpired messages that its client has not had"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let file: File = file::parse_without(&IGNORED, text)?;
        Ok(Box::new(PreparedStorage {
            shared: self.0.clone(),
            settings: file.settings().map_err(|mistake| mistake.render(text))?,
            file,
            runtime: Handle::current(),
            consent: Consent::Withheld,
        }))
    }
}

impl Prepared for PreparedStorage {
    fn config(&self) -> Value {
        json!(self.file)
    }

    fn attributes(&self) -> Value {
        let counts = self.shared.state.lock().clone().unwrap_or_default();
        json!({"messages": counts.messages, "displaced": counts.displaced})
    }

    fn remarks(&self) -> Vec<String> {
        let remark = "storage.type has no effect: the messages are in the stream rmqtt-message-storage, and \
                      storage.ram has its limits";
        let kind = self.file.storage.kind.iter();
        kind.filter(|kind| *kind != "ram")
            .map(|_| remark.to_owned())
            .collect()
    }

    fn trouble(&self) -> Option<String> {
        let error = self.shared.state.lock().clone().err()?;
        Some(format!(
            "it cannot use its stream: {error}. New limits that drop unread messages need \
             raftmq ctl plugin reload rmqtt-message-storage --allow-loss"
        ))
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.message_storage = Some(self.settings);
        extensions.fingerprints.insert(
            Fingerprint::MESSAGE_STORAGE.into(),
            self.settings.fingerprint(),
        );
    }

    fn forecast(&self) -> BoxFuture<'_, Result<u64, String>> {
        let change = PlannedChange::MessageStorage(self.settings);
        self.shared.host.forecast(change)
    }

    fn allow_loss(&mut self) {
        self.consent = Consent::Given;
    }

    fn begin(&self) {
        *self.shared.consent.lock() = self.consent;
        let start = || drop(self.runtime.spawn(keep(Arc::downgrade(&self.shared))));
        self.shared.started.call_once(start);
    }
}
