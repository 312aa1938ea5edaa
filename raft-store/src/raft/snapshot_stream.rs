//! Streams a snapshot file: begin (header, vote, metadata, length), chunks, end (checksum). openraft has no transport.
//!
//! The receiver writes to a temporary file and passes it to Raft only when length and checksum match and the file is on
//! disk. There is an idle timeout, but no limit on the duration of the whole transfer.
//!
//! Both sides also check the file against the checksum that it has itself, because Raft ends when it cannot install a
//! snapshot. The sender breaks off at a damaged file, which [compaction](crate::compaction) then
//! replaces.
//!
//! A snapshot of the queues then waits for [the segments of its streams](crate::stream_copy).
//!
//! Raft answers no heartbeat while it installs a snapshot, and a leader of protocol 18 sends none during the transfer.
//! So each part counts as a heartbeat, and so does the installation. Otherwise the receiver would stand for election,
//! raise its term, and have to refuse the snapshot.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::Stream;
use raftmq_proto::v1 as proto;
use raftmq_proto::v1::raft_client::RaftClient;
use raftmq_proto::v1::snapshot_part::Part;
use raftmq_telemetry::log_limit::LogLimits;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::network::refusal_log;
use crate::raft::Raft;
use crate::raft::groups::Group;
use crate::storage::snapshot::{self, FileCheck};
use crate::types::snapshot_file::SnapshotFile;
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{LogId, QUEUES_GROUP, Snapshot, Vote};

const CHUNK_BYTES: usize = 512 << 10;
/// Chunks read ahead of the network.
const CHUNKS_AHEAD: usize = 4;
/// A transfer is aborted when the other side is idle for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The receiver decodes and installs the table, once it has all of it, before it answers.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The interval at which a running transfer or installation counts as a heartbeat.
const INSTALL_SIGN: Duration = Duration::from_millis(50);
/// Waiting for a part stops counting as a heartbeat after this time.
const SLOW_PART: Duration = Duration::from_secs(3);
/// The pause before a transfer fails for a damaged file. Raft repeats it at once, and each attempt writes a log line.
const DAMAGE_PAUSE: Duration = Duration::from_secs(1);

/// Supplies the segments of streams, which a snapshot of the queues names but does not hold.
pub(crate) trait SnapshotSegments {
    /// Returns when the segments of a received snapshot are durable on this node. Cancelling it loses no work.
    async fn prepare(
        &self,
        path: &Path,
        last_log_id: Option<LogId>,
        leader: u64,
    ) -> Result<(), Status>;
}

/// The sender's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sent {
    /// Number of bytes sent so far.
    Bytes(u64),
    /// The whole file has been sent.
    All,
}

/// Sends a snapshot; returns the receiver's vote.
pub(crate) async fn send(
    mut client: RaftClient<Channel>,
    header: Option<proto::RaftHeader>,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<Vote, String> {
    let file = snapshot.snapshot;
    if file.is_damaged() {
        tokio::time::sleep(DAMAGE_PAUSE).await;
        return Err(format!(
            "{} is damaged, and was not written anew yet",
            file.path.display()
        ));
    }
    let begin = proto::SnapshotBegin {
        header,
        vote: Some(vote.to_wire()),
        meta: Some(snapshot.meta.to_wire()),
        length_bytes: file.length_bytes,
    };
    let (progress, sent) = watch::channel(Sent::Bytes(0));
    let parts = parts(begin, file, progress);
    let reply = tokio::select! {
        reply = client.install_snapshot(parts) => reply,
        () = silence(sent, IDLE_TIMEOUT, INSTALL_TIMEOUT) => return Err("the receiver does not answer".to_owned()),
    };
    let vote = reply
        .map_err(|status| status.message().to_owned())?
        .into_inner()
        .vote;
    vote.map(ToRaft::to_raft)
        .ok_or_else(|| "the answer lacks its vote".to_owned())
}

/// Resolves when the transfer has made no progress for too long.
async fn silence(mut sent: watch::Receiver<Sent>, idle: Duration, install: Duration) {
    loop {
        let limit = match *sent.borrow_and_update() {
            Sent::Bytes(_) => idle,
            Sent::All => install,
        };
        match tokio::time::timeout(limit, sent.changed()).await {
            Err(_) => return,
            Ok(Ok(())) => {}
            // The reader has ended: only the answer is missing.
            Ok(Err(_)) => return tokio::time::sleep(install).await,
        }
    }
}

/// Reads the file in a task of its own, a few chunks ahead. A file that is damaged ends the
/// stream early, and the receiver discards what it has.
fn parts(
    begin: proto::SnapshotBegin,
    file: SnapshotFile,
    progress: watch::Sender<Sent>,
) -> impl Stream<Item = proto::SnapshotPart> + Send + 'static {
    let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
    tokio::spawn(async move {
        if let Err(error) = read_parts(begin, &file, &sender, &progress).await {
            file.set_damaged(&error);
        }
    });
    ReceiverStream::new(receiver)
}

