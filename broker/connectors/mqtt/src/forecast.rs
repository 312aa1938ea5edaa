//! The waiting messages that a changed entry would drop or skip. An entry with another id loses nothing, because
//! `handover` sends the backlog of the old one.

use super::entry::{Entry, without_share};
use raftmq_mqtt::topic;
use raftmq_plugin_api::{Host, PlannedChange};

/// `new` has the sessions of `old`.
///
/// # Errors
/// The node cannot count the messages.
pub(super) async fn lost_between(host: &dyn Host, old: &Entry, new: &Entry) -> Result<u64, String> {
    if new.outgoing().is_none() {
        return Ok(0);
    }
    let client_id = &new.local_client_id();
    // With a stream, a message that is too large becomes a dead letter. Without one, the old filters' messages stay queued.
    if let Some(stream) = new.stream() {
        let is_covered = |filter: &str| {
            new.filters()
                .any(|own| topic::covers(without_share(own), without_share(filter)))
        };
        if old.filters().all(is_covered) {
            return Ok(0);
        }
        let skips = &|topic: &str| old.wants(topic) && !new.wants(topic);
        let change = PlannedChange::Topics {
            client_id,
            stream,
            skips,
        };
        return host.forecast(change).await;
    }
    let bytes_max = new.remote.limits.packet_bytes_max;
    if bytes_max >= old.remote.limits.packet_bytes_max {
        return Ok(0);
    }
    let change = PlannedChange::PacketSize {
        client_id,
        bytes_max,
    };
    host.forecast(change).await
}
