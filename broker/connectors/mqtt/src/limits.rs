//! `[bridges.limits]`: limits of the remote broker that its CONNACK does not announce.

use super::{checks::qos, pace::steady, relay::Target, remote::within};
use raftmq_mqtt::codec::{PACKET_SIZE_MAX, QoS};
use raftmq_plugin_api::file;
use raftmq_telemetry::token_bucket::Rate;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The table as written in the file.
#[derive(Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct LimitsTable {
    max_qos: u8,
    max_packet_size: Option<String>,
    max_rate: u32,
    ack_timeout: String,
}

impl Default for LimitsTable {
    fn default() -> Self {
        Self {
            max_qos: 2,
            max_packet_size: None,
            max_rate: 0,
            ack_timeout: "10s".into(),
        }
    }
}

/// The validated limits.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Applies to PUBLISH and SUBSCRIBE.
    pub qos_max: QoS,
    pub packet_bytes_max: u32,
    rate: Option<Rate>,
    /// The time after which a missing acknowledgement ends the connection.
    pub ack_timeout: Duration,
}

impl LimitsTable {
    /// Validates the settings.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn read(&self) -> Result<Limits, String> {
        let bytes = self.max_packet_size.as_deref().map(file::bytes).transpose();
        let bytes = bytes.map_err(|problem| format!("limits.max_packet_size: {problem}"))?;
        let packet_bytes_max = match bytes.map(u32::try_from) {
            None => PACKET_SIZE_MAX,
            Some(Ok(bytes @ 1_024..=PACKET_SIZE_MAX)) => bytes,
            Some(_) => return Err("limits.max_packet_size is out of range: 1KB to 256MB".into()),
        };
        Ok(Limits {
            qos_max: qos("limits.max_qos", self.max_qos)?,
            packet_bytes_max,
            rate: steady(self.max_rate),
            ack_timeout: within("limits.ack_timeout", &self.ack_timeout, "100ms", "1h")?,
        })
    }
}

impl Limits {
    /// Lowers the limits of a CONNACK to these.
    pub fn apply_to(&self, target: &mut Target) {
        target.qos_max = target.qos_max.min(self.qos_max);
        target.packet_bytes_max = target.packet_bytes_max.min(self.packet_bytes_max);
        target.rate = self.rate;
    }
}
