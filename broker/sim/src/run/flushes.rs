//! Counts the flushes for which a client of an idle cluster waits, one after the other.
//!
//! A count is the median time of a request on slow disks, less that on fast ones, divided by the difference of a flush.
//! `scripts/bench --only flushes` counts in the same way with real nodes.
//!
//! At the end, a bare majority must restart on very slow disks.

use super::{Report, Run, Stuck};
use crate::{
    client::Wire,
    cluster::Ending,
    machine::now_ms,
    network::CLIENTS,
    node::{MQTT_PORT, Setup},
};
use rand::RngExt;
use rumqttc::v5::mqttbytes::{
    QoS::AtLeastOnce,
    v5::{Connect, ConnectProperties, Filter, Packet, Publish, Subscribe},
};

const FAST_MS: u64 = 1;
const SLOW_MS: u64 = 41;
const SAMPLES: usize = 5;
/// One commit then takes longer than the leader needs to propose `NodeDown` for each node again.
const VERY_SLOW_MS: u64 = 400;
const RESTART_MS_MAX: u64 = 20_000;
/// The commits of the previous request end within this time.
const PAUSE_MS: u64 = 300;
const ANSWER_MS_MAX: u64 = 2000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    Publish,
    NewSubscription,
    RepeatedSubscription,
    ResumedSession,
    /// CONNECT to a stored session, the repeated SUBSCRIBE, and a PUBLISH.
    Wake,
}

/// The leader and its followers flush an entry at the same time.
const FLUSHES_MAX: [(Request, f64); 5] = [
    (Request::Publish, 1.2),
    (Request::NewSubscription, 1.2),
    (Request::RepeatedSubscription, 0.1),
    (Request::ResumedSession, 1.2),
    (Request::Wake, 2.4),
];

pub(super) fn adjust(setup: &mut Setup) {
    setup.nodes = 3;
    setup.queues_qos_0 = false;
}

impl Run {
    pub(super) fn count_flushes(mut self) -> Report {
        self.is_fleet_held = true;
        let counts = self.counts().unwrap_or_default();
        for (request, count, limit) in &counts {
            if count > limit {
                let text = format!("{request:?} waits for {count:.1} flushes, not for {limit}");
                self.cluster.history.violation(text);
            }
        }
        let _ = self.restart_majority();
        let counts = counts
            .iter()
            .map(|(request, count, _)| format!("{request:?} {count:.1}"));
        let summary = format!("seed {}: {}", self.seed, Vec::from_iter(counts).join(", "));
        self.into_report(summary)
    }

    fn counts(&mut self) -> Result<Vec<(Request, f64, f64)>, Stuck> {
        self.await_health()?;
        let leader = self.cluster.leader().unwrap_or(1);
        let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
        self.subscribe_archive(leader)?;
        let mut client = self.connect(followers[0], "client")?;
        self.ask(&mut client, &subscribe("known"))?;
        let mut counts = Vec::new();
        for (request, limit) in FLUSHES_MAX {
            let fast_ms = self.median_ms(request, FAST_MS, &mut client, followers)?;
            let slow_ms = self.median_ms(request, SLOW_MS, &mut client, followers)?;
            let count = slow_ms.saturating_sub(fast_ms) as f64 / (SLOW_MS - FAST_MS) as f64;
            counts.push((request, count, limit));
        }
        Ok(counts)
    }

    /// Leaves an offline session that queues the messages of [`Request::Publish`].
    pub(super) fn subscribe_archive(&mut self, node: usize) -> Result<(), Stuck> {
        let mut archive = self.connect(node, "archive")?;
        self.ask(&mut archive, &subscribe("stored"))?;
        archive.say_goodbye();
        Ok(())
    }

    /// The new leader is not up yet, and hears from no node of the table. Its own `NodeUp` must get through.
    fn restart_majority(&mut self) -> Result<(), Stuck> {
        for (id, down_ms) in [(1, 100), (2, 100), (3, 10 * RESTART_MS_MAX)] {
            self.cluster.node(id).condition.flush_ms = VERY_SLOW_MS;
            self.cluster.end(id, Ending::Kill, down_ms);
        }
        self.until("the restart on slow disks", RESTART_MS_MAX, |run| {
            run.cluster.is_ready(1) && run.cluster.is_ready(2)
        })
    }

    fn median_ms(
        &mut self,
        request: Request,
        flush_ms: u64,
        client: &mut Wire,
        followers: [usize; 2],
    ) -> Result<u64, Stuck> {
        for id in self.cluster.ids() {
            let condition = &mut self.cluster.node(id).condition;
            (condition.flush_ms, condition.is_steady) = (flush_ms, true);
        }
        let mut times_ms = Vec::new();
        for sample in 0..SAMPLES {
            let pause_ms = PAUSE_MS + self.cluster.dice.random_range(0..100);
            self.pass(pause_ms)?;
            let began_ms = now_ms();
            self.perform(request, client, followers[sample % 2])?;
            times_ms.push(now_ms() - began_ms);
        }
        times_ms.sort_unstable();
        Ok(times_ms[SAMPLES / 2])
    }

    /// A device connects to `node`.
    pub(super) fn perform(
        &mut self,
        request: Request,
        client: &mut Wire,
        node: usize,
    ) -> Result<(), Stuck> {
        match request {
            Request::Publish => self.ask(client, &publish())?,
            Request::NewSubscription => self.ask(client, &subscribe(&now_ms().to_string()))?,
            Request::RepeatedSubscription => self.ask(client, &subscribe("known"))?,
            Request::ResumedSession => self.connect(node, "device")?.say_goodbye(),
            Request::Wake => {
                let mut device = self.connect(node, "device")?;
                self.ask(&mut device, &subscribe("commands"))?;
                self.ask(&mut device, &publish())?;
                device.say_goodbye();
            }
        }
        Ok(())
    }

    /// A connection to a persistent session.
    pub(super) fn connect(&mut self, node: usize, client_id: &str) -> Result<Wire, Stuck> {
        let mut wire = Wire::new(self.cluster.network.open(CLIENTS, node, MQTT_PORT));
        let connect = Connect {
            keep_alive: 600,
            client_id: client_id.to_owned(),
            clean_start: false,
            properties: Some(ConnectProperties {
                session_expiry_interval: Some(3600),
                ..ConnectProperties::default()
            }),
        };
        self.ask(&mut wire, &Packet::Connect(connect, None, None))?;
        Ok(wire)
    }

    /// Sends a packet, and waits for the answer.
    fn ask(&mut self, wire: &mut Wire, packet: &Packet) -> Result<(), Stuck> {
        wire.send(packet);
        for _ in 0..ANSWER_MS_MAX {
            wire.flush();
            self.pass(1)?;
            if matches!(wire.receive(), Ok(Some(_))) {
                return Ok(());
            }
        }
        let text = format!("liveness: no answer to {packet:?}");
        self.cluster.history.violation(text);
        Err(Stuck)
    }
}

fn subscribe(filter: &str) -> Packet {
    Packet::Subscribe(Subscribe {
        pkid: 1,
        ..Subscribe::new(Filter::new(filter, AtLeastOnce), None)
    })
}

fn publish() -> Packet {
    Packet::Publish(Publish {
        pkid: 1,
        ..Publish::new("stored", AtLeastOnce, "x", None)
    })
}
