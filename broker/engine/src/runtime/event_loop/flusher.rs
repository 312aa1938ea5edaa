//! The end of a turn.

use crate::{
    observe::gauges,
    scheduler,
    shard::{Shard, ShardRef},
};
use std::task::{Poll, Waker};

/// The task that ends each turn. The first output of a turn wakes it, so it runs after the tasks that are already
/// ready. It never returns.
pub(super) async fn flusher(shard: ShardRef) {
    std::future::poll_fn::<(), _>(|cx| {
        let shard = &mut *shard.lock();
        // The pool's other shard may have messages for the same subscribers, and get some from this one.
        if shard.has_output() && scheduler::give_way(cx.waker()) {
            shard.output.hand_over_to_shards();
            return Poll::Pending;
        }
        shard.end_turn(cx.waker());
        if !shard.output.answers.is_empty() {
            // Runs again after the runtime has polled the sockets, and their tasks have run.
            scheduler::wake_after_poll(cx.waker());
        }
        Poll::Pending
    })
    .await;
}

impl Shard {
    /// Sends all that the turn has staged, and registers the flusher for the next turn.
    pub(super) fn end_turn(&mut self, flusher: &Waker) {
        let has_had_input = self.output.is_turn_open();
        self.update_gauges();
        self.proposals.submit_staged(&self.engine, &self.me);
        if let Some(requests) = self.proposals.take_unchanged() {
            self.finish_unchanged(requests);
        }
        if self.has_output() {
            self.flush();
        }
        if !self.output.answers.is_empty()
            && (!has_had_input || self.are_answers_written() || self.are_answers_overdue())
        {
            self.writer().write_answers();
        }
        if self.memory.is_due() {
            self.disconnector().keep_within_budget();
        }
        self.reporter().hand_over_notices();
        self.output.turn.reset(0);
        // A fully written out-buffer is refilled from its session's queue. The next turn writes those bytes.
        match self.has_output() {
            true => {
                self.follow_lease();
                flusher.wake_by_ref();
            }
            false => self.output.set_flusher(flusher),
        }
        gauges::sample_forwards(&self.output, &self.engine.gauges);
    }

    /// Hands over all staged records, publications and notices, and writes each dirty connection once.
    pub(super) fn flush(&mut self) {
        self.record_sender.send(&mut self.records);
        self.output.hand_over();
        self.writer().write_dirty();
        self.reporter().hand_over_notices();
    }

    /// Adds the change in this shard's message counts to the node's gauges.
    pub fn update_gauges(&mut self) {
        self.reports
            .update_gauges(self.sessions.load(), &self.engine.gauges);
    }

    /// Whether other output has taken all acknowledgements along, so that no poll is needed for them.
    fn are_answers_written(&self) -> bool {
        self.output.answers.keys().all(|key| {
            let connection = self
                .sessions
                .get(key)
                .and_then(|entry| entry.connection.as_deref());
            connection.is_none_or(|connection| connection.out.is_empty())
        })
    }

    fn are_answers_overdue(&mut self) -> bool {
        let turn = self.clock.now;
        self.clock.tick();
        self.output.answers.are_overdue(turn, self.clock.now)
    }

    fn has_output(&self) -> bool {
        !self.output.is_empty() || self.records.staged_bytes() > 0
    }
}
