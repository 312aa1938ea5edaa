//! The defaults that depend on the settings of the node.

use super::{mapping::Retain, remote::ProtocolVersion};
use raftmq_config::Compatibility;
use raftmq_mqtt::codec::USUAL_PACKET_SIZE_MAX;

/// Defaults for omitted settings.
pub(super) struct Defaults {
    pub enable: bool,
    pub mqtt_ver: ProtocolVersion,
    pub retain: Retain,
    /// Applies to ingress messages.
    pub expiry_interval: &'static str,
    /// For `v5.maximum_packet_size`, in bytes.
    pub packet_size: String,
}

impl Defaults {
    /// `packet_bytes_max` is `mqtt.max_packet_size`.
    pub fn new(compatibility: Compatibility, packet_bytes_max: usize) -> Defaults {
        let packet_size = packet_bytes_max
            .max(USUAL_PACKET_SIZE_MAX as usize)
            .to_string();
        match compatibility {
            Compatibility::Off => Defaults {
                enable: true,
                mqtt_ver: ProtocolVersion::V5,
                retain: Retain::Never,
                expiry_interval: "",
                packet_size,
            },
            Compatibility::Rmqtt => Defaults {
                enable: false,
                mqtt_ver: ProtocolVersion::V4,
                retain: Retain::AsReceived,
                expiry_interval: "5m",
                packet_size,
            },
        }
    }
}
