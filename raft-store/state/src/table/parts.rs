//! Large commands: a node proposes them in parts, and the last part puts them together.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{decode_key, decode_varint};
use raftmq_proto::v1::{LastPart, Op, TablePart, op::Kind};

use super::{NodeId, Refusal};

/// Limit on the bytes stored for one node. The largest command has 16 MiB.
pub(super) const BYTES_MAX: usize = 17 << 20;
/// Limit on the parts stored for one node.
const PARTS_MAX: usize = 1024;

/// Incomplete commands, at most one for each node.
#[derive(Clone, Default)]
pub(super) struct Parts(BTreeMap<NodeId, Incomplete>);

/// Each part is copied and checksummed when it arrives, so that the last one takes no longer than the others.
#[derive(Clone, Default)]
struct Incomplete {
    bytes: Vec<u8>,
    /// The end of each part in `bytes`.
    ends: Vec<usize>,
    checksum: crc32fast::Hasher,
}

impl Parts {
    /// Stores the next part of a node's command. Drops the whole command if a limit is exceeded.
    pub fn keep(&mut self, node: NodeId, content: &[u8]) -> Result<(), Refusal> {
        let kept = self.0.entry(node).or_default();
        if kept.ends.len() >= PARTS_MAX || kept.bytes.len() + content.len() > BYTES_MAX {
            self.0.remove(&node);
            return Err(Refusal::Malformed);
        }
        if kept.ends.is_empty() {
            let announced = announced_bytes(content).unwrap_or(0);
            kept.bytes.reserve_exact(announced.min(BYTES_MAX));
        }
        kept.bytes.extend_from_slice(content);
        kept.ends.push(kept.bytes.len());
        kept.checksum.update(content);
        Ok(())
    }

    /// Assembles a node's command. Consumes the parts even if they are invalid.
    pub fn join(&mut self, node: NodeId, last: &LastPart) -> Result<Op, Refusal> {
        self.keep(node, &last.content)?;
        let mut whole = self.0.remove(&node).unwrap_or_default();
        let is_whole =
            whole.ends.len() == last.parts as usize && whole.checksum.finalize() == last.checksum;
        whole.bytes.shrink_to_fit();
        let op = Op::decode(Bytes::from(whole.bytes)).ok();
        let op = op.filter(|_| is_whole);
        let is_part = |op: &Op| {
            let kind = op.kind.as_ref();
            kind.is_some_and(|kind| {
                matches!(kind, Kind::Part(_) | Kind::LastPart(_) | Kind::DropParts(_))
            })
        };
        op.filter(|op| !is_part(op)).ok_or(Refusal::Malformed)
    }

    /// Drops a node's incomplete command.
    pub fn drop_of(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// All parts, ordered by node and position.
    pub fn stored(&self) -> impl Iterator<Item = TablePart> {
        self.0.iter().flat_map(|(node, kept)| {
            let starts = std::iter::once(&0).chain(&kept.ends);
            let parts = (0..).zip(starts.zip(&kept.ends));
            parts.map(|(place, (start, end))| TablePart {
                node_id: node.0,
                place,
                content: Bytes::copy_from_slice(&kept.bytes[*start..*end]),
            })
        })
    }
}

/// The size of a command, from its first bytes. A command is one field with a key and a length.
fn announced_bytes(first: &[u8]) -> Option<usize> {
    let mut rest = first;
    decode_key(&mut rest).ok()?;
    let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
    length.checked_add(first.len() - rest.len())
}
