//! Runs in which an operator raises `mqtt.session_expiry_default` for an offline client of MQTT 3.1.1, and lowers it again.
//!
//! The client must get each acknowledged message (G3), long after its first deadline. The lowered default must then end
//! its session.

use super::steps::SLACK_MS;
use crate::run::{RECOVERY_MS, Run, Stuck};
use crate::{inspection, machine::now_ms, node::Setup};
use rand::seq::SliceRandom;

/// The first default leaves the time for the restart of one node.
const FIRST_SECONDS: u32 = 15;
const RAISED_SECONDS: u32 = 3_600;
const LOWERED_SECONDS: u32 = 1;

pub(super) fn adjust(setup: &mut Setup, seed: u64) {
    setup.nodes = if seed % 2 == 1 { 1 } else { 3 };
    setup.default_expiry_seconds = Some(FIRST_SECONDS);
}

impl Run {
    pub(super) fn phases_with_defaults(&mut self) -> Result<(), Stuck> {
        self.await_health()?;
        self.queue_for_worker()?;
        let deadline_ms = now_ms() + u64::from(FIRST_SECONDS) * 1_000;

        self.cluster.setup.default_expiry_seconds = Some(RAISED_SECONDS);
        match self.seed % 4 {
            0 => self.roll_out_slowly(deadline_ms + SLACK_MS)?,
            _ => self.restart_together(100)?,
        }
        self.cluster.setup.default_expiry_seconds = Some(LOWERED_SECONDS);
        self.restart_together(100)?;
        if !self.seed.is_multiple_of(4) {
            // The restarts have moved the first deadline.
            self.pass(u64::from(FIRST_SECONDS) * 1_000 + SLACK_MS)?;
        }

        self.expect_worker_to_resume()?;
        self.pass(u64::from(LOWERED_SECONDS) * 1_000 + SLACK_MS)?;
        let is_present = self.visit_v3("worker")?;
        self.require(
            !is_present,
            "a lowered default does not apply from the next connection",
        )?;
        inspection::compare_nodes(self)
    }

    /// Only one node has the new default until `until_ms`, and it need not lead.
    fn roll_out_slowly(&mut self, until_ms: u64) -> Result<(), Stuck> {
        let mut ids = Vec::from_iter(self.cluster.ids());
        ids.shuffle(&mut self.cluster.dice);
        for id in ids {
            self.end_somehow(id, 100);
            self.await_health()?;
            self.until("the first deadline", RECOVERY_MS, |_| now_ms() >= until_ms)?;
        }
        Ok(())
    }

    fn restart_together(&mut self, down_ms: u64) -> Result<(), Stuck> {
        self.cluster
            .ids()
            .for_each(|id| self.end_somehow(id, down_ms));
        self.await_health()
    }
}
