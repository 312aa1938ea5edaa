//! All that the readers of streams share on one node.

use super::{interests::Interests, lines::Lines};
use raftmq_mqtt::budget::{Account, Budget, Part};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most bytes of fed deliveries on their way into the queues. A node with little memory has less.
const FEEDING_BYTES_MAX: u64 = 8 << 20;

pub(crate) struct Readers {
    pub interests: Arc<Interests>,
    pub lines: Arc<Lines>,
    /// The memory of the readers' tasks. It also counts for the sessions, and leaves them a quarter for their messages.
    pub tasks: Arc<Account>,
    feeding: Arc<Semaphore>,
    feeding_bytes: usize,
}

impl Readers {
    pub fn new(budget: &Budget) -> Readers {
        let feeding_bytes = budget.stage_bytes(FEEDING_BYTES_MAX).max(1) as usize;
        Readers {
            interests: Arc::default(),
            lines: Arc::default(),
            tasks: Arc::new(Account::new(
                budget.of(Part::Sessions).share_bytes() / 4 * 3,
            )),
            feeding: Arc::new(Semaphore::new(feeding_bytes)),
            feeding_bytes,
        }
    }

    /// Room for feeding so many bytes, if nobody waits for it. A larger message takes all room.
    pub fn try_feed(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.feeding
            .clone()
            .try_acquire_many_owned(self.permits(bytes))
            .ok()
    }

    /// Waits for that room.
    pub async fn feed(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.feeding
            .clone()
            .acquire_many_owned(self.permits(bytes))
            .await
            .ok()
    }

    fn permits(&self, bytes: usize) -> u32 {
        bytes.min(self.feeding_bytes) as u32
    }
}
