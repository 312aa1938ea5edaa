//! Runs in which an operator restarts one node after the other with a random value of a setting, or changes the size of a
//! stream. Meanwhile messages arrive for a worker that is mostly away.
//!
//! A plain list holds the messages that the most lenient of the nodes' values keeps. The worker must get all of them.

use super::{steps::SLACK_MS, worker::TOPIC};
use crate::run::{RECOVERY_MS, Run, Stuck};
use crate::{inspection, machine::now_ms, node::Setup};
use raftmq_engine::streams::StreamError;
use raftmq_mqtt::consent::Consent;
use raftmq_proto::v1;
use rand::{RngExt, seq::IndexedRandom};
use std::collections::{BTreeSet, VecDeque};

const ROUNDS: usize = 10;
const MESSAGES_PER_ROUND: u16 = 12;
const STREAM: &str = "history";
/// With this payload, the smallest stream holds about 16 messages.
const LARGE_BYTES: usize = 4_000;
/// A stream stores at most this much beside a payload.
const ENTRY_EXTRA_BYTES: usize = 200;
const SHORT_EXPIRY_MS: u64 = 20_000;

/// The setting of a run. The seeds take them in turn.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Subject {
    QueueLimits,
    QueueTime,
    SessionExpiry,
    MountPoint,
    StreamSize,
}

/// The settings of one node.
type Choice = &'static [(&'static str, &'static str)];

const LENGTH: &str = "listener.small.max_queued_messages";
const POLICY: &str = "listener.small.queue_drop";
const TIME: &str = "listener.small.max_queue_time";
const EXPIRY: &str = "mqtt.max_session_expiry";
const MOUNT_POINT: &str = "listener.small.mount_point";
const LENIENT: Choice = &[(LENGTH, "auto"), (POLICY, "newest")];

impl Subject {
    fn of(seed: u64) -> Subject {
        use Subject::*;
        [
            QueueLimits,
            QueueTime,
            SessionExpiry,
            MountPoint,
            StreamSize,
        ][seed as usize % 5]
    }

    /// The run begins with the first choice on all nodes. Each is added to [`LENIENT`].
    fn choices(self) -> &'static [Choice] {
        match self {
            Subject::QueueLimits => &[
                &[(LENGTH, "8")],
                &[(LENGTH, "8"), (POLICY, "oldest")],
                &[(LENGTH, "20"), (POLICY, "oldest")],
                &[(LENGTH, "8"), (POLICY, "refuse")],
                &[(LENGTH, "40")],
                &[],
            ],
            Subject::QueueTime => &[&[], &[(TIME, "1s")], &[(TIME, "1s")]],
            Subject::SessionExpiry => &[&[(EXPIRY, "20s")], &[(EXPIRY, "20s")], &[]],
            Subject::MountPoint => &[&[], &[(MOUNT_POINT, "typo/")]],
            Subject::StreamSize => &[&[]],
        }
    }

    fn reads_stream(self) -> bool {
        matches!(self, Subject::MountPoint | Subject::StreamSize)
    }
}

fn choose(setup: &mut Setup, node: usize, choice: Choice) {
    let all = LENIENT.iter().chain(choice);
    let settings = all.map(|(key, value)| (*key, (*value).to_owned()));
    setup.own_settings.insert(node, settings.collect());
}

/// The value of a setting on each node; empty: its default.
fn values<'s>(setup: &'s Setup, key: &str) -> Vec<&'s str> {
    let value_of = |settings: &'s Vec<(&str, String)>| {
        let found = settings.iter().rfind(|(own, _)| *own == key);
        found.map_or("", |(_, value)| value.as_str())
    };
    setup.own_settings.values().map(value_of).collect()
}

fn have_all(setup: &Setup, key: &str) -> bool {
    !values(setup, key).contains(&"")
}

pub(super) fn adjust(setup: &mut Setup, seed: u64) {
    setup.nodes = 3;
    setup.has_little_room = false;
    for node in 1..=setup.nodes {
        choose(setup, node, Subject::of(seed).choices()[0]);
    }
}

