//! The rule for the receiver of a message of `rmqtt-p2p-messaging`: it must be allowed to subscribe to the topic.
//!
//! A session under review (see `reading`) is judged by that rule anyway. Without it here, a delivery would depend on
//! the time of the client's last connect. The review also covers the messages that wait for an offline client.

use crate::{access::identity::ClientIdentity, session::entries::SessionEntry};
use raftmq_mqtt::publication::Publication;
use raftmq_plugin_api::Extensions;
use raftmq_telemetry::log_limit::LogLimit;
use std::time::Instant;

static WITHHELD: LogLimit = LogLimit::new(1);

impl ClientIdentity {
    /// Whether the publication addresses this client without a share group, and the client may not have it.
    #[inline(never)]
    pub fn is_denied_p2p(&self, extensions: &Extensions, publication: &Publication<'_>) -> bool {
        let Some(target) = publication.target.filter(|target| target.group.is_empty()) else {
            return false;
        };
        let (client_id, topic) = (target.client_id, publication.topic);
        if self.allows_with_any_qos(client_id, extensions, topic) {
            return false;
        }
        if let Some(left_out) = WITHHELD.admit(Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::info!(
                client_id,
                topic,
                left_out,
                "a p2p message was withheld: the client may not subscribe to its topic"
            );
        }
        true
    }
}

impl SessionEntry {
    /// See [`ClientIdentity::is_denied_p2p`]. False while the client is offline.
    pub(crate) fn is_denied_p2p(
        &self,
        extensions: &Extensions,
        publication: &Publication<'_>,
    ) -> bool {
        let connection = self.connection.as_deref();
        connection.is_some_and(|it| it.identity.is_denied_p2p(extensions, publication))
    }
}
