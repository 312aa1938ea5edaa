//! The replicated table, as far as the queues depend on it.

use std::collections::{BTreeMap, VecDeque};

use raftmq_state::queues::{Claim, Options, Path, SessionId, Target};

use crate::ledger::Serial;

pub const TOPICS: usize = 3;
/// The subscribers of this topic are one share group. The other topics have lower numbers.
pub const SHARED: usize = 2;
pub const CLIENT_IDS: [&str; 6] = ["0", "1", "2", "3", "4", "5"];
/// The clients with lower numbers have persistent sessions.
pub const PERSISTENT: usize = 4;

/// The QoS of a delivery. One persistent client subscribes to one topic with QoS 0.
pub fn granted(client: usize, topic: usize, qos: u8) -> u8 {
    if (client, topic) == (3, 1) { 0 } else { qos }
}

#[derive(Clone, Copy, Debug)]
pub struct Publication {
    pub serial: Serial,
    pub topic: usize,
    pub qos: u8,
}

#[derive(Clone, Copy, Debug)]
pub enum Command {
    Claim {
        client: usize,
        node: usize,
        clean_start: bool,
        will: Option<Publication>,
    },
    Release {
        client: usize,
        epoch: u64,
    },
    Expire {
        client: usize,
    },
    Subscribe {
        client: usize,
        epoch: u64,
        topic: usize,
    },
    Unsubscribe {
        client: usize,
        epoch: u64,
        topic: usize,
    },
    NodeUp {
        node: usize,
        life: u64,
    },
    NodeDown {
        node: usize,
    },
    /// A retained or delayed message from the connection with this epoch.
    Store {
        publication: Publication,
        epoch: u64,
        is_delayed: bool,
    },
    DelayEnds,
    FormQueues,
    ForgetOutgoing {
        upto: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub client: usize,
    pub claim: Claim,
    /// The node of the connection.
    pub node: Option<usize>,
    pub subscriptions: [bool; TOPICS],
    pub is_inherited: bool,
    will: Option<Publication>,
}

impl Row {
    /// Whether the message goes through the queue even while the client is connected.
    pub fn queues(&self, publication: Publication) -> bool {
        self.client < PERSISTENT && granted(self.client, publication.topic, publication.qos) > 0
    }

    pub fn target(&self, Publication { topic, qos, .. }: Publication) -> Target<'static> {
        let group = if topic == SHARED { "group/topic" } else { "" };
        Target {
            session: self.claim.session,
            path: if self.is_inherited {
                Path::InheritedQueue(CLIENT_IDS[self.client])
            } else {
                Path::Queue
            },
            options: Options {
                qos: granted(self.client, topic, qos),
                group,
                ..Options::default()
            },
        }
    }
}

/// A will or delayed message that is due.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub place: u64,
    pub serial: Serial,
    pub targets: Vec<u8>,
    /// The client and the epoch of a will.
    pub will_of: Option<(usize, u64)>,
}

#[derive(Debug, Default)]
pub struct Table {
    /// The number of applied commands.
    pub index: u64,
    pub rows: BTreeMap<usize, Row>,
    /// The lives of the nodes that are up.
    pub up: BTreeMap<usize, u64>,
    pub delayed: VecDeque<Publication>,
    pub outbox: Vec<Outgoing>,
    last_place: u64,
    due: Vec<Publication>,
}

impl Table {
    /// Returns the messages that have become due.
    pub fn apply(&mut self, command: Command) -> Vec<Publication> {
        self.index += 1;
        match command {
            Command::Claim {
                client,
                node,
                clean_start,
                will,
            } => {
                self.release(|row| row.client == client);
                let resumed = self.rows.get(&client).filter(|_| !clean_start);
                let session = resumed.map_or(SessionId(self.index), |row| row.claim.session);
                let subscriptions = resumed.map(|row| row.subscriptions).unwrap_or_default();
                let claim = Claim {
                    session,
                    epoch: self.index,
                };
                self.rows.insert(
                    client,
                    Row {
                        client,
                        claim,
                        node: Some(node),
                        subscriptions,
                        is_inherited: false,
                        will,
                    },
                );
            }
            Command::Release { client, epoch } => {
                self.release(|row| (row.client, row.claim.epoch) == (client, epoch))
            }
            Command::Expire { client } => self
                .rows
                .retain(|_, row| row.client != client || row.node.is_some()),
            Command::Subscribe {
                client,
                epoch,
                topic,
            }
            | Command::Unsubscribe {
                client,
                epoch,
                topic,
            } => {
                if let Some(row) = self
                    .rows
                    .get_mut(&client)
                    .filter(|row| row.claim.epoch == epoch)
                {
                    row.subscriptions[topic] = matches!(command, Command::Subscribe { .. });
                }
            }
            Command::NodeUp { node, life } => {
                self.release(|row| row.node == Some(node));
                self.up.insert(node, life);
            }
            Command::NodeDown { node } => {
                self.release(|row| row.node == Some(node));
                self.up.remove(&node);
            }
            Command::Store {
                publication,
                is_delayed,
                ..
            } => self.delayed.extend(is_delayed.then_some(publication)),
            Command::DelayEnds => {
                if let Some(publication) = self.delayed.pop_front() {
                    self.make_due(publication, None);
                }
            }
            Command::FormQueues => self
                .rows
                .values_mut()
                .for_each(|row| row.is_inherited = true),
            Command::ForgetOutgoing { upto } => {
                self.outbox.retain(|outgoing| outgoing.place > upto)
            }
        }
        std::mem::take(&mut self.due)
    }

    pub fn subscribers(&self, topic: usize) -> Vec<Row> {
        self.rows
            .values()
            .filter(|row| row.subscriptions[topic])
            .copied()
            .collect()
    }

    pub fn session(&self, session: SessionId) -> Option<&Row> {
        self.rows.values().find(|row| row.claim.session == session)
    }

    fn release(&mut self, has_ended: impl Fn(&Row) -> bool) {
        for row in self
            .rows
            .values()
            .copied()
            .filter(has_ended)
            .collect::<Vec<_>>()
        {
            self.rows.remove(&row.client);
            if row.client < PERSISTENT {
                self.rows.insert(
                    row.client,
                    Row {
                        node: None,
                        will: None,
                        ..row
                    },
                );
            }
            if let Some(will) = row.will {
                self.make_due(will, Some((row.client, row.claim.epoch)));
            }
        }
    }

    fn make_due(&mut self, publication: Publication, will_of: Option<(usize, u64)>) {
        self.due.push(publication);
        let mut targets = Vec::new();
        for row in self
            .subscribers(publication.topic)
            .iter()
            .filter(|row| row.queues(publication))
        {
            row.target(publication).append_to(&mut targets);
        }
        if !targets.is_empty() {
            self.last_place += 1;
            self.outbox.push(Outgoing {
                place: self.last_place,
                serial: publication.serial,
                targets,
                will_of,
            });
        }
    }
}
