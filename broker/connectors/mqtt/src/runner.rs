//! The task of an entry. It polls for the entry's runner, and takes over when this node may claim the entry.

use super::{
    connecting,
    election::{self, Claim, ClaimDelay, LOOK_INTERVAL},
    io_loop::{Ended, Serving},
    loop_check::LoopCheck,
    reach::Relief,
    settings::Entry,
    tally::{Role, Tally},
};
use raftmq_plugin_api::Host;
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
    /// Stop and end the sessions, because the entry was removed from the file.
    Retire,
}

impl Order {
    /// The order to follow now. An entry works on until a majority has removed it, and a closed channel stops it.
    pub fn in_force(orders: &watch::Receiver<Order>, host: &dyn Host, entry: &Entry) -> Order {
        let given = *orders.borrow();
        match given {
            Order::Retire if entry.is_removal_agreed(host) => Order::Retire,
            Order::Work | Order::Retire if orders.has_changed().is_ok() => Order::Work,
            _ => Order::StepDown,
        }
    }
}

/// The state of an entry's task.
pub(super) struct Runner {
    pub host: Arc<dyn Host>,
    pub loop_check: Arc<LoopCheck>,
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
        while self.is_wanted() {
            let former = self.entry.unfinished_former(&*self.host);
            let entry = former.unwrap_or(&self.entry).clone();
            let claim = election::look(&*self.host, &entry);
            self.tally.set_role(match claim {
                Claim::Taken { by } => Role::Standby { runner: by },
                Claim::NotServing | Claim::Free { .. } => Role::Idle,
            });
            let mut rest = LOOK_INTERVAL;
            let is_needed = matches!(claim, Claim::Taken { by } if relief.is_due(&*self.host, &entry, by, Instant::now()));
            if delay.is_over(claim, Instant::now()) || is_needed {
                relief = Relief::default();
                delay = ClaimDelay::default();
                rest = self.run_once(entry).await;
            }
            tokio::select! {
                () = sleep(rest) => {}
                changed = self.orders.changed() => if changed.is_err() { break },
            }
        }
        self.tally.set_role(Role::Idle);
    }

    fn is_wanted(&self) -> bool {
        Order::in_force(&self.orders, &*self.host, &self.entry) == Order::Work
    }

    /// Claims the local client and runs the entry. Returns the delay before the next attempt.
    async fn run_once(&mut self, entry: Arc<Entry>) -> Duration {
        let mut orders = self.orders.clone();
        let near = tokio::select! {
            near = connecting::local(&*self.host, &entry) => near,
            _ = orders.changed() => return Duration::ZERO,
        };
        let near = match near {
            Ok(near) => near,
            Err(broken) => {
                self.tally.local_failed(&self.entry, &broken.0);
                return REFUSED_WAIT;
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
            Ended::Ordered => Duration::ZERO,
            Ended::NotServing | Ended::Emptied | Ended::FormerReturned => LOOK_INTERVAL,
            Ended::Lost(broken) => {
                self.tally.local_failed(&self.entry, &broken.0);
                REFUSED_WAIT
            }
        }
    }
}