async fn read_parts(
    begin: proto::SnapshotBegin,
    file: &SnapshotFile,
    sender: &mpsc::Sender<proto::SnapshotPart>,
    progress: &watch::Sender<Sent>,
) -> io::Result<()> {
    let gone = |part| async move {
        let part = proto::SnapshotPart { part: Some(part) };
        sender.send(part).await.is_err()
    };
    let mut check = FileCheck::new(file.length_bytes);
    if gone(Part::Begin(begin)).await {
        return Ok(());
    }
    let mut offset = 0;
    while offset < file.length_bytes {
        let length = usize::try_from(file.length_bytes - offset)
            .unwrap_or(usize::MAX)
            .min(CHUNK_BYTES);
        let file = file.clone();
        let reading = raftmq_platform::spawn_blocking(move || file.read_at(offset, length));
        // Only the end of the runtime cancels the read, and that says nothing about the file.
        let Ok(chunk) = reading.await else {
            return Ok(());
        };
        let chunk = chunk?;
        check.update(&chunk);
        offset += length as u64;
        if gone(Part::Chunk(chunk.into())).await {
            return Ok(());
        }
        progress.send_replace(Sent::Bytes(offset));
    }
    if !check.is_intact() {
        return Err(io::Error::other("the checksum does not match"));
    }
    gone(Part::End(proto::SnapshotEnd {
        crc: check.crc_of_all(),
    }))
    .await;
    progress.send_replace(Sent::All);
    Ok(())
}

/// Removes a received file on drop. An installed file has been renamed by then.
struct Incoming(SnapshotFile);

impl Drop for Incoming {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0.path);
    }
}

/// Receives the rest of a snapshot whose begin has been admitted, and installs it.
pub(crate) async fn receive(
    group: &Group,
    segments: &impl SnapshotSegments,
    begin: proto::SnapshotBegin,
    parts: Streaming<proto::SnapshotPart>,
) -> Result<Vote, Status> {
    let raft = &group.leader.raft;
    let incomplete =
        |part: &str| Status::invalid_argument(format!("the snapshot lacks its {part}"));
    let vote: Vote = begin.vote.ok_or_else(|| incomplete("vote"))?.to_raft();
    let meta = begin
        .meta
        .ok_or_else(|| incomplete("description"))?
        .to_raft();
    let meta = meta.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let file = SnapshotFile::incoming(&group.snapshot_dir).map_err(internal)?;
    let incoming = Incoming(file.clone());
    let sign = || match own_vote(raft) {
        own if vote < own => Err(own),
        _ => {
            group.leader_seen.now();
            Ok(())
        }
    };
    let (file, check) = match fill(file, begin.length_bytes, parts, sign).await {
        Ok(filled) => filled,
        // The sender is no longer the leader. Reply now, before it sends the rest.
        Err(Ended::Outvoted(own)) => return Ok(own),
        Err(Ended::Failed(status)) => return Err(status),
    };
    // Raft ends when it cannot install a snapshot.
    if !(group.knows_snapshot)(&file.path).map_err(internal)? {
        let why = "this node does not know the format of the snapshot: upgrade it";
        return Err(Status::failed_precondition(why));
    }
    if !check.is_intact() {
        let why = format!(
            "the leader's file snapshots/{} is damaged. Let another node lead: raftmq ctl drain LEADER",
            snapshot::name(group.leader.group, &meta)
        );
        static REFUSALS: LogLimits<u64> = refusal_log();
        if REFUSALS
            .admit(vote.leader_id.node_id, Instant::now())
            .is_some()
        {
            tracing::warn!(why, "a snapshot was refused");
        }
        tokio::time::sleep(DAMAGE_PAUSE).await;
        return Err(Status::data_loss(why));
    }
    if group.leader.group == QUEUES_GROUP {
        let prepared = segments.prepare(&file.path, meta.last_log_id, vote.leader_id.node_id);
        match while_signing(prepared, sign).await {
            Ok(prepared) => prepared?,
            Err(own) => return Ok(own),
        }
    }
    let snapshot = Snapshot {
        meta,
        snapshot: file,
    };
    let installer = raft.clone();
    // A task of its own, because Raft installs the file also when the sender has gone.
    let mut installing = tokio::spawn(async move {
        let _incoming = incoming;
        installer.install_full_snapshot(vote, snapshot).await
    });
    let installed = loop {
        match tokio::time::timeout(INSTALL_SIGN, &mut installing).await {
            Ok(installed) => break installed,
            Err(_) => drop(sign()),
        }
    };
    let installed = installed.map_err(|error| Status::internal(error.to_string()))?;
    let installed = installed.map_err(|error| Status::internal(error.to_string()))?;
    Ok(installed.vote)
}

