//! Collects what the shard's clients have published since the last patrol, for the node's list of the largest publishers.

use super::{Reports, history::stored::stored_name};
use crate::access::identity::ClientIdentity;
use raftmq_proto::{
    traffic::weight,
    v1::{PublisherTraffic, RoleLoad, TrafficPeriod},
};
use rustc_hash::FxHashMap;
use std::{cmp::Reverse, sync::Arc};

/// The publishers that a shard passes on in a second.
const NAMED_MAX: usize = 16;

struct Sample {
    client_id: Arc<str>,
    user_name: Option<Arc<str>>,
    messages: u64,
    bytes: u64,
}

#[derive(Default)]
pub(super) struct TrafficTally {
    messages: u64,
    bytes: u64,
    /// The largest first.
    largest: Vec<Sample>,
    roles: FxHashMap<Box<str>, RoleLoad>,
}

impl TrafficTally {
    fn add(&mut self, client_id: &Arc<str>, identity: &ClientIdentity) {
        let messages = u64::from(identity.published.messages);
        let bytes = u64::from(identity.published.bytes);
        self.messages += messages;
        self.bytes += bytes;
        for role in identity.role_names() {
            if let Some(load) = self.roles.get_mut(role) {
                load.messages += messages;
                load.bytes += bytes;
            } else {
                let load = RoleLoad {
                    role: role.to_owned(),
                    messages,
                    bytes,
                };
                self.roles.insert(role.into(), load);
            }
        }
        let own = Reverse(weight(messages, bytes));
        let place = (self.largest)
            .partition_point(|known| Reverse(weight(known.messages, known.bytes)) <= own);
        if place < NAMED_MAX {
            self.largest.truncate(NAMED_MAX - 1);
            let sample = Sample {
                client_id: client_id.clone(),
                user_name: identity.user_name.clone(),
                messages,
                bytes,
            };
            self.largest.insert(place, sample);
        }
    }
}

impl Reports {
    /// Counts what a connection has published since the last call. Call it at the connection's end, and at each patrol, which
    /// then resets the counts.
    #[inline]
    pub(crate) fn count_published(&mut self, client_id: &Arc<str>, identity: &ClientIdentity) {
        if identity.published.messages > 0 {
            self.traffic.add(client_id, identity);
        }
    }

    /// Passes the counts to the node. Runs once a second.
    pub(crate) fn hand_over_traffic(&mut self, calendar_ms: u64) {
        if self.traffic.messages == 0 {
            return;
        }
        let tally = std::mem::take(&mut self.traffic);
        let publishers = tally.largest.iter().map(|sample| PublisherTraffic {
            client_id: stored_name(&sample.client_id),
            username: stored_name(sample.user_name.as_deref().unwrap_or_default()),
            messages: sample.messages,
            bytes: sample.bytes,
            peak: sample.messages,
            last_at_ms: calendar_ms,
        });
        self.events.traffic.add(&TrafficPeriod {
            since_ms: calendar_ms,
            messages: tally.messages,
            bytes: tally.bytes,
            publishers: publishers.collect(),
            roles: tally.roles.into_values().collect(),
        });
    }
}
