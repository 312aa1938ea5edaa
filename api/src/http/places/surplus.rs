//! Closes HTTP connections when the node's clients need their file descriptors.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use raftmq_platform::descriptors::HTTP_ALWAYS;

use super::{Cause, Ledger, Places, RETRY, Step, WAITING_MAX};
use crate::rate::Network;

/// The time that a client has for its next step. It is short, because health checks wait behind the surplus.
const SURPLUS_GRACE: Duration = Duration::from_millis(50);
/// The time for the task of a closed connection to run.
const CLOSING: Duration = Duration::from_millis(1);

impl Places {
    /// Whether the connections need descriptors beyond those that HTTP always has.
    pub(crate) fn borrows_descriptors(&self) -> bool {
        self.sockets(&self.ledger()) > HTTP_ALWAYS
    }

    fn sockets(&self, ledger: &Ledger) -> usize {
        let waiting = WAITING_MAX - self.waiting.available_permits();
        ledger.occupants.len() + ledger.closed.len() + waiting
    }

    /// Returns when at most `most()` sockets are open. It waits for the connections that it may not close.
    pub(crate) async fn shrink_to(&self, most: impl Fn() -> usize) {
        while self.borrows_descriptors() {
            let pause = {
                let ledger = &mut *self.ledger();
                let surplus = self.sockets(ledger).saturating_sub(most());
                if surplus == 0 {
                    return;
                }
                ledger.close_surplus(surplus.saturating_sub(ledger.closed.len()));
                if ledger.closed.is_empty() {
                    RETRY
                } else {
                    CLOSING
                }
            };
            tokio::time::sleep(pause).await;
        }
    }
}

impl Ledger {
    /// Idle connections go first. Then the address with the most places decides, and then the longest silence.
    fn close_surplus(&mut self, count: usize) {
        let mut held: HashMap<Network, usize> = HashMap::new();
        for occupant in self.occupants.values() {
            *held.entry(Network::of(occupant.from.ip())).or_default() += 1;
        }
        let now = Instant::now();
        let silent = self
            .closable()
            .filter(|(_, occupant)| now - occupant.since >= SURPLUS_GRACE);
        let mut ranked = Vec::from_iter(silent.map(|(id, occupant)| {
            let places = held[&Network::of(occupant.from.ip())];
            (
                occupant.step != Step::Idle,
                Reverse(places),
                occupant.since,
                id,
            )
        }));
        ranked.sort_unstable();
        for (_, _, _, id) in ranked.into_iter().take(count) {
            self.close(id, Cause::Descriptors);
        }
    }
}
