//! Streams a backup from copy-on-write views of the table and the queues, and from the files of the streams.

use raftmq_api::{BackupExtent, BackupStream, ReplicationError};
use raftmq_engine::Engine;
use raftmq_store::{
    Store, StreamReadError, Urgency,
    queues::{Queues, Records},
};
use raftmq_telemetry::clock::steady_ms;
use raftmq_tools::backup::{ReadStream, Source};
use std::{
    collections::BTreeSet,
    io,
    time::{Duration, Instant},
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

/// Each export holds a thread, and keeps delivered messages in memory.
static EXPORTS: Semaphore = Semaphore::const_new(2);

/// Below the time for which clients and load balancers wait for an answer.
const JOBS_WAIT_MAX: Duration = Duration::from_secs(8);
const JOBS_POLL: Duration = Duration::from_millis(50);

fn failed(error: impl std::fmt::Display) -> ReplicationError {
    ReplicationError(format!("The export failed: {error}."))
}

pub async fn export(
    engine: &Engine,
    extent: BackupExtent,
) -> Result<BackupStream, ReplicationError> {
    let turn = EXPORTS.acquire().await.map_err(failed)?;
    let store = engine.store.clone();
    if extent != BackupExtent::OnlyAccounts {
        catch_up(&store).await?;
    }
    let (out, chunks) = mpsc::channel(4);
    tokio::task::spawn_blocking(move || {
        let pin = store.queues().streams().pin_spills();
        let queues = Queues::clone(&store.queues().read());
        let table = store.table().freeze();
        let send = |bytes: Vec<u8>| {
            out.blocking_send(Ok(bytes.into()))
                .map_err(|_| io::Error::other("the client has disconnected"))
        };
        let (files, runtime) = (store.queues().streams(), tokio::runtime::Handle::current());
        let read: ReadStream<'_> = &|id, from, limits| {
            let read = runtime.block_on(files.read(id, from, limits));
            let is_whole = read.as_ref().is_ok_and(|batch| batch.gap == 0);
            match id.is_spill() && !is_whole && !pin.has_held() {
                true => Err(StreamReadError::Unavailable(
                    "its disk is nearly full, or it fell behind the others".into(),
                )),
                false => read,
            }
        };
        let source = Source {
            table: &table,
            queues: &queues,
            read_stream: read,
            spill_files: &|| files.spill_files(),
            extent,
            now_ms: steady_ms(),
        };
        if let Err(error) = source.write(send) {
            tracing::warn!(%error, "an export ended early");
            let _ = out.blocking_send(Err(error));
        }
        drop(turn);
    });
    Ok(Box::pin(ReceiverStream::new(chunks)))
}

/// Waits until this node has every acknowledged message in its queues.
async fn catch_up(store: &Store) -> Result<(), ReplicationError> {
    store.read_barrier().await.map_err(|error| {
        failed(format!(
            "{error}. Without a majority, stop a node and read its directory: raftmq export --data-dir DIR FILE"
        ))
    })?;
    // An empty proposal is the read barrier of the queues.
    let proposer = store.queues().proposer();
    proposer
        .propose(Records::default(), Urgency::Awaited)
        .await
        .map_err(failed)?;
    // A backup has a message only in the queues that it has entered.
    raftmq_engine::await_broadcasts(store).await;
    await_jobs(store).await
}

/// A backup has no place for the jobs of a session that has ended, so it waits until other members have them.
///
/// The last jobs of a spill are still in the head or among the orphans when the spill ends.
async fn await_jobs(store: &Store) -> Result<(), ReplicationError> {
    let deadline = Instant::now() + JOBS_WAIT_MAX;
    let mut members = BTreeSet::new();
    let mut has_waited = false;
    loop {
        let count = {
            let queues = store.queues().read();
            let table = store.table().read();
            members.extend(
                queues
                    .sessions_with_spilled_jobs()
                    .map(|(session, _)| session),
            );
            let ended = members.iter().filter_map(|id| {
                let queue = queues.queue(*id)?;
                let session = table.session(queue.client_id());
                session.is_none_or(|known| known.id != *id).then_some(queue)
            });
            let queued: u64 = ended
                .map(|queue| queues.counts_of(queue).deliveries())
                .sum();
            match has_waited {
                true => queued + queues.orphans().count() as u64,
                false => queued,
            }
        };
        if count == 0 {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(failed(format!(
                "{count} messages of an ended session are on their way to other members of its share group. Try again \
                 in a few minutes"
            )));
        }
        has_waited = true;
        tokio::time::sleep(JOBS_POLL).await;
    }
}
