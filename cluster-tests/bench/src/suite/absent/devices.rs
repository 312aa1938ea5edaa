//! The devices of the part `absent`, and their publisher. A command begins with its number, from 0.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::super::Failure;
use super::super::client::Client;
use super::super::flow::{Protocol, Wire, unexpected};
use crate::packet::{self, Publish, Version, kind};

/// The devices that are connected at a time.
const PARALLEL_DEVICES: u64 = 100;
/// The unacknowledged payloads of the publisher.
const WINDOW_BYTES: u64 = 200_000;
/// Every second device vanishes once, with the commands from this one on unacknowledged.
const VANISHES_AT: u64 = 30;
/// After a restart, a broker may refuse a session for a while.
const REFUSALS_MAX: u32 = 100;
const REFUSAL_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub(super) enum Topics {
    Own,
    Shared,
}

/// The number and the size of the commands for each device.
#[derive(Clone, Copy)]
pub(super) struct Commands {
    pub(super) count: u64,
    pub(super) bytes: usize,
}

#[derive(Clone)]
pub(super) struct Fleet {
    pub(super) nodes: Arc<[SocketAddr]>,
    pub(super) topics: Topics,
    pub(super) commands: Commands,
    pub(super) vanishes: bool,
}

#[derive(Clone, Copy)]
enum Errand {
    Subscribe,
    Drain,
}

fn client_id(device: u64) -> String {
    format!("device-{device}")
}

impl Fleet {
    fn node_of(&self, device: u64) -> SocketAddr {
        self.nodes[device as usize % self.nodes.len()]
    }

    fn topic_of(&self, device: u64) -> String {
        match self.topics {
            Topics::Own => format!("commands/{device}"),
            Topics::Shared => "commands".to_owned(),
        }
    }

    pub(super) async fn subscribe(&self, devices: Range<u64>) -> Result<(), Failure> {
        self.send_on(Errand::Subscribe, devices).await
    }

    /// Each device must get all its commands, in order.
    pub(super) async fn drain(&self, devices: Range<u64>) -> Result<(), Failure> {
        self.send_on(Errand::Drain, devices).await
    }

    async fn send_on(&self, errand: Errand, devices: Range<u64>) -> Result<(), Failure> {
        let mut tasks = JoinSet::new();
        for first in 0..PARALLEL_DEVICES {
            let own = (devices.start + first..devices.end).step_by(PARALLEL_DEVICES as usize);
            let fleet = self.clone();
            tasks.spawn(async move {
                for device in own {
                    let done = match errand {
                        Errand::Subscribe => fleet.subscribe_one(device).await,
                        Errand::Drain => fleet.drain_one(device).await.map(drop),
                    };
                    done.map_err(|why| format!("{}: {why}", client_id(device)))?;
                }
                Ok::<_, String>(())
            });
        }
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        Ok(())
    }

    async fn subscribe_one(&self, device: u64) -> Result<(), Failure> {
        let mut client = Client::open(self.node_of(device)).await?;
        client.connect_persistent(&client_id(device)).await?;
        client.subscribe(&self.topic_of(device)).await?;
        Ok(())
    }

    /// Publishes to the topics of the first devices in turn, and waits for all acknowledgements.
    pub(super) async fn publish(&self, devices: u64) -> Result<(), Failure> {
        let connect = packet::connect(Version::V3, "dispatcher", false);
        let mut wire = Wire::connect(self.nodes[0], connect).await?;
        let mut payload = vec![b'x'; self.commands.bytes];
        let window = WINDOW_BYTES / payload.len() as u64;
        let total = devices * self.commands.count;
        let (mut sent, mut acknowledged) = (0, 0);
        while acknowledged < total {
            while sent < total.min(acknowledged + window) {
                payload[..8].copy_from_slice(&(sent / devices).to_be_bytes());
                let topic = self.topic_of(sent % devices);
                let publish = Publish {
                    topic: topic.as_bytes(),
                    qos: 1,
                    is_retained: false,
                    id: (sent % u64::from(u16::MAX)) as u16 + 1,
                    payload: &payload,
                };
                publish.write(Version::V3, &mut wire.output);
                sent += 1;
            }
            wire.flush().await?;
            wire.fill().await?;
            acknowledged += wire.take_acknowledgements(Protocol::Mqtt)?;
        }
        Ok(())
    }

    /// Returns the time until the device's first CONNACK.
    pub(super) async fn drain_one(&self, device: u64) -> Result<Duration, Failure> {
        let mut next = 0;
        let mut first_connack = None;
        let vanishes_at = (self.vanishes && device % 2 == 1).then_some(VANISHES_AT);
        for end in vanishes_at.into_iter().chain([self.commands.count]) {
            let begun = Instant::now();
            let mut wire = self.resume(device).await?;
            first_connack.get_or_insert(begun.elapsed());
            read_until(&mut wire, &mut next, end).await?;
        }
        Ok(first_connack.unwrap_or_default())
    }

    /// Leaves the packets behind CONNACK in the input.
    async fn resume(&self, device: u64) -> Result<Wire, Failure> {
        const RESUMED: [u8; 4] = [kind::CONNACK << 4, 2, 1, 0];
        for _ in 0..REFUSALS_MAX {
            let mut wire = Wire::open(self.node_of(device)).await?;
            wire.output = packet::connect(Version::V3, &client_id(device), true);
            wire.flush().await?;
            while wire.input.len() < RESUMED.len() && wire.fill().await.is_ok() {}
            match wire.input.get(..RESUMED.len()) {
                Some(connack) if connack == RESUMED => {
                    wire.input.drain(..RESUMED.len());
                    return Ok(wire);
                }
                Some([.., 0, 0]) => return Err("its session is lost".into()),
                _ => tokio::time::sleep(REFUSAL_PAUSE).await,
            }
        }
        Err("the broker refuses its session".into())
    }
}

/// Acknowledges the commands before the number `end`. Those before `next` are repeats.
async fn read_until(wire: &mut Wire, next: &mut u64, end: u64) -> Result<(), Failure> {
    loop {
        wire.packets(|packet, output| {
            let message = packet
                .publish(Version::V3)
                .ok_or_else(|| unexpected(packet))?;
            let number = message.payload.first_chunk().ok_or("a short command")?;
            let number = u64::from_be_bytes(*number);
            if number >= end && *next == end {
                return Ok(());
            }
            if number > *next {
                return Err(format!("command {number} has come in the place of {next}").into());
            }
            *next += u64::from(number == *next);
            packet::acknowledge(kind::PUBACK, message.id.to_be_bytes(), output);
            Ok(())
        })?;
        wire.flush().await?;
        if *next == end {
            return Ok(());
        }
        wire.fill().await?;
    }
}
