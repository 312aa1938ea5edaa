//! The lifetime of a persistent session of MQTT 3.1 or 3.1.1, whose client cannot name one.

use std::time::Duration;

use raftmq_proto::versions::WITH_ABANDONED_SESSIONS;

use super::settings::Config;

/// The lifetime if no setting gives one. It outlasts a long weekend.
const BUILT_IN_EXPIRY: Duration = Duration::from_hours(7 * 24);
/// The part of it that every session gets, even if the cluster state is nearly full. 0.6.0 gave no more.
const ASSURED_EXPIRY: Duration = Duration::from_hours(2);

impl Config {
    /// The effective `mqtt.session_expiry_default`.
    pub fn session_expiry_default(&self) -> Duration {
        // A cluster that holds an older protocol cannot end abandoned sessions, so they would fill its state.
        let built_in = if self.cluster.max_protocol_version >= WITH_ABANDONED_SESSIONS {
            BUILT_IN_EXPIRY
        } else {
            ASSURED_EXPIRY
        };
        let given = self.mqtt.session_expiry_default;
        given.unwrap_or(built_in.min(self.mqtt.max_session_expiry))
    }

    /// The time offline after which a session that was never resumed is abandoned. `None`: the operator has chosen the
    /// lifetime, so no session ends early.
    pub fn sessions_abandoned_after(&self) -> Option<Duration> {
        let is_built_in = self.mqtt.session_expiry_default.is_none();
        is_built_in.then_some(ASSURED_EXPIRY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FlagValue, Sources, load};

    /// The lifetime with this setting, and the time after which a session is abandoned, in hours.
    fn hours(key: &str, value: &str) -> (u64, Option<u64>) {
        let flags = vec![FlagValue {
            flag: key.to_owned(),
            key: key.to_owned(),
            value: value.to_owned(),
        }];
        let sources = Sources {
            flags,
            ..Sources::default()
        };
        let config = load(&sources).expect("valid settings").config;
        let in_hours = |time: Duration| time.as_secs() / 3_600;
        let abandoned_after = config.sessions_abandoned_after().map(in_hours);
        (in_hours(config.session_expiry_default()), abandoned_after)
    }

    #[test]
    fn the_built_in_lifetime_is_a_week_within_the_limit_and_only_it_can_end_early() {
        assert_eq!(hours("mqtt.max_session_expiry", "30d"), (168, Some(2)));
        assert_eq!(hours("mqtt.max_session_expiry", "1d"), (24, Some(2)));
        assert_eq!(hours("cluster.max_protocol_version", "18"), (2, Some(2)));
        assert_eq!(hours("mqtt.session_expiry_default", "7d"), (168, None));
    }
}
