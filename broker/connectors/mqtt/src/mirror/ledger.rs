//! Notes the retained messages that pass an entry in either direction, and decides on those that compete.

use super::Phase;
use crate::settings::{Direction, Entry};
use raftmq_mqtt::codec::Publish;
use raftmq_net::connect_request::DELETION_COPY;
use raftmq_plugin_api::Host;
use raftmq_telemetry::clock::steady_ms;
use std::{
    collections::{HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::{Duration, Instant},
};

/// The most topics that a pull notes, at 8 bytes each. Beyond it, no local copy is deleted.
const SEEN_MAX: usize = 1 << 20;
/// The most deletions that each of the two other sets notes.
const DELETIONS_MAX: usize = 1 << 16;

/// The relay's action for a retained message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Treatment {
    Forward,
    /// Forward it although it came from the remote broker, which has lost it.
    Restore,
    /// The target has the message, or a newer one.
    Skip,
}

/// The facts about the present connection to the remote broker.
#[derive(Clone, Copy, Default)]
pub(super) struct Connection {
    pub session_present: bool,
    /// Whether an entry of the other plugin carries the same topics in the other direction.
    pub has_counterpart: bool,
}

/// Topics are local ones, and are kept as fingerprints.
pub(crate) struct Ledger {
    host: Arc<dyn Host>,
    entry: Arc<Entry>,
    client_id: String,
    phase: Phase,
    pub(super) connection: Connection,
    /// The last time at which a new topic came, or a relay was busy.
    pub(super) active_at: Instant,
    pub is_push_due: bool,
    /// Local changes between these two times, Unix milliseconds, may not have reached the remote broker.
    outage_ms: (u64, u64),
    /// The same for the outages before, if no push has followed them.
    earlier_ms: Option<(u64, u64)>,
    /// The topics that came in this phase or, after it, in the pull.
    seen: HashSet<u64>,
    /// The topics that were deleted locally before the pull.
    deleted: HashSet<u64>,
    /// For each topic, the number of deletions that are forwarded and whose queued copy is still to come.
    awaited_copies: HashMap<u64, u32>,
}

impl Ledger {
    pub(super) fn new(host: Arc<dyn Host>, entry: Arc<Entry>, now: Instant) -> Ledger {
        Ledger {
            host,
            client_id: entry.local_client_id(),
            entry,
            phase: Phase::Down,
            connection: Connection::default(),
            active_at: now,
            is_push_due: false,
            outage_ms: (0, 0),
            earlier_ms: None,
            seen: HashSet::new(),
            deleted: HashSet::new(),
            awaited_copies: HashMap::new(),
        }
    }

    pub(super) fn connected(&mut self, connection: Connection) {
        (self.connection, self.is_push_due) = (connection, true);
        self.outage_ms.1 = steady_ms();
    }

    /// Records that the local changes of the last outage have not been pushed.
    pub(super) fn keep_outage(&mut self) {
        let from_ms = self
            .earlier_ms
            .map_or(self.outage_ms.0, |(from_ms, _)| from_ms);
        self.earlier_ms = Some((from_ms, self.outage_ms.1));
    }

    pub(super) fn forget_outages(&mut self) {
        self.earlier_ms = None;
    }

    /// Records that an outage began this long ago.
    pub(super) fn begin_outage(&mut self, ago: Duration) {
        let ago_ms = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
        self.outage_ms.0 = steady_ms().saturating_sub(ago_ms);
    }

    pub(super) fn enter(&mut self, phase: Phase, now: Instant) {
        (self.phase, self.active_at) = (phase, now);
        if phase == Phase::Down {
            // A copy that came before its original has left a count, which must not stand for a later deletion.
            self.awaited_copies = HashMap::new();
        }
        match phase {
            Phase::Down | Phase::Draining | Phase::Pulling => self.seen = HashSet::new(),
            Phase::Probing | Phase::Agreed => self.deleted = HashSet::new(),
        }
    }

