//! Runs in which the members of a stream's consumer group crash on poison jobs, refuse others, and hang.
//!
//! Each job must end as acknowledged, as a dead letter or as a counted refusal. Three of four seeds order the group: no key
//! may then be with two members at once, or be done out of order. In the odd seeds, members also leave, and nodes die. In the
//! others, only poison jobs may become dead letters.

mod member;

use super::{RECOVERY_MS, Report, Run, Stuck, job_burst::Burst};
use crate::{cluster::Ending, inspection, machine::now_ms};
use member::{DEADLINE_SECONDS, Member, is_poison, is_unwanted};
use raftmq_proto::v1;
use raftmq_store::streams::{GroupRules, KeyOrder, Reader, ReaderKey, Stream};
use rand::{RngExt, seq::IndexedRandom};
use rumqttc::v5::mqttbytes::{QoS, v5::ConnectProperties};
use std::collections::{BTreeMap, BTreeSet};

const STREAM: &str = "jobs";
const GROUP: ReaderKey<'static> = ReaderKey::Group {
    name: "billing",
    filter: "",
};
const ROUNDS: usize = 14;
const MEMBERS_MAX: usize = 5;

/// The members, and the fate of the jobs. A job's number is its sequence number less one.
struct Group {
    is_ordered: bool,
    has_faults: bool,
    keys: u32,
    members: Vec<Member>,
    published: u32,
    answered: BTreeSet<u32>,
    /// The jobs that a later one of their key has passed. They must be dead letters.
    passed: BTreeSet<u32>,
}

impl Group {
    fn has_shared_key(&self) -> bool {
        let mut holders = BTreeMap::new();
        self.members.iter().enumerate().any(|(position, member)| {
            let mut jobs = member.inbox.iter().filter(|job| !job.is_overdue);
            jobs.any(|job| *holders.entry(job.number % self.keys).or_insert(position) != position)
        })
    }

    fn note_answer(&mut self, number: u32) {
        self.answered.insert(number);
        let earlier = number.checked_sub(self.keys);
        self.passed
            .extend(earlier.filter(|earlier| self.is_ordered && !self.answered.contains(earlier)));
    }

    fn judge(&self, stream: &Stream, state: &Reader) -> Option<String> {
        let number = |sequence: u64| sequence as u32 - 1;
        let letters = BTreeSet::from_iter(state.dead_letters(stream).iter().copied().map(number));
        let refused = BTreeSet::from_iter(state.refused_jobs().map(|job| number(job.sequence)));
        (0..self.published).find_map(|job| {
            let fault = if letters.contains(&job) {
                (!is_poison(job) && !self.has_faults)
                    .then_some("is a dead letter for another's crash")
            } else if !self.answered.contains(&job) {
                Some("is lost")
            } else if self.passed.contains(&job) {
                Some("was done after a later one of its key")
            } else {
                (refused.contains(&job) != is_unwanted(job))
                    .then_some("has a wrong record of refusal")
            };
            Some(format!("job {job} {}", fault?))
        })
    }
}

impl Run {
    pub(super) fn consume_jobs(mut self) -> Report {
        self.is_fleet_held = true;
        let mut group = Group {
            is_ordered: self.seed % 8 >= 2,
            has_faults: self.seed % 2 == 1,
            keys: *[1, 3, 17, 200]
                .choose(&mut self.cluster.dice)
                .expect("four"),
            members: Vec::new(),
            published: 0,
            answered: BTreeSet::new(),
            passed: BTreeSet::new(),
        };
        // The history has the reason if the script gets stuck.
        let _ = self.phases_with_members(&mut group);
        let summary = format!(
            "seed {}: {} ms simulated, {} jobs",
            self.seed,
            now_ms(),
            group.published
        );
        self.into_report(summary)
    }

    fn phases_with_members(&mut self, group: &mut Group) -> Result<(), Stuck> {
        self.await_health()?;
        self.add_group(group)?;
        self.add_member(group);
        self.publish_keyed(group, 300)?;
        for _ in 0..ROUNDS {
            self.disturb(group)?;
            for _ in 0..self.cluster.dice.random_range(200..5_000) {
                self.consume_for_a_millisecond(group)?;
            }
        }
        for member in &mut group.members {
            member.job_ms = Some(2);
            member.is_away = false;
            member.wants_jobs = true;
        }
        let end_ms = now_ms() + RECOVERY_MS + 200 * u64::from(group.published);
        loop {
            for _ in 0..200 {
                self.consume_for_a_millisecond(group)?;
            }
            if let Some(verdict) = self.verdict(group) {
                self.require(
                    verdict.is_none(),
                    &format!("G3: {}", verdict.unwrap_or_default()),
                )?;
                break;
            }
            self.require(
                now_ms() < end_ms,
                "liveness: a consumer group does not finish its jobs",
            )?;
        }
        group.members.clear();
        self.await_health()?;
        inspection::compare_nodes(self)
    }

