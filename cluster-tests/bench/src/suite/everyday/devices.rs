//! Devices that publish at random times, and wait neither for each other nor for their acknowledgements.
//!
//! A thread sleeps until each message is due. Tokio's timers have steps of a millisecond, and would send bursts. A
//! spinning generator would take a core from the broker.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::TOPIC;
use super::arrivals::{LATE_MAX, payload};
use crate::Failure;
use crate::packet::{self, Publish, Version};
use crate::suite::flow::{Protocol, Wire};
use crate::suite::nats;
use crate::times::Times;

pub(super) const DEVICES: usize = 500;

/// The sending half of a device.
struct Device {
    socket: TcpStream,
    last_id: u16,
    sent_at: UnboundedSender<Instant>,
}

/// All connected devices.
pub(super) struct Devices {
    devices: Vec<Device>,
    protocol: Protocol,
    readers: JoinSet<Result<(), Failure>>,
    waits: UnboundedReceiver<Duration>,
    sent: u64,
}

impl Devices {
    /// Spreads the devices evenly over the nodes.
    pub(super) async fn connect(nodes: &[SocketAddr], protocol: Protocol) -> Result<Self, Failure> {
        let (mut devices, mut readers) = (Vec::new(), JoinSet::new());
        let (timed, waits) = unbounded_channel();
        for (number, &node) in nodes.iter().cycle().take(DEVICES).enumerate() {
            let connect = packet::connect(Version::V3, &format!("device-{number}"), false);
            let wire = match protocol {
                Protocol::Mqtt => Wire::connect(node, connect).await?,
                Protocol::Nats => nats::connect(node, &inbox(number)).await?,
            };
            let (sent_at, unanswered) = unbounded_channel();
            devices.push(Device {
                socket: wire.writer()?,
                last_id: 0,
                sent_at,
            });
            readers.spawn(time_answers(wire, protocol, unanswered, timed.clone()));
        }
        Ok(Self {
            devices,
            protocol,
            readers,
            waits,
            sent: 0,
        })
    }

    /// The number of all messages so far.
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    /// Publishes `count` messages, and returns the times to their acknowledgements.
    pub(super) async fn publish(&mut self, count: u64, per_s: u64) -> Result<Times, Failure> {
        let devices = std::mem::take(&mut self.devices);
        let (protocol, first) = (self.protocol, self.sent);
        let (done, result) = oneshot::channel();
        // The runtime would wait for a blocking task after Ctrl-C.
        std::thread::spawn(move || {
            let _ = done.send(send(devices, protocol, first, schedule(count, per_s)));
        });
        self.devices = result.await??;
        self.sent += count;
        let mut times = Times::default();
        for answered in 0..count {
            if let Some(ended) = self.readers.try_join_next() {
                ended??;
            }
            let Ok(Some(wait)) = tokio::time::timeout(LATE_MAX, self.waits.recv()).await else {
                return Err(
                    format!("only {answered} of {count} messages were acknowledged").into(),
                );
            };
            times.add(wait.as_micros() as u64);
        }
        Ok(times)
    }
}

fn inbox(device: usize) -> String {
    format!("r{device}")
}

/// The time and the device of each message: a Poisson process with exactly `count` events, the same for every broker.
fn schedule(count: u64, per_s: u64) -> Vec<(Duration, usize)> {
    let length = Duration::from_secs_f64(count as f64 / per_s as f64);
    let message = |number: u64| {
        let random = BuildHasherDefault::<DefaultHasher>::default().hash_one(number);
        (
            length.mul_f64(random as f64 / u64::MAX as f64),
            random as usize % DEVICES,
        )
    };
    let mut messages: Vec<_> = (0..count).map(message).collect();
    messages.sort_unstable();
    messages
}

fn send(
    mut devices: Vec<Device>,
    protocol: Protocol,
    first: u64,
    schedule: Vec<(Duration, usize)>,
) -> Result<Vec<Device>, Failure> {
    let (begun, mut output) = (Instant::now(), Vec::new());
    for (number, (due, index)) in (first..).zip(schedule) {
        let (device, payload) = (&mut devices[index], payload(number));
        device.last_id = device.last_id % u16::MAX + 1;
        output.clear();
        match protocol {
            Protocol::Nats => nats::publish(TOPIC, &inbox(index), payload.as_bytes(), &mut output),
            Protocol::Mqtt => Publish {
                topic: TOPIC.as_bytes(),
                qos: 1,
                is_retained: false,
                id: device.last_id,
                payload: payload.as_bytes(),
            }
            .write(Version::V3, &mut output),
        }
        std::thread::sleep(due.saturating_sub(begun.elapsed()));
        let noted = device.sent_at.send(Instant::now());
        noted.map_err(|_| "the broker refused a message, or closed a connection")?;
        device.socket.write_all(&output)?;
    }
    Ok(devices)
}

/// A broker acknowledges the messages of a connection in order.
async fn time_answers(
    mut wire: Wire,
    protocol: Protocol,
    mut unanswered: UnboundedReceiver<Instant>,
    timed: UnboundedSender<Duration>,
) -> Result<(), Failure> {
    loop {
        wire.fill_without_deadline().await?;
        for _ in 0..wire.take_acknowledgements(protocol)? {
            let sent = unanswered.try_recv();
            timed.send(sent.map_err(|_| "an acknowledgement too many")?.elapsed())?;
        }
        wire.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn messages_come_from_all_devices_with_exponential_gaps() {
        let messages = schedule(10_000, 1_000);
        assert_eq!(messages, schedule(10_000, 1_000));
        let devices: BTreeSet<_> = messages.iter().map(|message| message.1).collect();
        assert_eq!(devices.len(), DEVICES);
        for ms in [0.1_f64, 1.0, 3.0] {
            let gaps = messages.windows(2).map(|pair| pair[1].0 - pair[0].0);
            let longer = gaps.filter(|gap| gap.as_secs_f64() * 1e3 > ms).count();
            assert!(
                (longer as f64 / 1e4 - (-ms).exp()).abs() < 0.02,
                "{ms}: {longer}"
            );
        }
    }
}
