//! A stored certificate of Sparkplug shows a birth, so its reader needs the rights to that topic, too.
//!
//! While `raftmq-sparkplug` is loaded, each session's filter checks all messages. Certificates outlive the plugin in the
//! table, in queues and in streams, and other nodes may still have it. Only these paths pay for the check here.

use crate::{
    access::{identity::ClientIdentity, reading::Readable, rights::Rights},
    node::engine::Engine,
    session::entries::SessionEntry,
};
use raftmq_mqtt::topic::sparkplug;
use std::sync::Arc;

impl ClientIdentity {
    /// Whether the topic is the certificate of a birth that the client may not read.
    pub(crate) fn is_denied_birth(
        &self,
        client_id: &Arc<str>,
        filter: Option<&Readable>,
        engine: &Engine,
        topic: &str,
    ) -> bool {
        sparkplug::birth_of(topic).is_some_and(|birth| {
            let rights = Rights::new(client_id.clone(), self.clone(), engine.extensions.current());
            !rights.covers(&birth) || filter.is_some_and(|filter| !filter.allows(&birth))
        })
    }
}

impl SessionEntry {
    /// See [`ClientIdentity::is_denied_birth`]. The messages of an offline session are judged when it reads its queue.
    pub(crate) fn is_denied_birth(&self, engine: &Engine, topic: &str) -> bool {
        self.connection.as_ref().is_some_and(|connection| {
            connection.identity.is_denied_birth(
                &self.client_id,
                self.read_filter.as_deref(),
                engine,
                topic,
            )
        })
    }
}
