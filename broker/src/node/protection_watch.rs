//! Keeps clients out of a node that lacks a protection, and exchanges the plugins' commands with the table.
//!
//! A node starts locked. As soon as it has its lease, and so knows the table, a round of this watch:
//!
//! 1. carries out the loads and unloads that the table has for its number;
//! 2. compares its plugins and settings with those that it should have, and locks or unlocks it;
//! 3. reports its own loads and unloads.
//!
//! The rounds go on while the node runs, and each of the operator's commands ends with one. The next round repeats
//! whatever has failed.

use super::{
    protections::{Protections, Substitutes},
    upgrade_step::UpgradeStep,
};
use raftmq_engine::{Engine, Lockout, LockoutCause};
use raftmq_platform::clock::until_tick;
use raftmq_plugins::{Command, CommandError, Gap, OwnProtection, PluginRegistry, Standing};
use raftmq_proto::{v1, versions::WITH_PLUGIN_LOADS};
use raftmq_store::table::{NodeId, Outcome};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

/// The time between two rounds, which the node's other periodic tasks share.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The same before the first result, for which the first clients wait.
const START_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Within this time after a change of the table, each node that is well has had a round.
pub(crate) const PLUGIN_LOADS_APPLIED_AFTER: Duration = POLL_INTERVAL.saturating_mul(2);
/// The longest wait for a report, and so for the answer to an operator's command.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a serving node stays open after most others have got a protection, while a further node lacks it,
/// too. A roll-out that adds the protection restarts a node only if all others are ready, and takes minutes for each.
const ROLL_OUT_GRACE: Duration = Duration::from_mins(15);

/// Shared by its task and by the HTTP API.
pub(super) struct ProtectionWatch {
    engine: Arc<Engine>,
    pub plugins: Arc<PluginRegistry>,
    pub protections: Arc<Protections>,
    pub upgrade_step: UpgradeStep,
    /// Held during a round and during a command, so that no command changes a report that is on its way.
    grace: Mutex<Grace>,
}

/// Whether the node may serve without a protection that most others have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Grace {
    /// It may not: it does not serve now.
    None,
    /// It serves, and lacks nothing.
    Unused,
    /// It serves until this time.
    Until(Instant),
}

impl Grace {
    /// The next state, and the cause for which the node is locked.
    fn judge(self, standing: Standing, now: Instant) -> (Grace, Option<(LockoutCause, Lockout)>) {
        let locked = |cause, Gap { problem, advice }| {
            (Grace::None, Some((cause, Lockout { problem, advice })))
        };
        match (standing, self) {
            (Standing::Unknown, Grace::None) => {
                let waiting = (LockoutCause::UncheckedPlugins, awaiting_members());
                (Grace::None, Some(waiting))
            }
            (Standing::Protected | Standing::Unknown, _) => (Grace::Unused, None),
            (Standing::Lost(gap), _) => locked(LockoutCause::LostPlugin, gap),
            (Standing::Outvoted(Gap { problem, advice }), Grace::Unused) => {
                let minutes = ROLL_OUT_GRACE.as_secs() / 60;
                tracing::warn!(
                    "this node takes clients for at most {minutes} more minutes: {problem}. {advice}"
                );
                (Grace::Until(now + ROLL_OUT_GRACE), None)
            }
            (Standing::Outvoted(_), Grace::Until(end)) if now < end => (self, None),
            (Standing::Outvoted(gap) | Standing::Alone(gap), _) => {
                locked(LockoutCause::MissingPlugin, gap)
            }
        }
    }
}

fn awaiting_table() -> Lockout {
    Lockout {
        problem: "it has yet to compare its plugins with those of the cluster".to_owned(),
        advice: "That takes a moment".to_owned(),
    }
}

fn awaiting_members() -> Lockout {
    Lockout {
        problem: "it waits to learn whether most members have access rules or a login plugin"
            .to_owned(),
        advice: "If that lasts, start the members that have never run, or remove them".to_owned(),
    }
}

impl ProtectionWatch {
    /// Locks the node until the first round. Call it before the shards start.
    pub fn new(
        engine: Arc<Engine>,
        plugins: Arc<PluginRegistry>,
        protections: Arc<Protections>,
        upgrade_step: UpgradeStep,
    ) -> Arc<ProtectionWatch> {
        let lockouts = &engine.entrance.lockouts;
        lockouts.set(LockoutCause::UncheckedPlugins, Some(awaiting_table()));
        protections.remember(Substitutes::of_plugins(&engine.extensions.current()));
        Arc::new(ProtectionWatch {
            engine,
            plugins,
            protections,
            upgrade_step,
            grace: Mutex::new(Grace::None),
        })
    }

    /// Runs until the node stops.
    pub async fn run(self: Arc<Self>) {
        let lockouts = &self.engine.entrance.lockouts;
        let mut stopping = self.engine.stopping.clone();
        loop {
            self.round(&mut *self.grace.lock().await).await;
            let is_unchecked = lockouts.has(LockoutCause::UncheckedPlugins);
            let pause = if is_unchecked {
                START_POLL_INTERVAL
            } else {
                until_tick(POLL_INTERVAL)
            };
            tokio::select! {
                () = sleep(pause) => {}
                _ = stopping.wait_for(|stops| *stops) => return,
            }
        }
    }

