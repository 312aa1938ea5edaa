//! Counts a shard's messages for sessions in memory whose records are not applied yet, so that no queue has seen them.

use raftmq_store::queues::Burst;
use std::collections::VecDeque;

#[derive(Default)]
pub(crate) struct UnappliedMessages {
    /// By the ascending position of their proposal.
    proposals: VecDeque<(u64, Burst)>,
    sum: Burst,
}

impl UnappliedMessages {
    /// Adds a message to the proposal at `position`. Returns all messages behind the proposal `applied`.
    pub fn add(&mut self, frame_bytes: u64, position: u64, applied: u64) -> Burst {
        while let Some((_, done)) = self.proposals.pop_front_if(|(own, _)| *own <= applied) {
            self.sum.messages -= done.messages;
            self.sum.frame_bytes -= done.frame_bytes;
        }
        match self.proposals.back_mut() {
            Some((last, burst)) if *last == position => burst.add(frame_bytes),
            _ => self.proposals.push_back((position, Burst::of(frame_bytes))),
        }
        self.sum.add(frame_bytes);
        self.sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_counts_until_its_proposal_is_applied() {
        let mut unapplied = UnappliedMessages::default();
        let steps = [(10, 1, 0), (20, 1, 0), (40, 2, 0), (80, 3, 1), (5, 4, 3)];
        let sums = steps.map(|(bytes, position, applied)| {
            let sum = unapplied.add(bytes, position, applied);
            (sum.messages, sum.frame_bytes)
        });
        assert_eq!(sums, [(1, 10), (2, 30), (3, 70), (2, 120), (1, 5)]);
    }
}
