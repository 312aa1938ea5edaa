//! Copies segments of streams between nodes.
//!
//! A snapshot of group 1 names segments, but does not hold them. A node installs it only when it has them all. Otherwise
//! replacing one disk after the other would lose the history, although each replacement looked finished.
//!
//! Segments are equal on all nodes and only grow, so any node can supply any part of one.
//!
//! | module | concern |
//! | --- | --- |
//! | `copier` | the task that fetches: for a snapshot (`install`), or else for damaged segments (`repair`) |
//! | `fetch`, `staging` | one segment from all its sources; the folder for verified parts |
//! | `gaps` | whether the others have the messages that this node had no space for |
//! | `peers` | both ends of the request `FetchSegment` |
//! | `scan` | finds damage in segments that no reader reads |
//! | `progress` | the progress of this node, and the reports of the others |

mod copier;
mod fetch;
mod gaps;
mod install;
mod peers;
mod progress;
mod repair;
pub(crate) mod scan;
mod staging;

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

pub(crate) use self::copier::Copier;
use self::progress::{Findings, Reports};
pub use self::progress::{StreamCopyProgress, StreamRepairs};
use crate::config::Timing;
use crate::queues::Queues;
use crate::raft::snapshot_stream::SnapshotSegments;
use crate::storage::snapshot;
use crate::stream_files::StreamFiles;
use crate::types::LogId;

/// The longest wait of a snapshot for its segments. The leader then sends its latest one, and the copy goes on with that.
/// Half of the time for which the leader waits for an answer.
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(300);

/// Reads the streams from the state in a snapshot of group 1.
type ReadStreams = fn(&mut dyn Read) -> io::Result<Queues>;

/// The side of the copying that the other parts of the store use.
pub(crate) struct StreamCopy {
    node_id: u64,
    files: StreamFiles,
    read_streams: ReadStreams,
    orders: mpsc::Sender<Order>,
    findings: Mutex<Findings>,
    reports: Mutex<Reports>,
}

/// A snapshot that waits for its segments. A later order replaces it.
pub(crate) struct Order {
    /// The state of the snapshot, without its queues.
    streams: Queues,
    last_log_id: Option<LogId>,
    /// The Raft id of the sender.
    leader: u64,
    done: oneshot::Sender<()>,
}

impl StreamCopy {
    /// The receiver is for the [`Copier`].
    pub(crate) fn new(
        node_id: u64,
        files: StreamFiles,
        read_streams: ReadStreams,
        timing: &Timing,
    ) -> (Self, mpsc::Receiver<Order>) {
        let (orders, receiver) = mpsc::channel(1);
        let copy = Self {
            node_id,
            files,
            read_streams,
            orders,
            findings: Mutex::default(),
            reports: Mutex::new(Reports::new(timing)),
        };
        (copy, receiver)
    }
}

impl SnapshotSegments for StreamCopy {
    async fn prepare(
        &self,
        path: &Path,
        last_log_id: Option<LogId>,
        leader: u64,
    ) -> Result<(), Status> {
        let path = path.to_owned();
        let read_streams = self.read_streams;
        let streams = blocking(move || snapshot::read_start(&path, read_streams)).await;
        let streams = streams
            .map_err(|error| Status::internal(format!("the snapshot cannot be read: {error}")))?;
        if streams.segment_lists().all(|list| list.segments.is_empty()) {
            return Ok(());
        }
        let (done, is_done) = oneshot::channel();
        let order = Order {
            streams,
            last_log_id,
            leader,
            done,
        };
        let copied = async { self.orders.send(order).await.is_ok() && is_done.await.is_ok() };
        match tokio::time::timeout(SNAPSHOT_WAIT_MAX, copied).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Status::aborted(
                "the node stops, or has received a later snapshot",
            )),
            Err(_) => Err(Status::unavailable(
                "the node is still copying the streams, and goes on with the next snapshot",
            )),
        }
    }
}

/// Runs work on files.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    raftmq_platform::spawn_blocking(work).await?
}
