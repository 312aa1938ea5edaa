//! Shows when a quota of Kafka holds the requests of a connection back.

use crate::cluster::Connection;
use std::time::Duration;
use tokio::time::Instant;

/// The library shows a wait only in a metric: that of a producer when it begins, and any other when it ends.
pub(crate) struct Throttle {
    pub until: Instant,
    counted_ms: u64,
}

impl Throttle {
    pub fn new(connection: &Connection) -> Self {
        Self {
            until: Instant::now(),
            counted_ms: connection.kafka.metrics().connections.throttle_delay_ms,
        }
    }

    pub fn is_active(&mut self, connection: &Connection) -> bool {
        let Self {
            until: now,
            counted_ms,
        } = Self::new(connection);
        if counted_ms > self.counted_ms {
            self.until = self
                .until
                .max(now + Duration::from_millis(counted_ms - self.counted_ms));
            self.counted_ms = counted_ms;
        }
        now < self.until
    }
}
