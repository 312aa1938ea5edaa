//! Each run begins with an upgrade: the queues are in the journals of single nodes.

use raftmq_state::queues::{Claim, ImportedDelivery, Path, Record, Source, Stage, Target};

use super::Purpose;
use crate::client::Subscription;
use crate::cluster::Cluster;
use crate::ledger::{Fate, frame};
use crate::rules::Rule;
use crate::table::{CLIENT_IDS, Command, PERSISTENT, Publication, Row, SHARED, TOPICS};

/// The progress of a node, stored as places of its log.
const ANNOUNCED: u64 = 1;
const CARRIED: u64 = 2;

const WINDOW: u16 = 3;
/// Each client has published a QoS 2 message under this identifier, and has missed the PUBREC.
const UNRELEASED: u16 = 1;

#[derive(Clone)]
pub enum Item {
    /// A session of this node, with its encoded deliveries in flight.
    Session(Row, Vec<u8>),
    /// A queued message for a session of any node.
    Queued(Row, Publication),
}

/// The next step of the import. Each life begins with the first.
#[derive(Clone, Copy, Debug, Default)]
pub enum Step {
    #[default]
    Announce,
    Carry,
    Open,
    PutAside,
    Wait,
}

impl Cluster {
    pub fn write_journals(&mut self) {
        for client in 0..PERSISTENT {
            let epoch = self
                .command(
                    0,
                    Command::Claim {
                        client,
                        node: 0,
                        clean_start: true,
                        will: None,
                    },
                )
                .expect("no fault yet");
            for topic in 0..TOPICS {
                self.command(
                    0,
                    Command::Subscribe {
                        client,
                        epoch,
                        topic,
                    },
                );
            }
            self.command(0, Command::Release { client, epoch });
            let state = &mut self.clients[client];
            state.session = Some(self.table.rows[&client].claim.session);
            state.subscriptions = [Some(Subscription {
                sent_at: 0,
                acknowledged_at: Some(0),
            }); TOPICS];
            state.first_subscribed_at = [Some(0); TOPICS];
        }
        self.command(0, Command::FormQueues);
        for row in self.table.subscribers(0) {
            self.write_session(row);
            for _ in 0..self.random.below(3) {
                let (node, publication) = (self.any_node(), self.old_message(row, 0, None));
                self.nodes[node]
                    .journal
                    .push(Item::Queued(row, publication));
            }
            let serial = self
                .ledger
                .add(Fate {
                    qos: 2,
                    ..Fate::default()
                })
                .serial;
            self.clients[row.client]
                .flights
                .push((UNRELEASED, Some(serial)));
            self.clients[..PERSISTENT]
                .iter_mut()
                .for_each(|client| client.take((serial, true), &mut self.ledger));
        }
    }

    fn old_message(&mut self, row: Row, topic: usize, stream: Option<(usize, u64)>) -> Publication {
        let publication = self.ledger.add(Fate {
            topic,
            qos: self.random.pick(&[1, 2]),
            stream,
            ..Fate::default()
        });
        self.expect_arrival(publication.serial, 1);
        self.ledger.fates[publication.serial]
            .expected
            .retain(|expected| expected.client == row.client);
        publication
    }

    fn write_session(&mut self, row: Row) {
        let node = self.any_node();
        let (mut deliveries, in_flight) = (Vec::new(), self.random.pick(&[0, 1, 2, WINDOW]));
        // The next client published them, so its later messages must come behind them.
        let publisher = self.table.rows[&((row.client + 1) % PERSISTENT)];
        for place in 0..self.random.below(9) as u16 {
            let topic = self.random.pick(&[0, 0, 0, SHARED]);
            let publication = self.old_message(
                row,
                topic,
                (topic != SHARED).then_some((publisher.client, publisher.claim.session.0)),
            );
            if place >= in_flight {
                self.nodes[node]
                    .journal
                    .push(Item::Queued(row, publication));
                continue;
            }
            let (mut stage, packet_id) = (Stage::Sent, self.conditions.id_space.highest - place);
            self.clients[row.client].take((publication.serial, true), &mut self.ledger);
            if publication.qos == 2 {
                self.clients[row.client].unreleased.insert(packet_id);
                stage = self.random.pick(&[Stage::Sent, Stage::Received]);
            }
            let (options, frame) = (row.target(publication).options, &frame(publication.serial));
            ImportedDelivery {
                stage,
                packet_id,
                options,
                at_ms: 0,
                frame,
            }
            .append_to(&mut deliveries);
        }
        self.nodes[node]
            .journal
            .push(Item::Session(row, deliveries));
    }

    pub(super) fn awaits_import(&self, node: usize, client: usize) -> bool {
        let own = &self.nodes[node];
        let inherited = own
            .table
            .rows
            .get(&client)
            .filter(|row| row.is_inherited && self.keeps(Rule::ConnectWaitsForImport));
        inherited.is_some_and(|row| {
            own.replica
                .queues
                .queue(row.claim.session)
                .is_none_or(|queue| queue.epoch() == 0)
        })
    }

    /// Takes the next step. Its records are in one batch, with a last one that stores the progress.
    pub(super) fn import(&mut self, node: usize) {
        let (own, log) = (&mut self.nodes[node], node as u64 + 1);
        let (place, next) = match std::mem::replace(&mut own.memory.import, Step::Wait) {
            Step::Wait => return,
            _ if own.journal.is_empty() => return,
            Step::PutAside => return own.journal.clear(),
            Step::Announce if self.setup.without != Some(Rule::ImportAwaitsOwnRecord) => {
                (ANNOUNCED, Step::Carry)
            }
            Step::Announce | Step::Carry => {
                if own.replica.queues.carried(log) < CARRIED {
                    own.journal
                        .clone()
                        .iter()
                        .for_each(|item| self.carry_item(node, item));
                }
                (CARRIED, Step::Open)
            }
            Step::Open => {
                for item in own.journal.clone() {
                    if let Item::Session(row, _) = item {
                        let owner = self.owner(node, row.client, row.claim, WINDOW);
                        self.propose(
                            node,
                            Record::Imported {
                                owner,
                                unreleased: &[],
                                deliveries: &[],
                            },
                            Purpose::Unawaited,
                        );
                    }
                }
                (CARRIED, Step::PutAside)
            }
        };
        let source = Source::Carried { log, place };
        self.propose(
            node,
            Record::Published {
                source,
                at_ms: 0,
                frame: &[],
                targets: &[],
            },
            Purpose::Import(next),
        );
    }

    fn carry_item(&mut self, node: usize, item: &Item) {
        match item {
            Item::Session(row, deliveries) => {
                let owner = self.owner(
                    node,
                    row.client,
                    Claim {
                        epoch: 0,
                        ..row.claim
                    },
                    0,
                );
                self.propose(
                    node,
                    Record::Imported {
                        owner,
                        unreleased: &[UNRELEASED.to_le_bytes()],
                        deliveries,
                    },
                    Purpose::Unawaited,
                );
            }
            Item::Queued(row, publication) => {
                let path = if self.keeps(Rule::InheritedTargetCreatesQueue) {
                    Path::InheritedQueue(CLIENT_IDS[row.client])
                } else {
                    Path::Queue
                };
                let (mut targets, frame) = (Vec::new(), &frame(publication.serial));
                Target {
                    path,
                    ..row.target(*publication)
                }
                .append_to(&mut targets);
                self.propose(
                    node,
                    Record::Published {
                        source: Source::Unchecked,
                        at_ms: 0,
                        frame,
                        targets: &targets,
                    },
                    Purpose::Unawaited,
                );
            }
        }
    }
}
