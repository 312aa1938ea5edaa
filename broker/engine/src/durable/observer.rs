//! Sorts the effects of applied records by shard. Each shard hears once of all entries that are applied together.

use super::{backlog::Unread, duties::Duties, gauges::OfflineWatch};
use crate::{
    node::{
        engine::Engine,
        events::EventSink,
        ids::shard_of,
        queue_news::{Inbox, Lost, News},
        stored::publication_in,
        visit_budget::Budget,
    },
    streams::interests::Interests,
};
use raftmq_plugin_api::{ExtensionsView, NoticeKind};
use raftmq_store::{
    QueueObserver,
    queues::{Effects, Loss, Message, Options, Path, Queue, SessionId, Target},
    streams::{Reader, ReaderKey, Stream, StreamId},
    table::SharedTable,
};
use raftmq_telemetry::counters::LossReason;
use rustc_hash::FxHashSet;
use std::sync::Arc;
use tokio::sync::Notify;

pub(crate) struct Observer {
    node_id: u64,
    table: Arc<SharedTable>,
    duties: Arc<Duties>,
    broadcast_begun: Arc<Notify>,
    events: Arc<EventSink>,
    strikes: Arc<crate::node::strikes::Strikes>,
    interests: Arc<Interests>,
    offline: OfflineWatch,
    extensions: ExtensionsView,
    inboxes: Vec<Arc<dyn Inbox>>,
    news: Vec<Option<Box<News>>>,
    /// The sessions that `news` lists as sendable.
    listed: FxHashSet<SessionId>,
    /// The last of them. Consecutive messages are often for one session.
    last_listed: Option<SessionId>,
    /// The nodes that are up, ascending. Read at most once for each `news`.
    up: Option<Vec<u64>>,
}

impl Observer {
    pub fn new(engine: &Arc<Engine>, broadcast_begun: Arc<Notify>) -> Observer {
        Observer {
            node_id: engine.node_id,
            table: engine.store.table().clone(),
            duties: engine.queue_duties.clone(),
            broadcast_begun,
            events: engine.events.clone(),
            strikes: engine.strikes.clone(),
            interests: engine.streaming.readers.interests.clone(),
            offline: OfflineWatch::new(engine),
            extensions: ExtensionsView::new(engine.extensions.clone()),
            inboxes: engine.mailboxes.iter().map(|it| it.clone() as _).collect(),
            news: engine.mailboxes.iter().map(|_| None).collect(),
            listed: FxHashSet::default(),
            last_listed: None,
            up: None,
        }
    }

    fn news_for(&mut self, client_id: &str) -> &mut News {
        self.news[shard_of(client_id, self.inboxes.len()).index()].get_or_insert_default()
    }

    fn reason_of(&self, loss: Loss, queue: &Queue) -> LossReason {
        match loss {
            Loss::QueueFull => LossReason::QueueFull,
            Loss::NoRoom => LossReason::NoRoom,
            Loss::NoDisk => LossReason::NoDisk,
            Loss::Damaged => LossReason::Damaged,
            Loss::Evicted => LossReason::Evicted,
            Loss::Expired => LossReason::Expired,
            Loss::Purged => LossReason::Purged,
            Loss::Overtaken => LossReason::Offline,
            Loss::SessionEnded => self.duties.chosen_ends.reason(queue),
        }
    }

    /// Every node applies a record, but only one reports it: the session's node, or the lowest that is up.
    fn reports(&mut self, queue: &Queue) -> bool {
        let up = self.up.get_or_insert_with(|| {
            let table = self.table.read();
            table
                .nodes()
                .filter(|(_, node)| node.is_up)
                .map(|(id, _)| id.into())
                .collect()
        });
        up.iter().find(|node| **node == queue.node()).or(up.first()) == Some(&self.node_id)
    }
}

impl Effects for Observer {
    fn created(&mut self, session: SessionId) {
        self.duties.examine(session);
    }

    fn quota_set(&mut self, session: SessionId) {
        self.duties.examine_quota(session);
    }

    fn queued(
        &mut self,
        queue: &Queue,
        message: &Message,
        Options { qos, retain, .. }: Options<'_>,
    ) {
        if queue.is_connected() {
            if queue.node() == self.node_id {
                let (count, bytes) = &mut self.news_for(queue.client_id()).queued;
                (*count, *bytes) = (*count + 1, *bytes + message.frame.len());
            }
            return;
        }
        self.extensions.refresh();
        if self
            .extensions
            .get()
            .listeners
            .have(NoticeKind::OfflineMessage)
            && self.reports(queue)
        {
            let (client_id, options) = (
                queue.client_id(),
                Options {
                    qos,
                    retain,
                    ..Options::default()
                },
            );
            self.news_for(client_id)
                .offline
                .push((client_id.clone(), message.clone(), options));
        }
    }

