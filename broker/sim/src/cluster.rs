//! The machines of a run, with a service manager that restarts their processes and an operator who replaces disks.

mod jobs;

use crate::{
    connectors::Database,
    disk::{Condition, Disk, Fuse, Image},
    history::History,
    machine::{Machine, SKEW_MS_MAX, now_ms},
    network::Network,
    node::{Process, Setup},
};
use raftmq_proto::{v1, versions::Spoken};
use raftmq_store::health::NodeState;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use std::{
    ops::RangeInclusive,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

/// Two clocks differ by less than the margin of a lease, which is a fifteenth.
const DRIFT_PER_MILLE_MAX: i32 = 30;
const OPERATOR_INTERVAL_MS: u64 = 500;
const FLOOD_BYTES: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Kill,
    PowerCut,
}

/// The operator's work on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// `ctl remove`. Then the disk is wiped, and the node joins again.
    Remove,
    /// `ctl join`, until the node votes.
    Join,
}

pub struct Node {
    pub process: Option<Process>,
    /// The disk while no process runs.
    pub image: Image,
    pub condition: Condition,
    pub start_at_ms: u64,
    pub paused_until_ms: u64,
    pub job: Option<Job>,
    /// For how long the node has been copying data without a break.
    behind_ms: u64,
    /// A fault has given this node a reason to end, or not to start.
    pub is_damaged: bool,
    /// A bit has flipped in a file of a stream. The node has to repair that by itself.
    pub has_damaged_stream: bool,
    pub has_lacked_space: bool,
    /// The disk was replaced, by an empty one or by an older copy.
    pub has_lost_data: bool,
    /// The wall clock is ahead by this much, beyond its usual skew.
    pub clock_error_ms: i64,
    /// The disk is empty, and no command has admitted it.
    is_stranger: bool,
    /// The time that a pause has kept from the process.
    missed_ms: u64,
    drift_per_mille: i32,
    /// Thousandths of a millisecond that the machine's clock has not shown yet.
    credit: i32,
    skew_ms: i64,
    down_ms: u64,
    /// The last command, with its time, and whether it has succeeded.
    command: Option<(u64, Arc<OnceLock<bool>>)>,
}

pub struct Cluster {
    pub setup: Setup,
    pub network: Network,
    pub database: Database,
    pub dice: StdRng,
    pub history: History,
    /// The operator has the nodes' jobs wait.
    pub is_operator_away: bool,
    nodes: Vec<Node>,
    cluster_id: Option<String>,
}

impl Cluster {
    pub fn new(setup: Setup, mut dice: StdRng) -> Cluster {
        let node = |_| Node {
            process: None,
            image: Image::default(),
            condition: Condition::GOOD,
            start_at_ms: dice.random_range(0..1000),
            paused_until_ms: 0,
            job: None,
            behind_ms: 0,
            is_damaged: false,
            has_damaged_stream: false,
            has_lacked_space: false,
            has_lost_data: false,
            clock_error_ms: 0,
            is_stranger: false,
            missed_ms: 0,
            drift_per_mille: dice.random_range(-1..=1) * DRIFT_PER_MILLE_MAX,
            credit: 0,
            skew_ms: dice.random_range(0..SKEW_MS_MAX) as i64,
            down_ms: 0,
            command: None,
        };
        let mut history = History::default();
        (history.nodes, history.has_little_room) = (setup.nodes, setup.has_little_room);
        Cluster {
            nodes: (0..setup.nodes).map(node).collect(),
            network: Network::new(setup.nodes, StdRng::from_rng(&mut dice)),
            database: Database::new(dice.random()),
            setup,
            dice,
            history,
            is_operator_away: false,
            cluster_id: None,
        }
    }

    pub fn ids(&self) -> RangeInclusive<usize> {
        1..=self.nodes.len()
    }

    pub fn node(&mut self, id: usize) -> &mut Node {
        &mut self.nodes[id - 1]
    }

    /// The process of a node, unless it is paused.
    pub fn process(&self, id: usize) -> Option<&Process> {
        let node = &self.nodes[id - 1];
        node.process.as_ref().filter(|_| node.missed_ms == 0)
    }

    pub fn is_ready(&self, id: usize) -> bool {
        self.process(id).is_some_and(Process::is_ready)
    }

    pub fn leader(&self) -> Option<usize> {
        let leads = |id: &usize| {
            self.process(*id)
                .and_then(|it| it.ask(|engine| engine.store.leads()))
                == Some(true)
        };
        self.ids().filter(|id| self.is_ready(*id)).find(leads)
    }

    pub fn is_healthy(&self) -> bool {
        self.ids()
            .all(|id| self.is_ready(id) && self.nodes[id - 1].job.is_none())
    }

    /// The state of each node, for a report.
    pub fn describe(&self) -> String {
        let state = |id| {
            let health = self
                .process(id)
                .and_then(|it| it.ask(|engine| engine.store.health()));
            format!(
                "\n    node {id}: {health:?}, job {:?}",
                self.nodes[id - 1].job
            )
        };
        self.ids().map(state).collect()
    }

