//! Runs in which back ends repeat their HTTP requests through random faults, each with its idempotency key.
//!
//! A request has two topics and QoS 2. A persistent session must get each of its messages at most once, and all those of an
//! acknowledged request. A repeat with another body must be refused.

use super::{
    RECOVERY_MS, Report, Run, Stuck,
    share_group::worker::{Event, Worker},
};
use crate::{cluster::Cluster, faults::Faults, inspection, machine::now_ms};
use raftmq_engine::admin;
use raftmq_proto::{
    v1::{AdminPublication, IdempotencyKey, KeyUse},
    versions::WITH_HTTP_COMMANDS,
};
use rand::RngExt;
use rumqttc::v5::mqttbytes::QoS;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

const BACK_ENDS: usize = 3;
/// The filter of each device, and the number of a request's messages that it matches.
const DEVICES: [(&str, u32); 3] = [("commands/a", 1), ("commands/b", 1), ("commands/+", 2)];
/// Longer than any run.
const KEY_SECONDS: u32 = 3_600;

/// One attempt of a request, on one node. `None`: it has failed.
type Attempt = Arc<OnceLock<Option<KeyUse>>>;

/// Repeats its request until that is acknowledged. It abandons slow attempts, so several can be on their way.
#[derive(Default)]
struct BackEnd {
    /// The number of the request, and its latest attempt.
    open: Option<(u32, Attempt)>,
    next_at_ms: u64,
}

struct Commands {
    back_ends: [BackEnd; BACK_ENDS],
    devices: Vec<Worker>,
    is_sending: bool,
    begun: u32,
    acknowledged: BTreeSet<u32>,
    /// How often each device has got each request.
    received: BTreeMap<(usize, u32), u32>,
    repeats: u32,
}

fn attempt(cluster: &mut Cluster, number: u32, body: u64) -> Attempt {
    let request = AdminPublication {
        topics: vec!["commands/a".to_owned(), "commands/b".to_owned()],
        client_id: "shop".to_owned(),
        payload: number.to_be_bytes().to_vec().into(),
        qos: 2,
        key: Some(IdempotencyKey {
            low: number.into(),
            body,
            seconds: KEY_SECONDS,
            ..IdempotencyKey::default()
        }),
        ..AdminPublication::default()
    };
    let node = cluster.dice.random_range(cluster.ids());
    // The API makes the same check.
    let serving = cluster.process(node).filter(|process| process.has_lease());
    serving.map_or_else(
        || Arc::new(OnceLock::from(None)),
        |process| process.begin(async move |engine| admin::publish(&engine, request).await.ok()),
    )
}

impl Commands {
    fn step(&mut self, cluster: &mut Cluster) -> Result<(), &'static str> {
        for back_end in &mut self.back_ends {
            let answer = back_end
                .open
                .as_ref()
                .and_then(|(number, attempt)| Some((*number, *attempt.get()?)));
            match answer {
                Some((number, Some(key_use @ (KeyUse::New | KeyUse::Repeated)))) => {
                    self.acknowledged.insert(number);
                    self.repeats += u32::from(key_use == KeyUse::Repeated);
                    back_end.open = None;
                }
                Some((_, Some(_))) => return Err("a key is ignored, or taken for another one"),
                _ => {}
            }
            if now_ms() < back_end.next_at_ms || (back_end.open.is_none() && !self.is_sending) {
                continue;
            }
            let number = back_end
                .open
                .take()
                .map_or(self.begun, |(number, _)| number);
            self.begun = self.begun.max(number + 1);
            back_end.open = Some((number, attempt(cluster, number, 0)));
            let patience_ms = if self.is_sending {
                5..400
            } else {
                2_000..4_000
            };
            back_end.next_at_ms = now_ms() + cluster.dice.random_range(patience_ms);
        }
        for (position, device) in self.devices.iter_mut().enumerate() {
            for event in device.step(cluster) {
                let Event::Done(number) = event else { continue };
                let count = self.received.entry((position, number)).or_default();
                *count += 1;
                if *count > DEVICES[position].1 {
                    return Err("a request with a key has come twice");
                }
            }
        }
        Ok(())
    }

    fn are_all_received(&self) -> bool {
        let is_answered = self
            .back_ends
            .iter()
            .all(|back_end| back_end.open.is_none());
        let expected: u32 = DEVICES.iter().map(|(_, messages)| messages).sum();
        is_answered
            && self.received.values().sum::<u32>() == expected * self.acknowledged.len() as u32
    }
}

