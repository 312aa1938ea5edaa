//! Replays retained messages to new subscriptions.
//!
//! The shard reads them from the table in batches, as fast as the client receives them. So a subscription can get more
//! retained messages than its queue holds.
//!
//! Live messages with RETAIN can reach the session before they reach the table. The replay remembers them, so that it
//! does not send an older message after a newer one.

use super::{
    Deliverer,
    replay_order::{ActiveRequest, ReplayOrder},
};
use crate::{
    shard::{
        output::turn_budget::{Deferred, LOOKUP_COST, PACKET_COST, TurnBudget},
        records::{RecordBuffer, Wait},
        sessions::{SessionEntry, SessionKey},
    },
    stored::publication_of,
};
use raftmq_mqtt::{
    codec::{QoS, SubscriptionIdentifier},
    publication::{Origin, Publication, Stored},
    session::Waiting,
};
use raftmq_proto::v1;
use raftmq_store::table::Table;
use rustc_hash::{FxHashMap, FxHashSet};
use std::{collections::VecDeque, sync::Arc};

/// The most retained messages that one search step scans in the table.
const STEP_MESSAGES: usize = 32;
/// A piece ends when the shard has staged this many bytes.
const PIECE_BYTES: usize = 256 * 1024;

/// The most live messages that a replay remembers.
const NEWER_MAX: usize = 1_000;
/// How long a live message takes precedence over the table. Its proposal has ended by then.
const NEWER_FOR_MS: u64 = 5_000;

/// The memory of an entry of a map, besides the text of its name.
const NAME_BYTES: usize = 96;

/// A position in the live messages of a session.
#[derive(Clone, Copy, Default)]
pub(in crate::shard) struct LiveMark {
    /// The value of `Replay::noted`.
    noted: u64,
    /// The number of the last delivery in the replicated queue. The replay notes a delivery only when it is sent.
    queued: u64,
}

/// A subscription that needs retained messages.
pub(in crate::shard) struct RetainedRequest {
    pub filter: String,
    pub qos: QoS,
    pub ids: Vec<SubscriptionIdentifier>,
    /// The position at which the subscription began to get live messages, or `None` if it begins now.
    pub since: Option<LiveMark>,
}

/// A live message with RETAIN that was offered to the session.
struct LiveMessage {
    message: Stored,
    /// The sequence number, from 1. Reset to 0 if the replay must still send the message.
    number: u64,
    /// Its number in the replicated queue, if it came from there.
    queued_as: Option<u64>,
}

/// The progress of one session's replay.
#[derive(Default)]
pub(crate) struct Replay {
    subscriptions: ReplayOrder,
    /// The last topic scanned for the first subscription, or `None` before its search begins.
    after: Option<Arc<str>>,
    /// Messages found for the first subscription and not sent yet.
    read: VecDeque<Arc<v1::Message>>,
    has_read_all: bool,
    /// The latest live message with RETAIN for each topic. It may be newer than the table's.
    newer: FxHashMap<Box<str>, LiveMessage>,
    noted: u64,
    /// The replay waits in the line of deferred work.
    is_deferred: bool,
    /// Filters that were unsubscribed. An earlier SUBSCRIBE may still request a replay for them.
    ended: FxHashSet<String>,
    /// The memory of the entries of `newer` and `ended`.
    name_bytes: usize,
    piece: Option<Piece>,
}

/// Retained messages that were proposed to the queue of a persistent session, and are not sent yet. There is one piece
/// at a time, and it fits into the in-flight window. So the queue's limit drops none of them.
struct Piece {
    /// The position of the proposal.
    position: u64,
    messages: usize,
    /// The value of `Replay::noted` when the piece began.
    noted: u64,
}

/// The result of a search for the next message.
pub(super) enum Next {
    Message(Arc<v1::Message>),
    /// The budget of the turn is spent.
    Later,
    Nothing,
}

impl Replay {
    pub(super) fn next(&mut self, table: &Table, turn: &mut TurnBudget) -> Next {
        while !turn.is_spent() || self.first().is_none() {
            while let Some(read) = self.read.pop_front() {
                // The message may have been replaced or deleted since it was read.
                let retained = table.retained(&read.topic);
                if let Some(message) = retained.filter(|_| !self.was_delivered_live(&read.topic)) {
                    turn.charge(
                        PACKET_COST
                            + message.topic.len()
                            + message.properties.len()
                            + message.payload.len(),
                    );
                    return Next::Message(message.clone());
                }
            }
            if self.has_read_all {
                self.begin_next();
            }
            let Some(first) = self.subscriptions.first() else {
                return Next::Nothing;
            };
            let after = self.after.as_deref();
            let filter = &first.subscription.filter;
            let (found, next) = table.retained_found(filter, after, STEP_MESSAGES);
            // A step compares and copies names. The last topic stands for the others.
            let name_bytes = filter.len() + next.map_or(0, |topic| topic.len());
            let steps = match filter.contains(['+', '#']) {
                true => STEP_MESSAGES,
                false => 1,
            };
            turn.charge(steps * (LOOKUP_COST + name_bytes));
            self.read.extend(found.into_iter().cloned());
            self.has_read_all = next.is_none();
            self.after = next.cloned();
        }
        Next::Later
    }

