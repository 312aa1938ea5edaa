//! The state of one run, and the network between its parts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Arguments;

use raftmq_state::queues::IdSpace;

use crate::client::{Client, Down, Up};
use crate::group::{Group, Replica};
use crate::ledger::Ledger;
use crate::node::{Mail, Node};
use crate::random::Random;
use crate::rules::Rule;
use crate::table::{CLIENT_IDS, Command, Table};

/// A limit that no queue of a run reaches.
pub const ROOMY: u32 = 1_000;

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub nodes: usize,
    pub without: Option<Rule>,
    pub traces: bool,
    /// The room that the leader sets. `None`: the cluster uses no record of protocol version 7.
    pub room_bytes: Option<u64>,
}

/// The properties of a run that its seed chooses.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    pub id_space: IdSpace,
    pub waiting_max: u32,
    /// The limit of all queues together.
    pub bytes_max: u64,
    pub step_ms: u64,
    /// One in so many faults happens.
    pub calm: usize,
    /// A client loses its connection in one of so many turns.
    pub connection_turns: usize,
    /// Node 0 applies the table, and proposes, in one of so many periods.
    pub table_lag: u64,
    pub proposal_lag: u64,
    pub has_stray_connects: bool,
    /// Only a session that lasts to the end of a run can show that a message is missing.
    pub ends_sessions: bool,
    /// The topic and QoS of most messages. Only messages that share both have an order.
    pub focus: Option<(usize, u8)>,
}

/// Either end of a connection may be gone before the other one notices.
#[derive(Debug, Default)]
pub struct Connection {
    pub client: usize,
    pub window: u16,
    pub takes_large: bool,
    pub up: VecDeque<Up>,
    pub down: VecDeque<Down>,
    pub is_client_gone: bool,
    pub is_node_gone: bool,
}

pub struct Cluster {
    pub setup: Setup,
    pub conditions: Conditions,
    pub random: Random,
    pub now: u64,
    pub nodes: Vec<Node>,
    /// Pairs of nodes without a link, the lower number first.
    pub cut: BTreeSet<(usize, usize)>,
    pub links: BTreeMap<(usize, usize), VecDeque<Mail>>,
    pub group: Group,
    pub table_leader: usize,
    /// A command is committed as soon as it reaches the leader.
    pub table_log: Vec<Command>,
    /// The table after its whole log.
    pub table: Table,
    pub connections: Vec<Connection>,
    pub clients: Vec<Client>,
    pub ledger: Ledger,
}

impl Cluster {
    pub fn new(setup: Setup, seed: u64) -> Cluster {
        let mut random = Random::new(seed);
        let id_space = random.pick(&[
            IdSpace {
                highest: 5,
                front: 3,
            },
            IdSpace {
                highest: 8,
                front: 7,
            },
            IdSpace {
                highest: 12,
                front: 9,
            },
        ]);
        let conditions = Conditions {
            id_space,
            waiting_max: random.pick(&[0, 2, 8, ROOMY, ROOMY]),
            bytes_max: random.pick(&[1_000, 3_000, u64::MAX, u64::MAX]),
            step_ms: random.pick(&[10, 1_000]),
            calm: 1 + random.below(8),
            connection_turns: random.pick(&[20, 40, 150]),
            table_lag: random.pick(&[1, 1, 3]),
            proposal_lag: random.pick(&[1, 1, 4]),
            has_stray_connects: random.one_in(3),
            ends_sessions: random.one_in(2),
            focus: random.pick(&[None, None, Some((0, 1)), Some((0, 2))]),
        };
        Cluster {
            setup,
            conditions,
            random,
            now: 0,
            nodes: (0..setup.nodes)
                .map(|_| Node {
                    replica: Replica::new(id_space),
                    ..Node::default()
                })
                .collect(),
            cut: BTreeSet::new(),
            links: BTreeMap::new(),
            group: Group {
                reference: Replica::new(id_space),
                ..Group::default()
            },
            table_leader: 0,
            table_log: Vec::new(),
            table: Table::default(),
            connections: Vec::new(),
            clients: (0..CLIENT_IDS.len())
                .map(|number| Client {
                    number,
                    ..Client::default()
                })
                .collect(),
            ledger: Ledger {
                room_bytes: setup.room_bytes,
                ..Ledger::default()
            },
        }
    }

    pub fn keeps(&self, rule: Rule) -> bool {
        self.setup.without != Some(rule)
    }

    pub fn trace(&self, text: Arguments<'_>) {
        if self.setup.traces {
            println!("{:6} {text}", self.now);
        }
    }

    pub fn any_node(&mut self) -> usize {
        self.random.below(self.nodes.len())
    }

    pub fn reaches(&self, a: usize, b: usize) -> bool {
        self.nodes[a].is_active()
            && self.nodes[b].is_active()
            && !self.cut.contains(&(a.min(b), a.max(b)))
    }

    /// The voters that a node reaches.
    pub fn voters(&self, node: usize) -> impl Iterator<Item = usize> {
        (0..self.nodes.len())
            .filter(move |other| !self.nodes[*other].is_learner && self.reaches(node, *other))
    }

    pub fn can_lead(&self, node: usize) -> bool {
        !self.nodes[node].is_learner && self.voters(node).count() > self.nodes.len() / 2
    }

    pub fn hears_table(&self, node: usize) -> bool {
        self.reaches(node, self.table_leader) && self.can_lead(self.table_leader)
    }

    pub fn is_serving(&self, node: usize) -> bool {
        let own = &self.nodes[node];
        own.is_active() && own.table.up.get(&node) == Some(&own.life)
    }

    /// Whether all nodes that are up have applied the table up to `index`.
    pub fn is_fenced(&self, node: usize, index: u64) -> bool {
        let table = &self.nodes[node].table;
        table.index >= index
            && table
                .up
                .keys()
                .all(|other| self.nodes[*other].table.index >= index)
    }

    /// Commits a command and returns its index. `None`: the node has no leader.
    pub fn command(&mut self, node: usize, command: Command) -> Option<u64> {
        self.hears_table(node).then_some(())?;
        self.trace(format_args!("table {}: {command:?}", self.table.index + 1));
        self.table_log.push(command);
        if let Command::Store {
            publication, epoch, ..
        } = command
        {
            self.judge_store(publication.serial, epoch);
        }
        for due in self.table.apply(command) {
            self.expect_arrival(due.serial, self.now);
        }
        Some(self.table.index)
    }
}
