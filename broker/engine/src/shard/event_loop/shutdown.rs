//! Ends all connections at once: the node stops, or the cluster has declared it down.

use crate::shard::{Shard, disconnect::planned::Plan};
use raftmq_mqtt::codec::ReasonCode;

impl Shard {
    /// Disconnects all clients because the node is stopping. The node's own `NodeDown` releases their sessions.
    pub(super) fn stop(&mut self) {
        self.stopping = true;
        self.engine.store.begin_closing();
        self.flush();
        let connected = self.sessions.connected_keys().into_iter();
        self.disconnector()
            .close_when_answered(connected.map(|key| (key, Plan::Stop)));
    }

    /// Closes all connections after the cluster declared this running node down, and discards the session
    /// entries. Proposes nothing, because the cluster has already released the sessions.
    pub(super) fn lost_life(&mut self) {
        for key in self.sessions.keys() {
            self.disconnector()
                .drop_connection(key, ReasonCode::ServerBusy);
            let Some(entry) = self.sessions.get(key) else {
                continue;
            };
            if !entry.ownership.is_claiming() {
                self.disconnector().discard(key);
            }
        }
        self.life = self.engine.life();
        self.routes.forget_all();
        self.reports.resume_disconnections();
    }
}
