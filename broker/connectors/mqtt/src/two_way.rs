//! `[bridges.two_way]`: any number of topics in both directions, over one connection.
//!
//! Each broker sees one client that subscribes and publishes. So No Local keeps messages from returning, also without
//! the marks of MQTT 5, and the remote broker can insist on one client identifier.
//!
//! Both sessions outlive their connections, and the relay's packet identifiers do not. A broker that remembers an
//! unreleased QoS 2 identifier would drop the next message with it, so messages are forwarded with at most QoS 1.

use super::{
    checks::{checked_filter, qos},
    from_stream::Supply,
    mapping::Retain,
    recipe::Recipe,
    remote::Remote,
    settings::{Direction, Entry},
};
use raftmq_mqtt::{
    codec::{OutgoingPublish, PACKET_SIZE_MAX, QoS, Version, Will, WillProperties},
    topic::{self, SharedFilter},
};
use raftmq_plugin_api::file;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Each message is compared with the topics of its direction.
const TOPICS_MAX: usize = 1_024;

/// The payloads on a state topic.
pub(super) const CONNECTED: &[u8] = b"1";
pub(super) const DISCONNECTED: &[u8] = b"0";

/// The table as written in the file.
#[derive(Clone, Hash, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct TwoWayTable {
    client_id: Option<String>,
    announce_bridge: bool,
    send_retain: bool,
    upgrade_qos: bool,
    local_state_topic: Option<String>,
    remote_state_topic: Option<String>,
    topics: Vec<WrittenTopic>,
}

impl Default for TwoWayTable {
    fn default() -> Self {
        Self {
            client_id: None,
            announce_bridge: true,
            send_retain: true,
            upgrade_qos: false,
            local_state_topic: None,
            remote_state_topic: None,
            topics: Vec::new(),
        }
    }
}

#[derive(Clone, Hash, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct WrittenTopic {
    filter: String,
    #[serde(deserialize_with = "file::word")]
    direction: Way,
    #[serde(default)]
    qos: u8,
    #[serde(default)]
    local_prefix: String,
    #[serde(default)]
    remote_prefix: String,
}

#[derive(Clone, Copy, Hash, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Way {
    In,
    Out,
    Both,
}

/// One subscription at the source, and the exchange of its prefix.
pub(super) struct Prefixed {
    pub filter: String,
    pub qos: QoS,
    /// The lowest QoS at the target.
    pub qos_min: QoS,
    removed: String,
    added: String,
}

impl Prefixed {
    /// The topic at the target, if the subscription matches.
    pub fn topic_of(&self, received: &str) -> Option<String> {
        let filter = SharedFilter::parse(&self.filter).ok()?.filter;
        let rest = received.trim_prefix(self.removed.as_str());
        topic::matches(filter, received).then(|| format!("{}{rest}", self.added))
    }

    /// The topic at the source from which this prefix would lead to `topic`.
    pub fn source_of(&self, topic: &str) -> Option<String> {
        let rest = topic.strip_prefix(self.added.as_str())?;
        Some(format!("{}{rest}", self.removed))
    }

    /// The filter that matches the topics at the target.
    pub fn target_filter(&self) -> String {
        let rest = self.filter.trim_prefix(self.removed.as_str());
        format!("{}{rest}", self.added)
    }
}

/// The parts of a two-way entry that a plain egress entry lacks.
pub(super) struct TwoWay {
    /// The incoming direction.
    pub back: Arc<Entry>,
    pub client_id: Option<String>,
    /// Whether CONNECT of MQTT 3.1 and 3.1.1 has the bridge flag, which stands for No Local and Retain As Published.
    pub announces_bridge: bool,
    pub local_state: Option<StateTopic>,
    pub remote_state: Option<StateTopic>,
}

/// A topic that tells whether the bridge is connected.
pub(super) struct StateTopic {
    topic: String,
    retain: bool,
}

impl StateTopic {
    pub fn will(&self) -> Will<'_> {
        Will {
            qos: QoS::AtMostOnce,
            retain: self.retain,
            topic: &self.topic,
            payload: DISCONNECTED,
            properties: WillProperties::default(),
        }
    }

    /// The encoded PUBLISH.
    pub fn packet(&self, version: Version, payload: &[u8]) -> Vec<u8> {
        let mut packet = OutgoingPublish::new(&self.topic, payload);
        packet.retain = self.retain;
        let mut bytes = Vec::new();
        // Encoding cannot fail: the topic has been validated.
        let _ = packet.encode(version, PACKET_SIZE_MAX, &mut bytes);
        bytes
    }
}

