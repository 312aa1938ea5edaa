//! Access requests, and a rule's conditions on their QoS and RETAIN.

use raftmq_mqtt::codec::QoS;

/// The requested action and its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access<'a> {
    /// To this topic name.
    Publish(&'a str),
    /// To this topic filter, without `$share/<group>/`.
    Subscribe(&'a str),
}

/// Mosquitto's bridges publish their connection state below this prefix, also as a will. This broker does not use it.
const BRIDGE_STATES: &str = "$SYS/broker/connection/";

impl<'a> Access<'a> {
    /// The topic name or filter.
    pub fn topic(self) -> &'a str {
        let (Access::Publish(topic) | Access::Subscribe(topic)) = self;
        topic
    }

    /// Whether this is a PUBLISH to a `$SYS` topic, which would impersonate the broker. Bridge state topics are exempt
    /// for all clients, because an MQTT 5 bridge is indistinguishable from other clients.
    pub fn is_to_system(self) -> bool {
        matches!(self, Access::Publish(topic)
            if topic.strip_prefix("$SYS").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
                && !topic.starts_with(BRIDGE_STATES))
    }
}

/// An `Access` with the options of its packet. `None` means unknown, as in a dry run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessRequest<'a> {
    /// The action and its topic.
    pub access: Access<'a>,
    /// The QoS of the message, or the maximum QoS of the subscription.
    pub qos: Option<QoS>,
    /// RETAIN of a PUBLISH.
    pub retain: Option<bool>,
}

impl<'a> From<Access<'a>> for AccessRequest<'a> {
    fn from(access: Access<'a>) -> Self {
        AccessRequest {
            access,
            qos: None,
            retain: None,
        }
    }
}

impl<'a> AccessRequest<'a> {
    /// A PUBLISH.
    pub fn publish(topic: &'a str, qos: QoS, retain: bool) -> AccessRequest<'a> {
        AccessRequest {
            access: Access::Publish(topic),
            qos: Some(qos),
            retain: Some(retain),
        }
    }

    /// One filter of a SUBSCRIBE.
    pub fn subscribe(filter: &'a str, qos: QoS) -> AccessRequest<'a> {
        AccessRequest {
            access: Access::Subscribe(filter),
            qos: Some(qos),
            retain: None,
        }
    }
}

/// The packet options to which a rule applies. The default matches all packets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// `None` matches every QoS. With an empty list, the rule never applies.
    pub qos: Option<Vec<QoS>>,
    /// In an allow rule, `false` excludes retained messages. A deny rule matches only messages with this RETAIN.
    pub retain: Option<bool>,
}

impl Options {
    /// Whether an allow rule with these options matches the request.
    pub fn allow(&self, request: &AccessRequest<'_>) -> bool {
        let qos = self.qos.as_ref();
        let publishes = matches!(request.access, Access::Publish(_));
        qos.is_none_or(|all| request.qos.is_some_and(|qos| all.contains(&qos)))
            && !(publishes && self.retain == Some(false) && request.retain != Some(false))
    }

    /// Whether a deny rule with these options matches the request. An unknown value counts as a match.
    pub fn deny(&self, request: &AccessRequest<'_>) -> bool {
        let qos = self.qos.as_ref().zip(request.qos);
        let retain = self.retain.zip(request.retain);
        qos.is_none_or(|(all, qos)| all.contains(&qos))
            && retain.is_none_or(|(denied, retain)| denied == retain)
    }
}
