//! One run: random steps with faults, then a recovery after which no message may be missing.

use std::collections::VecDeque;

use crate::client::Up;
use crate::cluster::{Cluster, ROOMY, Setup};
use crate::group::Replica;
use crate::ledger::Ledger;
use crate::rules::Rule;
use crate::table::{Command, PERSISTENT, Table};

pub const STEPS: usize = 8_000;
const STALL_STEPS: u64 = 300;
const RECOVERY_ROUNDS_MAX: usize = 2_000;

pub fn run(setup: Setup, seed: u64) -> Ledger {
    let mut cluster = Cluster::new(setup, seed);
    cluster.trace(format_args!("{setup:?}, {:?}", cluster.conditions));
    cluster.write_journals();
    for _ in 0..STEPS {
        cluster.step();
        if cluster.ledger.failure.is_some() {
            return cluster.ledger;
        }
    }
    cluster.recover();
    cluster.judge_end();
    cluster.ledger
}

impl Cluster {
    fn step(&mut self) {
        self.now += 1;
        let (node, choice) = (self.any_node(), self.random.below(3_600));
        let is_ready = |lag| node > 0 || (self.now / STALL_STEPS).is_multiple_of(lag);
        match self.random.below(1_000) {
            0..220 => self.client_acts(choice % self.clients.len()),
            220..440 => {
                let all = &self.nodes[node].memory.connections;
                if !all.is_empty() {
                    self.read(node, all[choice % all.len()]);
                }
            }
            440..560 => {
                _ = is_ready(self.conditions.table_lag)
                    && self.apply_command(node)
                    && self.apply_command(node)
            }
            560..680 => _ = self.apply_entry(node) && self.apply_entry(node),
            680..740 if is_ready(self.conditions.proposal_lag) => self.send_batch(node),
            680..800 => self.append_batch(),
            800..860 => self.replicate(node, 1 + choice % 6),
            860..890 => self.commit(),
            890..920 => (0..self.nodes.len()).for_each(|to| self.forward(node, to)),
            920..945 => self.send_command(node),
            945..960 => self.do_duties(),
            960..975 => self.review_life(node),
            975..988 => self.steer(node),
            988 if self.conditions.ends_sessions => {
                _ = self.command(
                    node,
                    Command::Expire {
                        client: choice % PERSISTENT,
                    },
                )
            }
            988..990 => _ = self.command(node, Command::DelayEnds),
            990..993 if self.conditions.has_stray_connects => {
                self.stray_connect(choice % PERSISTENT, node)
            }
            990..996 => self.repair(node),
            996..998 if !self.nodes[node].journal.is_empty() => self.end_life(node),
            _ if self.random.one_in(self.conditions.calm) => self.fault(node),
            _ => {}
        }
        self.work(node);
    }

    fn repair(&mut self, node: usize) {
        (self.nodes[node].is_dead, self.nodes[node].is_paused) = (false, false);
        self.cut.retain(|(lower, _)| *lower != node);
    }

    fn fault(&mut self, node: usize) {
        let other = self.any_node();
        match self.random.below(10) {
            0..2 => self.crash(node),
            2 => self.nodes[node].is_paused = true,
            3 => self.install_snapshot(node, other),
            4..6 => self.cut_link(node, other),
            6..8 => self.elect(node),
            8 if self.can_lead(node) => self.table_leader = node,
            9 if self.random.one_in(8) => (0..self.nodes.len()).for_each(|node| self.crash(node)),
            _ => {}
        }
    }

    fn cut_link(&mut self, a: usize, b: usize) {
        if a != b {
            self.cut.insert((a.min(b), a.max(b)));
        }
    }

    fn crash(&mut self, node: usize) {
        self.ledger.count("crash");
        self.end_life(node);
        self.group.leader.take_if(|leader| *leader == node);
        // A second disk is lost only after the first one has been replaced.
        let has_copies = self.nodes.len() > 1 && self.nodes.iter().all(|node| !node.is_learner);
        let loses_vote = self.keeps(Rule::WipedDiskHasNoVote);
        let own = &mut self.nodes[node];
        (own.is_dead, own.replica) = (true, own.replica.through_snapshot());
        if has_copies && own.journal.is_empty() && self.random.one_in(4) {
            self.ledger.count("lost disk");
            (own.is_learner, own.stored) = (loses_vote, 0);
            (own.table, own.replica) = (Table::default(), Replica::new(self.conditions.id_space));
        }
    }

