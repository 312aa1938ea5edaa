//! A model of the broker around the real queues. A node names each connection by the epoch of its claim.

mod connections;
mod delivering;
mod duties;
mod import;
mod publishing;
mod sweep;

use std::collections::{BTreeMap, VecDeque};

use raftmq_state::queues::{Claim, Effects, Message, Queue, SessionId, Target};

use self::connections::Served;
pub use self::publishing::Mail;
use crate::client::Down;
use crate::cluster::Cluster;
use crate::group::{Proposer, Replica};
use crate::ledger::{Serial, serial};
use crate::rules::Rule;
use crate::table::{Command, Table};

#[derive(Default)]
pub struct Node {
    pub is_dead: bool,
    pub is_paused: bool,
    /// It has lost its disk, and has no vote until it has caught up.
    pub is_learner: bool,
    pub life: u64,
    pub table: Table,
    /// The number of the group's entries on its disk.
    pub stored: usize,
    pub replica: Replica,
    pub journal: Vec<import::Item>,
    pub memory: Memory,
}

impl Node {
    pub fn is_active(&self) -> bool {
        !self.is_dead && !self.is_paused
    }
}

/// The state that ends with a life.
#[derive(Default)]
pub struct Memory {
    pub proposer: Proposer,
    pub connections: Vec<usize>,
    /// Commands on their way to the table.
    pub commands: VecDeque<Command>,
    served: BTreeMap<u64, Served>,
    pending_duties: usize,
    import: import::Step,
}

/// The reason of a proposal. It tells the node how to go on, and the judge what to check.
#[derive(Clone, Debug)]
pub enum Purpose {
    Unawaited,
    Claimed {
        epoch: u64,
    },
    /// `open`: the QoS 2 messages that the connection was sent and has not completed.
    Disconnected {
        claim: Claim,
        open: Vec<Serial>,
    },
    Published {
        client: usize,
        epoch: u64,
        serial: Serial,
        packet_id: u16,
    },
    Released {
        epoch: u64,
        packet_id: u16,
    },
    Received {
        epoch: u64,
        packet_id: u16,
    },
    Skipped {
        epoch: u64,
    },
    Import(import::Step),
    Duty(Duty),
}

#[derive(Clone, Copy, Debug)]
pub enum Duty {
    End(SessionId),
    CarryWill {
        client: usize,
        epoch: u64,
        place: u64,
    },
    Other,
}

#[derive(Default)]
pub struct Observer {
    sendable: Vec<u64>,
    passed: Vec<(SessionId, Serial)>,
}

impl Effects for Observer {
    fn sendable(&mut self, _: SessionId, queue: &Queue) {
        self.sendable.push(queue.epoch());
    }

    fn passed(&mut self, target: Target<'_>, message: &Message) {
        self.passed.push((target.session, serial(message)));
    }
}

impl Cluster {
    fn served(&mut self, node: usize, epoch: u64) -> &mut Served {
        self.nodes[node]
            .memory
            .served
            .get_mut(&epoch)
            .expect("an open connection")
    }

    fn if_served(&mut self, node: usize, epoch: u64, change: impl FnOnce(&mut Served)) {
        if let Some(served) = self.nodes[node].memory.served.get_mut(&epoch) {
            change(served);
        }
    }

    pub fn observed(&mut self, node: usize, observer: Observer) {
        for epoch in observer.sendable {
            self.if_served(node, epoch, |served| served.outbound.is_idle = false);
        }
        for (session, serial) in observer.passed {
            if let Some(row) = self.nodes[node].table.session(session) {
                self.send(node, row.claim.epoch, Down::Direct(serial));
            }
        }
    }

    /// The node has applied its own proposal.
    pub fn resolve(&mut self, node: usize, purpose: &Purpose) {
        match *purpose {
            Purpose::Unawaited | Purpose::Disconnected { .. } => {}
            Purpose::Claimed { epoch } => {
                self.if_served(node, epoch, |served| served.awaits_claim = false)
            }
            Purpose::Published { .. } if !self.keeps(Rule::PubackWaits) => {}
            Purpose::Released { .. } if !self.keeps(Rule::PubcompWaits) => {}
            Purpose::Published {
                epoch, packet_id, ..
            }
            | Purpose::Released { epoch, packet_id } => {
                self.if_served(node, epoch, |served| served.inbound.part_done(packet_id));
            }
            Purpose::Received { epoch, packet_id } => {
                self.send(node, epoch, Down::Pubrel(packet_id))
            }
            Purpose::Skipped { epoch } => {
                self.if_served(node, epoch, |served| served.outbound.pending_skips -= 1)
            }
            Purpose::Import(next) => self.nodes[node].memory.import = next,
            Purpose::Duty(_) => self.nodes[node].memory.pending_duties -= 1,
        }
    }

    /// Applies the next command on a node. Returns whether there was one.
    pub fn apply_command(&mut self, node: usize) -> bool {
        let next = self.table_log.get(self.nodes[node].table.index as usize);
        let Some(&command) = next.filter(|_| self.hears_table(node)) else {
            return false;
        };
        for due in self.nodes[node].table.apply(command) {
            for row in self.nodes[node]
                .table
                .subscribers(due.topic)
                .iter()
                .filter(|row| !row.queues(due))
            {
                self.send(node, row.claim.epoch, Down::Direct(due.serial));
            }
        }
        match command {
            Command::Claim { client, .. } => self.claim_applied(node, client),
            Command::Store {
                publication, epoch, ..
            } => self.unpark(node, epoch, publication.serial),
            _ => {}
        }
        true
    }

    pub fn send_command(&mut self, node: usize) {
        if self.hears_table(node)
            && let Some(command) = self.nodes[node].memory.commands.pop_front()
        {
            self.command(node, command);
        }
    }

    /// Sends all packets that wait for nothing more.
    pub fn work(&mut self, node: usize) {
        if !self.is_serving(node) {
            return;
        }
        self.import(node);
        let mut next = 0;
        while let Some((&epoch, served)) = self.nodes[node].memory.served.range(next..).next() {
            next = epoch + 1;
            if served.is_established {
                self.send_suback(node, epoch);
                self.send_answers(node, epoch);
                self.deliver(node, epoch);
            } else {
                self.establish(node, epoch);
            }
        }
    }
}
