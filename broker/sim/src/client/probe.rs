//! A client that stays on one node, and measures the time to SUBACK.

use super::wire::{Closed, Wire};
use crate::{
    machine::now_ms,
    network::{CLIENTS, Network},
    node::MQTT_PORT,
};
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{Connect, Filter, Packet, Subscribe},
};

/// The pause between an answer and the next request.
const PAUSE_MS: u64 = 730;

pub struct Probe {
    pub node: usize,
    pub is_closed: bool,
    wire: Wire,
    /// The time of the open request, or else of the next one.
    asks_at_ms: u64,
    is_waiting: bool,
    requests: u16,
    waits_ms: Vec<u64>,
}

impl Probe {
    pub fn connect(network: &Network, node: usize) -> Probe {
        let mut wire = Wire::new(network.open(CLIENTS, node, MQTT_PORT));
        let connect = Connect {
            keep_alive: 600,
            client_id: format!("probe-{node}"),
            clean_start: true,
            properties: None,
        };
        wire.send(&Packet::Connect(connect, None, None));
        Probe {
            node,
            is_closed: false,
            wire,
            asks_at_ms: now_ms(),
            is_waiting: true,
            requests: 0,
            waits_ms: Vec::new(),
        }
    }

    pub fn step(&mut self) {
        if !self.is_waiting && now_ms() >= self.asks_at_ms {
            self.requests += 1;
            let filter = Filter::new(format!("probe/{}", self.requests), QoS::AtLeastOnce);
            self.wire.send(&Packet::Subscribe(Subscribe {
                pkid: self.requests,
                ..Subscribe::new(filter, None)
            }));
            self.is_waiting = true;
        }
        self.wire.flush();
        match self.wire.receive() {
            Ok(None) => {}
            Ok(Some(_)) => {
                self.waits_ms.push(now_ms() - self.asks_at_ms);
                self.asks_at_ms = now_ms() + PAUSE_MS;
                self.is_waiting = false;
            }
            Err(Closed) => self.is_closed = true,
        }
    }

    /// The median wait since the last call. `None`: no answer came.
    pub fn take_median_ms(&mut self) -> Option<u64> {
        let mut waits_ms = std::mem::take(&mut self.waits_ms);
        waits_ms.sort_unstable();
        waits_ms.get(waits_ms.len() / 2).copied()
    }
}
