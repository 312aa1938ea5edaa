//! The batches that this node has in flight.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_proto::v1::{Batch, Op};
use tokio::sync::oneshot;

use super::Answer;
use super::encoding::BatchId;
use crate::error::ProposeError;
use crate::table::Outcome;

/// Holds each batch in flight until this node applies it or it fails.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// Oldest first.
    batches: Mutex<VecDeque<Pending>>,
}

/// The proposers that wait for the outcomes of a batch.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// Answers for the leading commands of the batch, in order.
    pub(crate) answers: Vec<Answer>,
    /// Whether the batch ends with a part of a large command, which has no answer of its own.
    pub(crate) has_part: bool,
}

impl Waiting {
    fn count(&self) -> usize {
        self.answers.iter().map(Answer::count).sum::<usize>() + usize::from(self.has_part)
    }
}

#[derive(Debug)]
struct Pending {
    id: BatchId,
    /// The encoded batch, as sent to the leader.
    entry: Bytes,
    /// The original commands; `None` once they are taken to be applied.
    ops: Option<Vec<Op>>,
    waiting: Waiting,
    done: oneshot::Sender<Result<(), ProposeError>>,
}

impl InFlight {
    /// Stores a batch. The receiver resolves when the batch is applied or fails.
    pub(crate) fn begin(
        &self,
        id: BatchId,
        entry: Bytes,
        ops: Vec<Op>,
        waiting: Waiting,
    ) -> oneshot::Receiver<Result<(), ProposeError>> {
        let (done, left) = oneshot::channel();
        self.batches.lock().push_back(Pending {
            id,
            entry,
            ops: Some(ops),
            waiting,
            done,
        });
        left
    }

    /// Returns a batch in flight, at most once, if `encoded` is its encoding.
    ///
    /// Comparing ids is not enough: a node with a new data directory reuses incarnations and sequence numbers that the
    /// log still has from its previous directory.
    pub(crate) fn take(&self, encoded: &[u8]) -> Option<Batch> {
        let mut batches = self.batches.lock();
        let batch = batches.iter_mut().find(|batch| batch.entry == encoded)?;
        Some(Batch {
            node_id: batch.id.node_id,
            incarnation: batch.id.incarnation,
            first_seq: batch.id.first_seq,
            ops: batch.ops.take()?,
        })
    }

    /// Pairs the answers of a taken and applied batch with their outcomes. Empty unless `id` is in flight.
    pub(crate) fn complete(
        &self,
        id: BatchId,
        outcomes: Vec<Outcome>,
    ) -> Vec<(Answer, Vec<Outcome>)> {
        let mut batches = self.batches.lock();
        let matches = |batch: &Pending| {
            let is_taken = batch.ops.is_none() && batch.id == id;
            is_taken && batch.waiting.count() == outcomes.len()
        };
        let found = batches.iter().position(matches);
        let Some(batch) = found.and_then(|at| batches.remove(at)) else {
            return Vec::new();
        };
        drop(batches);
        let _ = batch.done.send(Ok(()));
        let mut outcomes = outcomes.into_iter();
        let answers = batch.waiting.answers.into_iter();
        let answered = answers.map(|answer| {
            let count = answer.count();
            (answer, outcomes.by_ref().take(count).collect())
        });
        answered.collect()
    }

    /// Fails all batches in flight.
    pub(crate) fn fail(&self, error: &ProposeError) {
        let batches = std::mem::take(&mut *self.batches.lock());
        batches.into_iter().for_each(|batch| batch.fail(error));
    }

    /// Fails this batch, if it is the oldest one in flight.
    pub(crate) fn fail_oldest(&self, id: BatchId, error: &ProposeError) {
        let oldest = self.batches.lock().pop_front_if(|batch| batch.id == id);
        oldest.into_iter().for_each(|batch| batch.fail(error));
    }
}

impl Pending {
    fn fail(self, error: &ProposeError) {
        for answer in self.waiting.answers {
            answer.give(Err(error.clone()));
        }
        let _ = self.done.send(Err(error.clone()));
    }
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1::{Tick, op::Kind};

    use super::super::encoding::{decode_entry, entry, put_op};
    use super::*;

    fn tick(now_ms: u64) -> Vec<Op> {
        let kind = Some(Kind::Tick(Tick {
            now_ms,
            ..Default::default()
        }));
        vec![Op { kind }]
    }

    fn encoded(id: BatchId, ops: &[Op]) -> Bytes {
        let mut bytes = Vec::new();
        ops.iter().for_each(|op| put_op(op, &mut bytes));
        entry(id, &[bytes])
    }

    #[test]
    fn a_batch_of_an_earlier_directory_with_the_same_id_is_not_the_one_in_flight()
    -> Result<(), prost::DecodeError> {
        let id = BatchId {
            node_id: 4,
            incarnation: 1,
            first_seq: 1,
        };
        let (earlier, own) = (encoded(id, &tick(1)), encoded(id, &tick(2)));
        let in_flight = InFlight::default();
        let waiting = Waiting {
            answers: Vec::new(),
            has_part: true,
        };
        let mut left = in_flight.begin(id, own.clone(), tick(2), waiting);
        for (entry, ops, is_over) in [(earlier, tick(1), false), (own, tick(2), true)] {
            let entry = decode_entry(entry, |encoded| in_flight.take(encoded))?;
            assert_eq!(entry.batches[0].ops, ops);
            in_flight.complete(id, vec![Outcome::Ticked]);
            assert_eq!(left.try_recv().is_ok(), is_over);
        }
        Ok(())
    }
}
