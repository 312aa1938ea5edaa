//! The steps of a removed entry: it unsubscribes, forwards its backlog, and ends its sessions. See `handover`.
//!
//! No step is stored. A node that takes the entry over repeats them all, which changes nothing that is done.

use super::{Ended, RemoteConnection, Serving};
use crate::marker::{Fact, Marker};
use raftmq_net::mqtt_client::SessionEnd;
use std::time::{Duration, Instant};

/// The local session ends when it has been empty for this time. A message that a node has routed before UNSUBACK can still be
/// on its way into the queue, also through an election.
const LOCAL_LINGER: Duration = Duration::from_secs(5);
/// The same for the choice of the last message of a stream. It is short, because the successor has these messages too.
const STREAM_LINGER: Duration = Duration::from_secs(1);
/// An entry waits for the remote broker or for its successor at most this many times `limits.ack_timeout`.
const PATIENCE: u32 = 3;
/// A stuck entry leaves its client identifier to its successor for this time, and then tries again.
const STUCK_PAUSE: Duration = Duration::from_secs(600);

/// Measures how long a condition has held while a counter has not moved.
#[derive(Default)]
struct Stillness(Option<(u64, Instant)>);

impl Stillness {
    /// `counter` is `None` if the condition does not hold.
    fn observe(&mut self, counter: Option<u64>, now: Instant) -> Duration {
        match self.0 {
            Some((known, since)) if counter == Some(known) => now.saturating_duration_since(since),
            _ => {
                self.0 = counter.map(|counter| (counter, now));
                Duration::ZERO
            }
        }
    }
}

/// The result of the last attempt to connect to the remote broker.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Attempt {
    #[default]
    None,
    Failed,
    Connected,
}

/// The progress of a removed entry on the node that runs it.
#[derive(Default)]
pub(super) struct Leaving {
    attempt: Attempt,
    /// Whether the remote session had no message left, or did not exist.
    is_remote_empty: bool,
    /// The value of `Relay::settled` at which the entry has sent its part of a stream.
    stream_end: Option<u64>,
    covered: Stillness,
    local_empty: Stillness,
    uncovered: Stillness,
    remote_quiet: Stillness,
    stuck: Stillness,
    stuck_marker: Marker,
    paused_until: Option<Instant>,
}

impl Leaving {
    pub fn connected(&mut self, session_present: bool) {
        self.attempt = Attempt::Connected;
        self.is_remote_empty |= !session_present;
    }

    pub fn failed_to_connect(&mut self) {
        self.attempt = Attempt::Failed;
    }

    /// Call it when a large transfer has advanced.
    pub fn bytes_have_moved(&mut self) {
        self.remote_quiet = Stillness::default();
        self.stuck = Stillness::default();
    }
}

impl Serving {
    /// Takes the next step, if the entry is leaving. Returns whether the entry needs the remote broker.
    ///
    /// # Errors
    /// [`Ended::Emptied`]: nothing waits any more.
    pub(super) fn go_on_leaving(&mut self, now: Instant) -> Result<bool, Ended> {
        if !self.entry.is_leaving {
            return Ok(true);
        }
        let is_sent = self.send_backlog(now);
        let settled = self.relay.settled();
        let empty_time = self
            .leaving
            .local_empty
            .observe(is_sent.then_some(settled), now);
        let is_local_done = self.entry.outgoing().is_none() || empty_time >= LOCAL_LINGER;
        let must_receive = self.must_empty_remote_session();
        if must_receive && is_sent {
            self.receive_backlog(now);
        }
        if is_local_done && (!must_receive || self.leaving.is_remote_empty) {
            return Err(Ended::Emptied);
        }
        let needs_remote = !self.pause_if_stuck(now) && (!is_sent || must_receive);
        if !needs_remote
            && !matches!(self.far, RemoteConnection::Waiting { .. })
            && let RemoteConnection::Up { wire, .. } = self.take_far()
        {
            tokio::spawn(wire.disconnect(SessionEnd::AtExpiry));
        }
        Ok(needs_remote)
    }

    /// Whether the entry has emptied a session at the remote broker that no other entry needs.
    pub(super) fn may_end_remote_session(&self) -> bool {
        self.entry.is_leaving && self.must_empty_remote_session() && self.leaving.is_remote_empty
    }