impl Run {
    pub(super) fn repeat_requests(mut self) -> Report {
        self.is_fleet_held = true;
        let device = |(number, (filter, _))| {
            let mut device = Worker::new(format!("device-{number}"), QoS::ExactlyOnce, 20, 1);
            device.filter = filter;
            device
        };
        let mut commands = Commands {
            back_ends: Default::default(),
            devices: DEVICES.into_iter().enumerate().map(device).collect(),
            is_sending: false,
            begun: 0,
            acknowledged: BTreeSet::new(),
            received: BTreeMap::new(),
            repeats: 0,
        };
        // The history has the reason if the script gets stuck.
        let _ = self.phases_with_keys(&mut commands);
        let summary = format!(
            "seed {}: {} ms simulated, {} faults, {} requests, {} answered as repeats",
            self.seed,
            now_ms(),
            self.cluster.history.faults,
            commands.acknowledged.len(),
            commands.repeats
        );
        self.into_report(summary)
    }

    fn phases_with_keys(&mut self, commands: &mut Commands) -> Result<(), Stuck> {
        self.await_health()?;
        self.command_until(
            commands,
            "subscriptions and protocol 19",
            |run, commands| {
                let has_keys = |id| {
                    run.cluster
                        .process(id)?
                        .ask(|engine| engine.store.uses_protocol(WITH_HTTP_COMMANDS))
                };
                commands.devices.iter().all(Worker::is_member)
                    && run.cluster.ids().all(|id| has_keys(id) == Some(true))
            },
        )?;
        commands.is_sending = true;
        self.faults = Some(Faults::new(&mut self.cluster));
        let end_ms = now_ms() + self.cluster.dice.random_range(10_000..30_000);
        self.command_until(commands, "the end of the faults", |_, _| now_ms() >= end_ms)?;
        commands.is_sending = false;
        if let Some(faults) = self.faults.take() {
            faults.heal(&mut self.cluster);
        }
        self.end_faults()?;
        // A connection can be half open after a fault, and a device has no keep alive.
        for device in &mut commands.devices {
            device.leave();
            device.left_at_ms = None;
        }
        self.command_until(commands, "each acknowledged request (G3)", |_, commands| {
            commands.are_all_received()
        })?;
        let other_body = attempt(&mut self.cluster, 0, 1);
        self.command_until(commands, "the answer to another body", |_, _| {
            other_body.get().is_some()
        })?;
        self.require(
            other_body.get() == Some(&Some(KeyUse::OtherBody)),
            "a key is forgotten",
        )?;
        commands.devices.clear();
        self.await_health()?;
        inspection::compare_nodes(self)
    }

    fn command_until(
        &mut self,
        commands: &mut Commands,
        what: &str,
        is_reached: impl Fn(&Run, &Commands) -> bool,
    ) -> Result<(), Stuck> {
        let end_ms = now_ms() + RECOVERY_MS;
        while !is_reached(self, commands) && now_ms() < end_ms {
            self.pass(1)?;
            let verdict = commands.step(&mut self.cluster);
            self.require(verdict.is_ok(), verdict.err().unwrap_or_default())?;
        }
        let is_reached = is_reached(self, commands);
        self.require(is_reached, &format!("liveness: waited in vain for {what}"))
    }
}
