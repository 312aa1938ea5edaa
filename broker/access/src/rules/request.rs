//! Access requests, and a rule's conditions on their QoS, RETAIN and share group.

use super::{Permission, Principal};
use crate::placeholder;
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
    /// The share group that a SUBSCRIBE joins. Empty for all other requests.
    pub share: &'a str,
}

impl<'a> From<Access<'a>> for AccessRequest<'a> {
    fn from(access: Access<'a>) -> Self {
        AccessRequest {
            access,
            qos: None,
            retain: None,
            share: "",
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
            share: "",
        }
    }

    /// One filter of a SUBSCRIBE.
    pub fn subscribe(filter: &'a str, qos: QoS) -> AccessRequest<'a> {
        AccessRequest {
            access: Access::Subscribe(filter),
            qos: Some(qos),
            retain: None,
            share: "",
        }
    }

    /// The same SUBSCRIBE as a member of this share group. The empty name stands for no group.
    #[must_use]
    pub fn in_group(self, share: &'a str) -> AccessRequest<'a> {
        AccessRequest { share, ..self }
    }
}

/// The subscriptions to which a rule applies, by their share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Share {
    /// Subscriptions without a group.
    Unshared,
    /// Subscriptions in any group.
    AnyGroup,
    /// Subscriptions in this group. `%c` stands for the client identifier, `%u` for the user name.
    Group(String),
}

impl Share {
    /// With an unknown name, a rule allows no group, and denies every group.
    pub(super) fn includes(&self, share: &str, who: &Principal<'_>, rule: Permission) -> bool {
        match self {
            Share::Unshared => share.is_empty(),
            _ if share.is_empty() => false,
            Share::AnyGroup => true,
            Share::Group(name) => {
                let user_name = who.user_name.filter(|name| !name.is_empty());
                placeholder::filled(name, &[("%c", Some(who.client_id)), ("%u", user_name)])
                    .map_or(rule == Permission::Deny, |name| name == share)
            }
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
    /// `None` matches subscriptions with and without a share group.
    pub share: Option<Share>,
    /// Whether the filter of a subscription has `+` or `#`.
    pub wildcard_in_filter: Option<bool>,
}

impl Options {
    /// Whether a rule with these options and this permission matches the request.
    pub(super) fn include(
        &self,
        request: &AccessRequest<'_>,
        who: &Principal<'_>,
        permission: Permission,
    ) -> bool {
        let of_this_packet = match permission {
            Permission::Allow => self.allow(request),
            Permission::Deny => self.deny(request),
        };
        let (share, wildcard) = (self.share.as_ref(), self.wildcard_in_filter);
        of_this_packet
            && share.is_none_or(|share| share.includes(request.share, who, permission))
            && wildcard.is_none_or(|wanted| request.access.topic().contains(['+', '#']) == wanted)
    }

    /// Whether an allow rule with these options matches QoS and RETAIN of the request.
    pub fn allow(&self, request: &AccessRequest<'_>) -> bool {
        let qos = self.qos.as_ref();
        let publishes = matches!(request.access, Access::Publish(_));
        qos.is_none_or(|all| request.qos.is_some_and(|qos| all.contains(&qos)))
            && !(publishes && self.retain == Some(false) && request.retain != Some(false))
    }

    /// Whether a deny rule with these options matches QoS and RETAIN. An unknown value counts as a match.
    pub fn deny(&self, request: &AccessRequest<'_>) -> bool {
        let qos = self.qos.as_ref().zip(request.qos);
        let retain = self.retain.zip(request.retain);
        qos.is_none_or(|(all, qos)| all.contains(&qos))
            && retain.is_none_or(|(denied, retain)| denied == retain)
    }
}
