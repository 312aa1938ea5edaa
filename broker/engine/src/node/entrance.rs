//! The limits and checks that a connection passes before it has a session.

use super::lockout::Lockouts;
use raftmq_net::{
    connection_limit::ConnectionLimit,
    connection_memory::ConnectionMemory,
    listener::{Listener, gate::Gates, ports::Ports, user_rate::UserRates},
};
use raftmq_platform::descriptors::Holder;
use raftmq_plugin_api::PasswordChecker;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Shared by the shards and the QUIC listeners.
pub struct Entrance {
    /// Closed while the node takes no clients.
    pub ports: Ports,
    /// The causes for which the node takes no clients at all.
    pub lockouts: Lockouts,
    /// Limits the number of connections.
    pub admission: ConnectionLimit,
    /// Decide when a TLS handshake begins.
    pub gates: Gates,
    /// Limits the memory of connections.
    pub(crate) connection_memory: ConnectionMemory,
    /// The message rates that the connections of a user share.
    pub(crate) user_rates: UserRates,
    /// Permits for CONNECTs that wait until this node serves.
    pub(crate) held_connects: Semaphore,
    /// Verifies the passwords of the table's users, apart from generated ones.
    pub(crate) password_checker: Option<Arc<dyn PasswordChecker>>,
}

impl Entrance {
    /// The further connections that the node's limit, its open files and its memory allow.
    pub fn free_connections(&self, listeners: &[Arc<Listener>]) -> u64 {
        if !Holder::Client.has_room() {
            return 0;
        }
        let by_memory = listeners
            .iter()
            .map(|listener| self.connection_memory.free(listener.transport));
        by_memory
            .max()
            .unwrap_or(0)
            .min(self.admission.free() as u64)
    }
}
