//! Sends and counts the CONNACK that refuses a client.

use crate::node::metrics::counters::Counters;
use raftmq_mqtt::codec::{ConnAck, PacketType, ReasonCode, Version};
use raftmq_net::transport::Transport;
use raftmq_telemetry::counters::Metric;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for writing a refusal, and for reading the protocol version that it needs.
pub(super) const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether this version's CONNACK has a code for the reason.
pub(crate) fn has_refusal_code(version: Version, reason: ReasonCode) -> bool {
    match version {
        Version::V5 => reason.is_allowed_in(PacketType::ConnAck),
        _ => reason.connect_return_code().is_some(),
    }
}

/// Sends and counts a refusing CONNACK, unless the version has no code for the reason.
pub(super) async fn send_refusal(
    stream: &Transport,
    version: Version,
    max_packet_size: u32,
    connack: &ConnAck<'_>,
    counters: &Counters,
) {
    let mut out = Vec::new();
    if connack.encode(version, max_packet_size, &mut out).is_err() {
        return;
    }
    count_refusal(counters, connack.reason_code);
    let _ = timeout(REFUSAL_TIMEOUT, stream.write_all(&out)).await;
}

fn count_refusal(counters: &Counters, reason: ReasonCode) {
    counters.add(Metric::ClientConnack, 1);
    counters.add(Metric::ClientConnackError, 1);
    match reason {
        ReasonCode::NotAuthorized | ReasonCode::BadUserNameOrPassword | ReasonCode::Banned => {
            counters.add(Metric::ClientConnackAuthError, 1);
        }
        ReasonCode::ServerUnavailable | ReasonCode::ServerBusy | ReasonCode::UseAnotherServer => {
            counters.add(Metric::ClientConnackUnavailableError, 1);
        }
        _ => {}
    }
}