    /// An unreachable broker that the files no longer use keeps the session until it expires. The entry would otherwise never end.
    fn must_empty_remote_session(&self) -> bool {
        let handover = &self.runner.handover;
        let is_given_up =
            self.leaving.attempt == Attempt::Failed && !handover.is_broker_in_use(&self.entry);
        self.entry.incoming().is_some() && !handover.has_remote_heir(&self.entry) && !is_given_up
    }

    /// Ends the local subscriptions when that leaves no gap. Returns whether they have ended, and no outgoing message waits.
    fn send_backlog(&mut self, now: Instant) -> bool {
        if self.entry.outgoing().is_none() {
            return true;
        }
        let queued = self.host.queued_messages(&self.entry.local_client_id());
        let waiting = queued.max(self.relay.pending()) as u64;
        let is_covered = self.runner.handover.is_outgoing_covered(&self.entry);
        let covered_time = self.leaving.covered.observe(is_covered.then_some(0), now);
        let may_end = if self.entry.reads_stream() {
            covered_time >= STREAM_LINGER && self.has_sent_stream(waiting)
        } else {
            is_covered
        };
        if may_end {
            self.relay.subscriptions.end(&mut self.relay.to_source);
        }
        self.relay.subscriptions.have_ended() && waiting == 0
    }

    /// Whether the entry has sent all that its stream had at the first call. The position ends with the subscription.
    fn has_sent_stream(&mut self, queued: u64) -> bool {
        let client_id = self.entry.local_client_id();
        let session = self.host.session(&client_id);
        if session.is_none_or(|session| session.subscriptions == 0) {
            return true;
        }
        let stream = self
            .entry
            .stream()
            .and_then(|name| self.host.stream(name, &client_id));
        let waiting = queued + stream.map_or(0, |stream| stream.lag);
        let settled = self.relay.settled();
        waiting == 0 || settled >= *self.leaving.stream_end.get_or_insert(settled + waiting)
    }

    /// Ends the remote subscriptions when that leaves no gap. MQTT does not mark the end of a backlog, so the session counts as
    /// empty when the broker has sent no message for `limits.ack_timeout`.
    fn receive_backlog(&mut self, now: Instant) {
        let ack_timeout = self.entry.remote.limits.ack_timeout;
        let is_up = matches!(self.far, RemoteConnection::Up { .. });
        // A successor shows nothing on a node that does not know the removed entry.
        let waited = self.leaving.uncovered.observe(is_up.then_some(0), now);
        let may_end = self.runner.handover.is_incoming_covered(&self.entry)
            || waited >= ack_timeout * PATIENCE;
        let Some(incoming) = self.incoming() else {
            return;
        };
        if may_end {
            incoming.subscriptions.end(&mut incoming.to_source);
        }
        let is_idle = incoming.subscriptions.have_ended() && incoming.pending() == 0;
        let counter = is_idle.then(|| incoming.settled());
        if self.leaving.remote_quiet.observe(counter, now) >= ack_timeout {
            self.leaving.is_remote_empty = true;
        }
    }

    /// Lets the successor go first if the remote broker is there and does not take the backlog, as when it forbids the old
    /// topics. Returns whether the entry must stay away from that broker meanwhile.
    fn pause_if_stuck(&mut self, now: Instant) -> bool {
        let leaving = &mut self.leaving;
        if leaving.paused_until.is_some_and(|until| now < until) {
            return true;
        }
        let is_blocked = leaving.paused_until.take().is_none()
            && leaving.attempt == Attempt::Connected
            && self.entry.outgoing().is_some()
            && self.relay.pending() > 0;
        let blocked_time = leaving
            .stuck
            .observe(is_blocked.then(|| self.relay.settled()), now);
        if blocked_time < self.entry.remote.limits.ack_timeout * PATIENCE {
            leaving.stuck_marker.hide();
            return false;
        }
        // The attempt may yet show an outage.
        if matches!(self.far, RemoteConnection::Connecting(_)) {
            return false;
        }
        leaving
            .stuck_marker
            .show(Fact::Stuck, &self.host, &self.entry);
        let has_rival = self.runner.handover.has_rival(&self.entry);
        leaving.paused_until = has_rival.then(|| now + STUCK_PAUSE);
        has_rival
    }
}
