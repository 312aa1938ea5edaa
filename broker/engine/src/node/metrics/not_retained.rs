//! Counts and logs messages that could not be retained, because MQTT 3.1.1 cannot report this to the publisher.

use raftmq_plugin_api::token_name;
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    fmt::Display,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Instant,
};

/// Bytes of a topic that the log shows.
const TOPIC_BYTES_MAX: usize = 200;

/// Counts the messages that this node could not retain since its start. Shared by all threads.
pub struct NotRetainedLog {
    count: AtomicU64,
    lines: LogLimit,
}

impl Default for NotRetainedLog {
    fn default() -> NotRetainedLog {
        NotRetainedLog {
            count: AtomicU64::new(0),
            lines: LogLimit::new(1),
        }
    }
}

impl NotRetainedLog {
    /// The number of messages that were not retained.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Counts a message, and logs it within the rate limit.
    pub fn note(&self, topic: &str, payload_bytes: usize, why: &dyn Display) {
        self.count.fetch_add(1, Relaxed);
        let Some(left_out) = self.lines.admit(Instant::now()) else {
            return;
        };
        let topic = &*token_name::cut(topic, TOPIC_BYTES_MAX);
        tracing::warn!(topic, payload_bytes, %why, left_out, "a message was not retained");
    }
}
