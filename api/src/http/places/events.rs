//! The memory of answers without an end. Their sources keep the data, so they can wait before they make further events.

use std::time::Instant;

use super::{Ledger, Place, RETRY, Step};

impl Ledger {
    /// Events leave half of the share to requests. A single holder does not stop the others, because it is never closed.
    fn has_room_for_events(&self) -> bool {
        let used = self.holding.bytes() + self.closed_bytes;
        used <= self.holding.account().limit_bytes() / 2
            || self.occupants.values().any(|it| it.bytes() == used)
    }
}

impl Place {
    /// Whether the connection may make large events now. The last of them exceeds the room.
    pub(crate) fn has_room_for_events(&self) -> bool {
        self.places.ledger().has_room_for_events()
    }

    /// Waits for that room, and closes the connections that keep it without reading.
    pub(crate) async fn room_for_events(&self) {
        if self.has_room_for_events() {
            return;
        }
        self.places.ledger().holding.account().count_limited();
        loop {
            {
                let mut ledger = self.places.ledger();
                let half = ledger.holding.account().limit_bytes() / 2;
                ledger.free_down_to(half);
                if ledger.has_room_for_events() {
                    return;
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Whether the connection holds so little that it does not count.
    pub(crate) fn is_small(&self) -> bool {
        self.places
            .ledger()
            .occupants
            .get(&self.id)
            .is_none_or(|it| it.bytes() == 0)
    }

    /// The connection keeps `bytes` to make its next events from.
    pub(crate) fn keep_for_events(&self, bytes: usize) {
        self.change(|occupant| {
            (occupant.source_bytes, occupant.since) = (bytes as u64, Instant::now())
        });
    }

    /// hyper has got further events.
    pub(in crate::http) fn add_events(&self, bytes: usize) {
        self.change(|occupant| {
            if occupant.content_bytes == 0 {
                occupant.since = Instant::now();
            }
            occupant.step = Step::Streaming;
            occupant.content_bytes += bytes as u64;
        });
    }
}
