//! Maps the topic, QoS and RETAIN of a forwarded message, and adds the marks that prevent loops.
//!
//! A **mark** is a user property that names a broker through which the message has passed. It holds a cluster's
//! identifier, which the bridge requests in CONNECT, or the address of any other broker. A message is not sent to a
//! broker whose mark it carries. MQTT 3.1.1 has no user properties and loses the marks, so `loop_check` refuses
//! configurations that would loop over 3.1.1.

use super::{
    from_stream::{self, Stored, Supply},
    settings::{Direction, Entry},
};
pub(super) use raftmq_mqtt::user_properties::{HOPS_MAX, VIA_PROPERTY as MARK};
use raftmq_mqtt::{
    codec::{Property, Publish, QoS},
    stream_filter::{
        BRIDGED_ID_PROPERTY, BRIDGED_TIME_PROPERTY, GAP_PROPERTY, UPSTREAM_PROPERTIES,
    },
    topic,
    user_properties::append_without,
};
use raftmq_plugin_api::placeholder::filled;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Placeholder for the original topic in an ingress entry.
pub(super) const REMOTE_TOPIC: &str = "${remote.topic}";
/// Placeholder for the original topic in an egress entry.
pub(super) const LOCAL_TOPIC: &str = "${local.topic}";

/// How RETAIN is set on a forwarded message.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq)]
pub(super) enum Retain {
    #[default]
    Never,
    Always,
    AsReceived,
}

/// Why a message is not forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unforwarded {
    /// The message has already passed through the target, or through too many brokers.
    Loop,
    /// The message exceeds the target's Maximum Packet Size.
    TooLarge,
    /// The target refused the message permanently.
    Refused,
    /// The Message Expiry Interval has passed.
    Expired,
    /// The mapped topic is not a valid topic name.
    BadTopic,
    /// The message has QoS 0 and the target is not connected.
    NotConnected,
}

/// The names of an entry's two brokers, as used in marks.
#[derive(Clone, Debug)]
pub(super) struct Ends {
    /// Identifier of the local cluster.
    pub own: String,
    /// Address of the remote broker.
    pub remote_place: String,
    /// Cluster identifier of the remote broker, if it sent one.
    pub remote_cluster: Option<String>,
}

/// A mapped message, ready to forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub topic: String,
    pub payload: Vec<u8>,
    /// The forwardable properties, plus one new mark.
    pub properties: Vec<u8>,
    /// The bytes at the end of `properties` that hold the id and the time of a stream's message.
    pub identity_bytes: usize,
    pub stored: Option<Stored>,
    pub qos: QoS,
    pub retain: bool,
    pub expiry_seconds: Option<u32>,
}

impl Message {
    /// A message that deletes the retained message of a topic, as if it came from the source.
    pub fn deletion(topic: String, direction: Direction, ends: &Ends) -> Message {
        let mut properties = Vec::new();
        // Encoding cannot fail: the mark is a host name or comes from a property.
        let _ = Property::UserProperty(MARK, ends.source(direction)).encode(&mut properties);
        Message {
            topic,
            payload: Vec::new(),
            properties,
            identity_bytes: 0,
            stored: None,
            qos: QoS::AtLeastOnce,
            retain: true,
            expiry_seconds: None,
        }
    }
}

impl Ends {
    /// Ends with which a message may return to the remote broker.
    pub fn without_remote(&self) -> Ends {
        Ends {
            own: self.own.clone(),
            remote_place: String::new(),
            remote_cluster: None,
        }
    }

    /// The mark of the source broker.
    fn source(&self, direction: Direction) -> &str {
        match (direction, &self.remote_cluster) {
            (Direction::Egress, _) => &self.own,
            (Direction::Ingress, Some(cluster)) => cluster,
            (Direction::Ingress, None) => &self.remote_place,
        }
    }

    fn is_target(&self, direction: Direction, mark: &str) -> bool {
        match direction {
            Direction::Ingress => mark == self.own,
            Direction::Egress => {
                mark == self.remote_place || Some(mark) == self.remote_cluster.as_deref()
            }
        }
    }
}

