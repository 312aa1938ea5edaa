//! Disconnects clients at an operator's request. Their sessions are released as after any other disconnection.

use super::{Disconnector, planned::Plan};
use crate::observe::reasons;
use raftmq_mqtt::codec::ReasonCode;

impl Disconnector<'_> {
    /// Begins to disconnect up to `count` more clients, and returns their number.
    pub(crate) fn disconnect_for_drain(&mut self, count: usize) -> usize {
        let connected = self.deliverer.sessions.iter().filter(|(_, entry)| {
            entry
                .connection
                .as_ref()
                .is_some_and(|connection| !connection.is_closing())
        });
        let keys: Vec<_> = connected.map(|(key, _)| key).take(count).collect();
        let engine = self.engine;
        self.close_when_answered(keys.iter().map(|key| {
            let server_reference = engine
                .draining
                .next_server(&engine.store, engine.node_id.into());
            (*key, Plan::Redirect { server_reference })
        }));
        keys.len()
    }

    /// Sends a client to another node, if it is still connected.
    pub(crate) fn redirect_client(&mut self, client_id: &str, server_reference: Option<String>) {
        if let Some(key) = self.deliverer.sessions.find(client_id) {
            self.close_when_answered([(key, Plan::Redirect { server_reference })]);
        }
    }

    /// Disconnects a client with 0x98 (Administrative action). Returns whether it was connected.
    pub(crate) fn disconnect_client(&mut self, client_id: &str) -> bool {
        let sessions = &self.deliverer.sessions;
        let is_connected = |key: &_| {
            sessions
                .get(*key)
                .is_some_and(|entry| entry.connection.is_some())
        };
        let Some(key) = sessions.find(client_id).filter(is_connected) else {
            return false;
        };
        let reason = ReasonCode::AdministrativeAction;
        self.close(key, reason, reasons::of_end(reason));
        true
    }
}