    fn spilled(&mut self, queue: &Queue, message: &Message, options: Options<'_>) {
        if !queue.is_connected() {
            self.queued(queue, message, options);
        } else if queue.spill().is_some_and(|spill| spill.count() == 1) {
            // The leader may have to start its loader.
            self.duties.wake();
        }
    }

    fn lost_spilled(&mut self, queue: &Queue, count: u64, loss: Loss) {
        if self.reports(queue) {
            let lost = Lost {
                client_id: queue.client_id().clone(),
                reason: self.reason_of(loss, queue),
                count,
                topic: String::new(),
                message: None,
            };
            self.news_for(queue.client_id()).lost.push(lost);
        }
    }

    fn sendable(&mut self, session: SessionId, queue: &Queue) {
        if queue.node() == self.node_id
            && self.last_listed.replace(session) != Some(session)
            && self.listed.insert(session)
        {
            let client_id = queue.client_id();
            self.news_for(client_id).sendable.push(client_id.clone());
        }
    }

    fn lost(&mut self, queue: &Queue, message: &Message, loss: Loss) {
        if !self.reports(queue) {
            return;
        }
        let reason = self.reason_of(loss, queue);
        let mut lost = Lost {
            client_id: queue.client_id().clone(),
            reason,
            count: 1,
            topic: String::new(),
            message: None,
        };
        self.extensions.refresh();
        let listeners = &self.extensions.get().listeners;
        if listeners.have(NoticeKind::MessageDropped)
            || (self.events.is_heard() && lost.is_reported_by_topic())
        {
            lost.message = Some(message.clone());
        }
        let all = &mut self.news_for(queue.client_id()).lost;
        let continues = |last: &&mut Lost| {
            (last.message.is_none() && lost.message.is_none())
                && (&last.client_id, last.reason) == (&lost.client_id, reason)
        };
        match all.last_mut().filter(continues) {
            Some(last) => last.count += 1,
            None => all.push(lost),
        }
        if let Some((last, publication)) = all.last_mut().zip(publication_in(message)) {
            publication.topic.clone_into(&mut last.topic);
        }
    }

    /// A client or an operator that ends a session gives up its positions, so only an expiry counts as a loss.
    fn reader_ended(&mut self, queue: &Queue, stream: (StreamId, &Stream), reader: &Reader) {
        let reason = self.duties.chosen_ends.reason(queue);
        if reason != LossReason::SessionExpired || !self.reports(queue) {
            return;
        }
        let count = Unread::of_reader(&self.table.read(), stream, reader).certain;
        if count > 0 {
            self.news_for(queue.client_id()).lost.push(Lost {
                client_id: queue.client_id().clone(),
                reason,
                count,
                topic: String::new(),
                message: None,
            });
        }
    }

    fn passed(&mut self, target: Target<'_>, message: &Message) {
        let Path::Direct(client_id) = target.path else {
            return;
        };
        // See `Target::absent`.
        if client_id.is_empty() {
            let all = self.news.iter_mut();
            return all.for_each(|news| news.get_or_insert_default().pass(target, message));
        }
        self.news_for(client_id).pass(target, message);
    }

    fn struck(&mut self, pair: u64, at_ms: u64) {
        self.strikes.add(pair, at_ms);
    }

    fn orphaned(&mut self) {
        self.duties.wake();
    }

    fn broadcast_begun(&mut self) {
        self.broadcast_begun.notify_one();
    }

    fn stream_appended(
        &mut self,
        stream: StreamId,
        segment: u64,
        _: u64,
        sequence: u64,
        _: &str,
        message: &Message,
    ) {
        if !stream.is_spill() {
            (self.interests).appended(stream, segment, sequence, &message.frame);
        }
    }

    fn stream_dropped(&mut self, stream: StreamId, before: u64) {
        if !stream.is_spill() {
            self.interests.dropped(stream, before);
        }
    }

    fn reader_changed(&mut self, stream: StreamId, reader: ReaderKey<'_>) {
        self.interests.reader_changed(stream, reader);
    }
}

impl QueueObserver for Observer {
    fn applied(&mut self) {
        self.offline.update();
        self.listed.clear();
        (self.last_listed, self.up) = (None, None);
        let mut budget = Budget::default();
        for (inbox, news) in self.inboxes.iter().zip(&mut self.news) {
            if let Some(mut news) = news.take() {
                news.detach_frames();
                inbox.notify(news, &mut budget);
            }
        }
    }
}
