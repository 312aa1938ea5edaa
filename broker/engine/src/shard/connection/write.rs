//! Writes the output of a turn.

use super::Writer;
use crate::{
    session::{connection::Written, entries::SessionKey},
    shard::disconnect::Disconnector,
};

/// Every connection keeps an empty out-buffer of this capacity until the next patrol.
const SMALL_OUT_BYTES: usize = 16 * 1024;
/// A few connections keep one up to this capacity, because a growing buffer copies its messages again.
const LARGE_OUT_BYTES: usize = 2 << 20;

impl Writer<'_> {
    /// Writes each dirty connection once.
    pub(crate) fn write_dirty(&mut self) {
        let dirty = self.deliverer.output.take_dirty();
        for key in &dirty {
            self.write(*key);
        }
        self.deliverer.output.recycle(dirty);
    }

    /// Writes the connections whose acknowledgements have waited.
    pub(crate) fn write_answers(&mut self) {
        while let Some(key) = self.deliverer.output.answers.pop() {
            let entry = self.deliverer.sessions.get_mut(key);
            if let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) {
                connection.has_waiting_answers = false;
                self.write(key);
            }
        }
    }

    /// Writes one connection's out-buffer. If the socket would block, the connection's task writes the rest later.
    pub(super) fn write(&mut self, key: SessionKey) {
        let is_withheld = self.deliverer.sessions.is_withheld();
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            return;
        };
        connection.dirty = false;
        let in_flight = entry.session.outbound.inflight_len();
        connection
            .window
            .sent(in_flight, self.deliverer.clock.wrapping_ms());
        if connection.blocked {
            return;
        }
        debug_assert_eq!(connection.is_withheld(), is_withheld);
        match connection.write(self.deliverer.records.applied()) {
            // The return of the lease schedules the next write.
            Ok(Written::Held) if connection.is_withheld() => {}
            Ok(Written::Held) => {
                if connection.awaits_records() {
                    self.deliverer.records.hold(key);
                }
                if connection.awaits_suback() {
                    self.protect_queue(key);
                }
            }
            Ok(Written::All) => {
                let (capacity, has_pending) = (connection.out.capacity(), entry.has_pending());
                if capacity > LARGE_OUT_BYTES {
                    self.free_out_buffer(key);
                } else if capacity > SMALL_OUT_BYTES
                    && let Some(oldest) = self.deliverer.output.keep_large_buffer(key)
                {
                    self.free_out_buffer(oldest);
                }
                // Continue with the messages that the full buffer held back.
                if has_pending {
                    self.deliverer.send_pending(key);
                }
            }
            Ok(Written::Blocked) => {
                connection.blocked = true;
                connection.wake();
            }
            Err(error) => {
                let why = format!("write: {error}");
                Disconnector::new(self.releases, self.deliverer.reborrow(), self.engine)
                    .lost(key, &why);
            }
        }
    }

    /// Sends the messages that wait for a SUBACK, if the queue behind them could soon drop others.
    #[cold]
    fn protect_queue(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let queued = entry.queue_len();
        let memory = &self.deliverer.memory;
        let has_memory = memory.has_plenty_for_queues && memory.has_room_for(0);
        if queued == 0 || (has_memory && entry.session.outbound.has_ample_room(queued)) {
            return;
        }
        let order = entry
            .connection
            .as_mut()
            .and_then(|connection| connection.suback_order());
        if let Some(order) = order.filter(|order| order.kept_bytes() > 0) {
            order.give_way();
            self.write(key);
        }
    }

    fn free_out_buffer(&mut self, key: SessionKey) {
        let entry = self.deliverer.sessions.get_mut(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref_mut());
        if let Some(connection) = connection.filter(|connection| connection.out.is_empty()) {
            connection.out = Vec::new();
        }
    }
}