    fn add_group(&mut self, group: &Group) -> Result<(), Stuck> {
        self.until("protocol 19", RECOVERY_MS, |run| {
            let process = run.cluster.any_ready();
            process.and_then(|process| {
                process.ask(|engine| engine.store.queues().read().has_group_rules())
            }) == Some(true)
        })?;
        let rules = GroupRules {
            order: if group.is_ordered {
                KeyOrder::TOPIC
            } else {
                KeyOrder::NONE
            },
            deadline_seconds: DEADLINE_SECONDS,
        };
        let definition = v1::Stream {
            name: STREAM.into(),
            filters: vec!["jobs/+".into()],
            max_bytes: 1 << 20,
            ..v1::Stream::default()
        };
        let added = self.operate(|streams| async move {
            streams.add(definition).await?;
            streams.seek(STREAM, GROUP, 1).await?;
            streams.limit(STREAM, GROUP, 3, &[]).await?;
            streams.configure(STREAM, GROUP, |_| rules).await
        })?;
        self.require(
            added.is_ok(),
            &format!("a healthy cluster adds no group: {added:?}"),
        )
    }

    fn add_member(&mut self, group: &mut Group) {
        let dice = &mut self.cluster.dice;
        let name = format!("member-{}", group.members.len());
        let properties = ConnectProperties {
            session_expiry_interval: dice.random_bool(0.6).then_some(u32::MAX),
            receive_maximum: [1, 5, 40].choose(dice).copied(),
            ..ConnectProperties::new()
        };
        tracing::info!("{name} starts with {properties:?}");
        group
            .members
            .push(Member::new(name, properties, dice.random_range(2..30)));
    }

    fn disturb(&mut self, group: &mut Group) -> Result<(), Stuck> {
        let dice = &mut self.cluster.dice;
        let chosen = dice.random_range(0..group.members.len());
        let has_space = group.members.len() < MEMBERS_MAX;
        let member = &mut group.members[chosen];
        match dice.random_range(0..if group.has_faults { 12 } else { 8 }) {
            0..3 if has_space => self.add_member(group),
            0..5 => {
                let count = dice.random_range(1..250);
                return self.publish_keyed(group, count);
            }
            5..8 => {
                member.job_ms = member.job_ms.xor(Some(10));
                tracing::info!("{} needs {:?} ms for a job", member.name, member.job_ms);
            }
            8 => {
                member.wants_jobs = !member.wants_jobs;
                tracing::info!("{} wants jobs: {}", member.name, member.wants_jobs);
            }
            9 => {
                member.is_away = !member.is_away;
                member.crash();
                tracing::info!("{} is away: {}", member.name, member.is_away);
            }
            _ => {
                let node = self.cluster.dice.random_range(self.cluster.ids());
                let down_ms = self.cluster.dice.random_range(1..3_000);
                self.cluster.end(node, Ending::Kill, down_ms);
            }
        }
        Ok(())
    }

    fn publish_keyed(&mut self, group: &mut Group, count: u32) -> Result<(), Stuck> {
        let give_up_ms = now_ms() + 2 * RECOVERY_MS;
        while !self.cluster.is_healthy() && now_ms() < give_up_ms {
            self.consume_for_a_millisecond(group)?;
        }
        let numbers = group.published..group.published + count;
        group.published = numbers.end;
        let mut burst = Burst::new(&mut self.cluster, numbers, QoS::AtLeastOnce, group.keys);
        while !burst.is_over() {
            burst.step();
            self.require(
                now_ms() < burst.heard_at_ms + RECOVERY_MS,
                "liveness: a job gets no acknowledgement",
            )?;
            self.consume_for_a_millisecond(group)?;
        }
        Ok(())
    }

    fn consume_for_a_millisecond(&mut self, group: &mut Group) -> Result<(), Stuck> {
        self.pass(1)?;
        for position in 0..group.members.len() {
            match group.members[position].step(&mut self.cluster) {
                Some(job) if job.is_overdue => _ = group.answered.insert(job.number),
                Some(job) => group.note_answer(job.number),
                None => {}
            }
        }
        self.require(
            !(group.is_ordered && group.has_shared_key()),
            "a key is with two members at once",
        )
    }

    /// `None`: the group has not finished yet. Otherwise its first fault, if it has one.
    fn verdict(&mut self, group: &Group) -> Option<Option<String>> {
        let process = self.cluster.any_ready()?;
        let stream = process.ask(|engine| {
            let id = engine.store.table().read().stream(STREAM)?.0;
            engine.store.queues().read().stream(id).cloned()
        })??;
        let state = stream.reader(GROUP)?;
        (state.position() > u64::from(group.published)).then(|| group.judge(&stream, state))
    }
}
