//! One client publishes messages with QoS 0 or 1.

use serde_json::{Value, json};

use super::client::{Dialer, Received};
use crate::Failure;
use crate::packet::{Publish, Version};

/// Payloads that wait for their PUBACK at most, unless one is larger.
const WINDOW_BYTES: usize = 4 << 20;

/// The messages of the command `publish`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Messages {
    /// `%` stands for the number of the message.
    pub(super) topic: String,
    pub(super) count: u64,
    pub(super) payload_bytes: usize,
    pub(super) qos: u8,
    pub(super) is_retained: bool,
    /// Whether the publisher has a persistent session that receives the messages.
    pub(super) is_echoed: bool,
    /// Messages that wait for their PUBACK at most.
    pub(super) window: usize,
}

impl Messages {
    pub(super) async fn publish(&self, dialer: &Dialer) -> Result<Value, Failure> {
        let dialer = Dialer {
            is_persistent: self.is_echoed,
            ..dialer.clone()
        };
        let id = match self.is_echoed {
            true => "publisher".to_owned(),
            false => format!("publisher-{}", std::process::id()),
        };
        let mut client = dialer.connect(0, &id, dialer.hello()?).await?;
        if self.is_echoed {
            client.subscribe(&[self.topic.replace('%', "+")]).await?;
        }
        let window = (WINDOW_BYTES / self.payload_bytes.max(1)).clamp(1, self.window) as u64;
        let payload = vec![b'x'; self.payload_bytes];
        let (mut sent, mut acknowledged, mut echoes) = (0, 0, 0);
        while acknowledged < self.count || (self.is_echoed && echoes < self.count) {
            let mut packets = Vec::new();
            while sent < self.count && sent < acknowledged + window && !client.has_packet() {
                let topic = self.topic.replace('%', &sent.to_string());
                let message = Publish {
                    topic: topic.as_bytes(),
                    qos: self.qos,
                    is_retained: self.is_retained,
                    id: (sent % u64::from(u16::MAX)) as u16 + 1,
                    payload: &payload,
                };
                message.write(Version::V5, &mut packets);
                sent += 1;
            }
            client.send(&packets).await?;
            if self.qos == 0 {
                acknowledged = sent;
                continue;
            }
            match client.receive().await? {
                Received::Puback => acknowledged += 1,
                Received::Message(_) => echoes += 1,
                other => return Err(format!("{other:?} in the place of PUBACK").into()),
            }
        }
        client.leave().await?;
        Ok(json!({"messages": self.count}))
    }
}
