//! Lets any plugin refuse a PUBLISH or SUBSCRIBE, in addition to the access rules.

use super::{AccessRequest, Principal};

/// A check of each PUBLISH, will and subscription of the node's clients. A plugin pushes it to
/// `Extensions::guards`.
///
/// A guard can only refuse. A request succeeds if all guards pass it and the access rules (`rmqtt-acl`, and the rules
/// of the client's login) allow it. Unlike those rules, guards also apply to superusers and to the node's bridges.
///
/// | refused request | result |
/// | --- | --- |
/// | PUBLISH | the message is dropped; MQTT 5 acknowledges QoS 1 and 2 with 0x87 (Not authorized) |
/// | a filter of SUBSCRIBE | SUBACK has 0x87 for this filter, or 0x80 in MQTT 3.1.1 |
/// | a will | as when the access rules deny it: by default, CONNACK refuses the client |
/// | a subscription of a resumed session | the subscription is removed |
///
/// Guards do not see automatic subscriptions, or the messages of the HTTP API and of
/// `Host::publish`.
pub trait TopicGuard: Send + Sync {
    /// Checks one request. Its topic includes the listener's mount point, and is already rewritten. A topic alias is
    /// resolved, and a filter has no `$share/<group>/`.
    ///
    /// This runs on a shard's thread for every message, so it must be fast and must not block. It may also run more
    /// than once for a request, and for a dry run of the HTTP API.
    ///
    /// # Errors
    /// The request is refused. `raftmq ctl explain` shows the text, as does the log for a subscription.
    fn check(
        &self,
        client: &Principal<'_>,
        request: &AccessRequest<'_>,
    ) -> Result<(), &'static str>;

    /// Whether it can refuse a subscription. The rules alone then do not show that two clients may read the same.
    fn judges_subscriptions(&self) -> bool {
        true
    }
}
