//! A user of the broker that publishes over HTTP. It has the rights of a client, and neither connection nor session.

use super::identity::ClientIdentity;
use raftmq_net::listener::Listener;
use std::sync::Arc;

/// The rights of one request.
pub(crate) struct Caller {
    pub client_id: Arc<str>,
    pub identity: ClientIdentity,
    /// The listener whose settings apply.
    pub listener: Arc<Listener>,
}

impl Caller {
    pub fn user_name(&self) -> &str {
        self.identity.user_name.as_deref().unwrap_or_default()
    }
}
