//! Runs in which a paused connector and the backlog of an absent worker fill small disks, while nodes fail.
//!
//! The connector may take half of the space, and the backlog gets the rest. Then another program takes less space than the
//! unsent messages have, which may cost the backlog nothing. Both receivers must get every acknowledged message.

use super::worker::TOPIC;
use crate::run::{RECOVERY_MS, Run, Stuck};
use crate::{connectors, history::Item, inspection, node::Setup};
use raftmq_connector_api::Definition;
use raftmq_connector_runner::Connectors;
use raftmq_engine::Engine;
use raftmq_mqtt::stream_filter::Start;
use raftmq_proto::v1;
use raftmq_store::streams::MAX_BYTES_MIN;
use rand::RngExt;
use std::{collections::BTreeSet, sync::Arc};

const CONNECTOR: &str = "export";
const READINGS: &str = "readings";
/// The space for the backlog and the unsent messages.
const SPACE_BYTES: u64 = 2 << 20;
/// The free space that the store keeps for logs and streams: ten times its reserve.
const KEPT_BYTES: u64 = 160 << 20;
/// Below this free space, backlogs give way: six times the reserve.
const SHORT_BYTES: u64 = 96 << 20;
const PAYLOAD_BYTES: usize = 4_000;
const MESSAGES_PER_ROUND: u16 = 12;
/// Enough rounds to fill the space twice.
const ROUNDS_MAX: u16 = 90;
/// The time in which the leader hears of the disks, and sets new limits.
const REPORT_MS: u64 = 500;
/// The time for several steps of an eviction.
const SHORTAGE_MS: u64 = 20_000;

pub(super) fn adjust(setup: &mut Setup) {
    setup.nodes = 3;
    setup.has_little_room = false;
    setup.spill_memory_bytes = None;
    for node in 1..=setup.nodes {
        let settings = vec![
            ("listener.small.max_queued_messages", "auto".to_owned()),
            ("listener.small.queue_drop", "newest".to_owned()),
            ("mqtt.max_queued_bytes", "256KiB".to_owned()),
        ];
        setup.own_settings.insert(node, settings);
    }
}

/// The messages that the cluster has acknowledged for one receiver.
#[derive(Default)]
struct Acknowledged {
    numbers: BTreeSet<u16>,
    rounds: u16,
    is_full: bool,
}

impl Acknowledged {
    fn bytes(&self) -> u64 {
        (self.numbers.len() * PAYLOAD_BYTES) as u64
    }
}

/// The size of the files of streams and backlogs.
fn stored_bytes(engine: &Arc<Engine>) -> u64 {
    let queues = engine.store.queues().read();
    let of_streams: u64 = queues.streams().map(|(_, stream)| stream.bytes()).sum();
    of_streams + queues.spilled_file_bytes()
}

/// Adds the connector with a small default size, and pauses it.
async fn add_connector(engine: Arc<Engine>, connectors: Connectors) -> Option<()> {
    let definition = Definition {
        name: CONNECTOR.into(),
        url: "model://".into(),
        topics: vec![READINGS.into()],
        ..Definition::default()
    };
    connectors.add(definition, Start::Earliest, "").await.ok()?;
    connectors.pause(CONNECTOR).await.ok()?;
    let set = {
        let table = engine.store.table().read();
        let row = table.connector(CONNECTOR)?;
        let connector = v1::Connector {
            max_bytes: MAX_BYTES_MIN,
            ..row.connector.clone()?
        };
        v1::SetConnector {
            connector: Some(connector),
            version: row.version,
        }
    };
    let kind = Some(v1::op::Kind::SetConnector(set));
    engine.proposer.propose(v1::Op { kind }).await.ok()?;
    Some(())
}

