//! The status of an entry: its runner, its connection state, and counts of forwarded and dropped messages.

use super::{from_stream::Stored, mapping::Unforwarded, settings::Entry};
use parking_lot::Mutex;
use raftmq_config::measures::rounded_time;
use raftmq_mqtt::text::shell_word;
use raftmq_plugin_api::Host;
use raftmq_telemetry::{counters::LossReason, log_limit::LogLimit};
use serde_json::{Value, json};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// The doctor reports an entry whose oldest message has not moved for this time.
const STALL_REPORTED_AFTER: Duration = Duration::from_secs(8);
/// The doctor reports an entry whose local connection has failed this often in a row. A failover costs one or two.
const LOCAL_FAILURES_REPORTED: u64 = 3;
/// The entry moves between the nodes while the cluster refuses its messages. Each node reports them for this time.
const UNSTORED_TIME: Duration = Duration::from_secs(20);

static LOST: LogLimit = LogLimit::new(30);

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

/// The stream of an entry that this node runs.
#[derive(Clone, Default)]
pub(super) struct StreamState {
    /// Why the stream does not bring all messages of the entry.
    pub problem: Option<String>,
    pub is_missing: bool,
    /// The age of the oldest message that is not sent yet.
    pub age_seconds: u64,
    pub full_in_seconds: Option<u64>,
    /// When the stream will drop the oldest dead letter.
    pub letters_end_in_seconds: Option<u64>,
}

/// One entry's state and counters since its task started.
#[derive(Default)]
pub(super) struct Tally {
    /// The node that counts the losses, and the client that they are attributed to.
    reported_to: Option<(Arc<dyn Host>, String)>,
    role: Mutex<Role>,
    remote_is_up: Mutex<bool>,
    last_error: Mutex<Option<String>>,
    last_dropped: Mutex<Option<String>>,
    /// How long the oldest message has not moved, and its description.
    stall: Mutex<Option<(Duration, String)>>,
    local_failures: AtomicU64,
    /// The last end of the local connection, with `forwarded` and `pending` at that time.
    unstored: Mutex<Option<(Instant, u64, usize)>>,
    pending: AtomicUsize,
    backlog: AtomicUsize,
    forwarded: AtomicU64,
    looping: AtomicU64,
    too_large: AtomicU64,
    refused: AtomicU64,
    expired: AtomicU64,
    bad_topic: AtomicU64,
    not_connected: AtomicU64,
    missed: AtomicU64,
    /// The dead letters of the entry, while this node runs it.
    letters: AtomicU64,
    /// Whether the position holds at a message that has failed.
    is_held: AtomicBool,
    /// The message that has told of the last gap. The node repeats it after a new local connection.
    last_gap: Mutex<Stored>,
    stream: Mutex<Option<StreamState>>,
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

