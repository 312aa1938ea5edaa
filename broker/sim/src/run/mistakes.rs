//! Runs in which an operator makes mistakes and corrects them, on one node or on three.
//!
//! Messages wait for offline readers, then a right is withdrawn or the clocks are set back. The ordinary checker then
//! demands every acknowledged message, once and in order.

mod eviction;
mod jobs;

use super::{RECOVERY_MS, Run, Stuck};
use crate::{
    accounts::Administrator, client::Client, cluster::Ending, fleet::Work, history::Item,
    inspection, machine::CLOCK_ERRORS_MS,
};
use raftmq_proto::v1::{RoleRule, RuleKind};
use rand::RngExt;

const ROUNDS: usize = 3;
/// The nodes notice ended connections and changed rights within this time.
const SETTLING_MS: u64 = 3000;

fn evicts(seed: u64) -> bool {
    seed % 8 >= 6
}

fn has_jobs(seed: u64) -> bool {
    (8..12).contains(&(seed % 16))
}

pub(super) fn work_of_readers(seed: u64) -> [Work; 2] {
    match has_jobs(seed) {
        true => [Work::ShareAs(0), Work::ShareAs(1)],
        false => [Work::Read; 2],
    }
}

fn denials(rules: &[(RuleKind, &str)]) -> Vec<RoleRule> {
    let rules = rules.iter().map(|(kind, topic)| RoleRule {
        kind: (*kind).into(),
        topic: (*topic).into(),
        ..RoleRule::default()
    });
    rules.collect()
}

/// Grants that withdraw all messages but the wills, without any denial.
fn narrowed_to_wills() -> Vec<RoleRule> {
    let mut rules = denials(&[
        (RuleKind::SubscribePattern, "fleet/#"),
        (RuleKind::Receive, "fleet/will/+"),
    ]);
    for rule in &mut rules {
        rule.allow = true;
    }
    rules
}

impl Run {
    pub(super) fn phases_with_mistakes(&mut self) -> Result<(), Stuck> {
        self.is_fleet_held = true;
        self.await_health()?;
        self.administrator = Some(Administrator::new(&mut self.cluster));
        self.await_accounts()?;
        self.is_fleet_held = false;
        if evicts(self.seed) {
            return self.phases_with_eviction();
        }
        if has_jobs(self.seed) {
            return self.phases_with_jobs();
        }
        for _ in 0..ROUNDS {
            self.await_silence(500)?;
            let readers = self
                .fleet
                .clients
                .extract_if(.., |client| !client.role.publishes())
                .collect::<Vec<_>>();
            self.restart_all(0)?;
            self.fleet.is_calm = false;
            self.await_acknowledgement("a stored message", RECOVERY_MS, None)?;
            self.pass(1000)?;
            self.fleet.is_calm = true;
            self.await_silence(500)?;
            let publishers = std::mem::take(&mut self.fleet.clients);
            self.restart_all(0)?;
            match self.cluster.dice.random_range(0..3) {
                0 => self.set_clocks_back(readers)?,
                1 if self.seed % 4 >= 2 => self.withdraw(readers, narrowed_to_wills())?,
                1 => self.withdraw(readers, denials(&[(RuleKind::Receive, "fleet/value/+")]))?,
                _ => self.withdraw(
                    readers,
                    denials(&[
                        (RuleKind::SubscribeLiteral, "fleet/#"),
                        (RuleKind::SubscribePattern, "fleet/value/+"),
                    ]),
                )?,
            }
            // The checker finds each client by its place.
            self.fleet.clients.splice(0..0, publishers);
        }
        self.come_to_rest()?;
        inspection::compare_nodes(self)
    }

    /// Stops all nodes, and starts them with clocks that are ahead by `error_ms`.
    fn restart_all(&mut self, error_ms: i64) -> Result<(), Stuck> {
        for id in self.cluster.ids() {
            let down_ms = self.cluster.dice.random_range(1..500);
            self.cluster.end(id, Ending::Kill, down_ms);
            self.cluster.node(id).clock_error_ms = error_ms;
        }
        self.await_health()?;
        self.pass(SETTLING_MS)
    }

    fn set_clocks_back(&mut self, readers: Vec<Client>) -> Result<(), Stuck> {
        let error_ms = CLOCK_ERRORS_MS[self.cluster.dice.random_range(4..6)];
        tracing::info!("all clocks are ahead by {error_ms} ms");
        self.restart_all(error_ms)?;
        self.restart_all(0)?;
        self.fleet.clients = readers;
        Ok(())
    }

    /// Some readers connect while the right is missing, and the nodes may restart.
    fn withdraw(&mut self, mut readers: Vec<Client>, rules: Vec<RoleRule>) -> Result<(), Stuck> {
        self.set_rules(rules)?;
        let before = self.delivered_messages();
        let mut absent = readers.split_off(self.cluster.dice.random_range(0..=readers.len()));
        self.fleet.clients = readers;
        self.pass(SETTLING_MS)?;
        if self.cluster.dice.random() {
            self.restart_all(0)?;
        }
        if self.delivered_messages() != before {
            self.cluster
                .history
                .violation("G10: a reader has got a message without the right".to_owned());
        }
        self.set_rules(Vec::new())?;
        self.pass(SETTLING_MS)?;
        self.fleet.clients.append(&mut absent);
        Ok(())
    }

    fn set_rules(&mut self, rules: Vec<RoleRule>) -> Result<(), Stuck> {
        self.administrator = Some(Administrator::setting_rules(&mut self.cluster, rules));
        self.await_accounts()
    }

    /// Waits for the administrator's change, and lets it make no other.
    fn await_accounts(&mut self) -> Result<(), Stuck> {
        self.fleet.is_calm = true;
        self.until("a change of the accounts", RECOVERY_MS, |run| {
            !run.cluster.history.accounts.is_changing()
        })?;
        self.administrator = None;
        Ok(())
    }

    fn delivered_messages(&self) -> usize {
        let all = self
            .cluster
            .history
            .clients
            .values()
            .flat_map(|record| &record.deliveries);
        all.filter(|delivery| matches!(delivery.item, Item::Message(..)))
            .count()
    }
}