    /// Runs an operator's command. With a quorum, the table has it when this returns.
    pub async fn command(&self, plugin: &str, command: Command) -> Result<bool, CommandError> {
        let mut grace = self.grace.lock().await;
        let has_changed = self.plugins.command(plugin, command).await?;
        self.round(&mut grace).await;
        Ok(has_changed)
    }

    async fn round(&self, grace: &mut Grace) {
        if !self.engine.lease.is_held() {
            return;
        }
        let report = self.follow_table().await;
        self.check_settings().await;
        self.upgrade_step.follow(&self.engine);
        let standing = self.standing(&self.plugins.protection().await);
        let (next, locked) = grace.judge(standing, Instant::now());
        *grace = next;
        self.lock_for(locked);
        if let Some(report) = report {
            self.report(report).await;
        }
    }

    async fn follow_table(&self) -> Option<v1::ReportPluginLoads> {
        let store = &self.engine.store;
        if !store.uses_protocol(WITH_PLUGIN_LOADS) {
            return None;
        }
        let own = NodeId(self.engine.node_id);
        let stored = store.table().read().plugin_loads_of(own).map(<[_]>::to_vec);
        self.plugins.follow_table(stored.as_deref()).await
    }

    async fn report(&self, report: v1::ReportPluginLoads) {
        let kind = Some(v1::op::Kind::ReportPluginLoads(report));
        let proposal = self.engine.store.propose(v1::Op { kind });
        match timeout(REPORT_TIMEOUT, proposal).await {
            Ok(Ok(Outcome::Recorded)) => self.plugins.reported().await,
            outcome => tracing::debug!(?outcome, "the plugins' commands are not reported yet"),
        }
    }

    async fn check_settings(&self) {
        let substitutes = Substitutes::of_node(&self.engine);
        let lockout = self.protections.lost_login(substitutes);
        let lockouts = &self.engine.entrance.lockouts;
        lockouts.set(LockoutCause::LostSetting, lockout);
        if self.protections.has_news(substitutes) {
            let protections = self.protections.clone();
            // The task fails only while the node stops.
            _ = tokio::task::spawn_blocking(move || protections.remember(substitutes)).await;
        }
    }

    fn standing(&self, protection: &OwnProtection) -> Standing {
        let own = NodeId(self.engine.node_id);
        let members = self.engine.store.status().members;
        let table = self.engine.store.table().read();
        let voters = members.iter().filter(|member| member.is_voter);
        let others = voters
            .map(|member| NodeId(member.node_id))
            .filter(|id| *id != own);
        // A node reports with its first life, unless it has nothing to report.
        let report_of = |id| {
            let has_been_up = table.nodes().any(|(known, _)| known == id);
            has_been_up.then(|| table.fingerprints_of(id).unwrap_or_default())
        };
        let others = Vec::from_iter(others.map(report_of));
        protection.standing(table.fingerprints_of(own).unwrap_or_default(), &others)
    }

    /// Sets the new cause before it lifts the others, so that no client enters between the two.
    fn lock_for(&self, locked: Option<(LockoutCause, Lockout)>) {
        let lockouts = &self.engine.entrance.lockouts;
        let (cause, lockout) = locked.unzip();
        if let Some(cause) = cause {
            lockouts.set(cause, lockout);
        }
        for other in [
            LockoutCause::UncheckedPlugins,
            LockoutCause::LostPlugin,
            LockoutCause::MissingPlugin,
        ] {
            if Some(other) != cause {
                lockouts.set(other, None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LockoutCause::{LostPlugin, MissingPlugin, UncheckedPlugins};

    fn gap() -> Gap {
        Gap {
            problem: "it has no rules".to_owned(),
            advice: "Write them".to_owned(),
        }
    }

    /// The cause after a start with these results, each at its minute.
    fn cause_after(results: &[(u64, Standing)]) -> Option<LockoutCause> {
        let start = Instant::now();
        let mut state = (Grace::None, None);
        for (minute, standing) in results {
            let now = start + Duration::from_mins(*minute);
            state = state.0.judge(standing.clone(), now);
        }
        state.1.map(|(cause, _)| cause)
    }

    #[test]
    fn a_node_that_starts_serves_only_when_it_knows_that_it_lacks_nothing() {
        for (standing, cause) in [
            (Standing::Protected, None),
            (Standing::Unknown, Some(UncheckedPlugins)),
            (Standing::Lost(gap()), Some(LostPlugin)),
            (Standing::Outvoted(gap()), Some(MissingPlugin)),
            (Standing::Alone(gap()), Some(MissingPlugin)),
        ] {
            assert_eq!(cause_after(&[(0, Standing::Unknown), (1, standing)]), cause);
        }
    }

    #[test]
    fn a_roll_out_locks_only_its_last_node_unless_it_stops_halfway() {
        let after = |minute, standing| {
            let outvoted = (1, Standing::Outvoted(gap()));
            cause_after(&[(0, Standing::Protected), outvoted, (minute, standing)])
        };
        assert_eq!(after(15, Standing::Outvoted(gap())), None);
        assert_eq!(after(16, Standing::Outvoted(gap())), Some(MissingPlugin));
        assert_eq!(after(2, Standing::Alone(gap())), Some(MissingPlugin));
        assert_eq!(after(99, Standing::Unknown), None);
    }
}
