//! The whole state of the group: the queues, the last batch of each node, and the parts of large proposals.
//!
//! A snapshot is a 64-bit length, a `QueueEntry` of that length, and the queues. The entry names the last batch of each
//! node, and has the node's parts in the place of the proposals.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read, Write};

use bytes::Bytes;
use prost::Message;
use raftmq_proto::v1::{QueueBatch, QueueEntry};

use crate::queues::{Applied, BatchId, Batches, Effects, Malformed, Queues};

#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(super) queues: Queues,
    batches: Batches,
    /// The beginning of each node's next proposal.
    parts: BTreeMap<u64, Vec<Bytes>>,
}

pub(super) fn id_of(batch: &QueueBatch) -> BatchId {
    BatchId {
        node: batch.node_id,
        life: batch.life,
        number: batch.number,
    }
}

pub(super) fn empty_batch(id: BatchId) -> QueueBatch {
    QueueBatch {
        node_id: id.node,
        life: id.life,
        number: id.number,
        ..QueueBatch::default()
    }
}

impl State {
    pub(super) fn new(queues: Queues) -> State {
        State {
            queues,
            ..State::default()
        }
    }

    /// Returns the results of each proposal; `None` if the batch does not count.
    pub(super) fn apply(
        &mut self,
        batch: QueueBatch,
        effects: &mut dyn Effects,
    ) -> Result<Option<Vec<Applied>>, Malformed> {
        if !self.batches.admit(id_of(&batch)) {
            return Ok(None);
        }
        let parts = self.parts.entry(batch.node_id).or_default();
        if batch.number == 1 {
            parts.clear();
        }
        let mut results = Vec::with_capacity(batch.proposals.len());
        for mut records in batch.proposals {
            if !parts.is_empty() {
                parts.push(records);
                records = std::mem::take(parts).concat().into();
            }
            results.push(self.queues.apply(&records, effects)?);
        }
        if !batch.part.is_empty() {
            parts.push(batch.part);
        }
        Ok(Some(results))
    }

    pub(super) fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        let batches = self.batches.iter().map(|id| QueueBatch {
            proposals: self.parts.get(&id.node).cloned().unwrap_or_default(),
            ..empty_batch(id)
        });
        let head = QueueEntry {
            batches: batches.collect(),
        }
        .encode_to_vec();
        // The queues write a few bytes at a time, and checksums are much faster on large pieces.
        let mut out = BufWriter::new(out);
        out.write_all(&(head.len() as u64).to_le_bytes())?;
        out.write_all(&head)?;
        self.queues.write_to(&mut out)?;
        out.flush()
    }

    pub(super) fn knows_format(input: &mut dyn Read) -> io::Result<bool> {
        skip_head(input)?;
        Queues::knows_format(input)
    }

    pub(super) fn read_from(input: &mut impl Read) -> io::Result<State> {
        let (mut length, mut head) = ([0; 8], Vec::new());
        input.read_exact(&mut length)?;
        input
            .by_ref()
            .take(u64::from_le_bytes(length))
            .read_to_end(&mut head)?;
        let last = QueueEntry::decode(&head[..])?.batches;
        Ok(State {
            queues: Queues::read_from(input)?,
            batches: last.iter().map(id_of).collect(),
            parts: last
                .into_iter()
                .map(|batch| (batch.node_id, batch.proposals))
                .collect(),
        })
    }

    /// The checksum and the length of the snapshot.
    pub(super) fn hash(&self) -> u64 {
        let mut digest = Digest::default();
        // A digest accepts every write.
        let _ = self.write_to(&mut digest);
        (u64::from(digest.crc.finalize()) << 32) ^ digest.length
    }
}

/// Reads the streams of a snapshot, without its queues.
pub(crate) fn read_streams(mut input: &mut dyn Read) -> io::Result<Queues> {
    skip_head(input)?;
    Queues::read_streams_from(&mut input)
}

fn skip_head(input: &mut dyn Read) -> io::Result<()> {
    let mut length = [0; 8];
    input.read_exact(&mut length)?;
    let mut head = Read::take(input, u64::from_le_bytes(length));
    io::copy(&mut head, &mut io::sink()).map(drop)
}

#[derive(Default)]
struct Digest {
    crc: crc32fast::Hasher,
    length: u64,
}

impl Write for Digest {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.crc.update(bytes);
        self.length += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queues::{Record, Records, Source};

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    /// One record in two batches. It carries the place `life` of log 3.
    fn halves(life: u64) -> [QueueBatch; 2] {
        let mut records = Records::default();
        let source = Source::Carried {
            log: 3,
            place: life,
        };
        records.push(&Record::Published {
            source,
            at_ms: 0,
            frame: b"frame",
            targets: &[],
        });
        let mut rest = Bytes::from(records.into_bytes());
        let mut batches = [1, 2].map(|number| {
            empty_batch(BatchId {
                node: 1,
                life,
                number,
            })
        });
        batches[0].part = rest.split_to(20);
        batches[1].proposals.push(rest);
        batches
    }

    #[test]
    fn a_snapshot_keeps_the_last_batch_and_the_parts() -> TestResult {
        let [first, second] = halves(5);
        let (mut state, mut snapshot) = (State::default(), Vec::new());
        state.apply(first.clone(), &mut ())?;
        state.write_to(&mut snapshot)?;
        let mut restored = State::read_from(&mut &snapshot[..])?;
        assert_eq!(restored.hash(), state.hash());
        assert_eq!(restored.apply(first, &mut ())?, None);
        restored.apply(second, &mut ())?;
        assert_eq!(
            (state.queues.carried(3), restored.queues.carried(3)),
            (0, 5)
        );
        assert_ne!(restored.hash(), state.hash());
        Ok(())
    }

    #[test]
    fn a_new_life_drops_the_parts_of_the_last_one() -> TestResult {
        let ([unfinished, late], [first, second]) = (halves(5), halves(9));
        let mut state = State::default();
        for batch in [unfinished, first, late, second] {
            state.apply(batch, &mut ())?;
        }
        assert_eq!(state.queues.carried(3), 9);
        Ok(())
    }
}
