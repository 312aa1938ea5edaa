//! Sends messages that wait elsewhere, such as in a stream, while the client takes them. None of them enters a queue.

use crate::{
    session::entries::SessionKey,
    shard::deliver::{Deliverer, scarce::TIGHT_OUT_BYTES, send_queued::Dequeued},
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    session::{Delivery, Waiting},
};
use raftmq_plugin_api::NoticeKind;

/// Paced messages fill an out-buffer up to this size, or up to half its limit. So the client's live messages still fit.
const OUT_BYTES_MAX: usize = 128 << 10;

/// The paced messages of one connection in one turn.
pub(crate) struct PacedTurn {
    key: SessionKey,
    out_bytes_max: usize,
    /// Whether a plugin needs a copy of each message.
    is_reported: bool,
    dequeued: Dequeued,
}

impl Deliverer<'_> {
    /// Begins to send up to `bytes`. `None`: the sender must wait for [`Deliverer::send_pending`].
    pub(crate) fn begin_paced(&mut self, key: SessionKey, bytes: usize) -> Option<PacedTurn> {
        let (has_room, dequeued) = (self.has_room_for(bytes), self.begin_dequeuing());
        let is_reported = dequeued.has_notices() || self.reporter().wants(NoticeKind::MessageAcked);
        let entry = self.sessions.get_mut(key)?;
        let connection = entry.connection.as_deref_mut()?;
        if connection.blocked || entry.session.outbound.has_waiting() {
            return None;
        }
        if !has_room && self.memory.has_full_output() {
            self.memory.wait_for_room(key, connection);
            return None;
        }
        Some(PacedTurn {
            key,
            out_bytes_max: match has_room {
                true => OUT_BYTES_MAX.min(connection.congested_bytes as usize / 2),
                false => TIGHT_OUT_BYTES,
            },
            is_reported,
            dequeued,
        })
    }

    /// Sends a message to an ordinary session, or drops one that is too large. Returns `false` if the window or the
    /// out-buffer is full. The delivery has `number` while it is in flight.
    pub(crate) fn send_paced(
        &mut self,
        pace: &mut PacedTurn,
        number: u64,
        publication: Publication<'_>,
        delivery: Delivery<'_>,
    ) -> bool {
        let Some(entry) = self.sessions.get_mut(pace.key) else {
            return false;
        };
        let connection = entry.connection.as_deref_mut();
        let Some(connection) = connection.filter(|it| it.out.len() < pace.out_bytes_max) else {
            return false;
        };
        let (outbound, wire) = (&mut entry.session.outbound, &mut connection.wire());
        let packet_id = match delivery.qos {
            QoS::AtMostOnce => Some(0),
            _ => outbound.next_packet_id(wire.window),
        };
        let Some(packet_id) = packet_id else {
            return false;
        };
        let (now_ms, message) = (self.clock.steady_ms(), (publication, delivery));
        let is_sent = !pace.is_reported
            && (outbound.send_borrowed((packet_id, number), message, wire, now_ms, self.fanout))
                .is_ok();
        if is_sent {
            pace.dequeued.count_sent(publication.origin);
        } else {
            let waiting = Waiting::new(Stored::new(&publication, now_ms), number, delivery);
            outbound.send(packet_id, waiting, wire, now_ms, self.fanout, |pumped| {
                pace.dequeued.add(pumped);
            });
        }
        true
    }

    pub(crate) fn end_paced(&mut self, pace: PacedTurn) {
        self.end_dequeuing(pace.key, pace.dequeued);
        let connection = self
            .sessions
            .get(pace.key)
            .and_then(|it| it.connection.as_deref());
        if connection.is_some_and(|connection| !connection.out.is_empty()) {
            self.mark_dirty(pace.key);
        }
    }

    /// Records the jobs from streams that the client has acknowledged, and wakes the session's readers.
    #[cold]
    pub(crate) fn serve_stream_readers(&mut self, key: SessionKey) {
        self.finish_stream_jobs(key);
        let entry = self.sessions.get(key);
        if let Some(readers) = entry.and_then(|entry| entry.stream_readers.as_ref()) {
            readers.wake();
        }
    }

    pub(crate) fn finish_stream_jobs(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(readers) = entry.stream_readers.as_mut().filter(|it| it.has_jobs()) else {
            return;
        };
        // A job may leave the queue before the connection reads it, for example by a purge.
        let sent_upto = entry.cursor.as_ref().map_or(u64::MAX, |cursor| {
            let queues = self.engine.store.queues().read();
            let Some(queue) = queues.served(cursor.claim) else {
                return cursor.read_upto;
            };
            readers.number_staged_jobs(queue.fed().last_number);
            let unread = queue.after(cursor.read_upto).next();
            unread.map_or(queue.last_number(), |delivery| delivery.number - 1)
        });
        readers.finish_jobs(&entry.session.outbound, sent_upto, self.records);
        self.output.wake();
    }

    /// Ends the readers of a connection that has ended.
    pub(crate) fn end_stream_readers(&mut self, key: SessionKey) {
        self.finish_stream_jobs(key);
        let entry = self.sessions.get_mut(key);
        if let Some(mut readers) = entry.and_then(|entry| entry.stream_readers.take()) {
            readers.end(self.records);
            self.output.wake();
        }
    }
}