    /// Counts a message that was just staged for the replicated queue.
    pub(super) fn proposed(&mut self, key: SessionKey, records: &mut RecordBuffer) {
        let piece = self.piece.get_or_insert_with(|| {
            records.wait(Wait::Serve(key));
            Piece {
                position: records.position(),
                messages: 0,
                noted: self.noted,
            }
        });
        piece.messages += 1;
    }

    /// Whether the replay must wait for its piece. The connection has read its whole queue, and can take `room` messages.
    fn awaits_piece(&mut self, room: usize, records: &RecordBuffer) -> bool {
        self.piece
            .take_if(|piece| piece.position <= records.applied());
        self.piece.as_ref().is_some_and(|piece| {
            piece.position <= records.proposed()
                || piece.messages >= room
                || records.staged_bytes() >= PIECE_BYTES
        })
    }

    pub(super) fn first(&self) -> Option<&RetainedRequest> {
        self.subscriptions.first().map(|first| &first.subscription)
    }

    fn begin_next(&mut self) {
        self.subscriptions.advance();
        self.after = None;
        self.has_read_all = false;
    }

    /// Cancels the replay for a filter.
    fn forget(&mut self, filter: &str) {
        self.subscriptions.remove_waiting(filter);
        if self.first().is_some_and(|first| first.filter == filter) {
            self.read.clear();
            self.begin_next();
        }
    }

    /// The heap memory without the frames of the live messages.
    pub(in crate::shard) fn heap_bytes(&self) -> usize {
        self.subscriptions.heap_bytes() + self.name_bytes
    }

    /// The length of those frames.
    pub(super) fn message_bytes(&self) -> usize {
        self.newer.values().map(|it| it.message.frame().len()).sum()
    }

    /// The latest live message on the topic, unless it was in the replicated queue before the first subscription.
    fn live(&self, topic: &str) -> Option<&LiveMessage> {
        let since = self.subscriptions.first()?.since;
        let live = self.newer.get(topic);
        live.filter(|live| live.queued_as.is_none_or(|number| number > since.queued))
    }

    /// The latest live message on the topic, if it is recent.
    pub(super) fn newer(&self, topic: &str, now_ms: u64) -> Option<Stored> {
        let newer = self.live(topic).map(|newer| &newer.message);
        newer.filter(|newer| is_recent(newer, now_ms)).cloned()
    }

    /// Whether the first subscription has already delivered the topic's latest message live.
    fn was_delivered_live(&self, topic: &str) -> bool {
        let both = self.live(topic).zip(self.subscriptions.first());
        both.is_some_and(|(live, first)| live.number > first.since.noted)
    }

    fn note(&mut self, message: Stored, queued_as: Option<u64>) {
        let now_ms = message.kept_at_ms();
        if self.newer.len() >= NEWER_MAX {
            let old = self
                .newer
                .extract_if(|_, it| !is_recent(&it.message, now_ms));
            self.name_bytes -= old.map(|it| it.0.len() + NAME_BYTES).sum::<usize>();
        }
        let topic = message.publication().topic;
        let is_known = self.newer.contains_key(topic);
        if self.newer.len() < NEWER_MAX || is_known {
            self.name_bytes += usize::from(!is_known) * (topic.len() + NAME_BYTES);
            self.noted += 1;
            let number = self.noted;
            self.newer.insert(
                topic.into(),
                LiveMessage {
                    message,
                    number,
                    queued_as,
                },
            );
        }
    }
}

/// The newer live message if there is one, and otherwise the table's message.
pub(super) fn replayed<'m>(
    message: &'m v1::Message,
    newer: Option<&'m Stored>,
) -> Option<Publication<'m>> {
    let publication = match newer {
        Some(newer) => Some(Publication {
            origin: Origin::Retained,
            target: None,
            ..newer.publication()
        }),
        None => publication_of(message, Origin::Retained),
    };
    // An empty payload has deleted the retained message [MQTT-3.3.1-6].
    publication.filter(|message| !message.payload.is_empty())
}

fn is_recent(newer: &Stored, now_ms: u64) -> bool {
    newer.kept_at_ms() + NEWER_FOR_MS > now_ms
}

impl Deliverer<'_> {
    /// The present position in the session's live messages. The caller must not hold the table's lock.
    pub(in crate::shard) fn live_mark(&self, key: SessionKey) -> LiveMark {
        let Some(entry) = self.sessions.get(key) else {
            return LiveMark::default();
        };
        let queued = entry.cursor.as_ref().and_then(|cursor| {
            let queues = self.engine.store.queues().read();
            let last = queues.queue(cursor.claim.session)?.after(0).last()?;
            Some(last.number)
        });
        LiveMark {
            noted: entry.replay.as_ref().map_or(0, |replay| replay.noted),
            queued: queued.unwrap_or(0),
        }
    }

    /// Queues a replay for these subscriptions, after the session's earlier replays.
    pub(in crate::shard) fn replay_retained(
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
    pub(in crate::shard) fn resume_replay(&mut self, key: SessionKey) {
        let entry = self.sessions.get_mut(key);
        if let Some(replay) = entry.and_then(|entry| entry.replay.as_mut()) {
            replay.is_deferred = false;
        }
        self.send_pending(key);
    }

    /// Cancels the replay for unsubscribed filters.
    pub(in crate::shard) fn stop_replaying<'f>(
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
pub(super) fn passes_replay(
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
pub(in crate::shard) fn note_missed(entry: &mut SessionEntry, topic: &str) {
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
    use crate::router::testing::message;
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