impl TwoWayTable {
    /// The entry of the outgoing direction, which holds the incoming one.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn entry(
        &self,
        recipe: &Arc<Recipe>,
        line: usize,
        remote: &Arc<Remote>,
    ) -> Result<Entry, String> {
        if !(1..=TOPICS_MAX).contains(&self.topics.len()) {
            return Err(format!(
                "two_way.topics: 1 to {TOPICS_MAX} topics are possible"
            ));
        }
        if self.remote_state_topic.is_some() && remote.will.is_some() {
            return Err("two_way.remote_state_topic needs the will: leave out last_will".into());
        }
        let one_way = |direction: Direction| -> Result<Entry, String> {
            Ok(Entry {
                id: recipe.id_without_stream(),
                bridge: recipe.bridge.clone(),
                direction,
                line,
                filter: "two_way".to_owned(),
                source_qos: QoS::AtLeastOnce,
                topic: String::new(),
                skip_levels: 0,
                prefixed: Some(self.prefixed(direction)?),
                two_way: None,
                qos: None,
                retain: match self.send_retain || direction == Direction::Ingress {
                    true => Retain::AsReceived,
                    false => Retain::Never,
                },
                expiry_seconds: None,
                queue_messages_max: recipe.queue_messages_max,
                supply: Supply::Queue,
                remote: remote.clone(),
                fingerprint: recipe.fingerprint(remote),
                is_leaving: false,
                recipe: recipe.clone(),
            })
        };
        let state = |name: &Option<String>, retain: bool| -> Result<Option<StateTopic>, String> {
            let Some(name) = name else { return Ok(None) };
            topic::validate_name(name).map_err(|error| format!("two_way: {name:?}: {error}"))?;
            Ok(Some(StateTopic {
                topic: name.clone(),
                retain,
            }))
        };
        let mut entry = one_way(Direction::Egress)?;
        entry.two_way = Some(TwoWay {
            back: Arc::new(one_way(Direction::Ingress)?),
            client_id: self.client_id.clone(),
            announces_bridge: self.announce_bridge && remote.version != Version::V5,
            local_state: state(&self.local_state_topic, true)?,
            remote_state: state(&self.remote_state_topic, self.send_retain)?,
        });
        Ok(entry)
    }

    /// A stream brings no retained messages, so the two sides could not agree on a topic that goes both ways.
    ///
    /// # Errors
    /// The topics do not fit a stream.
    pub fn check_for_stream(&self) -> Result<(), String> {
        let ways = || self.topics.iter().map(|topic| topic.direction);
        if ways().any(|way| matches!(way, Way::Both)) {
            return Err("stream: no topic can have the direction \"both\"".into());
        }
        match ways().any(|way| matches!(way, Way::Out)) {
            true => Ok(()),
            false => Err("stream: no topic has the direction \"out\"".into()),
        }
    }

    fn prefixed(&self, direction: Direction) -> Result<Vec<Prefixed>, String> {
        let mut all = Vec::new();
        for written in &self.topics {
            let (local, remote) = (&written.local_prefix, &written.remote_prefix);
            let (removed, added) = match (direction, written.direction) {
                (Direction::Egress, Way::Out | Way::Both) => (local, remote),
                (Direction::Ingress, Way::In | Way::Both) => (remote, local),
                _ => continue,
            };
            if removed.contains(['+', '#']) || added.contains(['+', '#']) {
                return Err("two_way.topics: a prefix has no wildcards".into());
            }
            let qos = qos("two_way.topics: qos", written.qos)?.min(QoS::AtLeastOnce);
            all.push(Prefixed {
                qos_min: match self.upgrade_qos && direction == Direction::Egress {
                    true => qos,
                    false => QoS::AtMostOnce,
                },
                filter: checked_filter("two_way.topics", &format!("{removed}{}", written.filter))?,
                qos,
                removed: removed.clone(),
                added: added.clone(),
            });
        }
        Ok(all)
    }
}
