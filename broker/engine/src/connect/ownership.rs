//! Tracks in the session entry whether this node owns the session.
//!
//! The table decides each claim. Before this node sends CONNACK, a later claim may take over, or the client may
//! disconnect.

use super::{Claimant, establish::WonClaim};
use crate::{
    observe::plugins::client_of,
    session::{
        cursor::Cursor,
        entries::{SessionEntry, SessionKey},
        ownership::ClaimInFlight,
    },
    shard::deliver::Discard,
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::engine_settings::EngineSettings;
use raftmq_store::queues::Record;
use raftmq_telemetry::event::ClaimName;

impl Claimant<'_> {
    /// Ends a claim that was refused, or whose outcome is unknown.
    pub(crate) fn abandon_claim(&mut self, claim: ClaimInFlight) {
        let key = claim.key();
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        entry.ownership.end_claim(claim);
        entry.ownership.keep_for_routes();
        if !entry.ownership.is_claiming() && entry.connection.is_none() {
            self.deliverer.replicate_waiting(key);
        }
        self.remove_if_unused(key);
    }

    /// Removes the session entry if it has no claim in flight, no current epoch and no connection.
    pub(crate) fn remove_if_unused(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return;
        };
        if entry.ownership.is_vacant() && entry.connection.is_none() {
            self.disconnector().discard(key);
        }
    }

    /// Takes ownership of the session after a won claim. Returns `None` if a later claim has already taken over, or if
    /// the node is stopping.
    pub(crate) fn own(
        &mut self,
        claim: ClaimInFlight,
        won: &WonClaim,
        settings: &EngineSettings,
    ) -> Option<()> {
        let key = claim.key();
        let entry = self.deliverer.sessions.get_mut(key)?;
        entry.ownership.end_claim(claim);
        let Some(latest) = entry.ownership.check(won.epoch).filter(|_| !self.stopping) else {
            self.lost_before_established(key, won);
            return None;
        };
        self.replace_connection(key, won.epoch);
        self.reset_if_new_session(key, won);
        let entry = self.deliverer.sessions.get_mut(key)?;
        entry.ownership.win(latest);
        entry.last_login = None;
        entry.expiry_seconds = won.expiry_seconds;
        entry.session.outbound.set_limits(settings.outbound_limits);
        entry.cursor = won
            .queue
            .map(|claim| Cursor::new(claim, settings.durability));
        if let Some(cursor) = &mut entry.cursor {
            let applied = self.deliverer.records.applied();
            cursor.pending_claim = won.pending_queue.filter(|claim| !claim.is_applied(applied));
        }
        // A share group may have chosen an earlier, ordinary session of this client while the claim was in flight.
        for chosen in entry
            .session
            .outbound
            .take_queued(|waiting| waiting.qos().number() > 0)
        {
            self.deliverer
                .deliver_directed(&chosen.message().publication());
        }
        Some(())
    }

    /// Completes a won claim whose connection the table ended before CONNACK. A persistent session stays here, offline.
    pub(super) fn own_offline(
        &mut self,
        claim: ClaimInFlight,
        won: &WonClaim,
        settings: &EngineSettings,
    ) {
        let key = claim.key();
        if self.own(claim, won, settings).is_none() {
            return;
        }
        self.deliverer.record_connection_end(key);
        let is_unused =
            |entry: &SessionEntry| entry.expiry_seconds == 0 && !entry.ownership.is_claiming();
        if self.deliverer.sessions.get(key).is_some_and(is_unused) {
            self.disconnector().discard(key);
        }
    }

    /// Ends the connection that an earlier claim had on this node, if there is one.
    /// [MQTT-3.1.4-3]
    pub(super) fn replace_connection(&mut self, key: SessionKey, epoch: u64) {
        let previous_epoch = self
            .deliverer
            .sessions
            .get(key)
            .map(|entry| entry.ownership.epoch());
        let Some(previous_epoch) = previous_epoch.filter(|previous| *previous < epoch) else {
            return;
        };
        let new = ClaimName {
            node_id: self.engine.node_id,
            epoch,
        };
        self.deliverer
            .reporter()
            .report_taken_over(key, previous_epoch, new);
        self.disconnector()
            .drop_connection(key, ReasonCode::SessionTakenOver);
    }

    /// Handles a claim that was won and then lost before CONNACK.
    pub(super) fn lost_before_established(&mut self, key: SessionKey, won: &WonClaim) {
        if self
            .deliverer
            .sessions
            .get(key)
            .is_some_and(|entry| entry.ownership.epoch() < won.epoch)
        {
            self.reset_if_new_session(key, won);
        }
        if let Some(claim) = won.queue {
            self.deliverer.records.push(&Record::Disconnected {
                claim,
                sent_upto: Some(0),
            });
            self.deliverer.output.wake();
        }
        self.remove_if_unused(key);
    }

    /// Discards the entry's old state if the table has started a new session [MQTT-3.1.2-4].
    fn reset_if_new_session(&mut self, key: SessionKey, won: &WonClaim) {
        if won.session_present {
            return;
        }
        self.deliverer.reassign_undelivered(key);
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        entry.cursor = None;
        entry.replay = None;
        let limits = self.engine.settings.outbound_limits;
        let old = entry.session.begin_anew(limits);
        let client = client_of(entry);
        self.deliverer
            .count_discarded(client, &old, Discard::Chosen);
    }
}
