//! Counts the denied messages in the spill of an offline session, so that they take no place of an allowed one.

use crate::{
    node::{engine::Engine, stored::publication_in},
    scheduler,
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    RecordsLost, StreamReadError, Urgency,
    queues::{Claim, Denied, Portion, Queue, Record, Records, SpillId, SpillReader, SpillRecord},
};

/// One step judges messages of this size: about a millisecond.
const STEP_BYTES: u64 = 256 << 10;

/// A spill, as it was when the count began.
struct Counted {
    claim: Claim,
    spill: SpillId,
    reader: SpillReader,
    earlier: Denied,
    denied: Denied,
}

impl Counted {
    /// Counts the tail. `None`: the queue has no spill, awaits its import, or has a later claim.
    fn begin(engine: &Engine, claim: Claim, is_denied: impl Fn(&str) -> bool) -> Option<Counted> {
        let queues = engine.store.queues().read();
        let is_claimed = |queue: &&Queue| (1..=claim.epoch).contains(&queue.epoch());
        let queue = queues.queue(claim.session).filter(is_claimed)?;
        let spill = queue.spill()?;
        let tail = spill
            .tail_after(0)
            .filter(|it| it.options().group.is_empty());
        let tail = Vec::from_iter(tail.map(|it| queues.message(it).clone()));
        let mut counted = Counted {
            claim: Claim {
                epoch: queue.epoch(),
                ..claim
            },
            spill: spill.id(),
            reader: queues.waiting_reader(spill),
            earlier: queue.denied(),
            denied: Denied::default(),
        };
        drop(queues);
        for message in tail {
            if publication_in(&message).is_some_and(|it| is_denied(it.topic)) {
                counted.denied.add(&message.frame);
            }
        }
        Some(counted)
    }
}

/// Reads the whole spill. The jobs of share groups do not count, because they go to the other members.
///
/// A file that is being thinned or repaired ends the count early. The rest then counts as allowed.
pub(super) async fn count_denied(
    engine: &Engine,
    claim: Claim,
    is_denied: impl Fn(&str) -> bool,
) -> Result<(), RecordsLost> {
    let log = engine.store.queues();
    let Some(mut counted) = Counted::begin(engine, claim, &is_denied) else {
        return Ok(());
    };
    let mut reader = counted.reader;
    while !reader.is_finished() {
        let streams = log.streams().clone();
        let reading = raftmq_platform::spawn_blocking(move || {
            let portion = Portion::Deliveries(STEP_BYTES);
            let load = reader.load(portion, &mut streams.spill_files(), &|_, _| false)?;
            Ok((reader, load))
        });
        // The thread fails only while the node stops.
        let read: Result<_, StreamReadError> = reading.await.map_err(|_| RecordsLost)?;
        let Ok((rest, load)) = read else {
            break;
        };
        reader = rest;
        for delivery in load.deliveries().filter(|it| it.options.group.is_empty()) {
            if Publication::parse(delivery.frame).is_ok_and(|(it, _)| is_denied(it.topic)) {
                counted.denied.add(delivery.frame);
            }
        }
        scheduler::yield_now().await;
    }
    if counted.denied != counted.earlier {
        let mut records = Records::default();
        records.push(&Record::Spill(SpillRecord::Denied {
            claim: counted.claim,
            spill: counted.spill,
            denied: counted.denied,
        }));
        log.proposer().propose(records, Urgency::Awaited).await?;
    }
    Ok(())
}
