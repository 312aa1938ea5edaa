//! From a session's queue, as the node's replica has it, to the client.

use raftmq_state::queues::{Claim, Delivery, Record, Stage};

use super::Purpose;
use crate::client::{Down, Up};
use crate::cluster::Cluster;
use crate::ledger::{Serial, serial};
use crate::rules::Rule;

/// The clocks of neighbouring nodes differ by this many steps.
const CLOCK_SKEW: u64 = 50;

#[derive(Clone, Copy)]
struct Flight {
    number: u64,
    packet_id: u16,
    /// The message, if this connection was sent it with QoS 2.
    qos_2: Option<Serial>,
}

#[derive(Default)]
pub struct Outbound {
    pub read_upto: u64,
    /// The queue had nothing to send. Only an effect of the state ends this, so a missing effect is noticed.
    pub is_idle: bool,
    pub pending_skips: usize,
    flights: Vec<Flight>,
}

impl Outbound {
    pub fn open_qos_2(&self) -> Vec<Serial> {
        self.flights
            .iter()
            .filter_map(|flight| flight.qos_2)
            .collect()
    }
}

impl Cluster {
    pub(super) fn deliver(&mut self, node: usize, epoch: u64) {
        let Some(claim) = self.served(node, epoch).claim else {
            return;
        };
        while let Some(delivery) = self.next_delivery(node, claim) {
            self.served(node, epoch).outbound.read_upto = delivery.number;
            self.begin_delivery(node, claim, &delivery);
        }
    }

    fn next_delivery(&mut self, node: usize, claim: Claim) -> Option<Delivery> {
        let own = &self.nodes[node];
        let served = &own.memory.served[&claim.epoch];
        let outbound = &served.outbound;
        let window = usize::from(self.connections[served.connection].window);
        if outbound.is_idle
            || outbound.flights.len() >= window
            || outbound.pending_skips > 0 && self.keeps(Rule::SkipStopsReading)
        {
            return None;
        }
        let queue = own.replica.queues.served(claim)?;
        let Some(delivery) = queue
            .after(outbound.read_upto)
            .next()
            .filter(|d| d.packet_id != 0)
        else {
            self.served(node, claim.epoch).outbound.is_idle = true;
            return None;
        };
        let is_in_use = outbound
            .flights
            .iter()
            .any(|flight| flight.packet_id == delivery.packet_id);
        if is_in_use
            && queue
                .after(0)
                .filter(|d| d.packet_id == delivery.packet_id)
                .count()
                > 1
        {
            self.ledger.fail("a queue has one packet identifier twice");
        }
        let highest = u64::from(self.conditions.id_space.highest);
        if !is_in_use
            && outbound
                .flights
                .first()
                .is_some_and(|flight| flight.number + highest < delivery.number)
        {
            self.ledger
                .count("identifiers wrap around an unacknowledged message");
        }
        (!is_in_use || !self.keeps(Rule::IdInFlightWaits)).then(|| delivery.clone())
    }

    fn begin_delivery(&mut self, node: usize, claim: Claim, delivery: &Delivery) {
        let (
            Delivery {
                number,
                packet_id,
                stage,
                ..
            },
            qos,
        ) = (delivery.clone(), delivery.options().qos);
        let serial = serial(self.nodes[node].replica.queues.message(delivery));
        let connection = self.served(node, claim.epoch).connection;
        let fate = &self.ledger.fates[serial];
        let is_expired = fate
            .expires_at
            .is_some_and(|at| at <= self.now + CLOCK_SKEW * node as u64);
        let is_too_large = fate.is_large && !self.connections[connection].takes_large;
        let is_begun = stage == Stage::Sent
            || stage == Stage::MaybeSent && !self.keeps(Rule::ExpiredInDoubtIsNotSent);
        let mut flight = Flight {
            number,
            packet_id,
            qos_2: None,
        };
        if stage == Stage::Received {
            self.send(node, claim.epoch, Down::Pubrel(packet_id));
        } else if !is_too_large && (!is_expired || is_begun) {
            if is_expired {
                self.judge_expired(serial, claim.session);
            }
            self.ledger.fates[serial].sent_to.insert(claim.session);
            self.send(
                node,
                claim.epoch,
                Down::Publish {
                    serial,
                    packet_id,
                    qos,
                },
            );
            if qos == 0 {
                return self.done(node, claim, number, Purpose::Unawaited);
            }
            flight.qos_2 = (qos == 2).then_some(serial);
        } else if qos < 2 {
            return self.done(node, claim, number, Purpose::Unawaited);
        } else if stage != Stage::Waiting && self.keeps(Rule::SkippedInDoubtIsReleased) {
            // A client that does not know the identifier answers PUBREL all the same.
            self.received(node, claim, flight);
            // If that record is lost, a connection with a larger packet size or an earlier clock gets the message late.
            self.ledger.fates[serial].stream = None;
        } else {
            return self.skip(node, claim, number);
        }
        self.served(node, claim.epoch).outbound.flights.push(flight);
    }

    pub(super) fn answered(&mut self, node: usize, epoch: u64, packet_id: u16, packet: Up) {
        let served = self.served(node, epoch);
        let (claim, flights) = (
            served.claim.expect("a persistent session"),
            &mut served.outbound.flights,
        );
        let Some(at) = flights
            .iter()
            .position(|flight| flight.packet_id == packet_id)
        else {
            return;
        };
        let flight = if matches!(packet, Up::Pubrec(_)) {
            flights[at]
        } else {
            flights.remove(at)
        };
        match packet {
            Up::Pubrec(_) => self.received(node, claim, flight),
            Up::Refusal(_) => self.skip(node, claim, flight.number),
            _ => self.done(node, claim, flight.number, Purpose::Unawaited),
        }
    }

    fn received(
        &mut self,
        node: usize,
        claim: Claim,
        Flight {
            number, packet_id, ..
        }: Flight,
    ) {
        let mut purpose = Purpose::Received {
            epoch: claim.epoch,
            packet_id,
        };
        if !self.keeps(Rule::PubrelWaits) {
            self.resolve(node, &std::mem::replace(&mut purpose, Purpose::Unawaited));
        }
        self.propose(node, Record::Received { claim, number }, purpose);
    }

    /// Ends a QoS 2 delivery that has no successful PUBREC.
    fn skip(&mut self, node: usize, claim: Claim, number: u64) {
        self.served(node, claim.epoch).outbound.pending_skips += 1;
        self.done(node, claim, number, Purpose::Skipped { epoch: claim.epoch });
    }

    fn done(&mut self, node: usize, claim: Claim, number: u64, purpose: Purpose) {
        self.propose(
            node,
            Record::Done {
                claim,
                first: number,
                last: number,
            },
            purpose,
        );
    }
}
