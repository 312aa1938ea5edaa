//! Decides whether a reader waits at a message that it may not read. It waits if it has lost all its topics, or if any
//! running node would send the message: a skipped message never comes back.

use super::task::Task;
use crate::{
    access::{
        other_rules::OtherRules,
        stream_topics::{ReaderRules, TopicsLeft},
        streams::StreamAccess,
    },
    shard::deliver::Deliverer,
};
use raftmq_mqtt::topic::sparkplug;

/// The denials within one batch of one reader.
pub(super) struct Denials<'t> {
    task: &'t Task,
    access: StreamAccess<'t>,
    /// Set at the first denial, if the reader has topics left.
    others: Option<OtherNodes>,
}

struct OtherNodes {
    rules: OtherRules,
    has_one_mount_point: bool,
}

impl<'t> Denials<'t> {
    pub fn new(task: &'t Task, access: StreamAccess<'t>) -> Denials<'t> {
        Denials {
            task,
            access,
            others: None,
        }
    }

    /// `None` if the connection has ended.
    pub fn must_wait(&mut self, deliverer: &mut Deliverer<'_>, topic: &str) -> Option<bool> {
        if self.others.is_none() && self.has_no_topic(deliverer)? {
            self.start_review(deliverer);
            return Some(true);
        }
        let engine = deliverer.engine;
        let entry = deliverer.sessions.get(self.task.client.key)?;
        let connection = entry.connection.as_ref()?;
        let others = self.others.get_or_insert_with(|| {
            let table = engine.store.table().read();
            let common = engine.common_settings(&table);
            OtherNodes {
                rules: engine.other_rules(&table, deliverer.extensions),
                has_one_mount_point: common.has_one_mount_point(&connection.listener),
            }
        });
        if !others.has_one_mount_point {
            return Some(true);
        }
        let identity = &connection.identity;
        let is_outside = !topic.starts_with(identity.mount_point(&connection.listener));
        let is_confirmed = others.rules.all_confirm(|extensions| {
            let rules = ReaderRules::new(self.access, &entry.client_id, identity, extensions);
            is_outside
                || !rules.allow(topic)
                || sparkplug::birth_of(topic).is_some_and(|birth| !rules.allow(&birth))
        });
        Some(!is_confirmed)
    }

    fn has_no_topic(&self, deliverer: &mut Deliverer<'_>) -> Option<bool> {
        let entry = deliverer.sessions.get_mut(self.task.client.key)?;
        let identity = &entry.connection.as_ref()?.identity;
        let rules = ReaderRules::new(
            self.access,
            &entry.client_id,
            identity,
            deliverer.extensions,
        );
        let reader = entry.stream_readers.as_mut()?.find(&self.task.source)?;
        if reader
            .allowed_topic
            .as_ref()
            .is_some_and(|topic| rules.allow(topic))
        {
            return Some(false);
        }
        let left = rules.topics_left(&deliverer.engine.store.table().read());
        if let TopicsLeft::Example(topic) = &left {
            reader.allowed_topic = Some(topic.as_str().into());
        }
        Some(left == TopicsLeft::Nothing)
    }

    /// A review suspends the subscription at the next patrol. A client that has subscribed during the denial has none yet.
    fn start_review(&self, deliverer: &mut Deliverer<'_>) {
        let key = self.task.client.key;
        let has_position = self.task.client.is_persistent || self.task.source.group().is_some();
        if has_position
            && let Some(entry) = deliverer.sessions.get_mut(key)
            && entry.reviewed_rights().is_none()
        {
            entry.begin_review(
                key,
                deliverer.engine,
                deliverer.extensions,
                deliverer.records,
            );
            deliverer.output.wake();
        }
    }
}
