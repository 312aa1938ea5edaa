//! Takes the effects of records that concern the files, and passes all effects on to the observer.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::SegmentKey;
use super::memory::Memory;
use crate::queues::{Effects, Loss, Message, Options, Queue, SessionId, Target};
use crate::streams::{Reader, ReaderKey, Stream, StreamId};

pub(crate) struct Capture<'a> {
    pub(super) memory: &'a Mutex<Memory>,
    pub(super) has_news: &'a AtomicBool,
    pub(super) next: &'a mut dyn Effects,
}

#[deny(
    clippy::missing_trait_methods,
    reason = "the observer needs each effect"
)]
impl Effects for Capture<'_> {
    fn stream_appended(
        &mut self,
        stream: StreamId,
        first: u64,
        offset: u64,
        sequence: u64,
        user: &str,
        message: &Message,
    ) {
        let key = SegmentKey { stream, first };
        self.memory
            .lock()
            .append(key, offset, sequence, user, message);
        self.has_news.store(true, Ordering::Relaxed);
        self.next
            .stream_appended(stream, first, offset, sequence, user, message);
    }

    fn stream_dropped(&mut self, stream: StreamId, before: u64) {
        self.memory.lock().drop_before(stream, before);
        self.has_news.store(true, Ordering::Relaxed);
        self.next.stream_dropped(stream, before);
    }

    fn stream_retimed(&mut self, stream: StreamId, latest_ms: u64) {
        self.memory.lock().retime(stream, latest_ms);
        self.next.stream_retimed(stream, latest_ms);
    }

    fn created(&mut self, session: SessionId) {
        self.next.created(session);
    }

    fn quota_set(&mut self, session: SessionId) {
        self.next.quota_set(session);
    }

    fn queued(&mut self, queue: &Queue, message: &Message, options: Options<'_>) {
        self.next.queued(queue, message, options);
    }

    fn spilled(&mut self, queue: &Queue, message: &Message, options: Options<'_>) {
        self.next.spilled(queue, message, options);
    }

    fn lost_spilled(&mut self, queue: &Queue, count: u64, loss: Loss) {
        self.next.lost_spilled(queue, count, loss);
    }

    fn sendable(&mut self, session: SessionId, queue: &Queue) {
        self.next.sendable(session, queue);
    }

    fn lost(&mut self, queue: &Queue, message: &Message, loss: Loss) {
        self.next.lost(queue, message, loss);
    }

    fn reader_ended(&mut self, queue: &Queue, stream: (StreamId, &Stream), reader: &Reader) {
        self.next.reader_ended(queue, stream, reader);
    }

    fn passed(&mut self, target: Target<'_>, message: &Message) {
        self.next.passed(target, message);
    }

    fn struck(&mut self, pair: u64, at_ms: u64) {
        self.next.struck(pair, at_ms);
    }

    fn orphaned(&mut self) {
        self.next.orphaned();
    }

    fn broadcast_begun(&mut self) {
        self.next.broadcast_begun();
    }

    fn reader_changed(&mut self, stream: StreamId, reader: ReaderKey<'_>) {
        self.next.reader_changed(stream, reader);
    }
}
