//! Automatic subscriptions, which the operator configures and every client gets when it connects.

use super::{
    Subscriptions,
    flow::{CheckedFilter, Source},
};
use crate::{scheduler, session::entries::SessionKey};
use raftmq_mqtt::{codec::SubscriptionOptions, topic};
use raftmq_proto::v1;

impl Subscriptions<'_> {
    /// Proposes the automatic subscriptions in the background, because CONNACK does not guarantee them.
    pub(crate) fn auto_subscribe(&mut self, key: SessionKey) {
        let Some(wanted) = self.configured_filters(key).filter(|all| !all.is_empty()) else {
            return;
        };
        let filters = wanted
            .iter()
            .map(|(filter, options)| (filter.as_str(), *options));
        let Some((request, op @ Some(_))) =
            self.begin_subscribe(key, Source::Automatic, filters, None, None)
        else {
            return;
        };
        let (engine, me) = (self.engine.clone(), self.me.clone());
        scheduler::spawn(async move {
            if let Some(each) = request.propose(&engine, op).await {
                me.enter(|shard| _ = shard.subscriptions().finish_subscribe(request, &each));
            }
        });
    }

    /// The subscriptions that [`Subscriptions::auto_subscribe`] proposes.
    pub(super) fn automatic_subscriptions(&self, key: SessionKey) -> Vec<v1::Subscription> {
        let configured = self.configured_filters(key).into_iter().flatten();
        let checked =
            configured.filter_map(|(filter, options)| self.automatic_filter(key, &filter, options));
        checked.flat_map(|filter| filter.subscription).collect()
    }

    /// The configured filters, with the placeholders filled in for a connected client.
    fn configured_filters(&self, key: SessionKey) -> Option<Vec<(String, SubscriptionOptions)>> {
        let entry = self.deliverer.sessions.get(key)?;
        let user_name = entry.connection.as_ref()?.identity.user_name.as_deref();
        let all = self.extensions.auto_subscriptions.iter();
        let filled = all.filter_map(|wanted| {
            let filter = wanted.filter_for(&entry.client_id, user_name)?;
            Some((filter, wanted.options))
        });
        Some(filled.collect())
    }

    /// Returns `None` for a filter that is not valid on this node.
    pub(super) fn automatic_filter(
        &self,
        key: SessionKey,
        filter: &str,
        options: SubscriptionOptions,
    ) -> Option<CheckedFilter> {
        let connection = self.deliverer.sessions.get(key)?.connection.as_deref()?;
        let parsed = topic::SharedFilter::parse(filter).ok()?;
        if parsed.limit > 0 && !self.engine.settings.limited_subscriptions {
            return None;
        }
        let mut options = connection.options_of(filter, options);
        options.qos = options.qos.min(connection.listener.settings.max_qos);
        let prefix = connection
            .identity
            .prefixed_mount_point()
            .unwrap_or_default();
        let subscription = v1::Subscription {
            filter: [prefix, parsed.filter].concat(),
            share: parsed.share.unwrap_or_default().to_owned(),
            options: u32::from(options.byte()),
            id: 0,
            limit: parsed.limit,
        };
        Some(CheckedFilter {
            subscription: Ok(subscription),
            options,
        })
    }
}
