//! The steps of the runs with changed settings: a worker of MQTT 5 that is mostly away, and its publisher.

use crate::client::Wire;
use crate::machine::now_ms;
use crate::network::CLIENTS;
use crate::node::{MQTT_PORT, SMALL_QUEUE_PORT};
use crate::run::{Run, Stuck};
use rand::RngExt;
use rumqttc::v5::mqttbytes::{
    QoS::AtLeastOnce,
    v5::{
        Connect, ConnectProperties, ConnectReturnCode, Filter, Packet, PubAck, PubAckReason,
        Publish, Subscribe,
    },
};
use std::ops::Range;

pub(super) const TOPIC: &str = "jobs";
const ANSWER_MS_MAX: u64 = 5_000;
/// The worker leaves after this time without a message.
const SILENCE_MS: u64 = 1_500;

/// One connection of the worker.
pub(super) struct Visit {
    pub is_session_present: bool,
    /// The numbers of the messages that it got.
    pub received: Vec<u16>,
}

impl Run {
    /// The worker connects to any node, asks for a session without end, takes all that comes, and leaves. A new session
    /// subscribes with `filter`.
    pub(super) fn let_worker_visit(&mut self, filter: &str) -> Result<Visit, Stuck> {
        let properties = ConnectProperties {
            session_expiry_interval: Some(u32::MAX),
            ..ConnectProperties::new()
        };
        let (mut wire, is_session_present) =
            self.connect_v5("worker", SMALL_QUEUE_PORT, Some(properties))?;
        if !is_session_present {
            wire.send(&Packet::Subscribe(Subscribe {
                pkid: 1,
                ..Subscribe::new(Filter::new(filter, AtLeastOnce), None)
            }));
        }
        let mut received = Vec::new();
        while let Some(packet) = self.next_v5(&mut wire, SILENCE_MS)? {
            if let Packet::Publish(publish) = packet {
                received.push(u16::from_be_bytes([publish.payload[0], publish.payload[1]]));
                wire.send(&Packet::PubAck(PubAck::new(publish.pkid, None)));
            }
        }
        wire.say_goodbye();
        // The queue must know that its client is away.
        self.pass(SILENCE_MS)?;
        Ok(Visit {
            is_session_present,
            received,
        })
    }

    /// Publishes one message after the other. Returns the numbers of those that were acknowledged as stored.
    pub(super) fn publish_for_worker(
        &mut self,
        numbers: Range<u16>,
        payload_bytes: usize,
    ) -> Result<Vec<u16>, Stuck> {
        self.publish_each(TOPIC, numbers, |number| {
            let mut payload = number.to_be_bytes().to_vec();
            payload.resize(payload_bytes, 0);
            payload
        })
    }

    /// The same for any topic and payload.
    pub(super) fn publish_each(
        &mut self,
        topic: &str,
        numbers: Range<u16>,
        payload_of: impl Fn(u16) -> Vec<u8>,
    ) -> Result<Vec<u16>, Stuck> {
        let (mut wire, _) = self.connect_v5("publisher", MQTT_PORT, None)?;
        let mut stored = Vec::new();
        for number in numbers {
            wire.send(&Packet::Publish(Publish {
                pkid: number,
                ..Publish::new(topic, AtLeastOnce, payload_of(number), None)
            }));
            match self.next_v5(&mut wire, ANSWER_MS_MAX)? {
                Some(Packet::PubAck(ack)) if ack.reason == PubAckReason::QuotaExceeded => {}
                Some(Packet::PubAck(_)) => stored.push(number),
                _ => self.require(false, "liveness: a publisher gets no PUBACK")?,
            }
        }
        wire.say_goodbye();
        Ok(stored)
    }

    /// Also returns whether the session was present.
    fn connect_v5(
        &mut self,
        client_id: &str,
        port: usize,
        properties: Option<ConnectProperties>,
    ) -> Result<(Wire, bool), Stuck> {
        let node = self.cluster.dice.random_range(self.cluster.ids());
        tracing::info!("{client_id} connects to node {node}");
        let mut wire = Wire::new(self.cluster.network.open(CLIENTS, node, port));
        let connect = Connect {
            keep_alive: 600,
            client_id: client_id.to_owned(),
            clean_start: false,
            properties,
        };
        wire.send(&Packet::Connect(connect, None, None));
        match self.next_v5(&mut wire, ANSWER_MS_MAX)? {
            Some(Packet::ConnAck(ack)) if ack.code == ConnectReturnCode::Success => {
                Ok((wire, ack.session_present))
            }
            _ => self
                .require(false, "liveness: a client of MQTT 5 is not accepted")
                .map(|()| (wire, false)),
        }
    }

    /// `None`: no packet has come in this time.
    fn next_v5(&mut self, wire: &mut Wire, limit_ms: u64) -> Result<Option<Packet>, Stuck> {
        let end_ms = now_ms() + limit_ms;
        while now_ms() < end_ms {
            wire.flush();
            if let Ok(Some(packet)) = wire.receive() {
                return Ok(Some(packet));
            }
            self.pass(1)?;
        }
        Ok(None)
    }
}
