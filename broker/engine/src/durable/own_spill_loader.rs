//! Moves the deliveries of own spills from this node's files into the heads of their queues. Only the leader does this, but
//! each record counts once, so two leaders do no harm.

use super::spill_loader::{rights_of, warn_unreadable};
use crate::node::engine::Engine;
use futures::future::join_all;
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    Batch, ReadLimits, StoredEntry, StreamFiles, StreamReadError, Urgency,
    queues::{ImportedDelivery, OwnSpill, OwnSpillRecord, Queues, Record, Records},
    streams::StreamId,
    table::Table,
};
use raftmq_telemetry::clock::steady_ms;
use std::{sync::Arc, time::Duration};

/// The loads of one round together. The messages of clients pass between two rounds.
const ROUND_BYTES: u64 = 1 << 20;
/// The longest wait for a commit. A file can also become readable without one, by its repair.
const PAUSE: Duration = Duration::from_millis(200);

/// The next part of one spill.
struct Load {
    spill: StreamId,
    from: u64,
    bytes: u64,
    has_jobs: bool,
}

/// Runs while this node leads and there is a spill.
pub(crate) async fn run(engine: Arc<Engine>) {
    let log = engine.store.queues();
    while log.leads() && engine.lease.is_held() && !log.read().own_spills().is_empty() {
        let applied = log.applied_index();
        let loads = wanted(&log.read(), &engine.store.table().read());
        let mut records = Records::default();
        let reads = loads.iter().map(|load| read(log.streams(), load));
        for (load, read) in loads.iter().zip(join_all(reads).await) {
            match read {
                Ok(batch) => push_loaded(load, &batch, steady_ms(), &mut records),
                Err(StreamReadError::Ended) => {}
                Err(error) => warn_unreadable(&error),
            }
        }
        if records.is_empty() {
            let _ = tokio::time::timeout(PAUSE, log.reached(applied + 1)).await;
        } else if (log.proposer().propose(records, Urgency::Awaited).await).is_err() {
            return;
        } else if loads.iter().any(|load| load.has_jobs) {
            engine.queue_duties.note_loaded_jobs();
        }
    }
}

async fn read(files: &StreamFiles, load: &Load) -> Result<Batch, StreamReadError> {
    let read_bytes = |bytes: u64| {
        let limits = ReadLimits {
            messages: usize::MAX,
            bytes: bytes as usize,
        };
        files.read(load.spill, load.from, limits)
    };
    let now_ms = steady_ms();
    read_past_expired(load.bytes, read_bytes, |entry| has_expired(entry, now_ms)).await
}

/// Expired messages take no place in the head, so many of them pass in one load. The reads grow in steps, because all
/// loads of a round wait for the longest, and a single expired message is common.
async fn read_past_expired<F: Future<Output = Result<Batch, StreamReadError>>>(
    wanted_bytes: u64,
    read: impl Fn(u64) -> F,
    has_expired: impl Fn(&StoredEntry) -> bool,
) -> Result<Batch, StreamReadError> {
    let mut bytes = wanted_bytes;
    loop {
        let mut batch = read(bytes).await?;
        match batch.entries.iter().position(|entry| !has_expired(entry)) {
            None if !batch.at_end && bytes < ROUND_BYTES => {
                bytes = (2 * bytes + 1).min(ROUND_BYTES)
            }
            Some(live) if bytes > wanted_bytes => {
                batch.next = batch.entries[live].sequence;
                batch.entries.truncate(live);
                return Ok(batch);
            }
            _ => return Ok(batch),
        }
    }
}

fn wanted(queues: &Queues, table: &Table) -> Vec<Load> {
    let load = |spill: &OwnSpill| {
        let rights = rights_of(queues.queue(spill.session())?, table);
        Some(Load {
            spill: spill.id(),
            from: spill.numbers().start,
            bytes: queues.wanted_own_load(spill, rights)?,
            has_jobs: spill.has_jobs(),
        })
    };
    let mut loads = Vec::from_iter(queues.own_spills().iter().filter_map(load));
    let part_bytes = ROUND_BYTES / loads.len().max(1) as u64;
    for load in &mut loads {
        load.bytes = load.bytes.min(part_bytes);
    }
    loads
}

/// A gap is a part that no member has intact. If the spill has dropped it instead, the record does not count.
fn push_loaded(load: &Load, batch: &Batch, now_ms: u64, records: &mut Records) {
    if batch.next == load.from {
        return;
    }
    let (mut deliveries, mut expired) = (Vec::new(), 0);
    for entry in &batch.entries {
        if has_expired(entry, now_ms) {
            expired += 1;
        } else {
            // An entry with another label counts as damaged.
            let _ = ImportedDelivery::append_spilled(
                &entry.user,
                entry.at_ms,
                &entry.frame,
                &mut deliveries,
            );
        }
    }
    records.push(&Record::OwnSpill(OwnSpillRecord::Loaded {
        spill: load.spill,
        from: load.from,
        next: batch.next,
        expired,
        deliveries: &deliveries,
    }));
}

fn has_expired(entry: &StoredEntry, now_ms: u64) -> bool {
    let parsed = Publication::parse(&entry.frame).ok();
    let expiry = parsed.and_then(|(publication, _)| publication.expiry);
    expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::{cell::Cell, future::ready};

    const ENTRY_BYTES: u64 = 100;

    /// Loads one message's bytes from an endless spill whose first messages have expired. Returns how many messages
    /// the load has, and how many the longest read had.
    fn load_behind(expired: u64) -> (u64, u64) {
        let longest = Cell::new(0);
        let read = |bytes: u64| {
            let count = bytes / ENTRY_BYTES;
            longest.set(longest.get().max(count));
            let entries = (1..=count).map(|sequence| StoredEntry {
                sequence,
                at_ms: 0,
                written_ms: 0,
                user: Default::default(),
                frame: Default::default(),
            });
            ready(Ok(Batch {
                entries: entries.collect(),
                next: count + 1,
                ..Batch::default()
            }))
        };
        let loading = read_past_expired(ENTRY_BYTES, read, |entry| entry.sequence <= expired);
        let batch = loading.now_or_never().expect("no wait").expect("a batch");
        assert_eq!(batch.next, batch.entries.len() as u64 + 1);
        (batch.next - 1, longest.get())
    }

    #[test]
    fn a_load_reads_little_more_than_the_expired_messages() {
        assert_eq!(load_behind(0), (1, 1));
        assert_eq!(load_behind(1), (1, 2));
        assert_eq!(load_behind(50), (50, 64));
        let round = ROUND_BYTES / ENTRY_BYTES;
        assert_eq!(load_behind(u64::MAX), (round, round));
    }
}