impl Entry {
    /// Maps a received message for the target.
    ///
    /// # Errors
    /// The message must not be forwarded.
    pub fn forwarded(&self, publish: &Publish<'_>, ends: &Ends) -> Result<Message, Unforwarded> {
        let marks = publish.properties.user_properties();
        let marks = marks.iter().filter(|(name, _)| *name == MARK);
        let mut hops = 0;
        for (_, mark) in marks {
            hops += 1;
            if hops >= HOPS_MAX || ends.is_target(self.direction, mark) {
                return Err(Unforwarded::Loop);
            }
        }
        let topic = self.topic_of(publish.topic).ok_or(Unforwarded::BadTopic)?;
        let mut properties = Vec::new();
        publish.properties.append_forwardable(&mut properties);
        if !matches!(self.supply, Supply::Queue) {
            let [user, id, time] = UPSTREAM_PROPERTIES;
            let (all, own) = (
                std::mem::take(&mut properties),
                [
                    BRIDGED_ID_PROPERTY,
                    BRIDGED_TIME_PROPERTY,
                    GAP_PROPERTY,
                    user,
                    id,
                    time,
                ],
            );
            append_without(&mut properties, &all, own);
        }
        Property::UserProperty(MARK, ends.source(self.direction))
            .encode(&mut properties)
            .map_err(|_| Unforwarded::TooLarge)?;
        let (plain_bytes, stored) = (
            properties.len(),
            self.reads_stream().then(|| Stored::of(publish)),
        );
        if let Supply::Stream { options, .. } = &self.supply {
            from_stream::append_identity(
                publish,
                &ends.own,
                &options.trusted_users,
                &mut properties,
            );
        }
        Ok(Message {
            topic,
            payload: publish.payload.to_vec(),
            identity_bytes: properties.len() - plain_bytes,
            properties,
            stored,
            qos: match &self.prefixed {
                Some(prefixed) => {
                    let upgrading = prefixed.iter().filter(|one| one.qos_min > publish.qos);
                    let mut matching =
                        upgrading.filter(|one| one.topic_of(publish.topic).is_some());
                    let qos = matching.next().map_or(publish.qos, |one| one.qos_min);
                    qos.min(QoS::AtLeastOnce)
                }
                None => self.qos.unwrap_or(publish.qos),
            },
            retain: match self.retain {
                Retain::Never => false,
                Retain::Always => true,
                Retain::AsReceived => publish.retain,
            },
            expiry_seconds: publish
                .properties
                .message_expiry_interval()
                .or(self.expiry_seconds),
        })
    }

    /// The topic at the target. `None`: the result is not a valid topic name.
    pub fn topic_of(&self, received: &str) -> Option<String> {
        if let Some(prefixed) = &self.prefixed {
            let mapped = prefixed.iter().find_map(|one| one.topic_of(received));
            return mapped.filter(|topic| topic::validate_name(topic).is_ok());
        }
        let rest = skipped(received, self.skip_levels)?;
        let values = [(self.placeholder(), Some(rest))];
        filled(&self.topic, &values).filter(|topic| topic::validate_name(topic).is_ok())
    }

    /// The topic at the source whose messages go to `topic`, if the entry skips no levels.
    pub fn source_of(&self, topic: &str) -> Option<String> {
        let leads_there = |source: &String| {
            topic::validate_name(source).is_ok() && self.topic_of(source).as_deref() == Some(topic)
        };
        if let Some(prefixed) = &self.prefixed {
            return prefixed
                .iter()
                .filter_map(|one| one.source_of(topic))
                .find(leads_there);
        }
        let source = match self.topic.split_once(self.placeholder()) {
            Some((before, behind)) => topic.strip_circumfix(before, behind)?,
            None => self.filter.as_str(),
        };
        let source = topic::matches(&self.filter, source).then(|| source.to_owned());
        source.filter(leads_there)
    }

    /// Whether the target's retained messages can follow the source's: RETAIN is kept, each topic has a counterpart of
    /// its own, and the subscription is one that gets retained messages.
    pub fn mirrors(&self) -> bool {
        self.retain != Retain::Never
            && self.stream().is_none()
            && !self.is_leaving
            && match &self.prefixed {
                Some(prefixed) => !prefixed.is_empty(),
                None => {
                    !topic::is_shared(&self.filter)
                        && (self.topic.contains(self.placeholder())
                            || !self.filter.contains(['+', '#']))
                }
            }
    }

    fn placeholder(&self) -> &'static str {
        match self.direction {
            Direction::Ingress => REMOTE_TOPIC,
            Direction::Egress => LOCAL_TOPIC,
        }
    }

    /// A filter that matches every topic that [`topic_of`](Self::topic_of) can return for the entry's messages. It may
    /// match more.
    pub fn topics_there(&self) -> String {
        let Some((before, behind)) = self.topic.split_once(self.placeholder()) else {
            return self.topic.clone();
        };
        // The skipped levels may extend into the filter's "#".
        let filter = skipped(self.plain_filter(), self.skip_levels).unwrap_or("#");
        if behind.is_empty() && (before.is_empty() || before.ends_with('/')) {
            return format!("{before}{filter}");
        }
        // Only the complete levels before the placeholder are known.
        let known = before.rfind('/').map_or("", |end| &before[..=end]);
        format!("{known}#")
    }
}

/// The topic without its first levels. `None`: no level remains.
fn skipped(topic: &str, levels: usize) -> Option<&str> {
    let mut rest = topic;
    for _ in 0..levels {
        rest = rest.split_once('/')?.1;
    }
    Some(rest)
}

impl<'de> Deserialize<'de> for Retain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl de::Visitor<'_> for Any {
            type Value = Retain;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("true, false or \"as_received\"")
            }

            fn visit_bool<E: de::Error>(self, retain: bool) -> Result<Retain, E> {
                Ok(match retain {
                    true => Retain::Always,
                    false => Retain::Never,
                })
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Retain, E> {
                match text {
                    "as_received" => Ok(Retain::AsReceived),
                    _ => Err(E::invalid_value(de::Unexpected::Str(text), &self)),
                }
            }
        }
        deserializer.deserialize_any(Any)
    }
}

impl Serialize for Retain {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Retain::Never => serializer.serialize_bool(false),
            Retain::Always => serializer.serialize_bool(true),
            Retain::AsReceived => serializer.serialize_str("as_received"),
        }
    }
}
