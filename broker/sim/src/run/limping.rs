//! Runs in which one node limps, all nodes are equally slow, or one is only far away.
//!
//! A node whose delay stays at 100 ms or more must be on standby or down within a minute, and return when it is well or
//! an operator says so. A smaller delay drains no node. No other node may be named, drained or lose a client (G14). The
//! ordinary checker then demands all other promises.

use super::{Run, Stuck};
use crate::{
    client::Probe,
    cluster::{Cluster, Ending},
    disk::Condition,
    inspection,
    machine::now_ms,
    network::Obstacle,
    node::Setup,
};
use raftmq_store::table::Drain;
use rand::RngExt;

const RELIEF_MS: u64 = 60_000;
/// The delay fades within 15 s, and the node must then be well for 30 s.
const RETURN_MS: u64 = 60_000;
const MEASURING_MS: u64 = 4_000;
const LOOK_MS: u64 = 500;
/// The delay from which the documentation promises a drain.
const HARMFUL_US: u64 = 100_000;
/// The time in which a delay reaches its level.
const RISE_MS: u64 = 20_000;
/// Longer than the cluster takes to drain a node whose delay is known.
const UNDRAINED_MS: u64 = 30_000;

#[derive(Clone, Copy, Debug)]
enum Limp {
    Disk {
        flush_ms: u64,
    },
    /// Short periods stand for a CPU quota.
    Pauses {
        pause_ms: u64,
        run_ms: u64,
    },
    Loss {
        percent: u32,
    },
    Crashes {
        period_ms: u64,
    },
    Distance,
}

struct Scenario {
    limp: Limp,
    /// The nodes that have the fault now.
    affected: Vec<usize>,
    /// The only node that may be named or drained.
    sick: Option<usize>,
    /// One on each other node.
    probes: Vec<Probe>,
    /// The delay of the sick node at each look.
    delays_us: Vec<u64>,
}

/// With the smallest logs, any follower that is a moment late needs a snapshot, and so loses its clients.
pub(super) fn adjust(setup: &mut Setup) {
    setup.log_keep_bytes = 1 << 20;
    setup.snapshot_log_bytes = 64 << 10;
    setup.has_little_room = false;
}

impl Scenario {
    /// The seeds take the cases in turn. In every other round, the leader has the fault.
    fn of(seed: u64, cluster: &mut Cluster) -> Scenario {
        let leader = cluster.leader().unwrap_or(1);
        let node = if (seed / 8).is_multiple_of(2) {
            leader
        } else {
            leader % cluster.setup.nodes + 1
        };
        let dice = &mut cluster.dice;
        let limp = match seed % 8 {
            0 => Limp::Disk {
                flush_ms: dice.random_range(200..600),
            },
            1 => Limp::Pauses {
                pause_ms: dice.random_range(300..1_200),
                run_ms: dice.random_range(100..500),
            },
            2 => Limp::Pauses {
                pause_ms: dice.random_range(180..197),
                run_ms: 4,
            },
            3 | 4 => Limp::Loss {
                percent: dice.random_range(10..30),
            },
            5 => Limp::Crashes {
                period_ms: dice.random_range(3_000..6_000),
            },
            6 => Limp::Disk {
                flush_ms: dice.random_range(30..90),
            },
            _ => Limp::Distance,
        };
        let sick = (seed % 8 < 6).then_some(node);
        let healthy = cluster.ids().filter(|id| Some(*id) != sick);
        Scenario {
            limp,
            affected: cluster
                .ids()
                .filter(|id| *id == node || seed % 8 == 6)
                .collect(),
            sick,
            delays_us: Vec::new(),
            probes: healthy
                .map(|id| Probe::connect(&cluster.network, id))
                .collect(),
        }
    }

