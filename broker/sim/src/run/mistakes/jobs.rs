//! A run in which one of two members of a share group hangs, and later loses its right for good. The ordinary checker
//! demands every job from the two together.

use super::{RECOVERY_MS, Run, SETTLING_MS, Stuck};
use crate::inspection;
use raftmq_proto::v1::{RoleRule, RuleKind};
use rand::RngExt;

/// The places of the members in the fleet. The first one hangs, and is denied.
const FIRST: usize = 2;
const SECOND: usize = 3;
/// At this pace the publishers make more jobs than a silent client is sent.
const INTERVAL_MS: u64 = 15;

impl Run {
    pub(super) fn phases_with_jobs(&mut self) -> Result<(), Stuck> {
        self.await_silence(500)?;
        for publisher in &mut self.fleet.clients[..FIRST] {
            publisher.interval_ms = INTERVAL_MS;
        }
        self.hang_with_jobs()?;
        self.deny_jobs()?;
        self.come_to_rest()?;
        inspection::compare_nodes(self)
    }

    fn publish_jobs(&mut self) -> Result<(), Stuck> {
        self.fleet.is_calm = false;
        self.await_acknowledgement("a job", RECOVERY_MS, None)?;
        self.pass(SETTLING_MS)?;
        self.fleet.is_calm = true;
        self.await_silence(500)
    }

    /// A client outside the fleet keeps its connection until the next restart, and reads nothing.
    fn hang_with_jobs(&mut self) -> Result<(), Stuck> {
        let mut second = self.fleet.clients.split_off(SECOND);
        self.restart_all(0)?;
        self.await_silence(500)?;
        let hung = self.fleet.clients.remove(FIRST);
        self.publish_jobs()?;
        let before = self.delivered_messages();
        self.fleet.clients.append(&mut second);
        self.until("the unsent jobs of a hung member", 3 * SETTLING_MS, |run| {
            run.delivered_messages() > before
        })?;
        self.fleet.clients.insert(FIRST, hung);
        self.pass(SETTLING_MS)?;
        self.await_silence(500)
    }

    /// The denied member reads its queue before the other one returns.
    fn deny_jobs(&mut self) -> Result<(), Stuck> {
        let mut members = self.fleet.clients.split_off(FIRST);
        self.restart_all(0)?;
        self.publish_jobs()?;
        self.set_rules(vec![RoleRule {
            kind: RuleKind::Receive.into(),
            topic: "fleet/value/+".into(),
            ..RoleRule::default()
        }])?;
        self.fleet.clients.push(members.remove(0));
        self.pass(SETTLING_MS)?;
        if self.cluster.dice.random() {
            self.restart_all(0)?;
        }
        self.fleet.clients.append(&mut members);
        self.pass(SETTLING_MS)
    }
}
