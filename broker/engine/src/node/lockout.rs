//! Keeps all new clients out of a running node, because it cannot protect them, and says why.
//!
//! A locked node goes on replicating and answering the HTTP API, so it counts for the quorum. Clients that are connected
//! stay. The owner of a cause sets it before the shards start, so that no client enters first, and lifts it later.

use parking_lot::Mutex;
use raftmq_store::health::{NodeHealth, NodeState};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};

/// Why a node takes no clients. Of several causes, the node shows the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockoutCause {
    /// The settings leave a default undecided that another node may have differently.
    UndecidedDefault,
    /// A setting that required logins has disappeared.
    LostSetting,
    /// The node has lost its access rules or its login plugin, or cannot load them.
    LostPlugin,
    /// The node has never had the access rules or the login plugin that most others have.
    MissingPlugin,
    /// The node has yet to compare its plugins with the table. Each start passes through this, and CONNECTs wait.
    UncheckedPlugins,
}

/// The explanation of a cause, for people. Both parts have no final period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lockout {
    /// The fault. It continues "This node takes no clients: ".
    pub problem: String,
    /// The remedy for the operator, as a sentence.
    pub advice: String,
}

/// The present causes of a node.
#[derive(Default)]
pub struct Lockouts {
    /// Whether `causes` has an entry, so that a CONNECT takes no lock.
    is_locked: AtomicBool,
    causes: Mutex<BTreeMap<LockoutCause, Lockout>>,
}

impl Lockouts {
    /// Sets a cause, or lifts it with `None`. Logs only a change, so a periodic check can call it each time.
    pub fn set(&self, cause: LockoutCause, lockout: Option<Lockout>) {
        let mut causes = self.causes.lock();
        if causes.get(&cause) == lockout.as_ref() {
            return;
        }
        let is_fault = cause != LockoutCause::UncheckedPlugins;
        match lockout {
            Some(lockout) => {
                if is_fault {
                    let Lockout { problem, advice } = &lockout;
                    tracing::error!("this node takes no clients: {problem}. {advice}");
                }
                causes.insert(cause, lockout);
            }
            None => {
                causes.remove(&cause);
                if is_fault && causes.is_empty() {
                    tracing::info!("this node is no longer locked");
                }
            }
        }
        self.is_locked.store(!causes.is_empty(), Ordering::Release);
    }

    /// Whether any cause is set.
    pub fn is_locked(&self) -> bool {
        self.is_locked.load(Ordering::Acquire)
    }

    /// Whether this cause is set.
    pub fn has(&self, cause: LockoutCause) -> bool {
        self.is_locked() && self.causes.lock().contains_key(&cause)
    }

    /// The state of a node that is current, if a cause is set.
    pub fn health(&self) -> Option<NodeHealth> {
        let causes = self.causes.lock();
        let (cause, lockout) = causes.first_key_value()?;
        let state = match cause {
            LockoutCause::UncheckedPlugins => NodeState::Starting,
            _ => NodeState::Locked,
        };
        Some(NodeHealth::new(state, &lockout.problem).advising(&lockout.advice))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn because(problem: &str) -> Option<Lockout> {
        Some(Lockout {
            problem: problem.to_owned(),
            advice: "Mend it".to_owned(),
        })
    }

    #[test]
    fn a_node_is_locked_until_its_last_cause_is_lifted_and_shows_a_fault_first() {
        let lockouts = Lockouts::default();
        let shown = || {
            lockouts
                .health()
                .map(|health| (health.state, health.problem))
        };
        lockouts.set(LockoutCause::UncheckedPlugins, because("it waits"));
        assert!(lockouts.is_locked());
        assert_eq!(shown(), Some((NodeState::Starting, "it waits".into())));
        lockouts.set(LockoutCause::LostSetting, because("it is lost"));
        assert_eq!(shown(), Some((NodeState::Locked, "it is lost".into())));
        lockouts.set(LockoutCause::UncheckedPlugins, None);
        assert!(lockouts.is_locked());
        lockouts.set(LockoutCause::LostSetting, None);
        assert!(!lockouts.is_locked() && shown().is_none());
    }
}
