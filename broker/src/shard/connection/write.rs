//! Writes the output of a turn.

use super::{Writer, state::Written};
use crate::shard::{disconnect::Disconnector, sessions::SessionKey};

/// An empty out-buffer with a larger capacity is freed at once. The sweep frees smaller ones.
const OUT_KEPT_BYTES: usize = 16 * 1024;

impl Writer<'_> {
    /// Writes each dirty connection once.
    pub(in crate::shard) fn write_dirty(&mut self) {
        let dirty = self.deliverer.output.take_dirty();
        for key in &dirty {
            self.write(*key);
        }
        self.deliverer.output.recycle(dirty);
    }

    /// Writes one connection's out-buffer. If the socket would block, the connection's task writes the rest later.
    pub(super) fn write(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            return;
        };
        connection.dirty = false;
        if connection.blocked {
            return;
        }
        match connection.write(self.deliverer.records.applied()) {
            Ok(Written::Held) => self.deliverer.records.hold(key),
            Ok(Written::All) => {
                if connection.out.capacity() > OUT_KEPT_BYTES {
                    connection.out = Vec::new();
                }
                // Continue with the messages that the full buffer held back.
                if entry.has_pending() {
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
}
