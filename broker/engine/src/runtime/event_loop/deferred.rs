//! Continues the work that did not fit into the budget of its turn.

use crate::{
    scheduler,
    session::output::turn_budget::{Deferred, LOOKUP_COST, SHARE_COST, TURN_COST},
    shard::{Shard, ShardRef, Turn},
};

/// The task that serves deferred work once after each poll of the sockets. It never returns.
pub(super) async fn serve(shard: ShardRef) {
    loop {
        std::future::poll_fn(|cx| shard.lock().output.turn.poll_deferred(cx)).await;
        scheduler::yield_now().await;
        Shard::enter(&shard).serve_deferred();
    }
}

impl Turn<'_> {
    /// All deferred work together gets as much as the new input of a turn, so neither can starve the other.
    fn serve_deferred(&mut self) {
        const BEFORE_SHARE: usize = TURN_COST - SHARE_COST;
        let of_input = self.output.turn.reset(BEFORE_SHARE);
        let mut used = 0;
        while used < TURN_COST
            && let Some(work) = self.output.turn.next_deferred()
        {
            match work {
                Deferred::Input(key, id) => self.packet_handler().continue_input(key, id),
                Deferred::Replay(key) => self.deliverer().resume_replay(key),
                Deferred::Moved(replay) => self.deliverer().continue_moved(replay),
                Deferred::Task(task) => {
                    _ = task.send(());
                    used += SHARE_COST;
                }
            }
            // Work that can only wait again must not keep this loop going.
            used += LOOKUP_COST + self.output.turn.reset(BEFORE_SHARE) - BEFORE_SHARE;
        }
        self.output.turn.reset(of_input);
    }
}
