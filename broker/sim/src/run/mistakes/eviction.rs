//! The withheld messages of one publisher fill the quota of offline readers, and another publisher goes on.
//!
//! The checker demands every message of the second one.

use super::{RECOVERY_MS, Run, SETTLING_MS, Stuck};
use crate::{accounts::Administrator, history::ClientIndex, inspection};
use raftmq_proto::v1::{Role, RoleLimits, RoleRule, RuleKind};
use raftmq_store::queues::Queues;

/// The place of the denied publisher in the fleet. The live one stands before it, and the readers behind it.
const DENIED: ClientIndex = 1;
/// Many more withheld messages than can be on their way, so that some outlast the live ones.
const WITHHELD_MIN: usize = 100;

fn bytes_of_all(queues: &Queues) -> u64 {
    queues.iter().map(|(_, queue)| queues.bytes_of(queue)).sum()
}

impl Run {
    pub(super) fn phases_with_eviction(&mut self) -> Result<(), Stuck> {
        self.await_silence(500)?;
        let readers = self.fleet.clients.split_off(DENIED + 1);
        self.restart_all(0)?;
        self.publish_until("messages to withhold", |run| {
            run.cluster.history.of(DENIED).sent.len() >= WITHHELD_MIN
        })?;
        let denied = self.fleet.clients.remove(DENIED);
        self.restart_all(0)?;
        let quota_bytes = self.ask_queues(bytes_of_all);
        self.deny(denied.role.topic(), quota_bytes)?;
        self.cluster.history.evicted_publisher = Some(DENIED);
        let withheld = self.ask_queues(Queues::withheld_count);
        // Denied messages on disk stay, and take no part of the quota.
        self.publish_until("denied messages to give way", |run| {
            run.ask_queues(|it| it.withheld_count() < withheld || bytes_of_all(it) > quota_bytes)
        })?;
        self.restart_all(0)?;
        self.set_rules(Vec::new())?;
        self.pass(SETTLING_MS)?;
        self.fleet.clients.push(denied);
        self.fleet.clients.extend(readers);
        self.come_to_rest()?;
        inspection::compare_nodes(self)
    }

    /// Denies a topic, and limits the queues.
    fn deny(&mut self, topic: String, queue_bytes: u64) -> Result<(), Stuck> {
        let role = Role {
            rules: vec![RoleRule {
                kind: RuleKind::Receive.into(),
                topic,
                ..RoleRule::default()
            }],
            limits: Some(RoleLimits {
                queue_bytes,
                ..RoleLimits::default()
            }),
            ..Role::default()
        };
        self.administrator = Some(Administrator::setting_role(&mut self.cluster, role));
        self.await_accounts()?;
        self.pass(SETTLING_MS)
    }

    fn publish_until(
        &mut self,
        what: &str,
        is_done: impl FnMut(&mut Run) -> bool,
    ) -> Result<(), Stuck> {
        self.fleet.is_calm = false;
        self.until(what, 4 * RECOVERY_MS, is_done)?;
        self.fleet.is_calm = true;
        self.await_silence(500)
    }

    fn ask_queues<T>(&mut self, read: impl FnOnce(&Queues) -> T) -> T {
        let process = self.cluster.process(1).expect("no node is down");
        let answer = process.ask(|engine| read(&engine.store.queues().read()));
        answer.expect("the node serves")
    }
}
