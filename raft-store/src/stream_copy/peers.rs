//! Both ends of the request `FetchSegment`.

use std::time::Duration;

use raftmq_proto::v1::{FetchSegmentReply, FetchSegmentRequest};
use tonic::Status;

use super::{StreamCopy, blocking};
use crate::network::pool::Purpose;
use crate::raft::leader::LeaderLink;
use crate::stream_files::{Held, SegmentKey, is_damage};
use crate::streams::StreamId;
use crate::types::Member;

/// The most bytes of one answer.
pub(super) const PART_BYTES_MAX: u64 = 1 << 20;
/// A link of 1 Mbit/s carries an answer in this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that does not answer a probe in this time is asked for segments last.
const PROBE_TIMEOUT: Duration = Duration::from_millis(150);

/// Another member.
pub(super) struct Peer {
    pub(super) raft_id: u64,
    pub(super) member: Member,
}

/// The other nodes of the table's membership. The leader comes last, because it has the most work.
pub(super) fn peers(table: &LeaderLink) -> Vec<Peer> {
    let (membership, leader) = (table.membership(), table.vote().leader_id.node_id);
    let others = membership
        .nodes()
        .filter(|(_, member)| member.node_id != table.local.node_id);
    let mut peers: Vec<_> = others
        .map(|(&raft_id, member)| Peer {
            raft_id,
            member: Member::clone(member),
        })
        .collect();
    peers.sort_by_key(|peer| peer.raft_id == leader);
    peers
}

/// A request to a node that hangs takes [`ANSWER_TIMEOUT`]. All commits wait that long, because they need this node.
pub(super) async fn put_silent_last(peers: &mut [Peer], table: &LeaderLink) {
    let probes = peers
        .iter()
        .map(|peer| table.probe(table.group, peer.raft_id, &peer.member, PROBE_TIMEOUT));
    let answers = futures::future::join_all(probes).await;
    let answering = Vec::from_iter(answers.into_iter().flatten().map(|(id, _)| id));
    peers.sort_by_key(|peer| !answering.contains(&peer.raft_id));
}

impl Peer {
    /// Uses the connection for snapshots, so that no entry of a log waits behind the answer.
    pub(super) async fn fetch(
        &self,
        table: &LeaderLink,
        key: SegmentKey,
        offset: u64,
        bytes_max: u64,
    ) -> Result<FetchSegmentReply, Status> {
        let mut client = table.pool.client_of(&self.member, Purpose::Snapshot)?;
        let asked = client.fetch_segment(FetchSegmentRequest {
            header: Some(table.local.header(self.raft_id, &self.member.disk_id)),
            stream_id: key.stream.0,
            first_sequence: key.first,
            offset,
            bytes_max,
        });
        let reply = tokio::time::timeout(ANSWER_TIMEOUT, asked).await;
        let reply = reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
        if reply.is_err() {
            let address = table.pool.address_of(&self.member);
            table.pool.redial(&address, Purpose::Snapshot);
        }
        reply.map(tonic::Response::into_inner)
    }
}

impl StreamCopy {
    /// Serves a damaged file, too: the caller verifies each entry, and may need only the intact ones.
    pub(crate) async fn serve(
        &self,
        request: &FetchSegmentRequest,
    ) -> Result<FetchSegmentReply, Status> {
        let key = SegmentKey {
            stream: StreamId(request.stream_id),
            first: request.first_sequence,
        };
        let (files, offset) = (self.files.clone(), request.offset);
        let bytes_max = request.bytes_max.min(PART_BYTES_MAX);
        let read = move || match files.read_raw(key, offset, bytes_max) {
            Err(error) if is_damage(&error) => Ok(Vec::new()),
            read => read,
        };
        let bytes = blocking(read).await;
        let bytes = bytes.map_err(|error| Status::unavailable(error.to_string()))?;
        // Asked after the read, which may have missed a file that was just dropped.
        Ok(match self.files.held(key) {
            Held::Dropped => FetchSegmentReply {
                is_dropped: true,
                ..FetchSegmentReply::default()
            },
            held => FetchSegmentReply {
                is_dropped: false,
                bytes: bytes.into(),
                intact_bytes: match held {
                    Held::Bytes(written) => written,
                    Held::Dropped | Held::Damaged => 0,
                },
            },
        })
    }
}
