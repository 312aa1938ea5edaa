//! Reports whether a running entry is connected: to its status, the log and its state topics.

use super::{RemoteConnection, Serving};
use crate::two_way::CONNECTED;

impl Serving {
    /// The entry counts as connected when both brokers have granted all subscriptions. The state topics of a two-way
    /// entry only wait for the answers, because its other topics work despite a refusal.
    pub(super) fn report_connection(&mut self) {
        let is_up = matches!(self.far, RemoteConnection::Up { .. });
        let is_subscribed = self.relays().all(|relay| relay.subscriptions.are_granted());
        self.tally
            .set_remote(is_up && is_subscribed && !self.lacks_stream);
        if is_up
            && !self.is_announced
            && self
                .relays()
                .all(|relay| relay.subscriptions.are_answered())
        {
            self.is_announced = true;
            self.publish_state(CONNECTED);
            tracing::info!(
                entry = self.entry.id,
                "bridge: the remote broker is connected"
            );
        }
    }

    /// Publishes to the state topics of a two-way entry.
    pub(super) fn publish_state(&mut self, payload: &[u8]) {
        let Some(two_way) = &self.entry.two_way else {
            return;
        };
        if let Some(state) = &two_way.local_state {
            let mut packet = state.packet(self.near.version(), payload);
            self.near.outgoing.put(&mut packet);
        }
        if let (Some(state), RemoteConnection::Up { wire, .. }) =
            (&two_way.remote_state, &mut self.far)
        {
            let mut packet = state.packet(wire.version(), payload);
            wire.outgoing.put(&mut packet);
        }
    }
}
