//! From a client's PUBLISH to its record, the links and its acknowledgement.

use std::collections::{BTreeMap, VecDeque};

use raftmq_state::queues::{Path, Record, Source, Target};

use super::Purpose;
use crate::client::Down;
use crate::cluster::Cluster;
use crate::group::Proposal;
use crate::ledger::{Kind, Serial, frame};
use crate::rules::Rule;
use crate::table::{CLIENT_IDS, Command, PERSISTENT, Publication, Row, SHARED};

/// A message on a link. `from` and `to` are epochs.
pub struct Mail {
    serial: Serial,
    from: u64,
    packet_id: u16,
    to: u64,
}

#[derive(Default)]
pub struct Inbound {
    /// Answers in their order, each with its packet identifier.
    answers: VecDeque<(u16, Down)>,
    /// One entry for each record, command and link that the answer with this identifier waits for.
    parts: Vec<u16>,
    /// Messages on their way to the table, with their packet identifiers.
    unstored: BTreeMap<Serial, u16>,
    parked: VecDeque<(Serial, Proposal)>,
}

impl Inbound {
    pub fn part_done(&mut self, packet_id: u16) {
        if let Some(at) = self.parts.iter().position(|id| *id == packet_id) {
            self.parts.swap_remove(at);
        }
    }
}

impl Cluster {
    /// All subscribers of a topic, or one member of the share group.
    pub(super) fn route(&mut self, node: usize, topic: usize) -> Vec<Row> {
        let rows = self.nodes[node].table.subscribers(topic);
        if topic == SHARED && !rows.is_empty() {
            vec![self.random.pick(&rows)]
        } else {
            rows
        }
    }

    /// `packet_id` is 0 for QoS 0.
    pub(super) fn publish(&mut self, node: usize, epoch: u64, serial: Serial, packet_id: u16) {
        let (publication, kind) = (
            self.ledger.publication(serial),
            self.ledger.fates[serial].kind,
        );
        let rows = if kind == Kind::Delayed {
            Vec::new()
        } else {
            self.route(node, publication.topic)
        };
        let (queued, connected): (Vec<_>, Vec<_>) = rows
            .into_iter()
            .partition(|row| row.queues(publication) || row.node.is_none());
        let exactly_once = self
            .served(node, epoch)
            .claim
            .filter(|_| publication.qos == 2);
        if let Some(claim) = exactly_once {
            self.note_qos_2(serial, claim.session);
        }
        let queues = &self.nodes[node].replica.queues;
        let own_queue = exactly_once.and_then(|claim| queues.queue(claim.session));
        let is_repeat = own_queue.is_some_and(|queue| queue.unreleased().any(|id| id == packet_id));
        let is_full = !queued.is_empty() && queues.message_bytes() >= self.conditions.bytes_max;
        let is_refused = is_full && !(is_repeat && self.keeps(Rule::RepeatIsNotRefused));
        let mut targets = Vec::new();
        queued
            .iter()
            .for_each(|row| row.target(publication).append_to(&mut targets));
        for row in connected {
            if exactly_once.is_some() && self.keeps(Rule::Qos2GoesByLog) {
                Target {
                    path: Path::Direct(CLIENT_IDS[row.client]),
                    ..row.target(publication)
                }
                .append_to(&mut targets);
            } else if !is_refused || !self.keeps(Rule::RefusalComesFirst) {
                let mail = Mail {
                    serial,
                    from: epoch,
                    packet_id,
                    to: row.claim.epoch,
                };
                self.links
                    .entry((node, row.node.expect("connected")))
                    .or_default()
                    .push_back(mail);
                self.served(node, epoch).inbound.parts.push(packet_id);
            }
        }
        if is_refused {
            return self.refuse(node, epoch, publication, packet_id);
        }
        if kind != Kind::Plain && !(is_repeat && self.keeps(Rule::RepeatIsNotStored)) {
            self.nodes[node].memory.commands.push_back(Command::Store {
                publication,
                epoch,
                is_delayed: kind == Kind::Delayed,
            });
            let inbound = &mut self.served(node, epoch).inbound;
            inbound.unstored.insert(serial, packet_id);
            inbound.parts.push(packet_id);
        }
        if exactly_once.is_some() || !targets.is_empty() {
            self.record(node, epoch, publication, packet_id, &targets);
        }
        self.answer(
            node,
            epoch,
            packet_id,
            if publication.qos == 2 {
                Down::Pubrec
            } else {
                Down::Puback
            },
        );
    }

