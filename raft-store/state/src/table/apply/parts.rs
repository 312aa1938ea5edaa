//! Commands that come in parts.

use bytes::Bytes;
use raftmq_proto::v1;

use super::super::{Epoch, NodeId, Outcome};
use super::Run;

impl Run<'_> {
    pub(super) fn keep_part(&mut self, proposer: NodeId, op: &v1::Part) -> Outcome {
        match self.table.parts.keep(proposer, &op.content) {
            Ok(()) => Outcome::PartKept,
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    /// Assembles the command and applies it at the log position of its last part.
    pub(super) fn apply_parts(
        &mut self,
        epoch: Epoch,
        proposer: NodeId,
        last: &v1::LastPart,
    ) -> Outcome {
        match self.table.parts.join(proposer, last) {
            Ok(op) => {
                self.owns_content = true;
                let outcome = self.op(epoch, proposer, &op);
                self.owns_content = false;
                outcome
            }
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    /// Prepares bytes for storage in the table. They are copied, because a slice would keep the whole log entry in
    /// memory. A command assembled from parts has its own allocation and needs no copy.
    pub(super) fn to_keep(&self, bytes: &Bytes) -> Bytes {
        match self.owns_content {
            true => bytes.clone(),
            false => Bytes::copy_from_slice(bytes),
        }
    }
}
