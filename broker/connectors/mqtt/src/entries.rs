//! The entries of both files, each with a source and a target.

use super::{
    checks::{check_topic, checked_filter, qos},
    mapping::{LOCAL_TOPIC, REMOTE_TOPIC, Retain},
    settings::Direction,
};
use raftmq_mqtt::codec::QoS;
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::{Value, json};

/// An ingress or egress entry as written in the file.
pub(super) trait Written: DeserializeOwned {
    const DIRECTION: Direction;
    /// Name of the setting that controls RETAIN.
    const RETAIN: &str;

    /// Validates the entry. `retain` is the default for its RETAIN setting.
    ///
    /// # Errors
    /// A setting is invalid.
    fn read(&self, retain: Retain) -> Result<Flow, String>;

    /// Whether the entry has a RETAIN setting.
    fn has_retain(&self) -> bool;

    /// The entry's RMQTT settings that are accepted but ignored.
    fn without_effect(&self) -> Vec<&'static str> {
        Vec::new()
    }

    fn shown(&self) -> Value;
}

/// The source and the target of an entry's messages.
#[derive(Clone, Hash, PartialEq, Deserialize, Serialize)]
pub(super) struct Flow {
    pub filter: String,
    pub source_qos: u8,
    pub topic: String,
    pub skip_levels: usize,
    pub qos: Option<u8>,
    pub retain: Retain,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IngressEntry {
    remote: IngressRemote,
    local: IngressLocal,
    /// Older RMQTT documentation puts these settings in the entry.
    expiry_interval: Option<IgnoredAny>,
    retain_available: Option<IgnoredAny>,
    storage_available: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct IngressRemote {
    #[serde(default)]
    qos: u8,
    topic: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct IngressLocal {
    qos: Option<u8>,
    topic: String,
    retain: Option<Retain>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EgressEntry {
    local: EgressLocal,
    remote: EgressRemote,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EgressLocal {
    topic_filter: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EgressRemote {
    qos: Option<u8>,
    retain: Option<Retain>,
    topic: String,
    #[serde(default)]
    skip_levels: usize,
}

impl Written for IngressEntry {
    const DIRECTION: Direction = Direction::Ingress;
    const RETAIN: &str = "local.retain";

    fn has_retain(&self) -> bool {
        self.local.retain.is_some()
    }

    fn without_effect(&self) -> Vec<&'static str> {
        let all = [
            ("expiry_interval", &self.expiry_interval),
            ("retain_available", &self.retain_available),
            ("storage_available", &self.storage_available),
        ];
        let found = all.into_iter().filter(|(_, value)| value.is_some());
        found.map(|(name, _)| name).collect()
    }

    fn read(&self, retain: Retain) -> Result<Flow, String> {
        let topic = &self.local.topic;
        check_topic("local.topic", topic, REMOTE_TOPIC)?;
        Ok(Flow {
            filter: checked_filter("remote.topic", &self.remote.topic)?,
            source_qos: qos("remote.qos", self.remote.qos)?.number(),
            topic: topic.clone(),
            skip_levels: 0,
            qos: self
                .local
                .qos
                .map(|q| qos("local.qos", q))
                .transpose()?
                .map(QoS::number),
            retain: self.local.retain.unwrap_or(retain),
        })
    }

    fn shown(&self) -> Value {
        json!({
            "remote": { "qos": self.remote.qos, "topic": self.remote.topic },
            "local": {
                "qos": self.local.qos,
                "topic": self.local.topic,
                "retain": self.local.retain,
            },
        })
    }
}

impl Written for EgressEntry {
    const DIRECTION: Direction = Direction::Egress;
    const RETAIN: &str = "remote.retain";

    fn has_retain(&self) -> bool {
        self.remote.retain.is_some()
    }

    fn read(&self, retain: Retain) -> Result<Flow, String> {
        let topic = &self.remote.topic;
        check_topic("remote.topic", topic, LOCAL_TOPIC)?;
        let fixed = self.remote.qos.map(|q| qos("remote.qos", q)).transpose()?;
        let filter = checked_filter("local.topic_filter", &self.local.topic_filter)?;
        if raftmq_mqtt::topic::is_shared(&filter) {
            // A share group would split the messages, but the single runner needs all of them.
            return Err(
                "local.topic_filter: one node forwards for the whole cluster, so there is \
                        nothing to share"
                    .into(),
            );
        }
        Ok(Flow {
            filter,
            source_qos: fixed.unwrap_or(QoS::ExactlyOnce).number(),
            topic: topic.clone(),
            skip_levels: self.remote.skip_levels,
            qos: fixed.map(QoS::number),
            retain: self.remote.retain.unwrap_or(retain),
        })
    }

    fn shown(&self) -> Value {
        json!({
            "local": { "topic_filter": self.local.topic_filter },
            "remote": {
                "qos": self.remote.qos,
                "retain": self.remote.retain,
                "topic": self.remote.topic,
                "skip_levels": self.remote.skip_levels,
            },
        })
    }
}