/// The messages that the most lenient settings keep.
struct Model {
    waiting: VecDeque<u16>,
    /// The messages that the worker must get, but has not got yet.
    owed: BTreeSet<u16>,
    received: BTreeSet<u16>,
    /// The earliest end of the worker's session.
    session_end_ms: u64,
    stream_bytes_max: usize,
}

impl Model {
    fn drop_oldest(&mut self) {
        if let Some(number) = self.waiting.pop_front() {
            self.owed.remove(&number);
        }
    }

    fn drop_all(&mut self) {
        while !self.waiting.is_empty() {
            self.drop_oldest();
        }
    }

    /// Takes a message that the cluster has acknowledged.
    fn add(&mut self, number: u16, setup: &Setup) {
        let lengths = values(setup, LENGTH).into_iter();
        let longest = lengths.map(|text| text.parse().unwrap_or(usize::MAX)).max();
        let policies = values(setup, POLICY);
        if Some(self.waiting.len()) >= longest && !policies.contains(&"refuse") {
            let oldest = policies
                .iter()
                .filter(|policy| **policy == "oldest")
                .count();
            if 2 * oldest <= policies.len() {
                return;
            }
            self.drop_oldest();
        }
        self.waiting.push_back(number);
        self.owed.insert(number);
    }

    /// A stream keeps fifteen sixteenths of its size.
    fn fit_stream(&mut self) {
        while self.waiting.len() * (LARGE_BYTES + ENTRY_EXTRA_BYTES)
            > self.stream_bytes_max / 16 * 15
        {
            self.drop_oldest();
        }
    }

    /// Gives up the messages that all nodes would now delete or skip, given enough time.
    fn follow(&mut self, setup: &Setup) {
        if have_all(setup, TIME) || have_all(setup, MOUNT_POINT) {
            self.drop_all();
        }
        if now_ms() + SLACK_MS >= self.session_end_ms {
            self.drop_all();
        } else if !have_all(setup, EXPIRY) {
            self.session_end_ms = u64::MAX;
        }
    }
}

impl Run {
    pub(super) fn phases_with_changed_settings(&mut self) -> Result<(), Stuck> {
        let subject = Subject::of(self.seed);
        let mut model = Model {
            waiting: VecDeque::new(),
            owed: BTreeSet::new(),
            received: BTreeSet::new(),
            session_end_ms: 0,
            stream_bytes_max: 1 << 30,
        };
        self.await_health()?;
        if subject.reads_stream() {
            self.add_stream(model.stream_bytes_max)?;
        }
        self.follow_visit(subject, &mut model)?;
        let payload_bytes = if subject == Subject::StreamSize {
            LARGE_BYTES
        } else {
            2
        };
        for first in (1..).step_by(MESSAGES_PER_ROUND.into()).take(ROUNDS) {
            for number in
                self.publish_for_worker(first..first + MESSAGES_PER_ROUND, payload_bytes)?
            {
                model.add(number, &self.cluster.setup);
                model.fit_stream();
            }
            model.follow(&self.cluster.setup);
            if subject == Subject::StreamSize {
                self.resize_stream(&mut model)?;
            } else {
                let node = self.cluster.dice.random_range(self.cluster.ids());
                let choice = subject.choices().choose(&mut self.cluster.dice);
                self.restart_with(node, choice.copied().unwrap_or_default(), &mut model)?;
            }
            if subject == Subject::SessionExpiry && self.cluster.dice.random_ratio(1, 3) {
                self.pass(SHORT_EXPIRY_MS)?;
            }
            if self.cluster.dice.random_ratio(1, 3) {
                self.follow_visit(subject, &mut model)?;
            }
        }
        for node in self.cluster.ids() {
            self.restart_with(node, &[], &mut model)?;
        }
        self.follow_visit(subject, &mut model)?;
        let lost = Vec::from_iter(model.owed.difference(&model.received));
        let violation =
            format!("{subject:?}: the most lenient settings keep the lost messages {lost:?}");
        self.require(lost.is_empty(), &violation)?;
        inspection::compare_nodes(self)
    }

