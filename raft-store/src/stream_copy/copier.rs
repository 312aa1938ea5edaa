//! The task that fetches segments. It alone changes the staging folder, and it does one thing at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_platform::clock::until_tick;
use raftmq_telemetry::log_limit::LogLimit;
use tokio::sync::mpsc;

use super::repair::Repair;
use super::staging::{Position, Staging};
use super::{Order, StreamCopy, blocking};
use crate::raft::leader::LeaderLink;
use crate::stream_files::SegmentKey;

/// The interval of the search for damaged segments, and the pause after an obstacle.
const LOOK: Duration = Duration::from_millis(500);
/// The same while gaps hold up a snapshot. The peers write their backlogs this often.
const LOOK_AT_GAPS: Duration = Duration::from_millis(100);
/// The time between two log lines about an obstacle.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct Copier {
    pub(super) copy: Arc<StreamCopy>,
    pub(super) table: LeaderLink,
    pub(super) queues: LeaderLink,
    pub(super) staging: Staging,
    pub(super) bytes_per_second: u64,
    /// The part of each staged file that this process has verified.
    pub(super) staged: BTreeMap<SegmentKey, Position>,
    /// The segments of the first snapshot since this node was last complete.
    pub(super) history: Option<BTreeSet<SegmentKey>>,
    pub(super) repairs: BTreeMap<SegmentKey, Repair>,
    /// Whether the staging folder is known not to exist.
    pub(super) is_tidy: bool,
    orders: mpsc::Receiver<Order>,
    next_order: Option<Order>,
    warnings: LogLimit,
}

/// Why the work stops before its end.
pub(super) enum Halt {
    /// A snapshot has arrived.
    Order,
    /// The text is for the operator. The work is tried again.
    Obstacle(String),
}

impl From<io::Error> for Halt {
    fn from(error: io::Error) -> Self {
        Self::Obstacle(match error.kind() {
            io::ErrorKind::StorageFull => {
                "its disk has no space for them. Free some space, or lower their limits".into()
            }
            _ => format!("its disk fails: {error}"),
        })
    }
}

impl Copier {
    pub(crate) fn new(
        copy: &Arc<StreamCopy>,
        table: LeaderLink,
        queues: LeaderLink,
        orders: mpsc::Receiver<Order>,
        bytes_per_second: u64,
    ) -> Self {
        Self {
            copy: Arc::clone(copy),
            table,
            queues,
            staging: Staging {
                files: copy.files.clone(),
            },
            bytes_per_second,
            staged: BTreeMap::new(),
            history: None,
            repairs: BTreeMap::new(),
            is_tidy: false,
            orders,
            next_order: None,
            warnings: LogLimit::every(WARNING_INTERVAL),
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            if let Some(order) = self.next_order.take() {
                self.install(order).await;
                continue;
            }
            self.secure_gaps().await;
            // Before that, the node does not know which segments it lacks, and which staged files it needs.
            let has_caught_up = self.table.local.is_up() && !self.table.local.has_given_up();
            if self.repair().await.is_ok() && has_caught_up {
                self.copy.findings.lock().has_tried_all = true;
                self.history = None;
                self.tidy().await;
            }
            self.pause().await;
        }
    }

    /// Removes the staging folder, unless some work needs it.
    async fn tidy(&mut self) {
        if !self.is_tidy && self.repairs.is_empty() && self.yield_to_order().is_ok() {
            self.staged.clear();
            let staging = self.staging.clone();
            self.is_tidy = blocking(move || staging.remove()).await.is_ok();
        }
    }

    /// Fails if a snapshot has arrived.
    pub(super) fn yield_to_order(&mut self) -> Result<(), Halt> {
        if let Ok(order) = self.orders.try_recv() {
            self.next_order = Some(order);
        }
        self.next_order
            .as_ref()
            .map_or(Ok(()), |_| Err(Halt::Order))
    }

    /// Ends early when a snapshot arrives.
    pub(super) async fn pause(&mut self) {
        if self.next_order.is_none() {
            // The channel stays open, because `copy` owns its sender.
            let pause = match self.staging.files.unsecured_gaps().is_empty() {
                true => LOOK,
                false => LOOK_AT_GAPS,
            };
            let order = tokio::time::timeout(until_tick(pause), self.orders.recv()).await;
            self.next_order = order.ok().flatten();
        }
    }

    pub(super) fn warn(&self, obstacle: &str) {
        if self.warnings.admit(Instant::now()).is_some() {
            tracing::warn!(
                obstacle,
                "this node cannot copy segments of streams at present"
            );
        }
    }

    /// Moves the verified part of a segment into its place.
    pub(super) async fn put(&mut self, key: SegmentKey) -> io::Result<()> {
        let (staging, position) = (self.staging.clone(), self.staged.remove(&key));
        match position.map_or(0, |position| position.bytes) {
            0 => Ok(()),
            bytes => blocking(move || staging.put(key, bytes)).await,
        }
    }
}
