//! Wills (MQTT 5 §3.1.2.5). When the table publishes a will, every node delivers it to its own subscribers. This module
//! has the steps that only one node performs.

use crate::{connect_request::ConnectRequest, metrics::counters, shard::Shard};
use raftmq_mqtt::publication::Origin;
use raftmq_proto::v1;

impl Shard {
    /// Applies the topic rewrite rules to the will, as for a PUBLISH of the same client.
    pub(in crate::shard) fn rewrite_will(&self, request: &mut ConnectRequest) {
        let will = request.will.as_mut().and_then(|will| will.message.as_mut());
        let rules = self.extensions.get().rewrite.as_ref();
        let Some((rules, message)) = rules.zip(will) else {
            return;
        };
        let user_name = request.user_name.as_deref();
        let rewritten = rules.name(&message.topic, &request.client_id, user_name);
        if let Some(topic) = rewritten.filter(|topic| self.engine.settings.allows_levels(topic)) {
            message.topic = topic;
        }
    }

    /// Counts a published will of this node's client, and notifies plugins. Does not deliver the will.
    pub(crate) fn count_will(&mut self, will: &v1::Message) {
        let route = self.route(&will.topic);
        if let Some(publication) = crate::shard::publication_of(will, Origin::Will) {
            self.reporter().notify_publish_of(&publication);
        }
        self.counters.add(counters::published(Origin::Will), 1);
        if route.is_empty() {
            self.counters.add(counters::nonsubscribed(Origin::Will), 1);
        }
    }
}
