//! Access rules can change during the lifetime of a session. When a client resumes its session, the shard removes the
//! subscriptions that the rules now deny.

use super::unsubscribe::unsubscribe_op;
use crate::shard::{Shard, sessions::SessionKey};
use raftmq_mqtt::codec::QoS;
use raftmq_proto::v1;
use raftmq_store::table::Outcome;
use std::sync::Arc;

/// The QoS in the options of a subscription.
const QOS_BITS: u8 = 0b11;

impl Shard {
    /// Removes the subscriptions that the access rules deny to the client that has just connected. Automatic
    /// subscriptions are exempt.
    pub(in crate::shard) fn end_denied_subscriptions(&mut self, key: SessionKey) {
        if !self.policy(key).has_rules() {
            return;
        }
        let Some((client_id, epoch)) = self
            .sessions
            .get(key)
            .map(|entry| (entry.client_id.clone(), entry.ownership.epoch()))
        else {
            return;
        };
        let denied = self.denied_subscriptions(key, &client_id);
        let Some(first) = denied.first() else { return };
        tracing::info!(
            %client_id,
            first = first.filter,
            count = denied.len(),
            "subscriptions ended: access rules deny them to their client now"
        );
        let told = self.reporter().to_report(&denied);
        let filters: Vec<_> = denied.iter().map(|s| s.filter.clone()).collect();
        let op = unsubscribe_op(&client_id, epoch, denied);
        let (engine, me) = (self.engine.clone(), self.me.clone());
        tokio::task::spawn_local(async move {
            let outcome = engine.propose(op).await;
            let Ok(Outcome::Unsubscribed { existed }) = outcome else {
                return;
            };
            me.enter(|shard| {
                shard
                    .deliverer()
                    .stop_replaying(key, filters.iter().map(String::as_str));
                shard.reporter().report_unsubscribed(key, told, &existed);
                shard.count_unsubscribed(&existed);
            });
        });
    }

    fn denied_subscriptions(&self, key: SessionKey, client_id: &Arc<str>) -> Vec<v1::Subscription> {
        let given = self.auto_subscription_filters(key);
        let table = self.engine.store.table().read();
        let denied = table.subscriptions_of(client_id).filter(|subscription| {
            let qos = QoS::from_number(subscription.options & QOS_BITS).unwrap_or(QoS::AtMostOnce);
            let filter = &*subscription.filter;
            !given.iter().any(|given| given == filter) && self.policy(key).is_denied(filter, qos)
        });
        let denied = denied.map(|subscription| v1::Subscription {
            filter: subscription.filter.to_string(),
            share: subscription
                .share()
                .map(|share| share.to_string())
                .unwrap_or_default(),
            ..Default::default()
        });
        denied.collect()
    }
}
