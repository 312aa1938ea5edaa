//! Automatic subscriptions, which the operator configures and every client gets when it connects.

use super::{
    request::{CheckedFilter, Request, await_retained, subscribe_op},
    suback,
};
use crate::{
    plugin::{AutoSubscription, Extensions},
    shard::{Shard, connection::state::ConnectionId, sessions::SessionKey},
};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{codec::PacketId, topic};
use raftmq_proto::v1;
use raftmq_store::table::Outcome;

impl Shard {
    /// Proposes the automatic subscriptions in the background, because CONNACK does not guarantee them.
    pub(in crate::shard) fn auto_subscribe(&mut self, key: SessionKey, connection: ConnectionId) {
        let extensions = self.extensions.get().clone();
        if extensions.auto_subscriptions.is_empty() {
            return;
        }
        let Some(mut request) = self.auto_subscriptions(key, connection, &extensions) else {
            return;
        };
        let Some(entry) = self.sessions.get(key) else {
            return;
        };
        let now_ms = self.clock.unix_ms();
        // `max_subscriptions` does not apply to subscriptions that the operator configured.
        let op = subscribe_op(&entry.client_id, entry.epoch, &request.entries, 0, now_ms);
        let (engine, me) = (self.engine.clone(), self.me.clone());
        let Some(op) = op else { return };
        tokio::task::spawn_local(async move {
            let outcome = engine.propose(op).await;
            await_retained(&engine.store, &request.entries).await;
            let (Some(shard), Ok(Outcome::Subscribed { each })) = (me.upgrade(), outcome) else {
                return;
            };
            let existed = suback::settle(&mut request.entries, &each);
            let mut shard = shard.borrow_mut();
            for subscription in request.entries.iter().flat_map(|e| &e.subscription) {
                shard.report_subscribed(request.key, subscription);
            }
            if shard
                .connection_of(request.key, request.connection)
                .is_some()
            {
                shard
                    .counters
                    .add(Metric::SessionSubscribed, existed.len() as u64);
                shard.send_retained(&request, &existed);
                shard.mark_dirty(request.key);
            }
        });
    }

    /// The topic filters of the client's automatic subscriptions.
    pub(super) fn auto_subscription_filters(&self, key: SessionKey) -> Vec<String> {
        let connection = self
            .sessions
            .get(key)
            .and_then(|entry| entry.connection.as_deref());
        let id = connection.map(|connection| connection.id);
        let request = id.and_then(|id| self.auto_subscriptions(key, id, self.extensions.get()));
        let entries = request.map_or_else(Vec::new, |request| request.entries);
        let given = entries
            .into_iter()
            .filter_map(|checked_filter| checked_filter.subscription.ok());
        given.map(|subscription| subscription.filter).collect()
    }

    fn auto_subscriptions(
        &self,
        key: SessionKey,
        id: ConnectionId,
        extensions: &Extensions,
    ) -> Option<Request> {
        let entry = self.sessions.get(key)?;
        let connection = entry.connection.as_deref()?;
        let user_name = connection.identity.user_name.as_deref();
        let checked_filter = |wanted: &AutoSubscription| {
            let filter = wanted.filter_for(&entry.client_id, user_name)?;
            let parsed = topic::SharedFilter::parse(&filter).ok()?;
            if parsed.limit > 0 && !self.engine.settings.limited_subscriptions {
                return None;
            }
            let mut options = connection.options_of(&filter, wanted.options);
            options.qos = options.qos.min(connection.listener.settings.max_qos);
            let subscription = v1::Subscription {
                filter: parsed.filter.to_owned(),
                share: parsed.share.unwrap_or_default().to_owned(),
                options: u32::from(options.byte()),
                id: 0,
                limit: parsed.limit,
            };
            Some(CheckedFilter {
                subscription: Ok(subscription),
                options,
            })
        };
        Some(Request {
            key,
            connection: id,
            version: connection.version,
            packet_id: PacketId::MIN,
            entries: extensions
                .auto_subscriptions
                .iter()
                .filter_map(checked_filter)
                .collect(),
            identifier: None,
            live_since: None,
        })
    }
}
