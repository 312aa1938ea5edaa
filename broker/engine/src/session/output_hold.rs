//! Keeps PUBREL and PUBCOMP in the out-buffer until their record is applied.

use super::{connection::Connection, cursor::Cursor, records::RecordBuffer};
use raftmq_config::Durability;
use raftmq_store::queues::Record;

/// Stages the records that free a packet identifier. It exists only inside [`OutputHold::around`], so a caller cannot
/// stage one and forget to hold its packet.
pub(super) struct OutputHold {
    is_needed: bool,
}

impl OutputHold {
    /// Runs `write`. If it needs a hold, all its output waits until all records so far are applied.
    #[inline(always)]
    pub fn around<T>(
        connection: &mut Connection,
        records: &mut RecordBuffer,
        write: impl FnOnce(&mut Connection, &mut RecordBuffer, &mut OutputHold) -> T,
    ) -> T {
        let (from, mut hold) = (connection.out.len(), OutputHold { is_needed: false });
        let result = write(connection, records, &mut hold);
        if hold.is_needed {
            connection.hold(from, records.position());
        }
        result
    }

    /// Holds the output, unless the session is kept in memory.
    #[inline(always)]
    pub fn require(&mut self, cursor: &Cursor) {
        self.is_needed |= cursor.durability == Durability::Disk;
    }

    /// Stages the record that PUBREL waits for.
    #[inline(always)]
    pub fn received(&mut self, cursor: &Cursor, number: u64, records: &mut RecordBuffer) {
        let claim = cursor.claim;
        records.push(&Record::Received { claim, number });
        self.require(cursor);
    }

    /// Stages the record that PUBCOMP waits for.
    #[inline(always)]
    pub fn released(&mut self, cursor: &Cursor, packet_id: u16, records: &mut RecordBuffer) {
        let claim = cursor.claim;
        records.push(&Record::Released { claim, packet_id });
        self.require(cursor);
    }
}
