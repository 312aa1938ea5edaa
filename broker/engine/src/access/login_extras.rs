//! The parts of a login that few clients have. They share one box, because each connection has an identity.

use super::{identity::ClientIdentity, server_access::ServerAccess};
use raftmq_net::listener::Listener;
use raftmq_plugin_api::{Grant, LoginAttributes};
use std::{sync::Arc, time::SystemTime};

#[derive(Clone, Default)]
pub(super) struct LoginExtras {
    until: Option<SystemTime>,
    /// The listener's mount point, followed by the topic prefix of the login.
    mount_point: Option<Box<str>>,
    /// They wait here until `server_access` takes them.
    pub attributes: LoginAttributes,
    pub server_access: Option<Arc<ServerAccess>>,
}

impl ClientIdentity {
    /// Takes over the grant of the first login.
    pub(super) fn grant(&mut self, mut grant: Grant, listener: &Listener) {
        if !grant.topic_prefix.is_empty() {
            let mount_point = format!("{}{}", listener.settings.mount_point, grant.topic_prefix);
            self.extras.get_or_insert_default().mount_point = Some(mount_point.into());
        }
        if !grant.attributes.is_empty() {
            self.extras.get_or_insert_default().attributes = std::mem::take(&mut grant.attributes);
        }
        self.renew(grant);
    }

    /// Replaces the grant after a re-authentication. The topic prefix stays.
    pub fn renew(&mut self, grant: Grant) {
        self.superuser = grant.superuser;
        self.rules = grant.rules;
        self.stamp = grant.stamp;
        if grant.until.is_some() || self.extras.is_some() {
            self.extras.get_or_insert_default().until = grant.until;
        }
    }

    /// Whether the client's login has expired.
    pub fn is_over(&self, now: SystemTime) -> bool {
        self.extras
            .as_ref()
            .and_then(|extras| extras.until)
            .is_some_and(|until| now >= until)
    }

    /// The mount point, if the login has added a topic prefix to it.
    pub(super) fn mount_point_of_login(&self) -> Option<&str> {
        self.extras.as_ref()?.mount_point.as_deref()
    }

    #[inline]
    pub(crate) fn server_access(&self) -> Option<&Arc<ServerAccess>> {
        self.extras.as_ref()?.server_access.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_mqtt::codec::QoS;
    use raftmq_plugin_api::{AccessRequest, Extensions};
    use raftmq_proto::v1::ClientAttributes;
    use std::time::Duration;

    #[test]
    fn a_new_login_replaces_the_rights_and_the_expiry_of_the_old_one() {
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
        let attributes = ClientAttributes {
            peer_address: "127.0.0.1:1".into(),
            ..ClientAttributes::default()
        };
        let mut identity = ClientIdentity::of_absent(&attributes).expect("a client");
        identity.renew(Grant {
            superuser: true,
            until: Some(end),
            ..Grant::default()
        });
        let to_system = AccessRequest::publish("$SYS/brokers", QoS::AtMostOnce, false);
        assert!(identity.allows("a", &Extensions::default(), &to_system));
        assert!(!identity.is_over(end - Duration::from_secs(1)) && identity.is_over(end));
        identity.renew(Grant::default());
        assert!(!identity.allows("a", &Extensions::default(), &to_system));
        assert!(!identity.is_over(end));
    }
}
