//! The steps of the runs about the expiry of sessions. Their clients speak MQTT 3.1.1, and do one thing at a time.

use crate::run::{Run, Stuck};
use crate::{client::Wire, cluster::Ending, network::CLIENTS, node::MQTT_PORT};
use rand::RngExt;
use rumqttc::mqttbytes::{
    QoS::AtLeastOnce,
    v4::{Connect, ConnectReturnCode, Packet, PubAck, Publish, Subscribe},
};

/// A session has ended within this time after its deadline, also with clocks that drift.
pub(super) const SLACK_MS: u64 = 3_000;
const ANSWER_MS_MAX: u64 = 5_000;
const MESSAGES: u16 = 3;
const TOPIC: &str = "jobs";

impl Run {
    /// The client `worker` subscribes and leaves. Then messages for it are acknowledged.
    pub(super) fn queue_for_worker(&mut self) -> Result<(), Stuck> {
        let (mut worker, _) = self.connect_v3("worker")?;
        let subscribe = Subscribe {
            pkid: 1,
            ..Subscribe::new(TOPIC, AtLeastOnce)
        };
        self.ask_v3(&mut worker, &Packet::Subscribe(subscribe))?;
        worker.say_goodbye();
        let (mut publisher, _) = self.connect_v3("publisher")?;
        for pkid in 1..=MESSAGES {
            let publish = Publish {
                pkid,
                ..Publish::new(TOPIC, AtLeastOnce, pkid.to_string())
            };
            self.ask_v3(&mut publisher, &Packet::Publish(publish))?;
        }
        publisher.say_goodbye();
        Ok(())
    }

    /// The worker returns, must get the messages of [`Run::queue_for_worker`], and leaves again.
    pub(super) fn expect_worker_to_resume(&mut self) -> Result<(), Stuck> {
        let (mut worker, is_present) = self.connect_v3("worker")?;
        self.require(is_present, "G3: a session has ended early")?;
        for number in 1..=MESSAGES {
            let Packet::Publish(publish) = self.next_v3(&mut worker)? else {
                return self.require(false, "G3: a resumed session gets no message");
            };
            self.require(
                publish.payload == number.to_string(),
                "G3: a resumed session has lost a message",
            )?;
            worker.send_v3(&Packet::PubAck(PubAck::new(publish.pkid)));
        }
        worker.say_goodbye();
        Ok(())
    }

    /// Connects and leaves. Returns whether the session was present.
    pub(super) fn visit_v3(&mut self, client_id: &str) -> Result<bool, Stuck> {
        let (mut wire, is_present) = self.connect_v3(client_id)?;
        wire.say_goodbye();
        Ok(is_present)
    }

    pub(super) fn end_somehow(&mut self, id: usize, down_ms: u64) {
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
        let Packet::ConnAck(ack) = answer else {
            return self.require(false, "no CONNACK").map(|()| (wire, false));
        };
        let is_accepted = ack.code == ConnectReturnCode::Success;
        self.require(is_accepted, "a client of MQTT 3.1.1 is refused")?;
        Ok((wire, ack.session_present))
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

    pub(in crate::run) fn require(&mut self, holds: bool, violation: &str) -> Result<(), Stuck> {
        if holds {
            return Ok(());
        }
        self.cluster.history.violation(violation.to_owned());
        Err(Stuck)
    }
}
