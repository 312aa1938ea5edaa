//! When a message expires in the queue of a session: by its own interval, or else by `mqtt.max_queue_time`.

use crate::node::common_settings::CommonSettings;
use raftmq_mqtt::publication::{Origin, Publication};
use raftmq_store::{queues::Delivery, table::Table};
use std::{collections::BTreeMap, time::Duration};

/// The `max_queue_time` of one queue; zero: it has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct QueueTime(pub Duration);

impl QueueTime {
    /// That of one delivery. A message from a stream is old on purpose.
    pub fn of(self, delivery: &Delivery) -> QueueTime {
        if delivery.is_fed() {
            QueueTime::default()
        } else {
            self
        }
    }

    /// When a message expires that has entered the queue at `at_ms`. A retained message is old on purpose.
    pub fn expiry_ms(self, at_ms: u64, publication: &Publication<'_>) -> Option<u64> {
        if let Some(expiry) = publication.expiry {
            return Some(expiry.received_at_ms + 1_000 * u64::from(expiry.seconds));
        }
        let applies = !self.0.is_zero() && publication.origin != Origin::Retained;
        applies.then(|| at_ms.saturating_add(self.0.as_millis() as u64))
    }

    /// Like [`QueueTime::expiry_ms`]. A damaged frame does not expire.
    pub fn expiry_of_frame(self, at_ms: u64, frame: &[u8]) -> Option<u64> {
        let (publication, _) = Publication::parse(frame).ok()?;
        self.expiry_ms(at_ms, &publication)
    }
}

/// The listeners that have a `max_queue_time` on all their nodes, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct QueueTimes(pub BTreeMap<String, QueueTime>);

impl QueueTimes {
    pub fn of(common: CommonSettings<'_>) -> QueueTimes {
        let times = common
            .listener_names()
            .map(|name| (name, common.queue_time(name)));
        let limited = times.filter(|(_, time)| !time.is_zero());
        QueueTimes(
            limited
                .map(|(name, time)| (name.to_owned(), QueueTime(time)))
                .collect(),
        )
    }

    /// That of the listener of the client's latest connection. With an unknown listener, the messages stay.
    pub fn of_client(&self, client_id: &str, table: &Table) -> QueueTime {
        if self.0.is_empty() {
            return QueueTime::default();
        }
        let found = table
            .session(client_id)
            .and_then(|session| self.0.get(session.listener()));
        found.copied().unwrap_or_default()
    }
}
