//! The unread messages that a change of settings would drop or skip. Every request for consent has its count from here.
//!
//! The count is exact if this node can read the messages in time. Otherwise all messages in doubt count as lost.

use super::{StreamError, message::StreamMessage, storage::message_of};
use crate::node::engine::Engine;
use raftmq_store::{
    ReadLimits, StoredEntry,
    streams::{Entry, Excess, Limits, Stream, StreamId},
};
use raftmq_telemetry::clock::steady_ms;
use std::{ops::Range, time::Duration};
use tokio::time::{Instant, timeout};

/// How long a forecast waits for this node's copy of the queues.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
/// How long one search reads messages. A reload through another node has 5 s by default.
const SEARCH_TIME: Duration = Duration::from_secs(2);
const SEARCH_STEP: ReadLimits = ReadLimits {
    messages: 1_024,
    bytes: 256 << 10,
};
/// The most that a bridge's packet has beyond the stored frame: its header, and the mark against loops.
const BRIDGE_PACKET_EXTRA_BYTES: usize = 128;

/// Whether a reader takes a message under its present settings, but not under the planned ones.
pub type Skips<'a> = &'a (dyn Fn(&StreamMessage<'_>) -> bool + Sync);

/// A planned change that can lose messages.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    /// A stream gets these limits.
    Limits(StreamId, Limits),
    /// The connector with this id skips more messages of its stream.
    ConnectorSkips(StreamId, u64, Skips<'a>),
    /// The bridge with this client identifier skips more messages of its stream.
    BridgeSkips(StreamId, &'a str, Skips<'a>),
    /// The bridge with this client identifier drops the packets of its queue that exceed this size.
    BridgePacketSize(&'a str, u32),
}

/// Whether `new` can drop a message that `old` keeps.
fn is_stricter(old: Limits, new: Limits) -> bool {
    let is_younger = new.max_age_ms > 0 && (old.max_age_ms == 0 || new.max_age_ms < old.max_age_ms);
    is_younger || new.max_bytes < old.max_bytes || (old.refuses && !new.refuses)
}

impl Engine {
    /// The number of unread messages that a change would drop or skip.
    ///
    /// # Errors
    /// [`StreamError::Unavailable`] if this node cannot learn the present positions.
    pub async fn forecast(&self, change: Change<'_>) -> Result<u64, StreamError> {
        if let Change::Limits(stream, new) = change {
            let table = self.store.table().read();
            let old = table.stream_by_id(stream).map(Limits::from);
            if !old.is_some_and(|old| is_stricter(old, new)) {
                return Ok(0);
            }
        }
        let late = |_| StreamError::Unavailable("this node has not caught up".to_owned());
        let caught_up = timeout(CATCH_UP_TIME, self.store.queues().caught_up()).await;
        caught_up.map_err(late)?;
        Ok(match change {
            Change::Limits(stream, limits) => self.dropped_by(stream, limits).await,
            Change::ConnectorSkips(stream, id, skips) => {
                let position = self.position_of_connector(id);
                self.skipped_from(stream, position, skips).await
            }
            Change::BridgeSkips(stream, client_id, skips) => {
                let position = self.position_of_bridge(stream, client_id);
                self.skipped_from(stream, position, skips).await
            }
            Change::BridgePacketSize(client_id, bytes_max) => self.too_large(client_id, bytes_max),
        })
    }

    async fn dropped_by(&self, id: StreamId, limits: Limits) -> u64 {
        let now_ms = steady_ms();
        let (position, present, planned) = {
            let queues = self.store.queues().read();
            let Some(stream) = queues.stream(id) else {
                return 0;
            };
            let Some(position) = stream.lowest_position() else {
                return 0;
            };
            let position = position.max(stream.first());
            // Publishers wait at such a stream. From now on, each of their messages would push out an unread one.
            let is_full = stream.is_filled_by_unread(stream.capacity_bytes())
                && stream.is_filled_by_unread(limits.max_bytes);
            if is_full && stream.limits().refuses && !limits.refuses {
                return stream.next() - position;
            }
            let present = queues.excess_of_stream(stream, stream.limits(), now_ms);
            (
                position,
                present,
                queues.excess_of_stream(stream, limits, now_ms),
            )
        };
        let kept_by_plan = self.end_of_excess(id, planned, position).await.end;
        if kept_by_plan <= position {
            return 0;
        }
        let kept_now = self.end_of_excess(id, present, position).await.start;
        kept_by_plan.saturating_sub(kept_now.max(position))
    }

    /// The bounds of the first message that stays. They are equal if the file has told it, which matters only behind
    /// `position`.
    async fn end_of_excess(&self, stream: StreamId, excess: Excess, position: u64) -> Range<u64> {
        let segment = excess.segment;
        if !excess.splits_segment() || segment.end() <= position {
            return segment.first..segment.first;
        }
        let mut offset = 0;
        let mut kept = None;
        let visit = |entry: &StoredEntry| {
            if kept.is_none() && !excess.includes(entry.sequence, offset, entry.at_ms) {
                kept = Some(entry.sequence);
            }
            offset += Entry::OVERHEAD_BYTES + (entry.user.len() + entry.frame.len()) as u64;
        };
        let unseen = self
            .search(stream, segment.first..segment.end(), visit)
            .await;
        kept.map_or(unseen, |kept| kept..kept)
    }

    fn position_of_connector(&self, id: u64) -> Option<u64> {
        let queues = self.store.queues().read();
        Some(queues.connector(id)?.progress.next)
    }

    /// The first message that the bridge has not acknowledged. Its reader is ahead by the messages in its queue.
    fn position_of_bridge(&self, stream: StreamId, client_id: &str) -> Option<u64> {
        let queues = self.store.queues().read();
        let session = self.store.table().read().session(client_id)?.id;
        let (_, reader) = queues.stream(stream)?.readers_of(session).next()?;
        let queued = queues.queue(session)?.fed().count as u64;
        Some(reader.position().saturating_sub(queued))
    }

    async fn skipped_from(&self, id: StreamId, position: Option<u64>, skips: Skips<'_>) -> u64 {
        let Some(position) = position else {
            return 0;
        };
        let unread = |stream: &Stream| position.max(stream.first())..stream.next();
        let Some(unread) = self.store.queues().read().stream(id).map(unread) else {
            return 0;
        };
        let mut skipped = 0;
        let visit = |entry: &StoredEntry| {
            skipped += u64::from(message_of(entry).is_some_and(|message| skips(&message)));
        };
        let unseen = self.search(id, unread, visit).await;
        skipped + (unseen.end - unseen.start)
    }

    /// Visits the messages with these numbers. Returns the numbers that it could not read in time.
    async fn search(
        &self,
        stream: StreamId,
        numbers: Range<u64>,
        mut visit: impl FnMut(&StoredEntry),
    ) -> Range<u64> {
        let files = self.store.queues().streams();
        let deadline = Instant::now() + SEARCH_TIME;
        let mut next = numbers.start;
        while next < numbers.end && Instant::now() < deadline {
            let batch = match files.read(stream, next, SEARCH_STEP).await {
                Ok(batch) if batch.next > next => batch,
                _ => break,
            };
            let entries = batch.entries.iter();
            entries
                .take_while(|entry| entry.sequence < numbers.end)
                .for_each(&mut visit);
            next = batch.next;
            tokio::task::yield_now().await;
        }
        next.min(numbers.end)..numbers.end
    }

    /// The state has no sizes of single messages on disk, so all of those count.
    fn too_large(&self, client_id: &str, bytes_max: u32) -> u64 {
        let queues = self.store.queues().read();
        let session = self
            .store
            .table()
            .read()
            .session(client_id)
            .map(|session| session.id);
        let Some(queue) = session.and_then(|session| queues.queue(session)) else {
            return 0;
        };
        let fitting = queue.after(0).filter(|delivery| {
            queues.message(delivery).frame.len() + BRIDGE_PACKET_EXTRA_BYTES <= bytes_max as usize
        });
        let all = queues.counts_of(queue).deliveries();
        all.saturating_sub(fitting.count() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_limit_or_the_end_of_refusals_is_stricter() {
        let limits = |max_bytes, max_age_ms, refuses| Limits {
            max_bytes,
            max_age_ms,
            refuses,
        };
        let old = limits(100, 50, true);
        for new in [old, limits(101, 51, true), limits(100, 0, true)] {
            assert!(!is_stricter(old, new), "{new:?}");
        }
        for new in [
            limits(99, 50, true),
            limits(100, 49, true),
            limits(100, 50, false),
        ] {
            assert!(is_stricter(old, new), "{new:?}");
        }
        assert!(is_stricter(limits(100, 0, false), limits(100, 50, true)));
    }
}