    pub fn step(&mut self) {
        self.network.deliver();
        for id in self.ids() {
            self.step_node(id);
            if now_ms().is_multiple_of(OPERATOR_INTERVAL_MS) {
                let state = self.process(id).and_then(Process::state);
                let node = self.node(id);
                // Each further snapshot of a copy interrupts the node's lease.
                let goes_on =
                    node.behind_ms > 0 && state.is_some_and(|it| it != NodeState::Serving);
                let is_behind = state == Some(NodeState::Behind) || goes_on;
                node.behind_ms = u64::from(is_behind) * (node.behind_ms + OPERATOR_INTERVAL_MS);
                self.watch(id);
                self.operate(id);
            }
        }
    }

    pub fn longest_copy_ms(&self) -> u64 {
        let times_ms = self.nodes.iter().map(|node| node.behind_ms);
        times_ms.max().unwrap_or(0)
    }

    fn step_node(&mut self, id: usize) {
        // A run's segments are so small that a node with a slow disk would copy them for ever.
        let flush_ms_min = match self.longest_copy_ms() > 0 {
            true => 0,
            false => self.setup.flushes_ms_min[(id - 1) % 3],
        };
        let node = &mut self.nodes[id - 1];
        let Some(process) = &node.process else {
            if now_ms() >= node.start_at_ms {
                self.start(id);
            }
            return;
        };
        node.credit += 1000 + node.drift_per_mille;
        let steps = node.credit as u64 / 1000;
        node.credit %= 1000;
        if now_ms() < node.paused_until_ms {
            node.missed_ms += steps;
            return;
        }
        if node.missed_ms > 0 {
            process.skip(Duration::from_millis(std::mem::take(&mut node.missed_ms)));
        }
        process.machine.disk.lock().condition = Condition {
            flush_ms: node.condition.flush_ms.max(flush_ms_min),
            ..node.condition
        };
        let ahead_ms = node.skew_ms + node.clock_error_ms;
        process.machine.ahead_ms.store(ahead_ms, Ordering::Relaxed);
        (0..steps).for_each(|_| process.step());
        self.history
            .note_facts(id, &mut process.machine.disk.lock().facts);
        for item in process.machine.disk.lock().flushed.drain(..) {
            self.history.flushed_by.entry(item).or_default().insert(id);
        }
        if node.condition.free_bytes < Condition::GOOD.free_bytes {
            self.history.is_tight(id);
        }
        if !self.history.accounts.0.is_empty() && !process.has_lease() {
            self.history.lacks_lease(id);
        }
        let has_lost_power = process.machine.disk.lock().remains.is_some();
        let down_ms = node.down_ms;
        match process.exit().cloned() {
            _ if has_lost_power => self.end(id, Ending::PowerCut, down_ms),
            Some(Ok(())) => self.end(id, Ending::Kill, down_ms),
            Some(Err(reason)) => self.failed(id, &reason),
            None => {}
        }
    }

    fn start(&mut self, id: usize) {
        tracing::info!("node {id} starts");
        let node = &mut self.nodes[id - 1];
        let disk = Disk::mount(&node.image, node.condition)
            .expect("a directory")
            .into();
        let uptime = Duration::from_millis(10_000 + now_ms());
        self.network.listen(id);
        node.process = Some(Process::start(
            Machine {
                id,
                ahead_ms: (node.skew_ms + node.clock_error_ms).into(),
                uptime,
                cluster_clock: Arc::default(),
                disk,
            },
            &self.setup,
            &self.network,
            &self.database,
        ));
    }

    fn failed(&mut self, id: usize, reason: &str) {
        tracing::info!("node {id} has failed: {reason}");
        self.end(id, Ending::Kill, 500);
        let node = self.node(id);
        let lacks_space = reason.contains("is full") || reason.contains("no storage space");
        if node.has_lacked_space && lacks_space {
            return;
        }
        match node.is_damaged {
            true => self.wipe(id),
            false => self.history.violation(format!(
                "node {id} has failed with an intact disk: {reason}"
            )),
        }
    }

    /// Ends the process, if one runs. The next one starts after `down_ms`.
    pub fn end(&mut self, id: usize, ending: Ending, down_ms: u64) {
        let node = &mut self.nodes[id - 1];
        (node.start_at_ms, node.paused_until_ms, node.missed_ms) = (now_ms() + down_ms, 0, 0);
        let Some(process) = node.process.take() else {
            return;
        };
        tracing::info!("node {id} ends by {ending:?} for {down_ms} ms");
        let mut disk = process.machine.disk.lock();
        self.history.note_facts(id, &mut disk.facts);
        let power_cut = (ending == Ending::PowerCut).then_some(&mut self.dice);
        node.image = disk
            .remains
            .take()
            .unwrap_or_else(|| disk.image(power_cut).expect("the files"));
        disk.fuse = None;
        drop(disk);
        if ending == Ending::PowerCut {
            self.network.cut_power(id);
        }
        self.network.end_process(id);
        self.history.note_death(id);
        process.end();
    }

