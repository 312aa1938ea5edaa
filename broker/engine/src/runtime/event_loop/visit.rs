//! Visits: a thread delivers messages for another shard itself, instead of waking it.
//!
//! A wake-up costs more time and more CPU than a few deliveries. So a thread with messages for another shard locks that
//! shard and runs one turn of it. It sends mail instead, unless all of these conditions hold:
//!
//! | condition | reason |
//! | --- | --- |
//! | No thread runs the shard's tasks | A task may lock the shard several times, and expects no change in between. A running shard also merges the messages of many senders into one write |
//! | The shard has opened all its mail | Messages keep their order |
//! | The shard has the current plugins and accounts, and the route in its cache | Renewing them can take as long as the shard has sessions |
//! | The work fits into the visitor's [`Budget`] | The visitor has its own clients, or Raft's heartbeats. An overloaded thread has large batches, so it spreads the work over the cores again |

use crate::{
    node::{
        mailbox::{Mail, Mailbox},
        visit_budget::{Budget, PlaceInTurn, take},
    },
    shard::{Shard, Turn},
};
use parking_lot::MutexGuard;
use raftmq_mqtt::publication::Publication;
use std::task::Waker;

impl Mailbox {
    /// Brings one publication to the out-buffers of the shard's subscribers, without a frame. Returns whether that was
    /// possible. The caller must then [end the turn](Mailbox::end_turn), so several publications can share a write.
    pub(crate) fn try_deliver(
        &self,
        publication: &Publication<'_>,
        routed_at: u64,
        place: PlaceInTurn,
        budget: &mut Budget,
    ) -> bool {
        let begin = match place {
            PlaceInTurn::First => Shard::begin_turn,
            PlaceInTurn::Further => Shard::continue_turn,
        };
        let delivered = self.enter(begin, |turn, flusher| {
            let is_delivered =
                turn.forwarded()
                    .deliver_within_budget(publication, routed_at, budget);
            if let Some(flusher) = flusher {
                turn.output.set_flusher(&flusher);
            }
            is_delivered
        });
        delivered == Some(true)
    }

    /// Makes the shard write its out-buffers, by a visit or by mail.
    pub(crate) fn end_turn(&self, budget: &mut Budget) {
        if self.visit(budget, |_, _| ()).is_none() {
            self.put(Mail::EndTurn);
        }
    }

    /// Runs `work` in a turn of the shard, on this thread. Returns `None` if the shard cannot be visited now.
    pub(crate) fn visit<T>(
        &self,
        budget: &mut Budget,
        work: impl FnOnce(&mut Turn<'_>, &mut Budget) -> T,
    ) -> Option<T> {
        self.enter(Shard::begin_turn, |turn, flusher| {
            let result = work(turn, budget);
            let dirty = turn.output.dirty_count();
            // Only the flusher comes back for acknowledgements that wait. A shard with work of its own will have a turn,
            // whose writes this visit can share.
            match flusher {
                Some(flusher)
                    if turn.output.answers.is_empty()
                        && !self.door.has_ready_tasks()
                        && take(&mut budget.writes, dirty) =>
                {
                    turn.end_turn(&flusher);
                }
                Some(flusher) => flusher.wake(),
                None => {}
            }
            result
        })
    }

    /// Begins a turn on this thread. `work` gets the flusher's waker unless the flusher is scheduled, and must register
    /// or wake it.
    fn enter<T>(
        &self,
        begin: fn(MutexGuard<'_, Shard>) -> Turn<'_>,
        work: impl FnOnce(&mut Turn<'_>, Option<Waker>) -> T,
    ) -> Option<T> {
        let (shard, tasks) = self
            .door
            .0
            .get()
            .filter(|(_, tasks)| !tasks.are_running())?;
        let shard = shard.upgrade()?;
        let mut locked = shard.try_lock()?;
        // A task needs the lock, so the lock orders this second look.
        if tasks.are_running()
            || !self.is_all_opened()
            || locked.extensions.is_stale()
            || locked.engine.has_account_news(locked.id)
        {
            return None;
        }
        // Without its waker, the flusher sleeps through this turn.
        let flusher = locked.output.take_flusher();
        // New tasks, such as the release of a broken connection, belong to the shard.
        Some(tasks.enter(|| work(&mut begin(locked), flusher)))
    }
}
