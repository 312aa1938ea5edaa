//! The format of Raft log records inside the batches of a segment.
//!
//! Layout (little endian): length of the body u32, CRC-32 of the body u32, body. A body begins with kind u8, group u32,
//! index u64, term u64 and leader u64. A command continues with its term and content, a membership with its protobuf.
//! Each record has its own checksum, because records are read individually for lagging followers.

use bytes::Bytes;
use openraft::EntryPayload;
use prost::Message;
use raftmq_proto::v1 as proto;

use crate::types::wire::{ToRaft, ToWire};
use crate::types::{Command, LogEntry, LogId, log_id};

const PREFIX_BYTES: usize = 4 + 4;

const BLANK: u8 = 1;
const COMMAND: u8 = 2;
const MEMBERSHIP: u8 = 3;
const TRUNCATED: u8 = 4;
const COMMITTED: u8 = 5;

/// A change to the log of a group.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Record {
    /// An entry was appended.
    Entry(LogEntry),
    /// The entries from this index on were removed.
    Truncated(u64),
    /// The entries up to this one are known to be committed.
    Committed(LogId),
}

/// Why a record cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Damage {
    #[error("a record is cut off")]
    Short,
    #[error("the checksum of a record does not match")]
    Checksum,
    #[error("a record of an unknown kind")]
    Unknown,
}

pub(super) fn put_entry(group: u32, entry: &LogEntry, out: &mut Vec<u8>) {
    match &entry.payload {
        EntryPayload::Blank => put(BLANK, group, entry.log_id, &[], out),
        EntryPayload::Normal(command) => {
            let term = command.only_in_term.to_le_bytes();
            put(COMMAND, group, entry.log_id, &[&term, &command.entry], out);
        }
        EntryPayload::Membership(membership) => {
            let membership = membership.to_wire().encode_to_vec();
            put(MEMBERSHIP, group, entry.log_id, &[&membership], out);
        }
    }
}

pub(super) fn put_truncated(group: u32, since: u64, out: &mut Vec<u8>) {
    let at = log_id(0, 0, since);
    put(TRUNCATED, group, at, &[], out);
}

pub(super) fn put_committed(group: u32, committed: LogId, out: &mut Vec<u8>) {
    put(COMMITTED, group, committed, &[], out);
}

fn put(kind: u8, group: u32, id: LogId, rest: &[&[u8]], out: &mut Vec<u8>) {
    let begin = out.len();
    out.extend_from_slice(&[0; PREFIX_BYTES]);
    out.push(kind);
    out.extend_from_slice(&group.to_le_bytes());
    out.extend_from_slice(&id.index.to_le_bytes());
    out.extend_from_slice(&id.leader_id.term.to_le_bytes());
    out.extend_from_slice(&id.leader_id.node_id.to_le_bytes());
    rest.iter().for_each(|part| out.extend_from_slice(part));
    let body = &out[begin + PREFIX_BYTES..];
    let (length, crc) = (body.len() as u32, crc32fast::hash(body));
    out[begin..begin + 4].copy_from_slice(&length.to_le_bytes());
    out[begin + 4..begin + PREFIX_BYTES].copy_from_slice(&crc.to_le_bytes());
}

/// Decodes the first record. Returns its group, the record and its encoded length.
pub(super) fn read(bytes: &[u8]) -> Result<(u32, Record, usize), Damage> {
    let mut reader = RecordFields(bytes);
    let (length, crc) = (reader.u32()? as usize, reader.u32()?);
    let body = reader.take(length)?;
    if crc32fast::hash(body) != crc {
        return Err(Damage::Checksum);
    }
    let mut reader = RecordFields(body);
    let kind = reader.take(1)?[0];
    let group = reader.u32()?;
    let (index, term, leader) = (reader.u64()?, reader.u64()?, reader.u64()?);
    let log_id = log_id(term, leader, index);
    let payload = match kind {
        BLANK => EntryPayload::Blank,
        COMMAND => EntryPayload::Normal(Command {
            only_in_term: reader.u64()?,
            entry: Bytes::copy_from_slice(reader.0),
        }),
        MEMBERSHIP => {
            let membership = proto::RaftMembership::decode(reader.0);
            EntryPayload::Membership(
                membership
                    .map_err(|_| Damage::Unknown)?
                    .to_raft()
                    .map_err(|_| Damage::Unknown)?,
            )
        }
        TRUNCATED => return Ok((group, Record::Truncated(index), PREFIX_BYTES + length)),
        COMMITTED => return Ok((group, Record::Committed(log_id), PREFIX_BYTES + length)),
        _ => return Err(Damage::Unknown),
    };
    let entry = LogEntry { log_id, payload };
    Ok((group, Record::Entry(entry), PREFIX_BYTES + length))
}

struct RecordFields<'a>(&'a [u8]);

impl<'a> RecordFields<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], Damage> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(Damage::Short)?;
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32, Damage> {
        let bytes = self.take(4)?.try_into().map_err(|_| Damage::Short)?;
        Ok(u32::from_le_bytes(bytes))
    }

    fn u64(&mut self) -> Result<u64, Damage> {
        let bytes = self.take(8)?.try_into().map_err(|_| Damage::Short)?;
        Ok(u64::from_le_bytes(bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::types::{Member, Membership};

    fn id(index: u64) -> LogId {
        log_id(7, 3, index)
    }

    fn entries() -> Vec<LogEntry> {
        let member = Member {
            node_id: 1,
            name: "one".into(),
            address: "one:5363".into(),
            disk_id: "disk".into(),
            address_is_fixed: true,
            founding_version: 0,
        };
        let members = BTreeMap::from([(9, member.into())]);
        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(Command {
                only_in_term: 7,
                entry: vec![5; 100].into(),
            }),
            EntryPayload::Membership(Membership::from(members)),
        ];
        let entry = |(index, payload)| LogEntry {
            log_id: id(index),
            payload,
        };
        (4..).zip(payloads).map(entry).collect()
    }

    #[test]
    fn consecutive_records_read_back() -> Result<(), Damage> {
        let mut bytes = Vec::new();
        let mut records = Vec::new();
        for entry in entries() {
            put_entry(2, &entry, &mut bytes);
            records.push(Record::Entry(entry));
        }
        put_truncated(2, 5, &mut bytes);
        put_committed(2, id(4), &mut bytes);
        records.extend([Record::Truncated(5), Record::Committed(id(4))]);
        let mut rest = &bytes[..];
        for record in records {
            let (group, read, length) = read(rest)?;
            assert_eq!((group, read), (2, record));
            rest = &rest[length..];
        }
        assert!(rest.is_empty());
        Ok(())
    }

    #[test]
    fn a_truncated_record_or_a_flipped_bit_is_detected() {
        for entry in entries() {
            let mut bytes = Vec::new();
            put_entry(0, &entry, &mut bytes);
            for at in 0..bytes.len() {
                assert!(read(&bytes[..at]).is_err(), "cut at {at}");
                let mut damaged = bytes.clone();
                damaged[at] ^= 1;
                assert!(read(&damaged).is_err(), "flipped at {at}");
            }
        }
    }
}