    fn restart_with(
        &mut self,
        node: usize,
        choice: Choice,
        model: &mut Model,
    ) -> Result<(), Stuck> {
        tracing::info!("node {node} gets the settings {choice:?}");
        choose(&mut self.cluster.setup, node, choice);
        self.end_somehow(node, 100);
        self.await_health()?;
        self.pass(1_000)?;
        model.follow(&self.cluster.setup);
        Ok(())
    }

    fn follow_visit(&mut self, subject: Subject, model: &mut Model) -> Result<(), Stuck> {
        let filter = if subject.reads_stream() {
            format!("$stream/{STREAM}")
        } else {
            TOPIC.to_owned()
        };
        let began_ms = now_ms();
        model.follow(&self.cluster.setup);
        let visit = self.let_worker_visit(&filter)?;
        let may_have_ended = began_ms + SLACK_MS >= model.session_end_ms;
        self.require(
            visit.is_session_present || may_have_ended,
            "G3: a session has ended early",
        )?;
        model.received.extend(visit.received);
        // Only a wrong mount point can hold a message back.
        model
            .waiting
            .retain(|number| subject == Subject::MountPoint && !model.received.contains(number));
        model.session_end_ms = if have_all(&self.cluster.setup, EXPIRY) {
            began_ms + SHORT_EXPIRY_MS
        } else {
            u64::MAX
        };
        Ok(())
    }

    fn add_stream(&mut self, max_bytes: usize) -> Result<(), Stuck> {
        let stream = v1::Stream {
            name: STREAM.to_owned(),
            filters: vec![TOPIC.to_owned()],
            max_bytes: max_bytes as u64,
            ..v1::Stream::default()
        };
        let added = self.operate(|streams| async move { streams.add(stream).await.map(drop) })?;
        self.require(added.is_ok(), "the stream is not added")
    }

    /// Without consent, a change may not cut an unread message.
    fn resize_stream(&mut self, model: &mut Model) -> Result<(), Stuck> {
        let max_bytes: usize = 1 << [16, 17, 18, 30][self.cluster.dice.random_range(0..4)];
        let consent = Consent::from(self.cluster.dice.random_ratio(1, 3));
        let resize = move |stream: &mut v1::Stream| stream.max_bytes = max_bytes as u64;
        let changed = self.operate(|streams| async move {
            streams.change(STREAM, consent, resize).await.map(drop)
        })?;
        tracing::info!("the change to {max_bytes} bytes, consent {consent:?}: {changed:?}");
        let is_lowered = max_bytes < model.stream_bytes_max;
        if let Err(error) = changed {
            let is_asked =
                matches!(error, StreamError::LosesUnread(_)) && consent == Consent::Withheld;
            return self.require(
                is_asked && is_lowered,
                "a harmless change of a stream is refused",
            );
        }
        let is_cut = model.waiting.len() * LARGE_BYTES > max_bytes;
        self.require(
            !is_cut || consent == Consent::Given,
            "a stream cuts unread messages without consent",
        )?;
        model.stream_bytes_max = max_bytes;
        model.fit_stream();
        Ok(())
    }

    /// Runs an operation on any node, and waits for its result.
    pub(in crate::run) fn operate<F>(
        &mut self,
        operation: impl FnOnce(raftmq_engine::streams::Streams) -> F,
    ) -> Result<Result<(), StreamError>, Stuck>
    where
        F: Future<Output = Result<(), StreamError>> + Send + 'static,
    {
        let process = self.cluster.any_ready();
        let answer = process.map(|process| process.begin(|engine| operation(engine.streams())));
        let answer = answer.unwrap_or_default();
        self.until("a change of the stream", RECOVERY_MS, |_| {
            answer.get().is_some()
        })?;
        answer.get().cloned().ok_or(Stuck)
    }
}