    fn inject(&self, cluster: &mut Cluster) {
        let mut obstacles = Vec::new();
        for id in cluster.ids() {
            cluster.node(id).condition = Condition::GOOD;
        }
        for &id in &self.affected {
            match self.limp {
                Limp::Disk { flush_ms } => cluster.node(id).condition.flush_ms = flush_ms,
                Limp::Pauses { pause_ms, run_ms } if now_ms().is_multiple_of(pause_ms + run_ms) => {
                    cluster.node(id).paused_until_ms = now_ms() + pause_ms;
                }
                Limp::Crashes { period_ms } if now_ms().is_multiple_of(period_ms) => {
                    cluster.end(id, Ending::Kill, 1_000)
                }
                Limp::Pauses { .. } | Limp::Crashes { .. } => {}
                Limp::Loss { percent } => obstacles.push(Obstacle::Loss(id, percent)),
                Limp::Distance if cluster.network.distance().round_trip_ms > 0 => {}
                Limp::Distance => obstacles.extend(cluster.ids().flat_map(|other| {
                    [
                        Obstacle::Delay(id, other, 40),
                        Obstacle::Delay(other, id, 40),
                    ]
                })),
            }
        }
        cluster.network.set_obstacles(obstacles);
    }

    /// A node's drain, as a healthy node knows it.
    fn drain_of(&self, cluster: &Cluster, id: usize) -> Option<Drain> {
        let nodes = cluster
            .process(self.probes[0].node)?
            .ask(|engine| engine.store.table().nodes())?;
        nodes.iter().find(|node| node.node_id == id as u64)?.drain
    }

    fn delay_us(&self, cluster: &Cluster) -> Option<u64> {
        let delays = cluster
            .process(self.probes[0].node)?
            .ask(|engine| engine.store.delays())?;
        let of_sick = delays
            .iter()
            .find(|delay| Some(delay.node_id as usize) == self.sick)?;
        Some(of_sick.delay_us)
    }

    fn term(&self, cluster: &Cluster) -> Option<u64> {
        cluster
            .process(self.probes[0].node)?
            .ask(|engine| engine.store.status().term)
    }

    fn check(&self, cluster: &mut Cluster) {
        let reports = cluster
            .ids()
            .filter_map(|id| cluster.process(id)?.ask(|engine| engine.store.delays()));
        let named = Vec::from_iter(
            reports
                .flatten()
                .filter(|delay| delay.is_slow)
                .map(|delay| delay.node_id as usize),
        );
        for Probe {
            node, is_closed, ..
        } in &self.probes
        {
            if *is_closed {
                cluster.history.violation(format!(
                    "G14: {:?} has disconnected a client of the healthy node {node}",
                    self.limp
                ));
            }
            if named.contains(node) || self.drain_of(cluster, *node).is_some() {
                cluster.history.violation(format!(
                    "{:?} is blamed on the healthy node {node}",
                    self.limp
                ));
            }
        }
    }
}

impl Run {
    pub(super) fn phases_with_limping(&mut self) -> Result<(), Stuck> {
        self.await_health()?;
        let mut scenario = Scenario::of(self.seed, &mut self.cluster);
        let affected = std::mem::take(&mut scenario.affected);
        let usual_ms = self.measure(&mut scenario)?;
        tracing::info!("{:?} begins on the nodes {affected:?}", scenario.limp);
        scenario.affected = affected;
        match scenario.sick {
            Some(sick) => self.expect_relief(&mut scenario, sick, usual_ms)?,
            None => {
                let term = scenario.term(&self.cluster);
                self.play(&mut scenario, RELIEF_MS, |_, _| false)?;
                self.demand(
                    scenario.term(&self.cluster) == term,
                    &scenario,
                    "no election",
                )?;
            }
        }
        self.fleet.is_calm = false;
        self.recover()?;
        self.come_to_rest()?;
        inspection::compare_nodes(self)
    }

