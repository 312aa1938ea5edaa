//! The session of an MQTT client, which checks the packets that it gets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raftmq_state::queues::SessionId;

use crate::ledger::{Kind, Ledger, Serial};
use crate::table::{PERSISTENT, Publication, SHARED, TOPICS};

/// A packet from a client.
#[derive(Clone, Copy, Debug)]
pub enum Up {
    Connect {
        clean_start: bool,
        will: Option<Publication>,
    },
    Publish(Serial, u16),
    Puback(u16),
    Pubrec(u16),
    /// PUBREC with an error code.
    Refusal(u16),
    Pubrel(u16),
    Pubcomp(u16),
    Subscribe {
        topic: usize,
        sent_at: u64,
    },
    Unsubscribe {
        topic: usize,
    },
}

/// A packet to a client.
#[derive(Clone, Copy, Debug)]
pub enum Down {
    /// Names the session. With Session Present alone, a client that missed one CONNACK can mistake its session.
    Connack(SessionId),
    Publish {
        serial: Serial,
        packet_id: u16,
        qos: u8,
    },
    /// A PUBLISH that has passed no queue, and is never resent.
    Direct(Serial),
    Puback(u16),
    Pubrec(u16),
    /// PUBACK or PUBREC with 0x97 (Quota exceeded).
    Refusal(u16),
    Pubrel(u16),
    Pubcomp(u16),
    Suback {
        topic: usize,
        sent_at: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Subscription {
    pub sent_at: u64,
    pub acknowledged_at: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Client {
    pub number: usize,
    pub connection: Option<usize>,
    pub is_established: bool,
    /// `None`: the client connects with Clean Start.
    pub session: Option<SessionId>,
    pub subscriptions: [Option<Subscription>; TOPICS],
    pub first_subscribed_at: [Option<u64>; TOPICS],
    /// Identifiers of incoming QoS 2 messages, until PUBREL.
    pub unreleased: BTreeSet<u16>,
    /// Outgoing packet identifiers, each with its message until PUBREC.
    pub flights: Vec<(u16, Option<Serial>)>,
    /// The client leaves the next QoS 1 message unacknowledged.
    pub will_withhold: bool,
    pub withheld: Option<u16>,
    /// The messages that the application got in this session, and whether each came from the queue.
    pub got: Vec<(Serial, bool)>,
}

impl Client {
    pub fn forget_session(&mut self, ledger: &mut Ledger) {
        self.judge_order(ledger, 2);
        *self = Client {
            number: self.number,
            connection: self.connection,
            ..Client::default()
        };
    }

    pub fn lose_connection(&mut self, ledger: &mut Ledger) {
        (self.connection, self.is_established) = (None, false);
        (self.withheld, self.will_withhold) = (None, false);
        if self.number >= PERSISTENT {
            self.forget_session(ledger);
        }
    }

    pub fn free_packet_id(&self) -> Option<u16> {
        (1..=3).find(|id| self.flights.iter().all(|(used, _)| used != id))
    }

    pub fn copies(&self, serial: Serial) -> usize {
        self.got.iter().filter(|(got, _)| *got == serial).count()
    }

    /// Appends the answers to `up`. Returns the message that the packet acknowledges.
    pub fn read(
        &mut self,
        packet: Down,
        now: u64,
        ledger: &mut Ledger,
        up: &mut VecDeque<Up>,
    ) -> Option<Serial> {
        match packet {
            Down::Connack(session) => self.resume(session, ledger, up),
            Down::Publish {
                serial,
                packet_id,
                qos,
            } => up.extend(self.receive(serial, packet_id, qos, ledger)),
            Down::Direct(serial) => self.take((serial, false), ledger),
            Down::Pubrel(id) => {
                self.unreleased.remove(&id);
                up.push_back(Up::Pubcomp(id));
            }
            Down::Puback(id) | Down::Pubcomp(id) => return self.end_flight(id),
            Down::Pubrec(id) => {
                let serial = self.end_flight(id);
                self.flights.push((id, None));
                up.push_back(Up::Pubrel(id));
                return serial;
            }
            Down::Refusal(id) => ledger.fates[self.end_flight(id)?].is_refused = true,
            Down::Suback { topic, sent_at } => {
                self.subscriptions[topic]
                    .as_mut()
                    .filter(|own| own.sent_at == sent_at)?
                    .acknowledged_at = Some(now);
            }
        }
        None
    }

    fn resume(&mut self, session: SessionId, ledger: &mut Ledger, up: &mut VecDeque<Up>) {
        if self.session != Some(session) {
            self.forget_session(ledger);
        }
        (self.session, self.is_established) = (Some(session), true);
        for &(id, serial) in &self.flights {
            up.push_back(serial.map_or(Up::Pubrel(id), |serial| Up::Publish(serial, id)));
            if let Some(serial) = serial {
                ledger.fates[serial].is_repeated = true;
            }
        }
    }

    fn end_flight(&mut self, id: u16) -> Option<Serial> {
        let at = self.flights.iter().position(|(used, _)| *used == id);
        self.flights.remove(at.expect("an answer has a request")).1
    }

    fn receive(&mut self, serial: Serial, id: u16, qos: u8, ledger: &mut Ledger) -> Option<Up> {
        if qos > 0 && self.withheld == Some(id) || qos == 1 && self.unreleased.contains(&id) {
            ledger.fail_message(serial, "has an identifier that is in use");
        }
        if qos == 2 && !self.unreleased.contains(&id) && (serial + self.number).is_multiple_of(11) {
            ledger.fates[serial].excused.insert(self.number);
            return Some(Up::Refusal(id));
        }
        if qos < 2 || self.unreleased.insert(id) {
            self.take((serial, true), ledger);
        }
        match qos {
            0 => None,
            1 if std::mem::take(&mut self.will_withhold) => {
                // The next connection gets it again, behind newer messages.
                ledger.fates[serial].stream = None;
                self.withheld = Some(id);
                None
            }
            1 => Some(Up::Puback(id)),
            _ => Some(Up::Pubrec(id)),
        }
    }

    pub fn take(&mut self, arrival @ (serial, _): (Serial, bool), ledger: &mut Ledger) {
        self.got.push(arrival);
        let fate = &mut ledger.fates[serial];
        fate.arrivals += 1;
        let copies = if fate.topic == SHARED {
            fate.arrivals
        } else {
            self.copies(serial)
        };
        // A connection that ends between the table's commit and the group's leaves a second delayed message.
        let copies_max = if fate.kind == Kind::Delayed {
            fate.stores
        } else {
            1
        };
        let routed_before = fate
            .acknowledged_at
            .filter(|_| fate.topic != SHARED && fate.kind != Kind::Delayed);
        if fate.qos != 1 && copies > copies_max && !fate.outlives_session {
            ledger.fail_message(serial, &format!("came twice to client {}", self.number));
        } else if self.first_subscribed_at[fate.topic]
            .is_none_or(|since| routed_before.is_some_and(|at| at < since))
        {
            ledger.fail_message(
                serial,
                &format!("is older than the subscription of client {}", self.number),
            );
        }
    }

    /// The last copies of messages come in the publisher's order (MQTT 5 §4.6). With QoS 1 this holds only at rest, and
    /// for a session that got all copies.
    pub fn judge_order(&self, ledger: &mut Ledger, qos: u8) {
        let places: BTreeMap<_, _> = self.got.iter().copied().zip(0..).collect();
        let mut latest = BTreeMap::new();
        for ((serial, is_queued), place) in places {
            let fate = &ledger.fates[serial];
            let has_all_copies = is_queued
                && fate
                    .expected
                    .iter()
                    .any(|expected| Some(expected.session) == self.session)
                && fate.expires_at.is_none()
                && !fate.is_large
                && !fate.excused.contains(&self.number);
            if fate.qos != qos || fate.stream.is_none() || (qos == 1 && !has_all_copies) {
                continue;
            }
            // The queues also keep the order across the sessions of a publisher. The model's links do not.
            let stream = fate
                .stream
                .map(|(client, session)| (client, (!is_queued).then_some(session)));
            if latest
                .insert((stream, fate.topic, is_queued), place)
                .is_some_and(|older| older > place)
            {
                ledger.fail_message(
                    serial,
                    &format!("overtook an older one at client {}", self.number),
                );
            }
        }
    }
}
