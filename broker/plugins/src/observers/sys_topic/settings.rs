//! `rmqtt-sys-topic.toml`.

use raftmq_mqtt::codec::QoS;
use raftmq_plugin_api::{IgnoredSettings, Mistake, file};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &["message_storage_available"],
    instead: "messages are kept for sessions that subscribe to them, as all others",
}];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    publish_qos: u8,
    publish_interval: String,
    message_retain_available: bool,
    message_expiry_interval: String,
}

impl Default for File {
    fn default() -> Self {
        Self {
            publish_qos: 1,
            publish_interval: "1m".into(),
            message_retain_available: false,
            message_expiry_interval: "5m".into(),
        }
    }
}

/// The validated settings.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SysTopicSettings {
    pub qos: QoS,
    pub interval: Duration,
    /// Whether the node's state is retained. Client events never are.
    pub retain: bool,
    /// Seconds; `None`: messages do not expire.
    pub expiry_seconds: Option<u32>,
    pub shown: Value,
}

/// The allowed range of `publish_interval`.
const INTERVAL: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(86_400);

impl SysTopicSettings {
    /// Reads the file's text.
    ///
    /// # Errors
    /// The file is invalid. The message gives the line.
    pub fn read(text: &str) -> Result<SysTopicSettings, String> {
        let file: File = file::parse_without(&IGNORED, text)?;
        file.settings().map_err(|mistake| mistake.render(text))
    }
}

impl File {
    fn settings(&self) -> Result<SysTopicSettings, Mistake> {
        let qos = QoS::from_number(self.publish_qos);
        let qos = qos.ok_or_else(|| Mistake::new("publish_qos", "out of range: 0 to 2"))?;
        let duration = |name: &str, text| {
            let duration = file::duration(text);
            duration.map_err(|problem| Mistake::new(name, problem))
        };
        let interval = duration("publish_interval", &self.publish_interval)?;
        if !INTERVAL.contains(&interval) {
            let why = "out of range: 1s to 1d";
            return Err(Mistake::new("publish_interval", why));
        }
        let expiry = duration("message_expiry_interval", &self.message_expiry_interval)?;
        let expiry_seconds = u32::try_from(expiry.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX);
        Ok(SysTopicSettings {
            qos,
            interval,
            retain: self.message_retain_available,
            expiry_seconds: (expiry_seconds > 0).then_some(expiry_seconds),
            shown: json!({
                "publish_qos": self.publish_qos,
                "publish_interval": self.publish_interval,
                "message_retain_available": self.message_retain_available,
                "message_expiry_interval": self.message_expiry_interval,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_rmqtt_is_accepted_unchanged() {
        let text = "publish_qos = 2\npublish_interval = '10s'\nmessage_retain_available = true\n\
                    message_storage_available = false\nmessage_expiry_interval = '0s'";
        let settings = SysTopicSettings::read(text).expect("good settings");
        assert_eq!(settings.qos, QoS::ExactlyOnce);
        assert_eq!(settings.interval, Duration::from_secs(10));
        assert!(settings.retain && settings.expiry_seconds.is_none());
        let default = SysTopicSettings::read("").expect("an empty file is good");
        assert_eq!((default.qos, default.retain), (QoS::AtLeastOnce, false));
        assert_eq!(default.expiry_seconds, Some(300));
    }

    #[test]
    fn an_error_is_reported_with_its_line() {
        for (text, line) in [
            ("\npublish_qos = 3", 2),
            ("publish_qos = 1\npublish_interval = '10ms'", 2),
            ("publish_interval = 'often'", 1),
            ("\n\nmessage_expiry_interval = 'soon'", 3),
            ("publish_qos = 1\npublish_interv = '1m'", 2),
        ] {
            let problem = SysTopicSettings::read(text).expect_err(text);
            assert!(problem.starts_with(&format!("line {line}: ")), "{problem}");
        }
    }
}
