//! Replays retained messages to new subscriptions.
//!
//! The shard reads them from the table in batches, as fast as the client receives them. So a subscription can get more
//! retained messages than its queue holds.
//!
//! Live messages with RETAIN can reach the session before they reach the table. The replay remembers them, so that it
//! does not send an older message after a newer one.

use super::Deliverer;
use crate::session::{
    entries::{SessionEntry, SessionKey},
    output::turn_budget::Deferred,
    replay::{LiveMark, NAME_BYTES, Next, Replay, RetainedRequest, replayed},
    replay_order::ActiveRequest,
};
use raftmq_mqtt::{
    publication::{Origin, Stored},
    session::Waiting,
};

impl Deliverer<'_> {
    /// The present position in the session's live messages. The caller must not hold the table's lock.
    pub(crate) fn live_mark(&self, key: SessionKey) -> LiveMark {
        let Some(entry) = self.sessions.get(key) else {
            return LiveMark::default();
        };
        let queued = entry.cursor.as_ref().and_then(|cursor| {
            let queues = self.engine.store.queues().read();
            let queue = queues.queue(cursor.claim.session)?;
            match queue.has_spill() {
                // Older messages will get higher numbers, so no number shows that a message is newer.
                true => Some(u64::MAX),
                false => Some(queue.after(0).last()?.number),
            }
        });
        LiveMark {
            noted: entry.replay.as_ref().map_or(0, |replay| replay.noted),
            queued: queued.unwrap_or(0),
        }
    }

    /// Queues a replay for these subscriptions, after the session's earlier replays.
    pub(crate) fn replay_retained(
        &mut self,
        key: SessionKey,
        subscriptions: impl IntoIterator<Item = RetainedRequest>,
    ) {
        let now = self.live_mark(key);
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let replay = entry.replay.get_or_insert_default();
        let table = self.engine.store.table();
        let is_subscribed = |filter: &str| {
            let table = table.read();
            let session = table.session(&entry.client_id);
            session.is_some_and(|session| session.is_subscribed(filter, None))
        };
        // A filter without wildcards and without a retained message need not wait in memory.
        let may_match = |it: &RetainedRequest| {
            it.filter.contains(['+', '#']) || table.read().retained(&it.filter).is_some()
        };
        for subscription in subscriptions.into_iter().filter(may_match) {
            if !replay.ended.contains(&subscription.filter) || is_subscribed(&subscription.filter) {
                replay.subscriptions.push(ActiveRequest {
                    since: subscription.since.unwrap_or(now),
                    subscription,
                });
            }
        }
        self.send_pending(key);
    }

    /// Sends retained messages while the session's queue is empty and its out-buffer has space.
    pub(super) fn continue_replay(&mut self, key: SessionKey) {
        loop {
            let Some(entry) = self.sessions.get_mut(key) else {
                return;
            };
            let (Some(replay), Some(connection)) = (&mut entry.replay, &mut entry.connection)
            else {
                return;
            };
            let is_busy = entry.session.outbound.has_waiting() || connection.wire().is_congested();
            let has_unread = entry.cursor.as_ref().is_some_and(|cursor| cursor.has_more);
            let room = usize::from(connection.window.size())
                .saturating_sub(entry.session.outbound.inflight_len());
            if is_busy
                || has_unread
                || replay.is_deferred
                || replay.awaits_piece(room, self.records)
            {
                return;
            }
            let table = self.engine.store.table().read();
            // The table may have messages that are newer than a change which the session's filter lacks.
            let next = match self.engine.has_account_news(self.id) {
                true => Next::Later,
                false => replay.next(&table, &mut self.output.turn),
            };
            drop(table);
            let message = match next {
                Next::Message(message) => message,
                Next::Later => {
                    replay.is_deferred = true;
                    return self.output.turn.defer(Deferred::Replay(key));
                }
                Next::Nothing => {
                    // Keep the remembered live messages while a SUBSCRIBE in flight may need them.
                    if connection.requests == 0 && replay.piece.is_none() {
                        entry.replay = None;
                    }
                    return;
                }
            };
            let Some(first) = replay.first() else {
                return;
            };
            let (qos, ids) = (first.qos, first.ids.clone());
            let newer = replay.newer(&message.topic, self.clock.steady_ms());
            if let Some(publication) = replayed(&message, newer.as_ref()) {
                self.deliver_retained(key, &publication, qos, &ids);
            }
        }
    }

    /// Continues a deferred replay.
    pub(crate) fn resume_replay(&mut self, key: SessionKey) {
        let entry = self.sessions.get_mut(key);
        if let Some(replay) = entry.and_then(|entry| entry.replay.as_mut()) {
            replay.is_deferred = false;
        }
        self.send_pending(key);
    }

    /// Cancels the replay for unsubscribed filters.
    pub(crate) fn stop_replaying<'f>(
        &mut self,
        key: SessionKey,
        filters: impl IntoIterator<Item = &'f str>,
    ) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        if !is_subscribing(entry) && entry.replay.is_none() {
            return;
        }
        let replay = entry.replay.get_or_insert_default();
        for filter in filters {
            replay.forget(filter);
            let is_new = replay.ended.insert(filter.to_owned());
            replay.name_bytes += usize::from(is_new) * (filter.len() + NAME_BYTES);
        }
    }
}

