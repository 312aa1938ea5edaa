//! The status of an entry: its runner, its connection state, and counts of forwarded and dropped messages.

use super::{mapping::Unforwarded, settings::Entry};
use parking_lot::Mutex;
use raftmq_plugin_api::Host;
use raftmq_telemetry::counters::LossReason;
use serde_json::{Value, json};
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

/// This node's role for an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// This node starts, drains, or does not serve.
    #[default]
    Idle,
    /// Another node runs the entry.
    Standby { runner: u64 },
    /// This node runs the entry.
    Running,
}

/// One entry's state and counters since its task started.
#[derive(Default)]
pub(super) struct Tally {
    /// The node that counts the losses, and the client that they are attributed to.
    reported_to: Option<(Arc<dyn Host>, String)>,
    role: Mutex<Role>,
    remote_is_up: Mutex<bool>,
    last_error: Mutex<Option<String>>,
    pending: AtomicUsize,
    forwarded: AtomicU64,
    looping: AtomicU64,
    too_large: AtomicU64,
    refused: AtomicU64,
    expired: AtomicU64,
    bad_topic: AtomicU64,
    not_connected: AtomicU64,
}

impl Tally {
    pub fn new(host: Arc<dyn Host>, entry: &Entry) -> Tally {
        Tally {
            reported_to: Some((host, entry.local_client_id())),
            ..Tally::default()
        }
    }

    pub fn forwarded(&self) {
        self.forwarded.fetch_add(1, Relaxed);
    }

    pub fn dropped(&self, why: Unforwarded) {
        let counter = match why {
            Unforwarded::Loop => &self.looping,
            Unforwarded::TooLarge => &self.too_large,
            Unforwarded::Refused => &self.refused,
            Unforwarded::Expired => &self.expired,
            Unforwarded::BadTopic => &self.bad_topic,
            Unforwarded::NotConnected => &self.not_connected,
        };
        counter.fetch_add(1, Relaxed);
        let reason = match why {
            // The target has the message already, or is offline for a message with QoS 0.
            Unforwarded::Loop | Unforwarded::NotConnected => return,
            Unforwarded::Expired => LossReason::Expired,
            Unforwarded::TooLarge | Unforwarded::Refused | Unforwarded::BadTopic => {
                LossReason::NotBridged
            }
        };
        if let Some((host, client_id)) = &self.reported_to {
            host.count_loss(client_id, reason, 1);
        }
    }

    pub fn set_role(&self, role: Role) {
        *self.role.lock() = role;
        if role != Role::Running {
            self.set_remote(false);
            self.set_pending(0);
        }
    }

    pub fn set_remote(&self, is_up: bool) {
        *self.remote_is_up.lock() = is_up;
    }

    pub fn set_pending(&self, messages: usize) {
        self.pending.store(messages, Relaxed);
    }

    /// Logs an error unless it repeats the previous one.
    pub fn failed(&self, entry: &Entry, problem: &str) {
        let mut last = self.last_error.lock();
        if last.as_deref() != Some(problem) {
            tracing::warn!(entry = entry.id, problem, "bridge");
            *last = Some(problem.to_owned());
        }
    }

    /// The last error, if this node runs the entry and is not connected to the remote broker.
    pub fn trouble(&self, entry: &Entry) -> Option<String> {
        let is_cut_off = *self.role.lock() == Role::Running && !*self.remote_is_up.lock();
        let problem = self.last_error.lock().clone().filter(|_| is_cut_off)?;
        Some(format!(
            "bridge {} is not connected with {}: {problem}",
            entry.bridge,
            entry.remote.place()
        ))
    }

    /// For the plugin's attributes.
    pub fn shown(&self, entry: &Arc<Entry>) -> Value {
        let role = *self.role.lock();
        let (role, runner) = match role {
            Role::Idle => ("idle", None),
            Role::Standby { runner } => ("standby", Some(runner)),
            Role::Running => ("running", None),
        };
        json!({
            "bridge": entry.bridge,
            "entry": entry.filter,
            "clientid": entry.local_client_id(),
            "server": entry.remote.place(),
            "role": role,
            "runner": runner,
            "remote_connected": *self.remote_is_up.lock(),
            "under_way": self.pending.load(Relaxed),
            "forwarded": self.forwarded.load(Relaxed),
            "dropped": {
                "loop": self.looping.load(Relaxed),
                "too_large": self.too_large.load(Relaxed),
                "refused": self.refused.load(Relaxed),
                "expired": self.expired.load(Relaxed),
                "bad_topic": self.bad_topic.load(Relaxed),
                "not_connected": self.not_connected.load(Relaxed),
            },
            "last_error": *self.last_error.lock(),
        })
    }
}
