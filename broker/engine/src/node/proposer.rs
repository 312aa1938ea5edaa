//! Proposes commands to the table, as many at once as the store accepts.

use super::events::Order;
use raftmq_mqtt::budget::Account;
use raftmq_proto::v1;
use raftmq_store::{ProposeError, Store, table::Outcome};
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// How long a command waits for a proposal permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The way of this node's commands into the table.
pub struct Proposer {
    pub(crate) store: Store,
    /// One for each command in flight.
    pub(crate) permits: Semaphore,
    pub(crate) permits_max: usize,
    /// The memory of the clients' commands that the table has not decided yet.
    pub(crate) memory: Arc<Account>,
}

impl Proposer {
    /// Proposes a command, waiting for a permit if too many are in flight. Permits are granted in call order, so a
    /// client's commands keep their order.
    ///
    /// # Errors
    /// The store's errors, or `Overloaded` if no permit is available in time.
    pub async fn propose(&self, op: v1::Op) -> Result<Outcome, ProposeError> {
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, self.permits.acquire()).await;
        let Ok(Ok(_permit)) = permit else {
            return Err(ProposeError::Overloaded);
        };
        let order = Order::of(&op);
        let outcome = self.store.propose(op).await;
        if let (Some(order), Ok(outcome)) = (order, &outcome) {
            order.log(outcome);
        }
        outcome
    }

    /// Proposes several commands of clients, as [`Self::propose`] does with one. Calls that share `order` keep it: a
    /// later one could otherwise take spare permits before an earlier one has woken.
    pub async fn propose_all(
        &self,
        mut ops: Vec<v1::Op>,
        order: &tokio::sync::Mutex<()>,
    ) -> Vec<Result<Outcome, ProposeError>> {
        let mut outcomes = Vec::with_capacity(ops.len());
        loop {
            let later = ops.split_off(ops.len().min(self.permits_max));
            let some = std::mem::replace(&mut ops, later);
            let Ok(count @ 1..) = u32::try_from(some.len()) else {
                return outcomes;
            };
            let permit = async { (order.lock().await, self.permits.acquire_many(count).await) };
            let permit = tokio::time::timeout(PERMIT_TIMEOUT, permit).await;
            let Ok((turn, Ok(_permit))) = permit else {
                let refused = some.iter().map(|_| Err(ProposeError::Overloaded));
                outcomes.extend(refused);
                continue;
            };
            let proposed = self.store.propose_all(some);
            drop(turn);
            outcomes.extend(proposed.outcomes().await);
        }
    }
}
