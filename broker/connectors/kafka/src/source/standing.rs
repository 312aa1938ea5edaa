//! A partition in which records wait, and which has not moved since an earlier check.

use raftmq_connector_api::Failure;
use std::time::Duration;
use tokio::time::Instant;

/// A partition that has not moved for this many checks without a quota is stuck.
const STUCK_CHECKS: u32 = 3;

/// A quota excuses a partition this long. Kafka never delivers a batch that exceeds the quota of its whole window.
const QUOTA_PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub offset: i64,
    /// The checks that have found this offset, and no excuse.
    pub checks: u32,
    since: Instant,
}

impl Standing {
    pub fn new(offset: i64, now: Instant) -> Standing {
        Standing {
            offset,
            checks: 0,
            since: now,
        }
    }

    /// Whether it has been stuck for so long that a new connection is worth a try.
    pub fn needs_new_connection(&self) -> bool {
        self.checks > 2 * STUCK_CHECKS
    }

    /// The cause for the operator, once the partition has stood for too long.
    pub fn obstacle(&self, name: impl FnOnce() -> String, now: Instant) -> Option<Failure> {
        if self.checks >= STUCK_CHECKS {
            let why = format!("Kafka delivers none of the new records of {}", name());
            return Some(Failure::Unavailable(why));
        }
        (now - self.since >= QUOTA_PATIENCE).then(|| {
            Failure::Unavailable(format!(
                "Kafka's quota has let no record of {} pass for a minute. Raise consumer_byte_rate, because Kafka never \
                 delivers a batch that is too large for it",
                name()
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_an_excuse_for_a_minute() {
        let began = Instant::now();
        let obstacle = |seconds| {
            let now = began + Duration::from_secs(seconds);
            Standing::new(0, began).obstacle(|| "partition 3 of t".to_owned(), now)
        };
        assert!(obstacle(59).is_none());
        let why = obstacle(60).expect("a cause").to_string();
        assert!(
            why.contains("quota has let no record of partition 3"),
            "{why}"
        );
    }
}