    fn count(&self, why: Unforwarded) {
        let counter = match why {
            Unforwarded::Loop => &self.looping,
            Unforwarded::TooLarge => &self.too_large,
            Unforwarded::Refused => &self.refused,
            Unforwarded::Expired => &self.expired,
            Unforwarded::BadTopic => &self.bad_topic,
            Unforwarded::NotConnected => &self.not_connected,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub fn dropped(&self, why: Unforwarded) {
        self.count(why);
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

    /// Counts a dropped message, and names it in the log and in the status.
    pub fn lost(&self, why: Unforwarded, dropped: String) {
        self.name_dropped(dropped);
        self.dropped(why);
    }

    /// Like [`Tally::lost`], for a message that the stream keeps as a dead letter.
    pub fn skipped(&self, why: Unforwarded, skipped: String) {
        self.name_dropped(skipped + "; it is a dead letter now");
        self.count(why);
    }

    pub fn set_letters(&self, count: u64) {
        self.letters.store(count, Relaxed);
    }

    pub fn set_held(&self, is_held: bool) {
        self.is_held.store(is_held, Relaxed);
    }

    fn name_dropped(&self, dropped: String) {
        if let Some(left_out) = LOST.admit(Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            let client_id = self.reported_to.as_ref().map(|(_, id)| id.as_str());
            tracing::warn!(
                client_id,
                left_out,
                dropped = dropped.as_str(),
                "bridge: a message is dropped"
            );
        }
        *self.last_dropped.lock() = Some(dropped);
    }

    /// Counts the messages that the stream has dropped before this one. The stream counts them as lost.
    pub fn missed(&self, next: Stored) {
        if std::mem::replace(&mut *self.last_gap.lock(), next) == next {
            return;
        }
        self.missed.fetch_add(next.gap, Relaxed);
        let (gap, sequence) = (next.gap, next.sequence);
        self.name_dropped(format!(
            "{gap} messages before number {sequence}: the limits of the stream have dropped them"
        ));
    }

    pub fn set_stream(&self, entry: &Entry, state: StreamState) {
        let mut last = self.stream.lock();
        let is_new =
            |it: &&String| last.as_ref().and_then(|last| last.problem.as_ref()) != Some(*it);
        if let Some(problem) = state.problem.as_ref().filter(is_new) {
            self.failed(entry, problem);
        }
        *last = Some(state);
    }

    pub fn set_stall(&self, stall: Option<(Duration, String)>) {
        *self.stall.lock() = stall;
    }

    /// Remembers the messages that were under way when the local connection ended.
    pub fn left_unstored(&self) {
        let (forwarded, pending) = (self.forwarded.load(Relaxed), self.pending.load(Relaxed));
        if pending > 0 {
            *self.unstored.lock() = Some((Instant::now(), forwarded, pending));
        }
    }

    fn unstored(&self) -> usize {
        let waits = |(at, forwarded, _): &(Instant, u64, usize)| {
            at.elapsed() < UNSTORED_TIME && *forwarded == self.forwarded.load(Relaxed)
        };
        self.unstored.lock().filter(waits).map_or(0, |it| it.2)
    }

    /// Records a failure of the local connection.
    pub fn local_failed(&self, entry: &Entry, problem: &str) {
        self.local_failures.fetch_add(1, Relaxed);
        self.failed(entry, &format!("own node: {problem}"));
    }

    /// Records that the local connection has lasted, or that another node runs the entry.
    pub fn local_recovered(&self) {
        self.local_failures.store(0, Relaxed);
    }

    pub fn set_role(&self, role: Role) {
        *self.role.lock() = role;
        if role != Role::Running {
            self.set_remote(false);
            self.set_pending(0);
            self.set_backlog(0);
            self.set_stall(None);
            self.set_letters(0);
            *self.stream.lock() = None;
        }
        if matches!(role, Role::Standby { .. }) {
            self.local_recovered();
        }
    }

    pub fn set_remote(&self, is_up: bool) {
        *self.remote_is_up.lock() = is_up;
    }

    pub fn set_backlog(&self, messages: usize) {
        self.backlog.store(messages, Relaxed);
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

    /// The reason why this node should forward the entry's messages and does not.
    pub fn trouble(&self, entry: &Entry) -> Option<String> {
        let (bridge, place) = (&entry.bridge, entry.remote.place());
        let error = self.last_error.lock().clone();
        if self.local_failures.load(Relaxed) >= LOCAL_FAILURES_REPORTED {
            return Some(format!("bridge {bridge} makes no progress: {}", error?));
        }
        let stream = self.stream.lock().clone().unwrap_or_default();
        let of_stream = stream.problem.map(|it| format!("bridge {bridge}: {it}"));
        if stream.is_missing {
            return of_stream;
        }
        let is_cut_off = *self.role.lock() == Role::Running && !*self.remote_is_up.lock();
        let stall = self.stall.lock().clone();
        let stall = stall.filter(|(time, _)| *time >= STALL_REPORTED_AFTER);
        let stall = stall.map(|(time, message)| {
            format!(
                "{message} waits for {} s{}",
                time.as_secs(),
                self.way_on(entry)
            )
        });
        match (error, stall) {
            (Some(error), stall) if is_cut_off => {
                let stall = stall.map(|stall| format!("; {stall}")).unwrap_or_default();
                Some(format!(
                    "bridge {bridge} is not connected with {place}: {error}{stall}"
                ))
            }
            (error, Some(stall)) => {
                let error = error
                    .map(|error| format!("; last error: {error}"))
                    .unwrap_or_default();
                Some(format!(
                    "bridge {bridge} makes no progress with {place}: {stall}{error}"
                ))
            }
            _ => of_stream.or_else(|| self.about_letters(entry)),
        }
    }

    /// Continues the report of a stall with the command that ends it.
    fn way_on(&self, entry: &Entry) -> String {
        let held = "; the position holds until the other broker accepts a new message";
        match entry.stream().filter(|_| entry.reads_stream()) {
            _ if !self.is_held.load(Relaxed) => String::new(),
            Some(stream) => format!(
                "{held}, or you skip this one with 'raftmq ctl stream skip {stream} --bridge {}'",
                shell_word(&entry.bridge),
                stream = shell_word(&stream)
            ),
            None => format!(
                "{held}, or you drop all waiting messages with: raftmq ctl kick {}",
                shell_word(&entry.local_client_id())
            ),
        }
    }

    fn about_letters(&self, entry: &Entry) -> Option<String> {
        let count = Some(self.letters.load(Relaxed)).filter(|count| *count > 0)?;
        let bridge = &entry.bridge;
        let stream = entry.stream()?;
        let seconds = self
            .stream
            .lock()
            .as_ref()
            .and_then(|state| state.letters_end_in_seconds);
        let deadline = seconds.map_or_else(String::new, |seconds| {
            let time = rounded_time(Duration::from_secs(seconds));
            format!("; at the recent rate, the stream drops the oldest in {time}")
        });
        Some(format!(
            "bridge {bridge} has dead letters: {count}; 'raftmq ctl stream dead-letters {stream} --bridge {bridge}' \
             shows them, then use 'resend' or 'discard'{deadline}",
            stream = shell_word(&stream),
            bridge = shell_word(&bridge)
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
        let mut shown = json!({
            "bridge": entry.bridge,
            "entry": entry.filter,
            "clientid": entry.local_client_id(),
            "server": entry.remote.place(),
            "role": role,
            "runner": runner,
            "remote_connected": *self.remote_is_up.lock(),
            "under_way": self.pending.load(Relaxed),
            "unstored": self.unstored(),
            "backlog": self.backlog.load(Relaxed),
            "forwarded": self.forwarded.load(Relaxed),
            "dropped": {
                "loop": self.looping.load(Relaxed),
                "too_large": self.too_large.load(Relaxed),
                "refused": self.refused.load(Relaxed),
                "expired": self.expired.load(Relaxed),
                "bad_topic": self.bad_topic.load(Relaxed),
                "not_connected": self.not_connected.load(Relaxed),
            },
            "stalled_seconds": self.stall.lock().as_ref().map_or(0, |(time, _)| time.as_secs()),
            "last_dropped": *self.last_dropped.lock(),
            "last_error": *self.last_error.lock(),
        });
        if let Some(name) = entry.stream() {
            let state = self.stream.lock().clone();
            shown["stream"] = name.into();
            shown["dead_letters"] = self.letters.load(Relaxed).into();
            shown["dropped"]["missed"] = self.missed.load(Relaxed).into();
            shown["backlog_seconds"] = state.as_ref().map(|it| it.age_seconds).into();
            shown["stream_full_in_seconds"] = state.and_then(|it| it.full_in_seconds).into();
        }
        shown
    }

    pub fn progress(&self, entry: &Arc<Entry>) -> raftmq_plugin_api::Progress {
        let is_running = matches!(*self.role.lock(), Role::Running);
        let is_connected = *self.remote_is_up.lock();
        let unstored = self.unstored();
        let cause = match (is_running, &*self.last_error.lock()) {
            (_, Some(error)) if unstored > 0 => {
                format!("this cluster does not take its messages: {error}")
            }
            (true, Some(error)) if !is_connected => format!("it is not connected: {error}"),
            (true, _) => "its messages are not acknowledged".to_owned(),
            (false, _) => String::new(),
        };
        raftmq_plugin_api::Progress {
            of: raftmq_plugin_api::ProgressOf::Bridge {
                name: entry.bridge.clone(),
                filter: entry.filter.clone(),
                client_id: entry.local_client_id(),
                stream: entry.stream().map(str::to_owned),
            },
            done: self.forwarded.load(Relaxed),
            waiting: self.pending.load(Relaxed).max(unstored) as u64,
            is_own: is_running || unstored > 0,
            cause,
        }
    }
}