/// Remembers a live message with RETAIN, so that a current or upcoming replay does not send an older message after it.
pub(super) fn remember_live(entry: &mut SessionEntry, message: impl FnOnce() -> Stored) {
    entry.ownership.has_live_retained = true;
    if is_subscribing(entry) || entry.replay.is_some() {
        entry.replay.get_or_insert_default().note(message(), None);
    }
}

/// Shows the replay a message from the replicated queue. Returns `false` for a retained message that a newer live
/// message has overtaken on the way into the queue.
pub(crate) fn passes_replay(
    replay: &mut Option<Box<Replay>>,
    delivery: &Waiting,
    group: &str,
) -> bool {
    let publication = delivery.message().publication();
    if !publication.retain {
        return true;
    }
    let replay = replay.get_or_insert_default();
    if publication.origin == Origin::Retained {
        let overtaking = replay
            .newer
            .get(publication.topic)
            .zip(replay.piece.as_ref());
        return overtaking.is_none_or(|(newer, piece)| newer.number <= piece.noted);
    }
    // A new subscription still needs the retained copy of a message that came through a share group.
    if group.is_empty() {
        replay.note(delivery.message().clone(), Some(delivery.number()));
    }
    true
}

/// Marks the topic's live message as not delivered, so that the replay does not skip the topic.
pub(crate) fn note_missed(entry: &mut SessionEntry, topic: &str) {
    let newer = entry.replay.as_mut().map(|replay| &mut replay.newer);
    if let Some(newer) = newer.and_then(|newer| newer.get_mut(topic)) {
        newer.number = 0;
    }
}

fn is_subscribing(entry: &SessionEntry) -> bool {
    let connection = entry.connection.as_deref();
    connection.is_some_and(|connection| connection.requests > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::router::testing::message;
    use crate::node::stored::publication_of;
    use raftmq_mqtt::session::Delivery;

    /// [MQTT-3.8.4-4]
    #[test]
    fn only_a_message_queued_after_subscribe_replaces_the_retained_copy() {
        let message = message(1);
        let publication = publication_of(&message, Origin::Client).expect("a QoS");
        let qos = publication.qos;
        let delivery = Delivery {
            qos,
            retain: false,
            subscription_ids: &[],
        };
        for (number, replaces) in [(7, false), (8, true)] {
            let mut replay = Box::<Replay>::default();
            replay.subscriptions.push(ActiveRequest {
                subscription: RetainedRequest {
                    filter: "t".into(),
                    qos,
                    ids: Vec::new(),
                    since: None,
                },
                since: LiveMark {
                    noted: 0,
                    queued: 7,
                },
            });
            let mut replay = Some(replay);
            let sent = Waiting::new(Stored::new(&publication, 0), number, delivery);
            assert!(passes_replay(&mut replay, &sent, ""));
            let replay = replay.expect("still replaying");
            assert_eq!(replay.was_delivered_live("t"), replaces);
            assert_eq!(replay.newer("t", 0).is_some(), replaces);
        }
    }
}
