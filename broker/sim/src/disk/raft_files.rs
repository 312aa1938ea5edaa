//! Reads entries and snapshots from the durable bytes of a disk. It shares no code with the store, whose log it checks.
//!
//! `segments/header.rs`, `segments/batch.rs`, `log/record.rs` and `snapshot/file.rs` of the store describe the formats.

use crate::checker::copies::{Change, Fact, Place};
use bytes::Buf;
use prost::Message;
use raftmq_platform::raft::EntryId;
use raftmq_proto::v1;

/// The offset of the length of the directory's id, with which the header of a segment ends.
const DISK_ID_AT: usize = 28;
const BATCH_HEADER_BYTES: usize = 20;

const BLANK: u8 = 1;
const COMMAND: u8 = 2;
const MEMBERSHIP: u8 = 3;
const TRUNCATED: u8 = 4;
const COMMITTED: u8 = 5;

/// The whole batches of a segment that lie behind `read`, which moves to the end of the last one.
pub fn batches(segment: u64, bytes: &[u8], read: &mut Place) -> Vec<Fact> {
    let mut offset = if read.segment == segment {
        read.offset
    } else if let Some(mut length) = bytes.get(DISK_ID_AT..DISK_ID_AT + 2) {
        DISK_ID_AT + 2 + usize::from(length.get_u16_le())
    } else {
        return Vec::new();
    };
    let mut facts = Vec::new();
    while let Some(mut records) = bytes.get(offset..).and_then(records_of_batch) {
        offset += BATCH_HEADER_BYTES + records.len();
        *read = Place { segment, offset };
        let mut changes = Vec::new();
        while !records.is_empty() {
            changes.push(take_record(&mut records));
        }
        facts.push(Fact::Batch(*read, changes));
    }
    facts
}

/// `None` if the bytes do not begin with an intact batch.
fn records_of_batch(bytes: &[u8]) -> Option<&[u8]> {
    let (header, rest) = bytes.split_at_checked(BATCH_HEADER_BYTES)?;
    let length = header.strip_prefix(b"RMQB")?.get_u32_le();
    let records = rest.get(..length as usize)?;
    let mut crc = crc32fast::Hasher::new();
    crc.update(&header[4..16]);
    crc.update(records);
    (crc.finalize() == (&header[16..]).get_u32_le()).then_some(records)
}

fn take_record(records: &mut &[u8]) -> (u32, Change) {
    let length = records.get_u32_le();
    let checksum = records.get_u32_le();
    let mut body = records.copy_to_bytes(length as usize);
    let kind = body.get_u8();
    let group = body.get_u32_le();
    let id = EntryId {
        index: body.get_u64_le(),
        term: body.get_u64_le(),
        leader: body.get_u64_le(),
    };
    let entry = |command| Change::Entry {
        id,
        checksum,
        command,
    };
    let change = match kind {
        BLANK | MEMBERSHIP => entry(bytes::Bytes::new()),
        COMMAND => entry(body.slice(size_of::<u64>()..)),
        TRUNCATED => Change::Truncated(id.index),
        COMMITTED => Change::Committed(id),
        _ => panic!("the log has a record of the unknown kind {kind}"),
    };
    (group, change)
}

/// `None` unless the file is an intact snapshot with at least one entry.
pub fn snapshot(name: &str, bytes: &[u8]) -> Option<Fact> {
    let (group, _) = name.strip_prefix("snapshot-")?.split_once('-')?;
    let group = u32::from_str_radix(group, 16).ok()?;
    let (content, crc) = bytes.split_last_chunk()?;
    if crc32fast::hash(content) != u32::from_be_bytes(*crc) {
        return None;
    }
    let mut rest = content.strip_prefix(b"RMQSNAP\x01")?;
    let length = rest.get_u32() as usize;
    let last = v1::SnapshotMeta::decode(&rest[..length])
        .ok()?
        .last_log_id?;
    let last = EntryId {
        term: last.term,
        leader: last.leader_id,
        index: last.index,
    };
    Some(Fact::Snapshot(group, last))
}
