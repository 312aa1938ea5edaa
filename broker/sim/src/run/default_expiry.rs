//! Runs in which an operator raises `mqtt.session_expiry_default` for an offline client of MQTT 3.1.1, and lowers it again.
//!
//! The client must get each acknowledged message (G3), long after its first deadline. The lowered default must then end
//! its session.

use super::{RECOVERY_MS, Report, Run, Stuck};
use crate::{
    client::Wire,
    cluster::Ending,
    inspection,
    machine::now_ms,
    network::CLIENTS,
    node::{MQTT_PORT, Setup},
};
use rand::{RngExt, seq::SliceRandom};
use rumqttc::mqttbytes::{
    QoS::AtLeastOnce,
    v4::{Connect, Packet, PubAck, Publish, Subscribe},
};

/// The first default leaves the time for the restart of one node.
const FIRST_SECONDS: u32 = 15;
const RAISED_SECONDS: u32 = 3_600;
const LOWERED_SECONDS: u32 = 1;
/// A session has ended within this time after its deadline, also with clocks that drift.
const SLACK_MS: u64 = 3_000;
const ANSWER_MS_MAX: u64 = 5_000;
const MESSAGES: u16 = 3;
const TOPIC: &str = "jobs";

pub(super) fn adjust(setup: &mut Setup, seed: u64) {
    setup.nodes = if seed % 2 == 1 { 1 } else { 3 };
    setup.default_expiry_seconds = FIRST_SECONDS;
}

impl Run {
    pub(super) fn change_default_expiry(mut self) -> Report {
        self.is_fleet_held = true;
        let _ = self.phases_with_defaults();
        let summary = format!("seed {}: {} ms simulated", self.seed, now_ms());
        self.into_report(summary)
    }

    fn phases_with_defaults(&mut self) -> Result<(), Stuck> {
        self.await_health()?;
        let (mut worker, _) = self.connect_v3("worker")?;
        let subscribe = Subscribe {
            pkid: 1,
            ..Subscribe::new(TOPIC, AtLeastOnce)
        };
        self.ask_v3(&mut worker, &Packet::Subscribe(subscribe))?;
        worker.say_goodbye();
        let deadline_ms = now_ms() + u64::from(FIRST_SECONDS) * 1_000;
        let (mut publisher, _) = self.connect_v3("publisher")?;
        for pkid in 1..=MESSAGES {
            let publish = Publish {
                pkid,
                ..Publish::new(TOPIC, AtLeastOnce, pkid.to_string())
            };
            self.ask_v3(&mut publisher, &Packet::Publish(publish))?;
        }
        publisher.say_goodbye();

        self.cluster.setup.default_expiry_seconds = RAISED_SECONDS;
        match self.seed % 4 {
            0 => self.roll_out_slowly(deadline_ms + SLACK_MS)?,
            _ => self.restart_together(deadline_ms + SLACK_MS - now_ms())?,
        }
        self.cluster.setup.default_expiry_seconds = LOWERED_SECONDS;
        self.restart_together(SLACK_MS)?;

        let (mut worker, is_present) = self.connect_v3("worker")?;
        self.require(
            is_present,
            "G3: a session has ended before the raised default",
        )?;
        for number in 1..=MESSAGES {
            let Packet::Publish(publish) = self.next_v3(&mut worker)? else {
                return self.require(false, "G3: an extended session gets no message");
            };
            self.require(
                publish.payload == number.to_string(),
                "G3: an extended session has lost a message",
            )?;
            worker.send_v3(&Packet::PubAck(PubAck::new(publish.pkid)));
        }
        worker.say_goodbye();
        self.pass(u64::from(LOWERED_SECONDS) * 1_000 + SLACK_MS)?;
        let (_, is_present) = self.connect_v3("worker")?;
        self.require(
            !is_present,
            "a lowered default does not apply from the next connection",
        )?;
        inspection::compare_nodes(self)
    }

    /// Only one node has the new default until `until_ms`, and it need not lead.
    fn roll_out_slowly(&mut self, until_ms: u64) -> Result<(), Stuck> {
        let mut ids = Vec::from_iter(self.cluster.ids());
        ids.shuffle(&mut self.cluster.dice);
        for id in ids {
            self.end_somehow(id, 100);
            self.await_health()?;
            self.until("the first deadline", RECOVERY_MS, |_| now_ms() >= until_ms)?;
        }
        Ok(())
    }

    fn restart_together(&mut self, down_ms: u64) -> Result<(), Stuck> {
        self.cluster
            .ids()
            .for_each(|id| self.end_somehow(id, down_ms));
        self.await_health()
    }

    fn end_somehow(&mut self, id: usize, down_ms: u64) {
        let ending = [Ending::Kill, Ending::PowerCut][self.cluster.dice.random_range(0..2)];
        self.cluster.end(id, ending, down_ms);
    }

    /// Connects to any node, without Clean Session. Also returns whether the session was present.
    fn connect_v3(&mut self, client_id: &str) -> Result<(Wire, bool), Stuck> {
        let node = self.cluster.dice.random_range(self.cluster.ids());
        let mut wire = Wire::new(self.cluster.network.open(CLIENTS, node, MQTT_PORT));
        let connect = Connect {
            clean_session: false,
            keep_alive: 600,
            ..Connect::new(client_id)
        };
        let answer = self.ask_v3(&mut wire, &Packet::Connect(connect))?;
        Ok((
            wire,
            matches!(answer, Packet::ConnAck(ack) if ack.session_present),
        ))
    }

    fn ask_v3(&mut self, wire: &mut Wire, packet: &Packet) -> Result<Packet, Stuck> {
        wire.send_v3(packet);
        self.next_v3(wire)
    }

    fn next_v3(&mut self, wire: &mut Wire) -> Result<Packet, Stuck> {
        for _ in 0..ANSWER_MS_MAX {
            wire.flush();
            if let Ok(Some(packet)) = wire.receive_v3() {
                return Ok(packet);
            }
            self.pass(1)?;
        }
        self.cluster
            .history
            .violation("liveness: a client of MQTT 3.1.1 gets no packet".to_owned());
        Err(Stuck)
    }

    fn require(&mut self, holds: bool, violation: &str) -> Result<(), Stuck> {
        if holds {
            return Ok(());
        }
        self.cluster.history.violation(violation.to_owned());
        Err(Stuck)
    }
}
