//! Makes the retained messages of both brokers agree after each connect.
//!
//! A repeated SUBSCRIBE makes a broker send its retained messages. That is a **push** at the local node, and a **pull**
//! at the remote broker. MQTT does not mark their end, so a phase ends when no new topic has come for a moment.
//!
//! 1. `Draining` waits for the queued messages of both sides, which are older than the retained ones.
//! 2. `Pulling`: for a topic that goes both ways, a local change since the last connection prevails. The push follows
//!    the pull, so that it cannot replace a remote change.
//! 3. `Probing` checks the local copies that the pull did not bring. A pull can be incomplete, so a copy is deleted
//!    only after a subscription to its exact topic has brought nothing either.
//!
//! A remote broker without the bridge's session may have lost its data. Then no local copy is deleted, and topics that
//! go both ways are restored there.

mod ledger;

pub(super) use ledger::{Ledger, Treatment, fingerprint};

use super::{
    loop_check::LoopCheck,
    mapping::Retain,
    relay::Relay,
    settings::{Direction, Entry},
};
use parking_lot::Mutex;
use raftmq_mqtt::{codec::RetainHandling, topic};
use raftmq_plugin_api::Host;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// A phase ends after this time without a new retained topic.
const QUIET: Duration = Duration::from_millis(500);
/// The same for a probe, whose lack of an answer deletes a message.
const PROBE_QUIET: Duration = Duration::from_secs(1);
/// A phase ends after this time in any case.
const PHASE_MAX: Duration = Duration::from_secs(30);
/// The most probes at a time. Cloud services allow a connection 50 subscriptions.
const PROBES_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Down,
    Draining,
    Pulling,
    Probing,
    Agreed,
}

/// The relays of an entry, as far as they mirror retained messages.
pub(super) struct Flows<'r> {
    outgoing: Option<&'r mut Relay>,
    incoming: Option<&'r mut Relay>,
}

impl<'r> Flows<'r> {
    /// `back` is the incoming direction of a two-way entry.
    pub fn of(relay: &'r mut Relay, back: Option<&'r mut Relay>) -> Flows<'r> {
        let (outgoing, incoming) = match relay.entry.direction {
            Direction::Egress => (Some(relay), back),
            Direction::Ingress => (None, Some(relay)),
        };
        Flows {
            outgoing: outgoing.filter(|relay| relay.entry.mirrors()),
            incoming: incoming.filter(|relay| relay.entry.mirrors()),
        }
    }

    fn are_busy(&self) -> bool {
        let mut relays = self.outgoing.iter().chain(&self.incoming);
        relays.any(|relay| !relay.wants_more() || relay.subscriptions.is_waiting())
    }
}

/// The phases of one running entry.
pub(super) struct Mirror {
    host: Arc<dyn Host>,
    loop_check: Arc<LoopCheck>,
    entry: Arc<Entry>,
    ledger: Arc<Mutex<Ledger>>,
    /// Whether some topics of a two-way entry go both ways.
    has_shared_topics: bool,
    phase: Phase,
    phase_since: Instant,
    /// No push begins before this time.
    push_from: Instant,
    /// Where the search for local copies goes on: `Some(None)` is the beginning.
    search: Option<Option<String>>,
    /// Local copies that the pull did not bring, each with its topic at the remote broker.
    missing: Vec<(String, String)>,
    probed: Vec<(String, String)>,
    /// False once the remote broker has closed a connection during a probe.
    may_probe: bool,
}

impl Mirror {
    /// Call it when the relays know that the local node is connected.
    pub fn new(
        host: Arc<dyn Host>,
        loop_check: Arc<LoopCheck>,
        entry: Arc<Entry>,
        flows: Flows<'_>,
    ) -> Mirror {
        let now = Instant::now();
        let ledger = Ledger::new(host.clone(), entry.clone(), now);
        let ledger = Arc::new(Mutex::new(ledger));
        let has_shared_topics = flows.outgoing.is_some() && has_shared_topics(&entry);
        if let Some(outgoing) = flows.outgoing {
            outgoing.ledger = Some(ledger.clone());
            subscribe(outgoing, RetainHandling::DoNotSend);
        }
        if let Some(incoming) = flows.incoming {
            incoming.ledger = Some(ledger.clone());
        }
        Mirror {
            host,
            loop_check,
            entry,
            ledger,
            has_shared_topics,
            phase: Phase::Down,
            phase_since: now,
            push_from: now,
            search: None,
            missing: Vec::new(),
            probed: Vec::new(),
            may_probe: true,
        }
    }

    /// Call it when the relays know that the remote broker is connected.
    pub fn connected(&mut self, session_present: bool, mut flows: Flows<'_>, now: Instant) {
        let has_counterpart = self.loop_check.has_counterpart(&self.entry);
        self.ledger.lock().connected(ledger::Connection {
            session_present,
            has_counterpart,
        });
        // The counterpart has a connection of its own, and needs time to reconnect and to pull.
        let delay = self.entry.remote.reconnect_interval + 4 * QUIET;
        self.push_from = if has_counterpart { now + delay } else { now };
        match &mut flows.incoming {
            None => self.enter(Phase::Agreed, now),
            Some(_) if session_present => self.enter(Phase::Draining, now),
            Some(incoming) => self.pull(incoming, now),
        }
        self.tick(flows, now);
    }