impl Run {
    pub(super) fn phases_with_shared_disk(&mut self) -> Result<(), Stuck> {
        self.await_health()?;
        self.on_connectors("the new connector", add_connector)?;
        self.let_worker_visit(TOPIC)?;
        let mut jobs = Acknowledged::default();
        let mut readings = Acknowledged::default();

        // The backlog begins first, but leaves the connector its half.
        for _ in 0..self.cluster.dice.random_range(0..16) {
            self.publish_round(TOPIC, &mut jobs)?;
        }
        self.require(!jobs.is_full, "a backlog is full beside a free disk")?;
        while !readings.is_full {
            self.publish_round(READINGS, &mut readings)?;
        }
        let half = SPACE_BYTES * 3 / 10..=SPACE_BYTES / 2 + 2 * MAX_BYTES_MIN;
        let violation = format!("a connector is full at {} bytes", readings.bytes());
        self.require(half.contains(&readings.bytes()), &violation)?;
        while !jobs.is_full {
            self.publish_round(TOPIC, &mut jobs)?;
        }
        let violation = format!("a backlog is full at {} bytes", jobs.bytes());
        self.require(jobs.bytes() >= SPACE_BYTES / 3, &violation)?;

        self.leave_free(SHORT_BYTES - readings.bytes() / 4);
        self.pass(SHORTAGE_MS)?;
        let shortfall = |engine: &Arc<Engine>| engine.store.queues().spill_shortfall_bytes();
        let leader = self
            .cluster
            .leader()
            .and_then(|id| self.cluster.process(id));
        let is_short = leader.and_then(|process| process.ask(shortfall)) > Some(0);
        self.require(is_short, "the disks of this run lack no space")?;
        self.leave_free(KEPT_BYTES + SPACE_BYTES);

        let received = BTreeSet::from_iter(self.let_worker_visit(TOPIC)?.received);
        let lost = Vec::from_iter(jobs.numbers.difference(&received));
        let violation = format!("G3: unsent messages have evicted the jobs {lost:?}");
        self.require(lost.is_empty(), &violation)?;
        self.await_rows(&readings)?;
        inspection::compare_nodes(self)
    }

    fn publish_round(&mut self, topic: &str, so_far: &mut Acknowledged) -> Result<(), Stuck> {
        self.require(so_far.rounds < ROUNDS_MAX, "a small disk is never full")?;
        if self.cluster.dice.random_ratio(1, 20) {
            let node = self.cluster.dice.random_range(self.cluster.ids());
            self.end_somehow(node, 100);
            self.await_health()?;
        }
        let process = self.cluster.any_ready();
        let used_bytes = process.and_then(|process| process.ask(stored_bytes));
        self.leave_free(KEPT_BYTES + SPACE_BYTES - used_bytes.unwrap_or(0));
        self.pass(REPORT_MS)?;
        let first = so_far.rounds * MESSAGES_PER_ROUND + 1;
        let numbers = first..first + MESSAGES_PER_ROUND;
        let stored = if topic == READINGS {
            self.publish_each(topic, numbers, |number| {
                format!("0 {number:<PAYLOAD_BYTES$}").into_bytes()
            })?
        } else {
            self.publish_for_worker(numbers, PAYLOAD_BYTES)?
        };
        so_far.rounds += 1;
        so_far.is_full = stored.is_empty();
        so_far.numbers.extend(stored);
        Ok(())
    }

    fn leave_free(&mut self, bytes: u64) {
        for id in self.cluster.ids() {
            self.cluster.node(id).condition.free_bytes = bytes;
        }
    }

    /// Resumes the connector, which must bring exactly the acknowledged readings.
    fn await_rows(&mut self, readings: &Acknowledged) -> Result<(), Stuck> {
        self.on_connectors("the end of the pause", async |_, connectors| {
            connectors.resume(CONNECTOR).await.ok()
        })?;
        let database = self.cluster.database.clone();
        self.until("the rows of all readings", RECOVERY_MS, |_| {
            database.step();
            database.0.lock().rows.len() >= readings.numbers.len()
        })?;
        let rows = Vec::from_iter(database.0.lock().rows.iter().map(|row| row.item));
        let expected = (readings.numbers.iter()).map(|number| Item::Message(0, (*number).into()));
        let are_equal = rows.into_iter().eq(expected);
        self.require(are_equal, "G12: the rows are not the acknowledged readings")
    }

    fn on_connectors<F>(
        &mut self,
        what: &str,
        operation: impl FnOnce(Arc<Engine>, Connectors) -> F,
    ) -> Result<(), Stuck>
    where
        F: Future<Output = Option<()>> + Send + 'static,
    {
        let database = self.cluster.database.clone();
        let begin = |engine: Arc<Engine>| {
            let connectors = connectors::handle(engine.clone(), &database);
            operation(engine, connectors)
        };
        let process = self.cluster.any_ready();
        let answer = process
            .map(|process| process.begin(begin))
            .unwrap_or_default();
        self.until(what, RECOVERY_MS, |_| {
            database.step();
            answer.get().is_some()
        })?;
        self.require(
            answer.get() == Some(&Some(())),
            &format!("{what} is refused"),
        )
    }
}
