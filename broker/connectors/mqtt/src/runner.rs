//! The task of an entry. It polls for the entry's runner, and takes over when this node may claim the entry.

use super::{
    connecting,
    election::{self, Claim, ClaimDelay, LOOK_INTERVAL},
    handover::Handover,
    io_loop::{Ended, Serving},
    loop_check::LoopCheck,
    reach::Relief,
    settings::Entry,
    tally::{Role, Tally},
};
use raftmq_plugin_api::{Agreement, Host, NodeStatus};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinHandle, time::sleep};

/// Delay after a failed claim.
const REFUSED_WAIT: Duration = Duration::from_secs(1);

/// A command to the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Work,
    /// Stop, and keep the sessions with their queued messages.
    StepDown,
    /// Forward the backlog and then end the sessions, because the entry was removed from the file.
    Retire,
}

/// The state of an entry's task.
#[derive(Clone)]
pub(super) struct Runner {
    pub host: Arc<dyn Host>,
    pub loop_check: Arc<LoopCheck>,
    pub handover: Arc<Handover>,
    pub entry: Arc<Entry>,
    pub tally: Arc<Tally>,
    pub orders: watch::Receiver<Order>,
}

impl Runner {
    /// Runs until ordered to stop. First waits for `before`, the entry's previous task.
    pub async fn run(mut self, before: Option<JoinHandle<()>>) {
        if let Some(before) = before {
            let _ = before.await;
        }
        let mut delay = ClaimDelay::default();
        let mut relief = Relief::default();
        while let Some(entry) = self.entry_to_run() {
            let claim = self.look(&entry);
            self.handover.store_changes(entry.direction);
            self.tally.set_role(match claim {
                Claim::Taken { by } => Role::Standby { runner: by },
                Claim::NotServing | Claim::Free { .. } => Role::Idle,
            });
            let mut rest = LOOK_INTERVAL;
            let is_needed = matches!(claim, Claim::Taken { by } if relief.is_due(&*self.host, &entry, by, Instant::now()));
            if delay.is_over(claim, Instant::now()) || is_needed {
                relief = Relief::default();
                delay = ClaimDelay::default();
                let Some(delay) = self.run_once(entry).await else {
                    break;
                };
                rest = delay;
            }
            tokio::select! {
                () = sleep(rest) => {}
                changed = self.orders.changed() => if changed.is_err() { break },
            }
        }
        self.tally.set_role(Role::Idle);
    }

    /// The order to follow now. An entry works on until a majority has removed it, and a closed channel stops it.
    pub fn order(&self) -> Order {
        let given = *self.orders.borrow();
        match given {
            _ if self.orders.has_changed().is_err() => Order::StepDown,
            Order::Retire if self.handover.is_inherited(&self.entry) => Order::StepDown,
            Order::Retire if !self.entry.is_removal_agreed(&*self.host) => Order::Work,
            given => given,
        }
    }

    /// The form of the entry that is to run now. `None`: the task ends.
    fn entry_to_run(&self) -> Option<Arc<Entry>> {
        match self.order() {
            Order::StepDown => None,
            Order::Work => {
                let former = self.entry.unfinished_former(&*self.host);
                Some(former.unwrap_or(&self.entry).clone())
            }
            Order::Retire if self.has_lost_local_session() => {
                self.retired();
                None
            }
            Order::Retire => self.entry.leaving().ok().map(Arc::new),
        }
    }

    /// Whether a node or the operator has ended the session with the outgoing messages.
    fn has_lost_local_session(&self) -> bool {
        self.entry.outgoing().is_some()
            && self.host.status() == NodeStatus::Serving
            && self.host.session(&self.entry.local_client_id()).is_none()
    }

    fn retired(&self) {
        tracing::info!(entry = self.entry.id, "bridge: a removed entry has ended");
        self.handover.forget(&self.entry);
    }

    /// Whether the other nodes' files keep this node from running the entry in this form.
    pub fn is_outvoted(&self, entry: &Entry) -> bool {
        // The former queue of an outvoted entry with a stream can be the queue of its successor.
        let voted_on = if entry.is_leaving { entry } else { &self.entry };
        voted_on.agreement(&*self.host) == Agreement::Minority
    }

    fn look(&self, entry: &Arc<Entry>) -> Claim {
        match election::look(&*self.host, entry) {
            Claim::Free { .. } if self.is_outvoted(entry) || !self.handover.may_begin(entry) => {
                Claim::NotServing
            }
            claim => claim,
        }
    }

    /// Claims the local client and runs the entry. Returns the delay before the next attempt, or `None` if the task ends.
    async fn run_once(&mut self, entry: Arc<Entry>) -> Option<Duration> {
        let mut orders = self.orders.clone();
        let near = tokio::select! {
            near = connecting::local(&*self.host, &entry) => near,
            _ = orders.changed() => return Some(Duration::ZERO),
        };
        let near = match near {
            Ok(near) => near,
            Err(broken) => {
                self.tally.local_failed(&self.entry, &broken.0);
                return Some(REFUSED_WAIT);
            }
        };
        self.tally.set_role(Role::Running);
        let serving = Serving::new(self, entry, near);
        let ended = Box::pin(serving.serve()).await;
        if matches!(ended, Ended::Lost(_)) {
            self.tally.left_unstored();
        }
        self.tally.set_role(Role::Idle);
        match ended {
            Ended::Ordered => Some(Duration::ZERO),
            // An ingress entry has no local session whose end would show this.
            Ended::Emptied if self.entry.outgoing().is_none() => {
                self.retired();
                None
            }
            Ended::NotServing | Ended::Emptied | Ended::FormerReturned => Some(LOOK_INTERVAL),
            Ended::Lost(broken) => {
                self.tally.local_failed(&self.entry, &broken.0);
                Some(REFUSED_WAIT)
            }
        }
    }
}
