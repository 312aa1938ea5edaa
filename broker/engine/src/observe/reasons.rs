//! Texts that explain a refusal or a disconnection, for the Reason String, the log and events. A text names the
//! relevant setting, so that the reader knows what to change.

use raftmq_mqtt::codec::{DecodeError, ReasonCode, USUAL_PACKET_SIZE_MAX};

/// Why a packet ends its connection.
pub(crate) fn of_packet(error: &DecodeError) -> String {
    match error {
        DecodeError::PacketTooLarge { size, limit } => {
            format!("a packet has {size} bytes, and mqtt.max_packet_size is {limit}")
        }
        other => other.to_string(),
    }
}

/// Why a packet before CONNACK ends its connection.
pub(crate) fn of_login_packet(error: &DecodeError) -> String {
    match error {
        DecodeError::PacketTooLarge {
            size,
            limit: USUAL_PACKET_SIZE_MAX,
        } => {
            format!("a packet has {size} bytes, and the limit before a login is 1 MiB")
        }
        other => of_packet(other),
    }
}

/// Why a PUBLISH ends its connection.
pub(crate) fn of_publish(reason: ReasonCode) -> &'static str {
    match reason {
        ReasonCode::TopicNameInvalid => {
            "PUBLISH: the topic name is invalid, has more levels than mqtt.max_topic_levels, or a wrong delay"
        }
        ReasonCode::MalformedPacket => {
            "PUBLISH: the topic or a property has a control character (mqtt.refuse_control_characters)"
        }
        ReasonCode::QosNotSupported => "PUBLISH: the QoS is above mqtt.max_qos",
        ReasonCode::RetainNotSupported => {
            "PUBLISH: retained messages are switched off (mqtt.retain_available, rmqtt-retainer)"
        }
        ReasonCode::TopicAliasInvalid => "PUBLISH: the topic alias is above mqtt.topic_alias_max",
        ReasonCode::ProtocolError => {
            "PUBLISH: a topic alias that has no topic name yet, or a subscription identifier"
        }
        ReasonCode::ReceiveMaximumExceeded => {
            "PUBLISH: more unacknowledged messages than mqtt.max_inflight"
        }
        ReasonCode::PayloadFormatInvalid => {
            "PUBLISH: the payload is not UTF-8, though the message says so"
        }
        // `worded` maps this text to RMQTT's name for the reason.
        ReasonCode::NotAuthorized => "PUBLISH: not allowed to this topic",
        _ => "PUBLISH: refused",
    }
}

/// Why the broker ended a connection after a decision of the table or of this node.
pub(crate) fn of_end(reason: ReasonCode) -> &'static str {
    match reason {
        ReasonCode::SessionTakenOver => "taken over by another connection",
        ReasonCode::AdministrativeAction => "ended by an administrator",
        ReasonCode::ServerShuttingDown => "the node stops",
        ReasonCode::ServerBusy => "the other nodes declared this node down",
        ReasonCode::UseAnotherServer => "sent to another node: this one is draining",
        _ => "ended by the broker",
    }
}

/// The only way in which the reason of a refusal quotes the user name, so that the history can leave it out.
pub(crate) fn no_such_user(name: &str) -> String {
    format!("there is no user {name:.80}")
}

/// Why a refused publisher with MQTT 3 is disconnected.
pub(crate) const NOT_STORED: &str =
    "a message could not be stored for all its subscribers and streams";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_for_an_oversized_packet_names_both_sizes_and_the_setting() {
        let error = DecodeError::PacketTooLarge {
            size: 1_400_000,
            limit: 1_048_576,
        };
        let expected = "a packet has 1400000 bytes, and mqtt.max_packet_size is 1048576";
        assert_eq!(of_packet(&error), expected);
    }
}
