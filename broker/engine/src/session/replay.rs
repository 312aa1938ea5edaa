//! The retained messages that the new subscriptions of a session have yet to get.

use super::{
    entries::SessionKey,
    output::turn_budget::{LOOKUP_COST, PACKET_COST, TurnBudget},
    records::{RecordBuffer, Wait},
    replay_order::ReplayOrder,
};
use crate::{access::reading::Readable, node::stored::publication_of};
use raftmq_mqtt::{
    budget::Holding,
    codec::{QoS, SubscriptionIdentifier},
    publication::{Origin, Publication, Stored},
};
use raftmq_proto::v1;
use raftmq_store::{queues::SessionId, table::Table};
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
pub(crate) const NAME_BYTES: usize = 96;

/// A position in the live messages of a session.
#[derive(Clone, Copy, Default)]
pub(crate) struct LiveMark {
    /// The value of `Replay::noted`.
    pub(crate) noted: u64,
    /// The number of the last delivery in the replicated queue. The replay notes a delivery only when it is sent.
    pub(crate) queued: u64,
}

/// A subscription that needs retained messages.
pub(crate) struct RetainedRequest {
    pub filter: String,
    pub qos: QoS,
    pub ids: Vec<SubscriptionIdentifier>,
    /// The position at which the subscription began to get live messages, or `None` if it begins now.
    pub since: Option<LiveMark>,
}

/// A live message with RETAIN that was offered to the session.
pub(crate) struct LiveMessage {
    message: Stored,
    /// The sequence number, from 1. Reset to 0 if the replay must still send the message.
    pub(crate) number: u64,
    /// Its number in the replicated queue, if it came from there.
    queued_as: Option<u64>,
}

/// The progress of one session's replay.
#[derive(Default)]
pub(crate) struct Replay {
    pub(crate) subscriptions: ReplayOrder,
    /// The last topic scanned for the first subscription, or `None` before its search begins.
    after: Option<Arc<str>>,
    /// Messages found for the first subscription and not sent yet.
    read: VecDeque<Arc<v1::Message>>,
    has_read_all: bool,
    /// The latest live message with RETAIN for each topic. It may be newer than the table's.
    pub(crate) newer: FxHashMap<Box<str>, LiveMessage>,
    pub(crate) noted: u64,
    /// The replay waits in the line of deferred work.
    pub(crate) is_deferred: bool,
    /// Filters that were unsubscribed. An earlier SUBSCRIBE may still request a replay for them.
    pub(crate) ended: FxHashSet<String>,
    /// The memory of the entries of `newer` and `ended`.
    pub(crate) name_bytes: usize,
    pub(crate) piece: Option<Piece>,
}

/// Retained messages that were proposed to the queue of a persistent session, and are not sent yet. There is one piece
/// at a time, and it fits into the in-flight window. So the queue's limit drops none of them.
pub(crate) struct Piece {
    /// The position of the proposal.
    position: u64,
    messages: usize,
    /// The value of `Replay::noted` when the piece began.
    pub(crate) noted: u64,
}

/// The result of a search for the next message.
pub(crate) enum Next {
    Message(Arc<v1::Message>),
    /// The budget of the turn is spent.
    Later,
    Nothing,
}

impl Replay {
    pub(crate) fn next(&mut self, table: &Table, turn: &mut TurnBudget) -> Next {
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
    pub(crate) fn proposed(&mut self, key: SessionKey, records: &mut RecordBuffer) {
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
    pub(crate) fn awaits_piece(&mut self, room: usize, records: &RecordBuffer) -> bool {
        self.piece
            .take_if(|piece| piece.position <= records.applied());
        self.piece.as_ref().is_some_and(|piece| {
            piece.position <= records.proposed()
                || piece.messages >= room
                || records.staged_bytes() >= PIECE_BYTES
        })
    }

    pub(crate) fn first(&self) -> Option<&RetainedRequest> {
        self.subscriptions.first().map(|first| &first.subscription)
    }

    fn begin_next(&mut self) {
        self.subscriptions.advance();
        self.after = None;
        self.has_read_all = false;
    }

    /// Cancels the replay for a filter.
    pub(crate) fn forget(&mut self, filter: &str) {
        self.subscriptions.remove_waiting(filter);
        if self.first().is_some_and(|first| first.filter == filter) {
            self.read.clear();
            self.begin_next();
        }
    }

    /// The heap memory without the frames of the live messages.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.subscriptions.heap_bytes() + self.name_bytes
    }

    /// The length of those frames.
    pub(crate) fn message_bytes(&self) -> usize {
        self.newer.values().map(|it| it.message.frame().len()).sum()
    }

    /// The latest live message on the topic, unless it was in the replicated queue before the first subscription.
    fn live(&self, topic: &str) -> Option<&LiveMessage> {
        let since = self.subscriptions.first()?.since;
        let live = self.newer.get(topic);
        live.filter(|live| live.queued_as.is_none_or(|number| number > since.queued))
    }

    /// The latest live message on the topic, if it is recent.
    pub(crate) fn newer(&self, topic: &str, now_ms: u64) -> Option<Stored> {
        let newer = self.live(topic).map(|newer| &newer.message);
        newer.filter(|newer| is_recent(newer, now_ms)).cloned()
    }

    /// Whether the first subscription has already delivered the topic's latest message live.
    pub(crate) fn was_delivered_live(&self, topic: &str) -> bool {
        let both = self.live(topic).zip(self.subscriptions.first());
        both.is_some_and(|(live, first)| live.number > first.since.noted)
    }

    pub(crate) fn note(&mut self, message: Stored, queued_as: Option<u64>) {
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
pub(crate) fn replayed<'m>(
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

/// The rest of a replay.
pub(crate) struct MovedReplay {
    pub(crate) replay: Box<Replay>,
    pub(crate) client_id: Arc<str>,
    pub(crate) session: SessionId,
    /// Saves places in the queue. The new connection judges each message again.
    pub(crate) read_filter: Option<Box<Readable>>,
    pub(crate) keeps_qos_0: bool,
    /// The number of further messages that stay within the queue's limit.
    pub(crate) room: usize,
    pub(crate) memory: Holding,
}
