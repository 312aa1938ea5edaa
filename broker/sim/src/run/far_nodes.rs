//! Three nodes at the longest round trip that the default timeouts allow.
//!
//! They must form a cluster, answer writes that come long after the last one, and replace their leader.

use super::{Report, Run, Stuck, flushes::Request};
use crate::{cluster::Ending, distance::Distance, machine::now_ms};

pub(super) const DISTANCE: Distance = Distance::between_all(200);
/// Longer than an election timeout, so no lease of Raft's own may depend on a recent write.
const IDLE_MS: u64 = 2000;
/// The limit for forming the cluster, and for a failover.
const START_MS_MAX: u64 = 10_000;

impl Run {
    pub(super) fn write_from_afar(mut self) -> Report {
        self.is_fleet_held = true;
        // Each step records its own violation.
        let _ = self.write_through_failover();
        let summary = format!("seed {}: {} ms simulated", self.seed, now_ms());
        self.into_report(summary)
    }

    fn write_through_failover(&mut self) -> Result<(), Stuck> {
        self.await_service(&[1, 2, 3])?;
        let leader = self.cluster.leader().unwrap_or(1);
        let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
        self.subscribe_archive(leader)?;
        for node in [leader, followers[0], followers[1]] {
            self.write_after_pause(node)?;
        }
        self.cluster.end(leader, Ending::Kill, 10 * START_MS_MAX);
        self.pass(IDLE_MS)?;
        self.await_service(&followers)?;
        for node in followers {
            self.write_after_pause(node)?;
        }
        Ok(())
    }

    /// At this distance a lease can end a moment before the next one arrives, so the nodes need not serve without a gap.
    fn await_service(&mut self, nodes: &[usize]) -> Result<(), Stuck> {
        self.until("the service of far nodes", START_MS_MAX, |run| {
            nodes.iter().all(|id| run.cluster.is_ready(*id))
        })
    }

    /// Writes to both groups through `node`.
    fn write_after_pause(&mut self, node: usize) -> Result<(), Stuck> {
        let mut client = self.connect(node, &format!("client-{}", now_ms()))?;
        for request in [Request::Publish, Request::NewSubscription] {
            self.pass(IDLE_MS)?;
            self.perform(request, &mut client, node)?;
        }
        client.say_goodbye();
        Ok(())
    }
}