    fn expect_relief(
        &mut self,
        scenario: &mut Scenario,
        sick: usize,
        usual_ms: u64,
    ) -> Result<(), Stuck> {
        scenario.delays_us.clear();
        let is_out = self.play(scenario, RELIEF_MS, |scenario, cluster| {
            scenario
                .drain_of(cluster, sick)
                .is_some_and(|drain| drain.is_standby)
        })?;
        // A node that is too sick to catch up stays down, and nobody waits for it either.
        let observer = self.cluster.process(scenario.probes[0].node);
        let is_up = observer.and_then(|process| {
            process.ask(|engine| engine.store.table().read().is_node_up((sick as u64).into()))
        });
        if !is_out && is_up == Some(false) {
            return Ok(());
        }
        let mut settled = scenario.delays_us.iter().skip((RISE_MS / LOOK_MS) as usize);
        // The slow disks of these runs are always above the threshold.
        let is_mild = settled.any(|delay_us| *delay_us < HARMFUL_US)
            && !matches!(scenario.limp, Limp::Disk { .. });
        let highest_us = scenario.delays_us.iter().copied().max().unwrap_or(0);
        tracing::info!(is_out, highest_us, "the time for the relief is over");
        if !is_out && is_mild {
            // A delay that has only just crossed the threshold can still cause a drain.
            scenario.affected.clear();
            self.fleet.is_calm = true;
            self.play(scenario, RISE_MS, |_, _| false)?;
            return self.expect_return(scenario, sick);
        }
        self.demand(is_out, scenario, "standby within a minute")?;
        self.demand(
            highest_us >= HARMFUL_US,
            scenario,
            "no drain for a small delay",
        )?;
        let wait_ms = self.measure(scenario)?;
        let what = format!("the usual SUBACK after {usual_ms} ms, not {wait_ms} ms");
        self.demand(wait_ms <= (3 * usual_ms).max(50), scenario, &what)?;
        // In the other runs an operator ends the drain, while the node may be far behind.
        if self.cluster.dice.random_ratio(1, 4) {
            scenario.affected.clear();
            self.fleet.is_calm = true;
            return self.expect_return(scenario, sick);
        }
        self.cluster.drain(sick, None);
        let is_drained =
            |scenario: &Scenario, cluster: &Cluster| scenario.drain_of(cluster, sick).is_some();
        // The sick node can have got the operator's request, and lost it.
        if !self.play(scenario, MEASURING_MS, |scenario, cluster| {
            !is_drained(scenario, cluster)
        })? {
            return Ok(());
        }
        let is_drained_again = self.play(scenario, UNDRAINED_MS, is_drained)?;
        self.demand(
            !is_drained_again,
            scenario,
            "no drain after the operator's undrain",
        )
    }

    fn expect_return(&mut self, scenario: &mut Scenario, sick: usize) -> Result<(), Stuck> {
        let is_back = self.play(scenario, RETURN_MS, |scenario, cluster| {
            scenario.drain_of(cluster, sick).is_none()
        })?;
        self.demand(is_back, scenario, "the return of the node")
    }

    /// The highest median time to SUBACK among the healthy nodes.
    fn measure(&mut self, scenario: &mut Scenario) -> Result<u64, Stuck> {
        scenario
            .probes
            .iter_mut()
            .for_each(|probe| _ = probe.take_median_ms());
        self.play(scenario, MEASURING_MS, |_, _| false)?;
        let medians = scenario
            .probes
            .iter_mut()
            .map(|probe| probe.take_median_ms().unwrap_or(MEASURING_MS));
        Ok(medians.max().unwrap_or(0))
    }

    /// Keeps the fault and the probes going. Returns whether `is_done` came true in time.
    fn play(
        &mut self,
        scenario: &mut Scenario,
        limit_ms: u64,
        is_done: impl Fn(&Scenario, &Cluster) -> bool,
    ) -> Result<bool, Stuck> {
        for _ in 0..limit_ms {
            scenario.inject(&mut self.cluster);
            self.pass(1)?;
            scenario.probes.iter_mut().for_each(Probe::step);
            if now_ms().is_multiple_of(LOOK_MS) {
                scenario.check(&mut self.cluster);
                let delay_us = scenario.delay_us(&self.cluster);
                scenario.delays_us.extend(delay_us);
                if is_done(scenario, &self.cluster) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn demand(&mut self, holds: bool, scenario: &Scenario, what: &str) -> Result<(), Stuck> {
        if !holds {
            let observer = self.cluster.process(scenario.probes[0].node);
            let delays = observer.and_then(|process| process.ask(|engine| engine.store.delays()));
            self.cluster.history.violation(format!(
                "{:?} on {:?}: expected {what}; {delays:?}",
                scenario.limp, scenario.sick
            ));
        }
        self.pass(0)
    }
}
