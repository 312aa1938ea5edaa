//! Messages that enter streams.
//!
//! A stream is one more target in the record of a message, so queues and streams get it together or not at all.
//!
//! | message | enters | if a stream cannot take it |
//! | --- | --- | --- |
//! | QoS 1 and 2 | in `replicate`; the acknowledgement waits for the record | refused, before any subscriber has it |
//! | QoS 0 | here, without a wait | dropped for that stream, and counted; subscribers get it |
//! | delayed | through the table's outbox, when it is due | QoS 1 and 2 are refused when they are published, and never dropped later; QoS 0 like a will |
//! | will | through the table's outbox | dropped for a full stream that refuses, and counted |

use crate::{
    session::entries::SessionKey,
    shard::publish::{
        Publishing, audience::CapturingStreams, packet::user_of, pending_acks::ReplyTo,
        route::Route,
    },
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::{queues::Target, streams::StreamId};
use raftmq_telemetry::{counters::LossReason, log_limit::LogLimit};

static REFUSED: LogLimit = LogLimit::new(1);

impl Publishing<'_> {
    /// Stages the record of a QoS 0 message for the streams that can take it.
    #[inline(never)]
    pub(crate) fn capture_at_most_once(
        &mut self,
        publication: &Publication<'_>,
        streams: &CapturingStreams,
        reply_to: &ReplyTo,
    ) {
        if matches!(reply_to, ReplyTo::Delayed(_)) {
            return;
        }
        let client = reply_to.client();
        let closed = match self.engine.store.queues().is_half_congested() {
            true => streams.ids.clone(),
            false => self.closed_streams(publication, streams, client),
        };
        // The record is ignored if a fault holds it up until the client's next connection has published (G6).
        let source = self.ordinary_source(client);
        let user = user_of(self.deliverer.sessions, client, self.caller);
        let mut draft = self.deliverer.records.draft(publication);
        for id in streams.ids.iter().filter(|id| !closed.contains(id)) {
            draft.add_target(Target::stream(*id, user));
        }
        draft.stage_if_addressed(source, self.clock.steady_ms());
        if !closed.is_empty() {
            self.engine.streaming.uncaptured.add_dropped(&closed);
            let (publisher, topic) = (publication.publisher, Some(publication.topic));
            self.deliverer
                .count_loss(publisher, topic, LossReason::NotStored, 1);
        }
    }

    /// Whether a stream of the route cannot take a message with QoS 1 or 2. Counts and logs the refusal.
    #[inline]
    pub(crate) fn is_refused_by_stream(
        &self,
        publication: &Publication<'_>,
        route: &Route,
        client: Option<SessionKey>,
    ) -> bool {
        let Some(streams) = route.streams() else {
            return false;
        };
        let closed = self.closed_streams(publication, streams, client);
        if let Some(first) = closed.first() {
            self.engine.streaming.uncaptured.add_refused(&closed);
            self.log_stream_refusal(*first);
        }
        !closed.is_empty()
    }

    /// The streams that are full and refuse, or all if the disks have no space for streams.
    fn closed_streams(
        &self,
        publication: &Publication<'_>,
        streams: &CapturingStreams,
        client: Option<SessionKey>,
    ) -> Vec<StreamId> {
        let log = self.engine.store.queues();
        if log.lacks_disk_space_for_streams() {
            return streams.ids.clone();
        }
        if !streams.may_refuse {
            return Vec::new();
        }
        let bytes =
            publication.frame_len() + user_of(self.deliverer.sessions, client, self.caller).len();
        let queues = log.read();
        let refuses = |id: &StreamId| {
            queues
                .stream(*id)
                .is_some_and(|it| it.refuses(bytes as u64))
        };
        streams.ids.iter().copied().filter(refuses).collect()
    }

    #[cold]
    fn log_stream_refusal(&self, id: StreamId) {
        let Some(left_out) = REFUSED.admit(self.clock.now) else {
            return;
        };
        let store = &self.engine.store;
        let why = match store.queues().lacks_disk_space_for_streams() {
            true => "the disks are nearly full",
            false => "the stream is full, and its when_full is refuse",
        };
        let stream = store
            .table()
            .read()
            .stream_by_id(id)
            .map(|it| it.name.clone());
        let left_out = Some(left_out).filter(|count| *count > 0);
        tracing::warn!(
            stream,
            left_out,
            "a message for a stream was refused: {why}"
        );
    }
}
