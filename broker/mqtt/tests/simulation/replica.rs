//! A model of a persistent session's replicated queue, which applies each record at once. The real queue belongs to a
//! crate above this one, and has its own simulation.

use raftmq_mqtt::{
    publication::Stored,
    session::{Delivery, InflightState, Pumped, Session, Waiting},
};
use std::collections::{BTreeMap, BTreeSet};

/// Few identifiers, so that they are soon reused. More than a queue holds.
const PACKET_IDS: u16 = 40;

/// The state that outlives a connection.
#[derive(Default)]
pub struct Replica {
    /// Packet identifier and state, by number.
    pub deliveries: BTreeMap<u64, (u16, InflightState)>,
    /// The client's QoS 2 identifiers between PUBLISH and PUBREL.
    pub unreleased: BTreeSet<u16>,
    /// The last delivery that the client may have seen.
    pub read_upto: u64,
    /// Packet identifier and number of the deliveries that need a PUBREL.
    pub forgone: Vec<(u16, u64)>,
    pub last_number: u64,
    last_packet_id: u16,
}

impl Replica {
    pub fn push(&mut self, message: Stored, delivery: Delivery<'_>) {
        let mut packet_id = self.last_packet_id % PACKET_IDS + 1;
        while self.deliveries.values().any(|(used, _)| *used == packet_id) {
            packet_id = packet_id % PACKET_IDS + 1;
        }
        self.last_packet_id = packet_id;
        self.last_number += 1;
        let state =
            InflightState::Published(Waiting::new(message, self.last_number, delivery).into());
        self.deliveries.insert(self.last_number, (packet_id, state));
    }

    /// The first delivery that no connection has read.
    pub fn unread(&self) -> Option<(u16, Waiting)> {
        match self.deliveries.range(self.read_upto + 1..).next()?.1 {
            (packet_id, InflightState::Published(waiting)) => {
                Some((*packet_id, Waiting::clone(waiting)))
            }
            (packet_id, other) => panic!("{packet_id} was never sent, but is {other:?}"),
        }
    }

    /// Prepares the session for a new connection.
    pub fn restore(&self, session: &mut Session) {
        session
            .inbound
            .restore_qos2(self.unreleased.iter().map(|id| (*id, None)));
        for (number, (packet_id, state)) in self.deliveries.range(..=self.read_upto) {
            session.outbound.restore(*packet_id, *number, state.clone());
        }
    }

    pub fn received(&mut self, number: u64) {
        if let Some((_, state)) = self.deliveries.get_mut(&number) {
            *state = InflightState::Released;
        }
    }

    pub fn done(&mut self, number: u64) {
        self.deliveries.remove(&number);
    }

    pub fn record(&mut self, pumped: Pumped<'_>) {
        match pumped {
            Pumped::Sent(..) => {}
            Pumped::Dropped(_, waiting) => self.done(waiting.number()),
            Pumped::Forgone(_, packet_id, waiting) => {
                self.received(waiting.number());
                self.forgone.push((packet_id, waiting.number()));
            }
        }
    }
}
