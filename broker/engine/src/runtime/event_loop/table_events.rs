//! Handles events of the replicated table about this shard's sessions.

use crate::{
    node::mailbox::{SessionChange, SessionEvent},
    session::{entries::SessionKey, ownership::LostEpoch},
    shard::Shard,
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::table::EndReason;
use raftmq_telemetry::event::ClaimName;

impl Shard {
    pub(super) fn session_event(&mut self, event: SessionEvent) {
        let Some(key) = self.sessions.find(&event.client_id) else {
            return;
        };
        match event.change {
            SessionChange::TakenOverLocally { by } => self.taken_over_locally(key, event.epoch, by),
            SessionChange::MovedToOtherNode { by } => {
                self.moved_to_other_node(key, event.epoch, by)
            }
            SessionChange::Replaced { by } => self.replaced(key, event.epoch, by),
            SessionChange::Kicked => self.connection_ended(key, event.epoch),
            SessionChange::Ended { reason } => self.ended(key, event.epoch, reason),
        }
    }

    fn taken_over_locally(&mut self, key: SessionKey, epoch: u64, by: ClaimName) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let lost = entry.ownership.lose(epoch);
        if lost == LostEpoch::Current {
            self.reporter().report_taken_over(key, epoch, by);
            self.disconnector()
                .drop_connection(key, ReasonCode::SessionTakenOver);
        }
    }

    /// Gives up a session that another node has claimed. Ending the connection records `Disconnected`.
    fn moved_to_other_node(&mut self, key: SessionKey, epoch: u64, by: ClaimName) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let (lost, is_claiming) = (entry.ownership.lose(epoch), entry.ownership.is_claiming());
        if lost != LostEpoch::Earlier && is_claiming && entry.connection.is_none() {
            self.deliverer().drop_waiting_qos_0(key);
        }
        // Ignore a stale event. If the lost claim is still in flight here, `own` handles the loss when its outcome
        // arrives.
        if lost == LostEpoch::Earlier || (lost == LostEpoch::Later && is_claiming) {
            return;
        }
        self.reporter().report_taken_over(key, epoch, by);
        self.disconnector()
            .drop_connection(key, ReasonCode::SessionTakenOver);
        self.deliverer().enqueue_unsent_retained(key);
        self.claimant().remove_if_unused(key);
    }

    fn replaced(&mut self, key: SessionKey, epoch: u64, by: ClaimName) {
        if self
            .sessions
            .get(key)
            .is_some_and(|entry| entry.ownership.epoch() <= epoch)
        {
            self.reporter().report_taken_over(key, epoch, by);
        }
        self.ended(key, epoch, EndReason::CleanStart);
    }

    /// Closes an established connection. A CONNECT that is not answered yet checks the table itself, in `connect/bans`.
    fn connection_ended(&mut self, key: SessionKey, epoch: u64) {
        if self
            .sessions
            .get(key)
            .is_some_and(|entry| entry.ownership.epoch() == epoch)
        {
            self.disconnector()
                .drop_connection(key, ReasonCode::AdministrativeAction);
        }
    }

    fn ended(&mut self, key: SessionKey, epoch: u64, why: EndReason) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let lost = entry.ownership.lose(epoch);
        if lost == LostEpoch::Earlier {
            return;
        }
        let reason = match why {
            EndReason::Administrator => ReasonCode::AdministrativeAction,
            // Clients do not reconnect after 0x8E (Session taken over). Here the node failed, so they should.
            EndReason::NodeDown => ReasonCode::ServerBusy,
            EndReason::Expired | EndReason::Abandoned | EndReason::CleanStart => {
                ReasonCode::SessionTakenOver
            }
        };
        self.disconnector().drop_connection(key, reason);
        // A claim in flight finds out itself that the session has ended.
        if self
            .sessions
            .get(key)
            .is_some_and(|entry| !entry.ownership.is_claiming())
        {
            self.deliverer().reassign_undelivered(key);
        }
        self.claimant().remove_if_unused(key);
    }
}
