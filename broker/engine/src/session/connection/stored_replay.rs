//! The subscriptions of a connection that wait for the messages of `rmqtt-message-storage`.

use raftmq_mqtt::codec::{SubscriptionIdentifier, SubscriptionOptions};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// The subscriptions that a connection has made while the plugin was active.
#[derive(Default)]
pub(crate) struct StoredReplay {
    pub(crate) waiting: VecDeque<Wanted>,
    /// The filters that have had their messages. After a takeover, the table may not know them any more.
    pub(crate) served: BTreeSet<Arc<str>>,
    /// A subscription has come since the last read barrier.
    pub(crate) needs_barrier: bool,
    pub(crate) is_running: bool,
}

/// A new subscription.
#[derive(Clone)]
pub(crate) struct Wanted {
    pub(crate) filter: Arc<str>,
    pub(crate) options: SubscriptionOptions,
    pub(crate) identifier: Option<SubscriptionIdentifier>,
    /// It has had the messages below this sequence number.
    pub(crate) from: u64,
    /// The stream's next sequence number on this node at SUBACK. This node may have lagged, so the time counts, too.
    pub(crate) end: u64,
    pub(crate) subscribed_ms: u64,
}
