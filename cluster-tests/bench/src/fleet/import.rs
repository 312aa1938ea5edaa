//! Creates the sessions of a fleet from backups, which is several times as fast as through MQTT, and can give all
//! sessions the same deadline. The files have format 1, which every version of RaftMQ imports.

use std::net::SocketAddr;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::client::EXPIRY_SECONDS;
use super::{client_id, filters};
use crate::Failure;
use crate::suite::http;

/// Sessions in one request, which then has about 1 MB.
const SESSIONS_PER_FILE: u64 = 4_096;

/// Gives each node an equal share of the sessions, which subscribe with `qos`. With `expiry_ms`, all expire at that Unix
/// time.
pub(super) async fn run(
    nodes: &[SocketAddr],
    devices: Range<u64>,
    qos: u8,
    expiry_ms: Option<u64>,
) -> Result<Value, Failure> {
    let now_ms = jiff::Timestamp::now().as_millisecond().cast_unsigned();
    let left_at_ms = expiry_ms.map(|at_ms| at_ms.saturating_sub(u64::from(EXPIRY_SECONDS) * 1_000));
    let count = devices.end - devices.start;
    let share = count.div_ceil(nodes.len() as u64);
    let mut imports = JoinSet::new();
    for (&node, index) in nodes.iter().zip(0_u64..) {
        let first = devices.start + index * share;
        let end = devices.end.min(first + share);
        imports.spawn(async move {
            for from in (first..end).step_by(SESSIONS_PER_FILE as usize) {
                let part = from..end.min(from + SESSIONS_PER_FILE);
                upload(node, part, qos, left_at_ms.unwrap_or(now_ms)).await?;
            }
            Ok::<_, Failure>(())
        });
    }
    while let Some(imported) = imports.join_next().await {
        imported??;
    }
    Ok(json!({"devices": count}))
}

async fn upload(
    node: SocketAddr,
    devices: Range<u64>,
    qos: u8,
    left_at_ms: u64,
) -> Result<(), Failure> {
    let count = devices.end - devices.start;
    let body =
        json!({"file": STANDARD.encode(backup(devices, qos, left_at_ms)), "restart_expiry": false});
    let answer: Value = serde_json::from_str(&http::post(node, "/api/v1/backup", &body).await?)?;
    match answer["sessions"]["imported"] == count {
        true => Ok(()),
        false => Err(format!(
            "{node} has not imported all of {count} sessions: {}",
            answer["sessions"]
        )
        .into()),
    }
}

fn backup(devices: Range<u64>, qos: u8, left_at_ms: u64) -> Vec<u8> {
    // A node waits for one log entry of each group that a batch of items concerns. So the queues follow all sessions.
    let sessions = devices
        .clone()
        .map(|device| session(device, qos, left_at_ms));
    let queues = devices.map(|device| {
        let empty = Fields::default().bytes(1, client_id(device));
        Fields::default().bytes(5, empty.0)
    });
    let mut file = b"RAFTMQBK\x01\0\0\0".to_vec();
    let mut crc = crc32fast::Hasher::new();
    for Fields(item) in sessions.chain(queues).chain([Fields::default()]) {
        crc.update(&item);
        file.extend((item.len() as u32).to_le_bytes());
        file.extend(item);
        file.extend(crc.clone().finalize().to_le_bytes());
    }
    file
}

/// A `BackupItem` with a `BackupSession`. `proto/raftmq/v1/table.proto` has the numbers of the fields.
fn session(device: u64, qos: u8, left_at_ms: u64) -> Fields {
    let peer = format!("127.0.1.{}:{}", device % 250 + 1, device % 28_000 + 32_768);
    let attributes = Fields::default()
        .number(2, 5)
        .bytes(3, peer)
        .bytes(4, "127.0.0.1:1883")
        .number(6, left_at_ms)
        .bytes(8, "mqtt");
    let mut session = Fields::default()
        .bytes(1, client_id(device))
        .number(2, EXPIRY_SECONDS.into())
        .number(3, left_at_ms)
        .number(4, left_at_ms)
        .bytes(6, attributes.0);
    for filter in filters(device) {
        let subscription = Fields::default().bytes(1, filter).number(3, qos.into());
        session = session.bytes(7, subscription.0);
    }
    Fields::default().bytes(4, session.0)
}

/// An encoded protobuf message.
#[derive(Default)]
struct Fields(Vec<u8>);

impl Fields {
    fn number(self, field: u64, value: u64) -> Self {
        self.varint(field << 3).varint(value)
    }

    fn bytes(self, field: u64, value: impl AsRef<[u8]>) -> Self {
        let value = value.as_ref();
        let mut fields = self.varint(field << 3 | 2).varint(value.len() as u64);
        fields.0.extend_from_slice(value);
        fields
    }

    fn varint(mut self, mut value: u64) -> Self {
        while value >= 128 {
            self.0.push(value as u8 | 128);
            value >>= 7;
        }
        self.0.push(value as u8);
        self
    }
}
