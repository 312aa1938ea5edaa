//! A publisher that ignores the broker's Receive Maximum, as Paho for Python and MQTT.js do.

use std::net::SocketAddr;
use std::time::Duration;

use raftmq_cluster_tests::{RawClient, START, kind, packet};
use tokio::time::{Instant, sleep, sleep_until};

use super::messages::{Batch, payload};
use super::table::Step;

/// The default number of unacknowledged messages, which is Paho's.
const AHEAD: usize = 20;
/// The pause before a refused message is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Reason codes from this one on are refusals.
const REFUSAL_MIN: u8 = 0x80;

struct Publisher<'a> {
    step: &'a Step,
    client: RawClient,
    batch: Batch,
}

/// Takes the step `publish`, and returns when the broker has accepted all messages.
pub(super) async fn publish(address: SocketAddr, step: &Step) -> Result<Batch, String> {
    step.assert_options(4, "mqtt node qos bytes rate ahead retries");
    let count: usize = step.argument(2);
    let rate: Option<f64> = step.option("rate");
    let ahead = match step.has_flag("retries") {
        true => 1,
        false => step.option("ahead").unwrap_or(AHEAD),
    };
    let mut publisher = Publisher::connect(address, step).await?;
    publisher.batch.has_steady_rate = rate.is_some();
    let start = Instant::now();
    for number in 0..count {
        if let Some(rate) = rate {
            sleep_until(start + Duration::from_secs_f64(number as f64 / rate)).await;
        }
        if let Some(oldest) = number.checked_sub(ahead) {
            publisher.await_acceptance(oldest).await?;
        }
        publisher.batch.sent_at.push(Instant::now());
        publisher.send(number).await;
    }
    for number in count.saturating_sub(ahead)..count {
        publisher.await_acceptance(number).await?;
    }
    publisher.client.send(&packet::DISCONNECT).await;
    Ok(publisher.batch)
}

impl<'a> Publisher<'a> {
    async fn connect(address: SocketAddr, step: &'a Step) -> Result<Self, String> {
        let id = format!("publisher-{}", step.word(1));
        let connect = packet::connect(step.mqtt_level(), &id, true, 600);
        Ok(Self {
            step,
            client: super::consumer::connect(address, &connect).await?,
            batch: Batch::default(),
        })
    }

    async fn send(&mut self, number: usize) {
        let step = self.step;
        let payload = payload(step.word(1), number, step.option("bytes").unwrap_or(0));
        let packet_id = (number % usize::from(u16::MAX)) as u16 + 1;
        let qos = step.option("qos").unwrap_or(1);
        let topic = step.word(3);
        let packet = packet::publish(step.mqtt_level(), topic, qos, packet_id, payload.as_bytes());
        self.client.send(&packet).await;
    }

    async fn await_acceptance(&mut self, number: usize) -> Result<(), String> {
        let deadline = Instant::now() + START;
        loop {
            let frame = self.client.frame_within(START).await;
            let frame = frame.ok_or(format!("no answer to message {number}"))?;
            if frame.kind() == kind::DISCONNECT {
                return Err(format!("disconnected with {:#x}", frame.disconnect_code()));
            }
            let code = frame.body.get(2).copied().unwrap_or(0);
            if code >= REFUSAL_MIN {
                if !self.step.has_flag("retries") || Instant::now() > deadline {
                    return Err(format!("message {number} is refused with {code:#x}"));
                }
                self.batch.refused += 1;
                sleep(RETRY_PAUSE).await;
                self.send(number).await;
            } else if frame.kind() == kind::PUBREC {
                let pubrel = packet::framed((kind::PUBREL << 4) | 0b10, &frame.body[..2]);
                self.client.send(&pubrel).await;
            } else {
                return Ok(());
            }
        }
    }
}