    /// `silence` is the time before the end in which the connection may have lost messages.
    pub fn disconnected(&mut self, silence: Duration, now: Instant) {
        let mut ledger = self.ledger.lock();
        match ledger.is_push_due || now < self.push_from {
            true => ledger.keep_outage(),
            false => ledger.forget_outages(),
        }
        ledger.begin_outage(silence);
        drop(ledger);
        self.may_probe &= self.probed.is_empty();
        (self.search, self.missing, self.probed) = (None, Vec::new(), Vec::new());
        self.enter(Phase::Down, now);
    }

    pub fn tick(&mut self, mut flows: Flows<'_>, now: Instant) {
        if flows.are_busy() {
            self.ledger.lock().active_at = now;
        }
        let quiet = now.saturating_duration_since(self.ledger.lock().active_at);
        let is_late = now.saturating_duration_since(self.phase_since) >= PHASE_MAX;
        match (self.phase, &mut flows.incoming) {
            (Phase::Draining, Some(incoming)) if quiet >= QUIET || is_late => {
                self.pull(incoming, now)
            }
            (Phase::Pulling, Some(incoming)) if quiet >= QUIET || is_late => {
                // With `Retain::Always`, a local copy need not be retained at the remote broker.
                let are_copies = incoming.entry.retain == Retain::AsReceived;
                let is_sure = self.ledger.lock().connection.session_present && !is_late;
                self.search = (are_copies && is_sure && self.may_probe).then_some(None);
                self.enter(Phase::Probing, now);
            }
            (Phase::Probing, Some(incoming)) if self.probed.is_empty() || quiet >= PROBE_QUIET => {
                self.probe(incoming, now);
            }
            _ => {}
        }
        let is_in_turn = match self.phase {
            Phase::Down => false,
            Phase::Draining | Phase::Pulling => !self.has_shared_topics,
            Phase::Probing | Phase::Agreed => true,
        };
        if flows.outgoing.is_none() && is_in_turn {
            self.ledger.lock().is_push_due = false;
        }
        // The search for a bad message reconnects often, and each push could bring that message again.
        if let Some(outgoing) = flows.outgoing
            && is_in_turn
            && now >= self.push_from
            && !outgoing.is_isolating()
            && std::mem::take(&mut self.ledger.lock().is_push_due)
        {
            subscribe(outgoing, RetainHandling::SendAtSubscribe);
            self.push_from = now + QUIET;
        }
    }

    fn enter(&mut self, phase: Phase, now: Instant) {
        (self.phase, self.phase_since) = (phase, now);
        self.ledger.lock().enter(phase, now);
    }

    fn pull(&mut self, incoming: &mut Relay, now: Instant) {
        subscribe(incoming, RetainHandling::SendAtSubscribe);
        self.enter(Phase::Pulling, now);
    }

    /// Concludes the present probes, and begins the next ones.
    fn probe(&mut self, incoming: &mut Relay, now: Instant) {
        let ledger = self.ledger.clone();
        for (local, remote) in std::mem::take(&mut self.probed) {
            let is_missing = ledger.lock().is_missing(&local);
            if is_missing && incoming.subscriptions.has(&remote) {
                incoming.delete_retained(local, now);
            }
        }
        incoming.subscriptions.end_probes(&mut incoming.to_source);
        if self.missing.is_empty() {
            let Some(after) = self.search.take() else {
                return self.enter(Phase::Agreed, now);
            };
            let client_id = self.entry.local_client_id();
            let (copies, next) = self.host.retained_by(&client_id, after.as_deref());
            self.search = next.map(Some);
            let missing = copies
                .into_iter()
                .filter(|local| ledger.lock().is_missing(local));
            let with_source = |local: String| {
                incoming
                    .entry
                    .source_of(&local)
                    .map(|remote| (local, remote))
            };
            self.missing = missing.filter_map(with_source).collect();
        }
        self.probed = self
            .missing
            .split_off(self.missing.len().saturating_sub(PROBES_MAX));
        let topics = self.probed.iter().map(|(_, remote)| remote.as_str());
        incoming
            .subscriptions
            .probe(topics, &mut incoming.to_source);
        ledger.lock().active_at = now;
    }
}

fn subscribe(relay: &mut Relay, handling: RetainHandling) {
    relay
        .subscriptions
        .subscribe_all(handling, &mut relay.to_source);
}

/// Whether a two-way entry sends topics on which it also publishes locally.
fn has_shared_topics(entry: &Entry) -> bool {
    let back = entry
        .two_way
        .iter()
        .flat_map(|two_way| &two_way.back.prefixed);
    back.flatten().any(|incoming| {
        let (local, mut outgoing) = (incoming.target_filter(), entry.prefixed.iter().flatten());
        outgoing.any(|outgoing| topic::overlaps(&outgoing.filter, &local))
    })
}
