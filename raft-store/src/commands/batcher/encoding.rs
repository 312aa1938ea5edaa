//! Commands, batches and log entries as bytes.
//!
//! The proposer encodes a command once. A batch is a header followed by its commands, and an entry is a concatenation
//! of batches, so nothing is encoded twice. The proposing node does not decode its own batch either, because it still
//! has the commands.

use bytes::{Buf, Bytes};
use prost::encoding::{
    self, DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
    encoded_len_varint,
};
use prost::{DecodeError, Message};
use raftmq_proto::v1::{Batch, Entry, Op};

/// Field numbers in `table.proto`: `Entry.batches`, `Batch.node_id` and so on.
const BATCHES: u32 = 1;
const NODE_ID: u32 = 1;
const INCARNATION: u32 = 2;
const FIRST_SEQ: u32 = 3;
const OPS: u32 = 4;

/// Identifies a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchId {
    pub(crate) node_id: u64,
    pub(crate) incarnation: u64,
    pub(crate) first_seq: u64,
}

/// Appends a command as a field of a batch.
pub(super) fn put_op(op: &Op, out: &mut Vec<u8>) {
    encoding::message::encode(OPS, op, out);
}

/// The log entry of a batch.
pub(super) fn entry(id: BatchId, ops: &[Vec<u8>]) -> Bytes {
    let mut head = Vec::with_capacity(32);
    encoding::uint64::encode(NODE_ID, &id.node_id, &mut head);
    encoding::uint64::encode(INCARNATION, &id.incarnation, &mut head);
    encoding::uint64::encode(FIRST_SEQ, &id.first_seq, &mut head);
    let length = head.len() + ops.iter().map(Vec::len).sum::<usize>();
    let mut entry = Vec::with_capacity(1 + encoded_len_varint(length as u64) + length);
    encode_key(BATCHES, WireType::LengthDelimited, &mut entry);
    encode_varint(length as u64, &mut entry);
    entry.extend_from_slice(&head);
    ops.iter().for_each(|ops| entry.extend_from_slice(ops));
    entry.into()
}

/// Decodes an entry. `own` receives each encoded batch, as [`entry`] returned it, and can return the original batch to
/// skip decoding.
pub(crate) fn decode_entry(
    mut bytes: Bytes,
    own: impl Fn(&[u8]) -> Option<Batch>,
) -> Result<Entry, DecodeError> {
    let mut batches = Vec::new();
    while bytes.has_remaining() {
        let mut encoded = bytes.clone();
        let (field, kind) = decode_key(&mut bytes)?;
        if (field, kind) != (BATCHES, WireType::LengthDelimited) {
            encoding::skip_field(kind, field, &mut bytes, DecodeContext::default())?;
            continue;
        }
        let length = decode_varint(&mut bytes)?;
        let length = usize::try_from(length)
            .ok()
            .filter(|length| *length <= bytes.len());
        let Some(length) = length else {
            // Decode a truncated buffer to get prost's own error for this case.
            return Batch::decode_length_delimited(&[0xff, 0x01][..]).map(|_| Entry::default());
        };
        let batch = bytes.split_to(length);
        encoded.truncate(encoded.len() - bytes.len());
        batches.push(match own(&encoded) {
            Some(batch) => batch,
            None => Batch::decode(batch)?,
        });
    }
    Ok(Entry { batches })
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1::{EndSession, Tick, op::Kind};

    use super::*;

    fn ops() -> Vec<Op> {
        let end = EndSession {
            client_id: "client".into(),
            now_ms: 5,
            offline_epoch: Some(7),
        };
        let kinds = [
            Kind::EndSession(end),
            Kind::Tick(Tick {
                now_ms: 9,
                ..Default::default()
            }),
        ];
        kinds.map(|kind| Op { kind: Some(kind) }).to_vec()
    }

    fn encoded(ops: &[Op]) -> Vec<u8> {
        let mut encoded = Vec::new();
        ops.iter().for_each(|op| put_op(op, &mut encoded));
        encoded
    }

    fn batch(node_id: u64, ops: Vec<Op>) -> Batch {
        Batch {
            node_id,
            incarnation: 300,
            first_seq: 70_000,
            ops,
        }
    }

    fn id(node_id: u64) -> BatchId {
        BatchId {
            node_id,
            incarnation: 300,
            first_seq: 70_000,
        }
    }

    #[test]
    fn entries_are_valid_protobuf_and_merge_by_concatenation() -> Result<(), DecodeError> {
        let (first, second) = (encoded(&ops()), encoded(&ops()[..1]));
        let merged = [
            &entry(id(1), &[first, second])[..],
            &entry(id(2), &[encoded(&ops())])[..],
        ];
        let mut three = ops();
        three.extend(ops().into_iter().take(1));
        let expected = Entry {
            batches: vec![batch(1, three), batch(2, ops())],
        };
        let merged = Bytes::from(merged.concat());
        assert_eq!(Entry::decode(merged.clone())?, expected);
        assert_eq!(decode_entry(merged, |_| None)?, expected);
        Ok(())
    }

    #[test]
    fn the_proposers_own_commands_are_not_decoded() -> Result<(), DecodeError> {
        let unreadable = vec![0x22, 0x7f];
        let bytes = entry(id(1), &[unreadable]);
        let own = |encoded: &[u8]| (encoded == bytes).then(|| batch(1, ops()));
        let expected = Entry {
            batches: vec![batch(1, ops())],
        };
        assert_eq!(decode_entry(bytes.clone(), own)?, expected);
        assert!(decode_entry(bytes, |_| None).is_err());
        Ok(())
    }

    #[test]
    fn a_truncated_entry_is_an_error() {
        let bytes = entry(id(1), &[encoded(&ops())]);
        for end in 1..bytes.len() {
            assert!(decode_entry(bytes.slice(..end), |_| None).is_err(), "{end}");
        }
    }
}
