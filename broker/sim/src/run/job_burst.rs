//! A publisher of numbered jobs, for the runs about groups.

use crate::{client::Wire, cluster::Cluster, machine::now_ms, network::CLIENTS, node::MQTT_PORT};
use rand::RngExt;
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{Connect, ConnectProperties, Packet, PubRel, Publish},
};
use std::{collections::BTreeMap, ops::Range};

const IN_FLIGHT_MAX: usize = 16;

/// Connects to any node. A client without a session expiry starts a clean session.
pub(super) fn connect(
    cluster: &mut Cluster,
    client_id: &str,
    properties: ConnectProperties,
) -> Wire {
    let node = cluster.dice.random_range(cluster.ids());
    let mut wire = Wire::new(cluster.network.open(CLIENTS, node, MQTT_PORT));
    let connect = Connect {
        keep_alive: 0,
        client_id: client_id.to_owned(),
        clean_start: properties.session_expiry_interval.is_none(),
        properties: Some(properties),
    };
    wire.send(&Packet::Connect(connect, None, None));
    wire
}

pub(super) fn number_of(job: &Publish) -> u32 {
    u32::from_be_bytes(*job.payload.first_chunk().expect("a numbered job"))
}

/// Publishes some jobs in order, on one connection. A job has the topic `jobs/KEY`, and takes the keys in turn.
pub(super) struct Burst {
    wire: Wire,
    numbers: Range<u32>,
    qos: QoS,
    keys: u32,
    in_flight: BTreeMap<u16, u32>,
    pub heard_at_ms: u64,
}

impl Burst {
    pub fn new(cluster: &mut Cluster, numbers: Range<u32>, qos: QoS, keys: u32) -> Burst {
        tracing::info!("the jobs {numbers:?} are published");
        Burst {
            wire: connect(cluster, "publisher", ConnectProperties::new()),
            numbers,
            qos,
            keys,
            in_flight: BTreeMap::new(),
            heard_at_ms: now_ms(),
        }
    }

    pub fn is_over(&self) -> bool {
        self.numbers.is_empty() && self.in_flight.is_empty()
    }

    /// Returns the jobs that have got their acknowledgement.
    pub fn step(&mut self) -> Vec<u32> {
        while self.in_flight.len() < IN_FLIGHT_MAX
            && let Some(number) = self.numbers.next()
        {
            let pkid = number as u16 + 1;
            let topic = format!("jobs/{}", number % self.keys);
            self.in_flight.insert(pkid, number);
            self.wire.send(&Packet::Publish(Publish {
                pkid,
                ..Publish::new(topic, self.qos, number.to_be_bytes().to_vec(), None)
            }));
        }
        self.wire.flush();
        let mut acknowledged = Vec::new();
        while let Ok(Some(packet)) = self.wire.receive() {
            self.heard_at_ms = now_ms();
            match packet {
                Packet::PubAck(ack) => acknowledged.extend(self.in_flight.remove(&ack.pkid)),
                Packet::PubComp(ack) => acknowledged.extend(self.in_flight.remove(&ack.pkid)),
                Packet::PubRec(ack) => self.wire.send(&Packet::PubRel(PubRel::new(ack.pkid, None))),
                _ => {}
            }
        }
        acknowledged
    }
}
