//! Streams a backup from copy-on-write views of the table and the queues.

use super::file::Writer;
use crate::{clock::wall_clock_ms, engine::Engine};
use bytes::Bytes;
use raftmq_api::{BackupStream, ReplicationError};
use raftmq_proto::v1::backup_item::Kind;
use raftmq_store::{
    Urgency,
    queues::{Queues, Records},
};
use std::io;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

const CHUNK_BYTES: usize = 64 << 10;
/// Each export holds a thread, and keeps delivered messages in memory.
static EXPORTS: Semaphore = Semaphore::const_new(2);

fn failed(error: impl std::error::Error) -> ReplicationError {
    ReplicationError(format!("The export failed: {error}."))
}

pub async fn export(engine: &Engine) -> Result<BackupStream, ReplicationError> {
    let turn = EXPORTS.acquire().await.map_err(failed)?;
    let store = engine.store.clone();
    store.read_barrier().await.map_err(failed)?;
    // An empty proposal is the read barrier of the queues.
    let proposer = store.queues().proposer();
    proposer
        .propose(Records::default(), Urgency::Awaited)
        .await
        .map_err(failed)?;
    let (out, chunks) = mpsc::channel(4);
    tokio::task::spawn_blocking(move || {
        let queues = Queues::clone(&store.queues().read());
        let table = store.table().freeze();
        if let Err(error) = write(table.backup(&queues, wall_clock_ms()), &out) {
            tracing::warn!(%error, "an export ended early");
            let _ = out.blocking_send(Err(error));
        }
        drop(turn);
    });
    Ok(Box::pin(ReceiverStream::new(chunks)))
}

fn write(
    items: impl Iterator<Item = Kind>,
    out: &mpsc::Sender<io::Result<Bytes>>,
) -> io::Result<()> {
    let send = |bytes: Vec<u8>| {
        out.blocking_send(Ok(bytes.into()))
            .map_err(|_| io::Error::other("the client has disconnected"))
    };
    let mut writer = Writer::begin();
    for item in items {
        writer.push(item)?;
        if writer.bytes.len() >= CHUNK_BYTES {
            send(std::mem::take(&mut writer.bytes))?;
        }
    }
    send(writer.finish())
}