/// Counts the wait for `work` as heartbeats. Fails when this node has voted for a newer leader.
async fn while_signing<T>(
    work: impl Future<Output = T>,
    sign: impl Fn() -> Result<(), Vote>,
) -> Result<T, Vote> {
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(INSTALL_SIGN, &mut work).await {
            Ok(result) => return Ok(result),
            Err(_) => sign()?,
        }
    }
}

fn own_vote(raft: &Raft) -> Vote {
    raft.metrics().borrow().vote
}

/// Why a snapshot was not received.
enum Ended {
    /// This node has voted for a newer leader.
    Outvoted(Vote),
    Failed(Status),
}

impl From<Status> for Ended {
    fn from(status: Status) -> Self {
        Self::Failed(status)
    }
}

async fn fill(
    mut file: SnapshotFile,
    length_bytes: u64,
    mut parts: Streaming<proto::SnapshotPart>,
    sign: impl Fn() -> Result<(), Vote>,
) -> Result<(SnapshotFile, FileCheck), Ended> {
    let mut check = FileCheck::new(length_bytes);
    loop {
        let part = next_part(&mut parts, &sign).await?;
        match part.and_then(|part| part.part) {
            Some(Part::Chunk(chunk)) => {
                if file.length_bytes + chunk.len() as u64 > length_bytes {
                    let longer = "the snapshot is longer than announced";
                    return Err(Status::invalid_argument(longer).into());
                }
                check.update(&chunk);
                file = append(file, chunk).await?;
            }
            Some(Part::End(end))
                if file.length_bytes == length_bytes && end.crc == check.crc_of_all() =>
            {
                break;
            }
            Some(Part::End(_)) => {
                let wrong = "length or checksum of the snapshot is wrong";
                return Err(Status::data_loss(wrong).into());
            }
            Some(Part::Begin(_)) | None => {
                return Err(Status::aborted("the snapshot ends early").into());
            }
        }
    }
    Ok((file, check))
}

/// The next part. On a slow link it takes a while, in which the sender still counts as the leader.
async fn next_part(
    parts: &mut Streaming<proto::SnapshotPart>,
    sign: &impl Fn() -> Result<(), Vote>,
) -> Result<Option<proto::SnapshotPart>, Ended> {
    let mut next = std::pin::pin!(parts.message());
    let mut silence = Duration::ZERO;
    loop {
        let arrived = tokio::time::timeout(INSTALL_SIGN, &mut next).await;
        if silence < SLOW_PART {
            sign().map_err(Ended::Outvoted)?;
        }
        match arrived {
            Ok(part) => return Ok(part?),
            Err(_) if silence >= IDLE_TIMEOUT => {
                return Err(Status::deadline_exceeded("the sender is silent").into());
            }
            Err(_) => silence += INSTALL_SIGN,
        }
    }
}

async fn append(mut file: SnapshotFile, chunk: Bytes) -> Result<SnapshotFile, Status> {
    let written = raftmq_platform::spawn_blocking(move || file.append(&chunk).map(|()| file)).await;
    written
        .map_err(|_| Status::internal("a task ended early"))?
        .map_err(internal)
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn internal(error: io::Error) -> Status {
    Status::internal(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A transfer may take arbitrarily long while it makes progress.
    #[tokio::test]
    async fn only_an_idle_transfer_times_out() {
        let (idle, install) = (Duration::from_secs(1), Duration::from_millis(300));
        let (progress, sent) = watch::channel(Sent::Bytes(0));
        let sending = async {
            for step in 1..=80 {
                tokio::time::sleep(Duration::from_millis(25)).await;
                progress.send_replace(Sent::Bytes(step));
            }
        };
        let mut silence = std::pin::pin!(silence(sent, idle, install));
        tokio::select! {
            biased;
            _ = &mut silence => panic!("a transfer that makes progress has timed out"),
            () = sending => {}
        }
        let idle_since = Instant::now();
        silence.await;
        assert!(idle_since.elapsed() >= idle);
    }
}
