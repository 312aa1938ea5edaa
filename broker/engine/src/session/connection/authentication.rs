//! The state of a connection's enhanced authentication (MQTT 5 §4.12).

use raftmq_plugin_api::Exchange;

/// The state of enhanced authentication on an established connection.
pub(crate) struct Authentication {
    /// Name of the method, the same for the whole connection [MQTT-4.12.0-5].
    pub(crate) method: &'static str,
    pub(crate) again: Option<Reauthentication>,
}

/// A re-authentication in progress.
pub(crate) struct Reauthentication {
    pub(crate) exchange: Box<dyn Exchange>,
    /// When it began, in seconds of the shard's clock.
    pub(crate) since: u32,
}

impl Authentication {
    pub fn new(method: &'static str) -> Authentication {
        Authentication {
            method,
            again: None,
        }
    }

    /// Whether a re-authentication has timed out.
    pub fn is_overdue(&self, now: u32, seconds_max: u32) -> bool {
        let since = self.again.as_ref().map(|again| again.since);
        since.is_some_and(|since| now.saturating_sub(since) > seconds_max)
    }
}
