//! Runs in which the whole cluster is out of service while sessions are offline.
//!
//! A short outage must move their deadlines. After a long one, a client must get each acknowledged message (G3), although
//! its interval has passed. The session of another client must end after the rest of its interval.

use super::steps::SLACK_MS;
use crate::run::{Run, Stuck};
use crate::{inspection, machine::now_ms, network::Obstacle, node::Setup};
use raftmq_engine::Engine;
use std::sync::Arc;

const EXPIRY_SECONDS: u32 = 20;
/// It is over before the leader owes a `Tick`, so only the leader can notice it.
const SHORT_OUTAGE_MS: u64 = 3_000;
/// The part of the interval that is left at the long outage.
const LEFT_MS: u64 = 7_000;
const LONG_OUTAGE_MS: u64 = LEFT_MS + SLACK_MS;

#[derive(Clone, Copy, PartialEq)]
enum Outage {
    AllDie,
    AllAreStopped,
    AllAreIsolated,
    OnlyNodeIsPaused,
}

fn outage_of(seed: u64) -> Outage {
    use Outage::*;
    [AllDie, AllAreStopped, AllAreIsolated, OnlyNodeIsPaused][seed as usize % 4]
}

pub(super) fn adjust(setup: &mut Setup, seed: u64) {
    let is_single = outage_of(seed) == Outage::OnlyNodeIsPaused;
    setup.nodes = if is_single { 1 } else { 3 };
    setup.default_expiry_seconds = Some(EXPIRY_SECONDS);
}

impl Run {
    pub(super) fn phases_with_interruptions(&mut self) -> Result<(), Stuck> {
        self.await_health()?;
        self.visit_v3("ghost")?;
        self.queue_for_worker()?;
        self.until("the release of a session", SLACK_MS, |run| {
            run.expiry_of_ghost().is_some()
        })?;
        let (first_ms, _) = self.expiry_of_ghost().unwrap_or_default();

        self.interrupt(SHORT_OUTAGE_MS)?;
        let (moved_ms, left_ms) = self.expiry_of_ghost().unwrap_or_default();
        // The clocks drift, and the nodes do not stop at the same moment.
        let is_moved = moved_ms >= first_ms + SHORT_OUTAGE_MS * 2 / 3;
        self.require(is_moved, "a short outage counts for a session")?;

        self.pass(left_ms.saturating_sub(LEFT_MS))?;
        self.interrupt(LONG_OUTAGE_MS)?;
        self.expect_worker_to_resume()?;
        self.pass(LEFT_MS + SLACK_MS)?;
        let is_present = self.visit_v3("ghost")?;
        self.require(!is_present, "an outage has restarted an expiry interval")?;
        inspection::compare_nodes(self)
    }

    /// The deadline of the offline session `ghost` on node 1, and the time that is left until then.
    fn expiry_of_ghost(&self) -> Option<(u64, u64)> {
        let expiry = |engine: &Arc<Engine>| {
            let table = engine.store.table().read();
            let at_ms = table.expires_at_ms(table.session("ghost")?)?;
            let left_ms = at_ms.saturating_sub(raftmq_platform::clock::steady_ms());
            Some((at_ms, left_ms))
        };
        self.cluster.process(1)?.ask(expiry)?
    }

    fn interrupt(&mut self, time_ms: u64) -> Result<(), Stuck> {
        let ids = self.cluster.ids();
        match outage_of(self.seed) {
            Outage::AllDie => ids.for_each(|id| self.end_somehow(id, time_ms)),
            Outage::AllAreStopped => ids.for_each(|id| self.cluster.stop(id, time_ms)),
            Outage::AllAreIsolated => {
                let pairs = [(1, 2), (1, 3), (2, 3)].into_iter();
                let cuts = pairs.flat_map(|(a, b)| [Obstacle::Cut(a, b), Obstacle::Cut(b, a)]);
                self.cluster.network.set_obstacles(cuts.collect());
            }
            Outage::OnlyNodeIsPaused => self.cluster.node(1).paused_until_ms = now_ms() + time_ms,
        }
        self.pass(time_ms)?;
        self.cluster.network.set_obstacles(Vec::new());
        self.await_health()
    }
}
