//! Runs in which an operator adds, slows and removes the persistent members of a share group, while nodes die.
//!
//! Each acknowledged job must be done. One with QoS 2 must reach one member, and be done once. No job may wait for long
//! while a member is idle. The even seeds have QoS 2.

pub(super) mod worker;

use super::{RECOVERY_MS, Report, Run, Stuck, job_burst::Burst};
use crate::{cluster::Ending, inspection, machine::now_ms, node::Setup};
use rand::{RngExt, seq::IndexedRandom};
use rumqttc::v5::mqttbytes::QoS;
use std::collections::{BTreeMap, BTreeSet};
use worker::{Event, Worker};

const ROUNDS: usize = 14;
const WORKERS_MAX: usize = 6;
/// A portion is 2 s of work, and shrinks within 3 s. The rest is for the patrol and for slow disks.
const IDLE_MS_MAX: u64 = 9_000;
/// The QoS 1 jobs in flight of an absent member move within this time.
const ABSENCE_MS_MAX: u64 = 30_000;

pub(super) fn adjust(setup: &mut Setup) {
    setup.nodes = 3;
    setup.has_little_room = false;
}

/// The workers, and the fate of the jobs.
struct Group {
    qos: QoS,
    workers: Vec<Worker>,
    published: u32,
    /// The acknowledged jobs that have reached no worker, each with the time of that acknowledgement.
    unsent: BTreeMap<u32, u64>,
    /// The first worker that each job has reached.
    receivers: BTreeMap<u32, usize>,
    done: BTreeSet<u32>,
    /// When all nodes last became healthy.
    healthy_since_ms: u64,
}

impl Group {
    fn note(&mut self, worker: usize, event: Event) -> Result<(), &'static str> {
        let is_first = match event {
            Event::Received(job) => {
                self.unsent.remove(&job);
                *self.receivers.entry(job).or_insert(worker) == worker
            }
            Event::Done(job) => self.done.insert(job),
        };
        if !is_first && self.qos == QoS::ExactlyOnce {
            return Err("G3: a QoS 2 job has come twice");
        }
        Ok(())
    }

    fn check_idle_workers(&self) -> Result<(), &'static str> {
        let long_ago_ms = now_ms().saturating_sub(IDLE_MS_MAX);
        let is_idle = |worker: &Worker| {
            worker
                .idle_since_ms
                .is_some_and(|since_ms| since_ms < long_ago_ms)
        };
        if self.healthy_since_ms >= long_ago_ms || !self.workers.iter().any(is_idle) {
            return Ok(());
        }
        // The broker cannot know that these jobs have not arrived.
        let may_hold_jobs = |worker: &&Worker| {
            let is_recent =
                |left_at_ms: u64| left_at_ms.max(self.healthy_since_ms) + ABSENCE_MS_MAX > now_ms();
            worker
                .left_at_ms
                .is_some_and(|left_at_ms| self.qos == QoS::ExactlyOnce || is_recent(left_at_ms))
        };
        let absent = self.workers.iter().filter(may_hold_jobs);
        let in_flight: usize = absent
            .map(|worker| usize::from(worker.receive_maximum))
            .sum();
        let waiting = self
            .unsent
            .values()
            .take_while(|at_ms| **at_ms < long_ago_ms);
        if waiting.count() > in_flight {
            return Err("liveness: a job waits although a member is idle");
        }
        Ok(())
    }
}

impl Run {
    pub(super) fn work_off_jobs(mut self) -> Report {
        self.is_fleet_held = true;
        let mut group = Group {
            qos: [QoS::ExactlyOnce, QoS::AtLeastOnce][self.seed as usize % 2],
            workers: Vec::new(),
            published: 0,
            unsent: BTreeMap::new(),
            receivers: BTreeMap::new(),
            done: BTreeSet::new(),
            healthy_since_ms: 0,
        };
        // The history has the reason if the script gets stuck.
        let _ = self.phases_with_workers(&mut group);
        let summary = format!(
            "seed {}: {} ms simulated, {} jobs",
            self.seed,
            now_ms(),
            group.done.len()
        );
        self.into_report(summary)
    }

