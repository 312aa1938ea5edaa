//! The subscriptions of one session that wait for their retained messages, in order.

use super::replay::{LiveMark, RetainedRequest};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;

/// The memory of a waiting subscription besides its filter: its places in the two maps.
const ENTRY_BYTES: usize = 256;

pub(crate) struct ActiveRequest {
    pub subscription: RetainedRequest,
    /// The subscription has already delivered the live messages after this position.
    pub since: LiveMark,
}

impl ActiveRequest {
    fn heap_bytes(&self) -> usize {
        2 * self.subscription.filter.len() + ENTRY_BYTES
    }
}

/// The first subscription is being replayed. Behind it, each filter waits at most once.
#[derive(Default)]
pub(crate) struct ReplayOrder {
    first: Option<ActiveRequest>,
    /// By order of arrival.
    waiting: BTreeMap<u64, ActiveRequest>,
    places: FxHashMap<String, u64>,
    waiting_bytes: usize,
}

impl ReplayOrder {
    pub fn first(&self) -> Option<&ActiveRequest> {
        self.first.as_ref()
    }

    pub fn heap_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// A request for a filter that already waits replaces the earlier one, as its subscription does [MQTT-3.8.4-3].
    pub fn push(&mut self, request: ActiveRequest) {
        if self.first.is_none() {
            self.first = Some(request);
            return;
        }
        let next = self.waiting.last_key_value().map_or(0, |last| last.0 + 1);
        let filter = request.subscription.filter.clone();
        let (place, bytes) = (
            *self.places.entry(filter).or_insert(next),
            request.heap_bytes(),
        );
        if self.waiting.insert(place, request).is_none() {
            self.waiting_bytes += bytes;
        }
    }

    /// Ends the first subscription's replay.
    pub fn advance(&mut self) {
        self.first = self.waiting.pop_first().map(|(_, request)| request);
        if let Some(first) = &self.first {
            self.places.remove(&first.subscription.filter);
            self.waiting_bytes -= first.heap_bytes();
        }
    }

    /// Removes the filter from those behind the first subscription.
    pub fn remove_waiting(&mut self, filter: &str) {
        let place = self.places.remove(filter);
        if let Some(removed) = place.and_then(|place| self.waiting.remove(&place)) {
            self.waiting_bytes -= removed.heap_bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_mqtt::codec::QoS;

    #[test]
    fn a_filter_waits_once_with_its_latest_options_and_keeps_its_place() {
        let mut order = ReplayOrder::default();
        let (old, new) = (QoS::AtMostOnce, QoS::AtLeastOnce);
        for (filter, qos) in [("a", old), ("a", old), ("b", old), ("c", old), ("a", new)] {
            let subscription = RetainedRequest {
                filter: filter.into(),
                qos,
                ids: Vec::new(),
                since: None,
            };
            let since = LiveMark::default();
            order.push(ActiveRequest {
                subscription,
                since,
            });
        }
        order.remove_waiting("b");
        for expected in [("a", old), ("a", new), ("c", old)] {
            let first = &order.first().expect("a request").subscription;
            assert_eq!((&*first.filter, first.qos), expected);
            order.advance();
        }
        assert!(order.first().is_none() && order.heap_bytes() == 0);
    }
}