    /// SIGTERM, and a new process `down_ms` after the end of this one.
    pub fn stop(&mut self, id: usize, down_ms: u64) {
        let node = self.node(id);
        node.down_ms = down_ms;
        node.process.iter().for_each(Process::ask_to_stop);
    }

    /// The power fails in the middle of one of the next flushes.
    pub fn cut_power_in_flush(&mut self, id: usize, down_ms: u64) {
        let (flushes, dice) = (
            self.dice.random_range(0..30),
            StdRng::from_rng(&mut self.dice),
        );
        let fuse = Fuse {
            flushes,
            dice,
            network: self.network.clone(),
            host: id,
        };
        let node = self.node(id);
        node.down_ms = down_ms;
        if let Some(process) = &node.process {
            process.machine.disk.lock().fuse = Some(fuse);
        }
    }

    pub fn wipe(&mut self, id: usize) {
        tracing::info!("node {id} gets an empty disk");
        self.end(id, Ending::Kill, 300);
        self.replace_disk(id, Image::default());
        let needs_command = !self.setup.manages_members;
        let node = self.node(id);
        // A command for the previous disk may still be under way, and admit this one.
        node.is_stranger |= needs_command && node.job != Some(Job::Join);
        node.job = Some(Job::Join);
        node.command = None;
        (node.is_damaged, node.has_lost_data) = (false, true);
    }

    /// Gives a node without a process another disk.
    pub fn replace_disk(&mut self, id: usize, image: Image) {
        assert!(self.node(id).process.is_none(), "the disk is in use");
        self.node(id).image = image;
        self.history.copies.lose_disk(id);
    }

    /// The disk as it is now.
    pub fn image(&self, id: usize) -> Image {
        let node = &self.nodes[id - 1];
        let current = node
            .process
            .as_ref()
            .map(|process| process.machine.disk.lock().image(None));
        current.map_or_else(|| node.image.clone(), |image| image.expect("the files"))
    }

    /// `ctl drain`, or `ctl undrain` without a rate.
    pub fn drain(&mut self, id: usize, clients_per_second: Option<u32>) {
        let drain = clients_per_second.map(|clients_per_second| v1::Drain {
            clients_per_second,
            since_ms: 1,
        });
        let kind = Some(v1::op::Kind::SetDrain(v1::SetDrain {
            node_id: id as u64,
            drain,
        }));
        if let Some(process) = self.any_ready() {
            process
                .begin(|engine| async move { _ = engine.proposer.propose(v1::Op { kind }).await });
        }
    }

    /// Empties the queue of a persistent session.
    pub fn purge(&mut self, client_id: &'static str) {
        if let Some(process) = self.any_ready() {
            process
                .begin(|engine| async move { _ = raftmq_engine::purge(&engine, client_id).await });
        }
    }

    /// Retains many messages at once, as the HTTP API can. Every node that gets them compacts the log of its table.
    pub fn flood(&mut self, id: usize) {
        let message = v1::Message {
            topic: "flood".into(),
            payload: vec![b'x'; FLOOD_BYTES].into(),
            retain: true,
            ..v1::Message::default()
        };
        let set = v1::SetRetained {
            message: Some(message),
            ..v1::SetRetained::default()
        };
        let Some(process) = self.process(id) else {
            return;
        };
        for _ in 0..self.setup.snapshot_log_bytes as usize * 2 / FLOOD_BYTES + 12 {
            let kind = Some(v1::op::Kind::SetRetained(set.clone()));
            process
                .begin(|engine| async move { _ = engine.proposer.propose(v1::Op { kind }).await });
        }
    }

    pub fn is_draining(&self, id: usize) -> bool {
        self.process(id)
            .and_then(|it| it.ask(|engine| engine.draining.order().is_some()))
            == Some(true)
    }

    pub fn any_ready(&mut self) -> Option<&Process> {
        let ready: Vec<_> = self.ids().filter(|id| self.is_ready(*id)).collect();
        let chosen = ready.into_iter().choose(&mut self.dice)?;
        self.process(chosen)
    }

    /// The promises that only a look at the nodes can check.
    fn watch(&mut self, id: usize) {
        if !self.is_ready(id) {
            return;
        }
        let own = self
            .process(id)
            .and_then(|process| process.ask(|engine| engine.cluster_id()));
        if self
            .cluster_id
            .get_or_insert_with(|| own.clone().unwrap_or_default())
            != &own.unwrap_or_default()
        {
            self.history
                .violation(format!("G9: node {id} serves in a second cluster"));
        }
        if self.node(id).is_stranger {
            self.history.violation(format!(
                "G9: node {id} serves with a wiped disk that nobody has admitted"
            ));
        }
        self.history.served(id, now_ms(), "/ready");
        let version =
            |process: &Process| process.ask(|engine| engine.store.table().read().protocol_in_use());
        if let Some(version) = self.process(id).and_then(version)
            && version < Spoken::OWN.newest
        {
            self.history.violation(format!(
                "G9: node {id} serves by the rules of protocol version {version}"
            ));
        }
    }
}