    fn phases_with_workers(&mut self, group: &mut Group) -> Result<(), Stuck> {
        self.await_health()?;
        self.add_worker(group);
        self.work_until(group, "a first member", RECOVERY_MS, |group| {
            group.workers[0].is_member()
        })?;
        self.publish_burst(group, 800)?;
        for _ in 0..ROUNDS {
            self.change_something(group)?;
            let end_ms = now_ms() + self.cluster.dice.random_range(500..6_000);
            self.work_until(group, "a pause", RECOVERY_MS, |_| now_ms() >= end_ms)?;
        }
        self.add_worker(group);
        for worker in &mut group.workers {
            worker.job_ms = Some(5);
            // Only its own member can get a QoS 2 job in flight.
            if group.qos == QoS::ExactlyOnce {
                worker.left_at_ms = None;
            }
        }
        let limit_ms = RECOVERY_MS + ABSENCE_MS_MAX + 20 * u64::from(group.published);
        self.work_until(group, "each acknowledged job (G3)", limit_ms, |group| {
            group.done.len() == group.published as usize
        })?;
        group.workers.clear();
        self.await_health()?;
        inspection::compare_nodes(self)
    }

    fn add_worker(&mut self, group: &mut Group) {
        let dice = &mut self.cluster.dice;
        let name = format!("worker-{}", group.workers.len());
        let receive_maximum = *[1, 5, 20].choose(dice).expect("three");
        tracing::info!("{name} starts with a Receive Maximum of {receive_maximum}");
        group.workers.push(Worker::new(
            name,
            group.qos,
            receive_maximum,
            dice.random_range(20..80),
        ));
    }

    fn change_something(&mut self, group: &mut Group) -> Result<(), Stuck> {
        let dice = &mut self.cluster.dice;
        let chosen = dice.random_range(0..group.workers.len());
        let has_space = group.workers.len() < WORKERS_MAX;
        let worker = &mut group.workers[chosen];
        match dice.random_range(0..10) {
            0..3 if has_space => self.add_worker(group),
            0..4 => {
                let count = dice.random_range(1..500);
                return self.publish_burst(group, count);
            }
            4..6 => {
                worker.job_ms = *[None, Some(20), Some(700)].choose(dice).expect("three");
                tracing::info!("{} needs {:?} ms for a job", worker.name, worker.job_ms);
            }
            6..9 if worker.left_at_ms.take().is_some() => tracing::info!("{} returns", worker.name),
            6..9 => {
                tracing::info!("{} leaves", worker.name);
                worker.leave();
            }
            _ => {
                let node = self.cluster.dice.random_range(self.cluster.ids());
                let down_ms = self.cluster.dice.random_range(1..3_000);
                self.cluster.end(node, Ending::Kill, down_ms);
            }
        }
        Ok(())
    }

    /// Publishes `count` jobs, and waits for their acknowledgements.
    fn publish_burst(&mut self, group: &mut Group, count: u32) -> Result<(), Stuck> {
        let give_up_ms = now_ms() + 2 * RECOVERY_MS;
        while !self.cluster.is_healthy() && now_ms() < give_up_ms {
            self.work_for_a_millisecond(group)?;
        }
        let numbers = group.published..group.published + count;
        group.published = numbers.end;
        let mut burst = Burst::new(&mut self.cluster, numbers, group.qos, 1);
        while !burst.is_over() {
            for number in burst.step() {
                if !group.receivers.contains_key(&number) {
                    group.unsent.insert(number, now_ms());
                }
            }
            self.require(
                now_ms() < burst.heard_at_ms + RECOVERY_MS,
                "liveness: a job gets no acknowledgement",
            )?;
            self.work_for_a_millisecond(group)?;
        }
        Ok(())
    }

    fn work_until(
        &mut self,
        group: &mut Group,
        what: &str,
        limit_ms: u64,
        is_reached: impl Fn(&Group) -> bool,
    ) -> Result<(), Stuck> {
        let end_ms = now_ms() + limit_ms;
        while !is_reached(group) && now_ms() < end_ms {
            self.work_for_a_millisecond(group)?;
        }
        self.require(
            is_reached(group),
            &format!("liveness: waited in vain for {what}"),
        )
    }

    fn work_for_a_millisecond(&mut self, group: &mut Group) -> Result<(), Stuck> {
        self.pass(1)?;
        if !self.cluster.is_healthy() {
            group.healthy_since_ms = now_ms();
        }
        let mut verdict = group.check_idle_workers();
        for position in 0..group.workers.len() {
            for event in group.workers[position].step(&mut self.cluster) {
                verdict = verdict.and(group.note(position, event));
            }
        }
        self.require(verdict.is_ok(), verdict.err().unwrap_or_default())
    }
}