    fn refuse(&mut self, node: usize, epoch: u64, publication: Publication, packet_id: u16) {
        if publication.qos == 2 && self.served(node, epoch).client >= PERSISTENT {
            self.ledger.count("refused QoS 2 of an ordinary publisher");
        }
        // If the refusal is lost, the client repeats this message after newer ones were accepted.
        self.ledger.fates[publication.serial].stream = None;
        self.answer(node, epoch, packet_id, Down::Refusal);
    }

    fn record(
        &mut self,
        node: usize,
        epoch: u64,
        Publication { serial, qos, .. }: Publication,
        packet_id: u16,
        targets: &[u8],
    ) {
        let served = &self.nodes[node].memory.served[&epoch];
        let client = served.client as u64;
        let named_id = match served.claim {
            Some(_) if qos == 2 && self.keeps(Rule::RecordNamesPacketId) => Some(packet_id),
            _ => self.keeps(Rule::RecordNamesClaim).then_some(0),
        };
        let source = match (
            served.claim.zip(named_id),
            self.keeps(Rule::RecordNamesClient),
        ) {
            (Some((claim, packet_id)), true) => Source::Persistent {
                client,
                claim,
                packet_id,
            },
            (Some((claim, packet_id)), false) => Source::Session { claim, packet_id },
            (None, true) if served.claim.is_none() => Source::Ordinary { client, epoch },
            (None, _) => Source::Unchecked,
        };
        let record = Record::Published {
            source,
            at_ms: self.now * self.conditions.step_ms,
            frame: &frame(serial),
            targets,
        };
        let purpose = Purpose::Published {
            client: served.client,
            epoch,
            serial,
            packet_id,
        };
        let is_parked = served.inbound.unstored.contains_key(&serial)
            && self.keeps(Rule::TableComesFirst)
            || qos == 2
                && !served.inbound.parked.is_empty()
                && self.keeps(Rule::LaterRecordsAreParked);
        if self.keeps(Rule::PubackWaits) {
            self.served(node, epoch).inbound.parts.push(packet_id);
        }
        if is_parked {
            self.served(node, epoch)
                .inbound
                .parked
                .push_back((serial, Proposal::new(record, purpose)));
        } else {
            self.propose(node, record, purpose);
        }
    }

    /// The table has stored a retained or delayed message.
    pub(super) fn unpark(&mut self, node: usize, epoch: u64, serial: Serial) {
        let memory = &mut self.nodes[node].memory;
        let Some(inbound) = memory
            .served
            .get_mut(&epoch)
            .map(|served| &mut served.inbound)
        else {
            return;
        };
        let packet_id = inbound
            .unstored
            .remove(&serial)
            .expect("this connection sent it");
        inbound.part_done(packet_id);
        let ready = inbound
            .parked
            .iter()
            .take_while(|(serial, _)| !inbound.unstored.contains_key(serial))
            .count();
        memory
            .proposer
            .waiting
            .extend(inbound.parked.drain(..ready).map(|(_, proposal)| proposal));
    }

    pub(super) fn release(&mut self, node: usize, epoch: u64, packet_id: u16) {
        if let Some(claim) = self.served(node, epoch).claim {
            self.propose(
                node,
                Record::Released { claim, packet_id },
                Purpose::Released { epoch, packet_id },
            );
            if self.keeps(Rule::PubcompWaits) {
                self.served(node, epoch).inbound.parts.push(packet_id);
            }
        }
        self.answer(node, epoch, packet_id, Down::Pubcomp);
    }

    fn answer(&mut self, node: usize, epoch: u64, packet_id: u16, packet: fn(u16) -> Down) {
        if packet_id != 0 {
            self.served(node, epoch)
                .inbound
                .answers
                .push_back((packet_id, packet(packet_id)));
        }
    }

    pub(super) fn send_answers(&mut self, node: usize, epoch: u64) {
        loop {
            let inbound = &mut self.served(node, epoch).inbound;
            let Some(&(_, packet)) = inbound
                .answers
                .front()
                .filter(|(id, _)| !inbound.parts.contains(id))
            else {
                return;
            };
            inbound.answers.pop_front();
            self.send(node, epoch, packet);
        }
    }

    /// Moves one message over a link. The sender gives up on a node that is down.
    pub fn forward(&mut self, from: usize, to: usize) {
        let is_settled = self.reaches(from, to) || !self.table.up.contains_key(&to);
        if is_settled
            && let Some(mail) = self
                .links
                .get_mut(&(from, to))
                .and_then(VecDeque::pop_front)
        {
            self.send(to, mail.to, Down::Direct(mail.serial));
            self.if_served(from, mail.from, |served| {
                served.inbound.part_done(mail.packet_id)
            });
        }
    }
}
