//! Disconnects clients when an operator drains the node. Their sessions are released as after any other disconnection.

use super::{Disconnector, end::End};

impl Disconnector<'_> {
    /// Disconnects up to `count` clients, and returns how many it disconnected.
    pub(crate) fn disconnect_for_drain(&mut self, count: usize) -> usize {
        let connected = self
            .deliverer
            .sessions
            .iter()
            .filter(|(_, s)| s.connection.is_some());
        let keys: Vec<_> = connected.map(|(key, _)| key).take(count).collect();
        let engine = self.engine;
        for key in &keys {
            let server_reference = engine
                .draining
                .next_server(&engine.store, engine.node_id.into());
            self.end_connection(*key, End::Redirected { server_reference });
        }
        keys.len()
    }
}
