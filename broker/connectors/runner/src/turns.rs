//! Lends the second half of the connectors' [`Room`] to one large message after the other.

use raftmq_connector_api::Room;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The unit of the permits.
const UNIT_BYTES: usize = 1 << 10;

#[derive(Clone)]
pub(crate) struct Turns {
    free: Arc<Semaphore>,
    units: usize,
}

/// Memory for one message, until it is dropped.
pub(crate) struct Turn {
    pub bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl Turns {
    pub fn new(room: &Room) -> Turns {
        let units = (room.half_bytes() / UNIT_BYTES).clamp(1, u32::MAX as usize);
        Turns {
            free: Arc::new(Semaphore::new(units)),
            units,
        }
    }

    pub fn try_take(&self, bytes: usize) -> Option<Turn> {
        let permit = self
            .free
            .clone()
            .try_acquire_many_owned(self.units_for(bytes));
        Some(Turn {
            bytes,
            _permit: permit.ok()?,
        })
    }

    /// A message that needs more than there is goes alone.
    pub async fn take(&self, bytes: usize) -> Option<Turn> {
        let permit = self.free.clone().acquire_many_owned(self.units_for(bytes));
        Some(Turn {
            bytes,
            _permit: permit.await.ok()?,
        })
    }

    fn units_for(&self, bytes: usize) -> u32 {
        bytes.div_ceil(UNIT_BYTES).min(self.units) as u32
    }
}