    fn recover(&mut self) {
        self.trace(format_args!("all faults end"));
        (0..self.nodes.len()).for_each(|node| self.repair(node));
        self.run_until("all nodes vote", |cluster| {
            cluster.nodes.iter().all(|node| !node.is_learner)
        });

        // The worst single link to lose is the one between two different leaders.
        let node = self.any_node();
        self.elect(node);
        self.cut_link(node, self.table_leader);
        self.run_until("all nodes but one serve", Cluster::serves_despite_cut);
        self.cut.clear();

        if self.conditions.waiting_max == ROOMY && self.setup.room_bytes.is_none() {
            self.run_until("only unacknowledged messages remain", Cluster::is_at_rest);
        }
        for client in &mut self.clients {
            client.will_withhold = false;
            if let Some((connection, id)) = client.connection.zip(client.withheld.take()) {
                self.connections[connection].up.push_back(Up::Puback(id));
            }
        }
        self.run_until("the cluster is at rest", Cluster::is_at_rest);
    }

    fn run_until(&mut self, goal: &str, is_reached: fn(&Cluster) -> bool) {
        for _ in 0..RECOVERY_ROUNDS_MAX {
            if self.ledger.failure.is_some() || is_reached(self) {
                return;
            }
            self.round();
        }
        self.ledger.fail(format!("stuck before {goal}"));
    }

    /// Gives every part a turn.
    fn round(&mut self) {
        self.now += 1;
        for node in 0..self.nodes.len() {
            self.steer(node);
            self.replicate(node, self.group.log.len());
            self.commit();
            while self.apply_command(node) || self.apply_entry(node) {}
            self.review_life(node);
            self.work(node);
            for connection in self.nodes[node].memory.connections.clone() {
                self.read(node, connection);
            }
            (0..self.nodes.len()).for_each(|to| self.forward(node, to));
            self.send_command(node);
            self.send_batch(node);
        }
        self.do_duties();
        while !self.group.wire.is_empty() {
            self.append_batch();
        }
        if !self.table.delayed.is_empty() {
            self.command(self.table_leader, Command::DelayEnds);
        }
        for client in 0..self.clients.len() {
            self.client_reads(client);
            if client < PERSISTENT && self.clients[client].connection.is_none() {
                self.connect(client);
            }
        }
    }

    fn serves_despite_cut(&self) -> bool {
        let serves =
            |node| self.is_serving(node) && self.hears_table(node) && self.hears_group(node);
        let count = (0..self.nodes.len()).filter(|node| serves(*node)).count();
        count + self.cut.len() >= self.nodes.len() && self.group.leader.is_some_and(serves)
    }

    fn is_at_rest(&self) -> bool {
        let queues = &self.group.reference.queues;
        let has_finished = self.clients.iter().all(|client| {
            let Some(wire) = client.connection.map(|at| &self.connections[at]) else {
                return client.number >= PERSISTENT;
            };
            let queue = client.session.and_then(|session| queues.queue(session));
            client.is_established
                && client.flights.is_empty()
                && !wire.is_node_gone
                && wire.up.is_empty()
                && wire.down.is_empty()
                && queue.is_none_or(|queue| {
                    queue.after(0).all(|d| Some(d.packet_id) == client.withheld)
                })
        });
        has_finished
            && queues.iter().len() == PERSISTENT
            && queues.orphans().next().is_none()
            && self.table.outbox.is_empty()
            && self.table.delayed.is_empty()
            && self.links.values().all(VecDeque::is_empty)
            && self
                .connections
                .iter()
                .all(|wire| wire.is_client_gone == wire.is_node_gone)
            && self.nodes.iter().all(|node| {
                node.table.index == self.table.index
                    && node.replica.applied == self.group.log.len()
                    && node.journal.is_empty()
                    && node.memory.commands.is_empty()
                    && node.memory.proposer.is_idle()
            })
    }
}