    /// Whether the topic's retained message came from the remote broker, but not since the pull began.
    pub(super) fn is_missing(&self, topic: &str) -> bool {
        let is_unseen = self.seen.len() < SEEN_MAX && !self.seen.contains(&fingerprint(topic));
        is_unseen
            && self
                .host
                .retained(topic)
                .is_some_and(|it| it.publisher == self.client_id)
    }

    /// Decides on a message with RETAIN that the relay of `flow` has received. `mark` is the local node's Subscription
    /// Identifier.
    pub fn judge(
        &mut self,
        flow: &Entry,
        publish: &Publish<'_>,
        mark: Option<u32>,
        now: Instant,
    ) -> Treatment {
        match flow.direction {
            Direction::Egress => self.judge_outgoing(publish, mark),
            Direction::Ingress => match flow.topic_of(publish.topic) {
                Some(local) => self.judge_incoming(&local, publish.payload, now),
                None => Treatment::Forward,
            },
        }
    }

    fn judge_outgoing(&mut self, publish: &Publish<'_>, mark: Option<u32>) -> Treatment {
        let topic = fingerprint(publish.topic);
        let is_deletion = publish.payload.is_empty();
        let is_before_pull = matches!(self.phase, Phase::Down | Phase::Draining);
        if is_deletion && is_before_pull && self.deleted.len() < DELETIONS_MAX {
            self.deleted.insert(topic);
        }
        if mark == Some(DELETION_COPY) {
            match self.awaited_copies.remove(&topic) {
                // The copy may follow a newer value with QoS 0, which the push then restores.
                None => self.is_push_due = true,
                Some(1) => return Treatment::Skip,
                Some(count) => {
                    self.awaited_copies.insert(topic, count - 1);
                    return Treatment::Skip;
                }
            }
        } else if publish.packet_id.is_some() {
            // A deletion with QoS 0 may have overtaken this message. Its copy then comes in the right order.
            self.awaited_copies.remove(&topic);
        } else if is_deletion && self.awaited_copies.len() < DELETIONS_MAX {
            *self.awaited_copies.entry(topic).or_default() += 1;
        }
        let has_pulled = matches!(self.phase, Phase::Probing | Phase::Agreed);
        let may_be_lost =
            self.entry.two_way.is_some() && has_pulled && !self.connection.session_present;
        match may_be_lost && self.is_missing(publish.topic) {
            true => Treatment::Restore,
            false => Treatment::Forward,
        }
    }

    fn judge_incoming(&mut self, local: &str, payload: &[u8], now: Instant) -> Treatment {
        let topic = fingerprint(local);
        if self.phase == Phase::Agreed || self.seen.len() >= SEEN_MAX || !self.seen.insert(topic) {
            return Treatment::Forward;
        }
        if self.phase != Phase::Probing {
            self.active_at = now;
        }
        let goes_out = match self.entry.direction {
            Direction::Egress => self.entry.mirrors() && self.entry.topic_of(local).is_some(),
            Direction::Ingress => self.connection.has_counterpart,
        };
        if self.phase != Phase::Pulling || !goes_out {
            return Treatment::Forward;
        }
        let is_in_outage = |at_ms: u64| {
            let mut outages = self.earlier_ms.into_iter().chain([self.outage_ms]);
            outages.any(|(from_ms, to_ms)| (from_ms..=to_ms).contains(&at_ms))
        };
        let prevails = match self.host.retained(local) {
            Some(own) if own.publisher == self.client_id => false,
            // A value that returns unchanged must not turn into a copy, which a probe could delete.
            Some(own) if own.payload == payload => own.received_at_ms <= self.outage_ms.1,
            Some(own) => is_in_outage(own.received_at_ms),
            None => self.deleted.contains(&topic),
        };
        match prevails {
            true => Treatment::Skip,
            false => Treatment::Forward,
        }
    }
}

/// Stands for a value in a set that must stay small.
pub(crate) fn fingerprint(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
