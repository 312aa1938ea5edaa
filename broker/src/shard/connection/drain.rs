//! Disconnects clients during a drain or a stop, and counts them for the forecast of a drain.

use crate::shard::{Shard, Turn, disconnect::end::End};
use raftmq_mqtt::codec::ReasonCode;

/// The clients of one shard that a drain affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrainLoad {
    /// Connected clients.
    pub clients: u64,
    /// Connected clients with persistent sessions.
    pub persistent_clients: u64,
}

impl Turn<'_> {
    /// Disconnects up to `count` clients, and returns how many it disconnected.
    pub fn disconnect_for_drain(&mut self, count: usize) -> usize {
        let connected = self.sessions.iter().filter(|(_, s)| s.connection.is_some());
        let keys: Vec<_> = connected.map(|(key, _)| key).take(count).collect();
        let engine = self.engine.clone();
        for key in &keys {
            let server_reference = engine
                .draining
                .next_server(&engine.store, engine.node_id.into());
            self.disconnector()
                .end_connection(*key, End::SentAway { server_reference });
        }
        keys.len()
    }
}

impl Shard {
    /// Counts the connected clients.
    pub fn drain_load(&self) -> DrainLoad {
        let mut load = DrainLoad::default();
        for (_, entry) in self
            .sessions
            .iter()
            .filter(|(_, entry)| entry.ownership.epoch() != 0)
        {
            if entry.connection.is_some() {
                load.clients += 1;
                load.persistent_clients += u64::from(entry.expiry_seconds > 0);
            }
        }
        load
    }

    /// Disconnects all clients because the node is stopping. The node's own `NodeDown` releases their sessions.
    pub(in crate::shard) fn stop(&mut self) {
        self.stopping = true;
        self.flush();
        for key in self.sessions.keys() {
            self.disconnector()
                .drop_connection(key, ReasonCode::ServerShuttingDown);
        }
    }
}

impl std::ops::Add for DrainLoad {
    type Output = DrainLoad;

    fn add(self, other: DrainLoad) -> DrainLoad {
        DrainLoad {
            clients: self.clients + other.clients,
            persistent_clients: self.persistent_clients + other.persistent_clients,
        }
    }
}
