//! Puts presence events into the outbox, in the entry that begins or ends their connection (G15).
//!
//! A new stream also gets a `connected` for each connection that is older than itself: one slice with each `Tick`, or
//! just before the `disconnected` if the connection ends first.

use std::sync::Arc;

use raftmq_mqtt::client_id::REPLY_LISTENER_PREFIX;

use super::super::presence::{self, Change};
use super::super::{Epoch, OutgoingKind, Table};
use super::Run;
use crate::{Slice, queues::Target, streams::StreamId};

/// The older connections that one `Tick` announces. An event takes about four steps.
const OLDER_PER_TICK: usize = Slice::STEPS / 4;

/// Older connections wait while the outbox has this many messages, about 3 MB. So a large fleet takes little memory.
const OUTBOX_MESSAGES_MAX: u64 = 4096;

impl Table {
    /// The stream whose older connections the next `Tick` announces, with their epochs.
    pub(in crate::table) fn presence_due(&self) -> Option<(StreamId, std::ops::Range<Epoch>)> {
        let (id, state) = self
            .streams
            .presence
            .iter()
            .find(|(_, state)| state.next < state.since)?;
        let waiting = self.outbox.last_place() - self.outbox.forgotten();
        (waiting < OUTBOX_MESSAGES_MAX).then_some((*id, Epoch(state.next)..Epoch(state.since)))
    }
}

impl Run<'_> {
    /// Call this after a change of the streams or of the protocol.
    pub(super) fn follow_presence_filters(&mut self, epoch: Epoch) {
        if self.table.rules().captures_presence()
            && Arc::make_mut(&mut self.table.streams).follow_presence_filters(epoch)
        {
            self.applied.changed.everything = true;
        }
    }

    /// Call this after a connection has begun, and before it ends. It does nothing for an offline session.
    #[inline]
    pub(super) fn announce(&mut self, client_id: &str, change: Change<'_>, now_ms: u64) {
        if !self.table.streams.presence.is_empty() {
            self.announce_to_all(client_id, change, now_ms);
        }
    }

    fn announce_to_all(&mut self, client_id: &str, change: Change<'_>, now_ms: u64) {
        let Some(epoch) = self
            .table
            .sessions
            .get(client_id)
            .and_then(|session| session.connected.then_some(session.epoch))
        else {
            return;
        };
        let streams = &self.table.streams;
        let all = streams.with_presence_of(client_id);
        let lacks_begin = |id: &StreamId| {
            streams
                .presence
                .get(id)
                .is_some_and(|state| (state.next..state.since).contains(&epoch.0))
        };
        let lacking: Vec<_> = all.iter().copied().filter(lacks_begin).collect();
        self.announce_to(&lacking, client_id, Change::Connected, now_ms);
        self.announce_to(&all, client_id, change, now_ms);
    }

    fn announce_to(
        &mut self,
        streams: &[StreamId],
        client_id: &str,
        change: Change<'_>,
        now_ms: u64,
    ) {
        // It is no device, and it comes and goes with the requests.
        if client_id.starts_with(REPLY_LISTENER_PREFIX)
            && self.table.rules().hides_reply_listeners()
        {
            return;
        }
        let Some(session) = streams
            .first()
            .and_then(|_| self.table.sessions.get(client_id))
        else {
            return;
        };
        let mut targets = Vec::new();
        for stream in streams {
            Target::stream(*stream, session.user_name()).append_to(&mut targets);
        }
        let event = Arc::new(presence::event(session, change, now_ms));
        self.table
            .outbox
            .push(event, OutgoingKind::Presence, &targets);
    }

    pub(super) fn announce_older_connections(&mut self, now_ms: u64) {
        let Some((stream, epochs)) = self.table.presence_due() else {
            return;
        };
        let oldest = self
            .table
            .sessions
            .connections
            .oldest_in(&epochs, OLDER_PER_TICK + 1);
        for (_, client_id) in oldest.iter().take(OLDER_PER_TICK) {
            if self
                .table
                .streams
                .with_presence_of(client_id)
                .contains(&stream)
            {
                self.announce_to(&[stream], client_id, Change::Connected, now_ms);
            }
        }
        if let Some(state) = Arc::make_mut(&mut self.table.streams)
            .presence
            .get_mut(&stream)
        {
            state.next = oldest
                .get(OLDER_PER_TICK)
                .map_or(state.since, |(epoch, _)| epoch.0);
        }
    }
}
