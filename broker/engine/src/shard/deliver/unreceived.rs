//! Counts the deliveries that a client refuses, and those that end with its session.

use super::Deliverer;
use crate::session::entries::SessionKey;
use raftmq_mqtt::{
    codec::{Ack, AckType, ReasonCode},
    session::Session,
};
use raftmq_telemetry::{counters::LossReason, event::EventClient};

/// Why the messages of a session are discarded.
#[derive(Clone, Copy)]
pub(crate) enum Discard {
    /// The client or an operator has ended the session.
    Chosen,
    /// The node has lost contact with the cluster.
    NodeFailed,
}

impl Deliverer<'_> {
    /// Precedes a PUBACK or PUBREC with an error code, which ends its delivery for good [MQTT-4.4.0-2].
    #[cold]
    pub(crate) fn note_refusal(&mut self, key: SessionKey, answer: AckType, ack: &Ack<'_>) {
        let packet_id = ack.packet_id.get();
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let outbound = &entry.session.outbound;
        let Some(open) = outbound.open_before_refused(answer, packet_id) else {
            return;
        };
        if ack.reason_code == ReasonCode::QuotaExceeded {
            entry.update_window(|window, _| window.note_quota(open));
        }
        let client_id = entry.client_id.clone();
        let reason = if self.record_refused_job(key, packet_id, ack.reason_code) {
            LossReason::Refused
        } else {
            LossReason::Rejected
        };
        self.count_loss(&client_id, None, reason, 1);
    }

    /// Counts the queued messages of an ended session as dropped. Those in flight count only after a failure, because a
    /// client that leaves has usually read them.
    pub(crate) fn count_discarded(&mut self, client: EventClient, session: &Session, why: Discard) {
        let outbound = &session.outbound;
        let (reason, in_flight) = match why {
            Discard::Chosen => (LossReason::SessionEnded, 0),
            Discard::NodeFailed => (LossReason::NodeDown, outbound.unacknowledged_only_here()),
        };
        let count = (outbound.queue_len() + in_flight) as u64;
        if count > 0 {
            self.count_loss(&client.client_id, None, reason, count);
        }
        self.reporter().notify_discarded(client, session);
    }
}
