//! The audit trail: the latest changes of accounts. Its limits decide the table's content, so they are part of the
//! protocol.

use raftmq_mqtt::text::{Keep, shortened};
use std::collections::VecDeque;
use std::sync::Arc;

use raftmq_proto::v1::AuditEntry;

/// About 7,000 usual entries. The oldest entries are dropped.
const TRAIL_BYTES_MAX: u64 = 2 << 20;
/// Each text of an entry is cut to this length.
const TEXT_BYTES_MAX: usize = 2048;
/// An entry without its texts.
const ENTRY_BYTES: u64 = 200;

#[derive(Clone, Default)]
pub(super) struct Trail {
    entries: VecDeque<Arc<AuditEntry>>,
    bytes: u64,
}

fn bytes_of(entry: &AuditEntry) -> u64 {
    ENTRY_BYTES + (entry.by.len() + entry.from.len() + entry.action.len()) as u64
}

impl Trail {
    /// Adds an entry with the next number.
    pub fn add(&mut self, entry: &AuditEntry) {
        let cut = |text| shortened(text, Keep::Bytes(TEXT_BYTES_MAX), "");
        let last = self.entries.back().map_or(0, |last| last.number);
        self.push(AuditEntry {
            number: last.saturating_add(1),
            at_ms: entry.at_ms,
            by: cut(&entry.by),
            from: cut(&entry.from),
            action: cut(&entry.action),
        });
    }

    /// Adds an entry as it is.
    pub fn push(&mut self, entry: AuditEntry) {
        self.bytes += bytes_of(&entry);
        self.entries.push_back(Arc::new(entry));
        while self.bytes > TRAIL_BYTES_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= bytes_of(&oldest);
        }
    }

    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &AuditEntry> {
        self.entries.iter().map(Arc::as_ref)
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}
