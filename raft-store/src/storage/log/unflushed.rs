//! The writes of one group that wait for the disk.
//!
//! openraft goes on while the log flushes an append (Raft thesis §10.2.1). It counts a copy only after its flush, but
//! leaves three rules to us, which ask here:
//!
//! 1. A node applies only entries that it has flushed. Two followers can commit an entry before the leader has it on
//!    disk, and a power cut must not take back a state that clients have seen.
//! 2. A node whose disk hangs falls silent, as leader and as follower. So a leader is replaced, and an answer always
//!    shows a working disk.
//! 3. A request can [wait for the leader's flush](crate::raft::client), and then announce its own commit.

use std::collections::VecDeque;
use std::io;
use std::mem::DropGuard;
use std::time::Duration;

use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

use crate::clock::Moment;
use crate::types::watch;

/// Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct Unflushed(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// The first index of each append that waits for the disk, oldest first.
    appends: VecDeque<u64>,
    /// When the oldest of them began to wait, or the disk finished its predecessor.
    append_waits_since: Option<Moment>,
    /// When Raft began to wait for a vote or a truncation.
    raft_waits_since: Option<Moment>,
    has_failed: bool,
}

impl State {
    fn is_flushed(&self, index: u64) -> bool {
        self.appends.front().is_none_or(|first| *first > index)
    }
}

impl Default for Unflushed {
    fn default() -> Self {
        Self(watch::Sender::new(State::default()))
    }
}

impl Unflushed {
    /// Whether no append waits for the disk.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.borrow().appends.is_empty()
    }

    /// Whether no append up to `index` waits for the disk.
    pub(crate) fn is_flushed(&self, index: u64) -> bool {
        self.0.borrow().is_flushed(index)
    }

    /// Waits until [`Self::is_flushed`] holds. Fails if an append up to `index` could not be written.
    pub(crate) async fn flushed(&self, index: u64) -> io::Result<()> {
        if self.is_flushed(index) {
            return Ok(());
        }
        let mut states = self.0.subscribe();
        loop {
            let has_failed = self.0.borrow().has_failed;
            if self.is_flushed(index) {
                return Ok(());
            }
            if has_failed {
                return Err(io::Error::other("the Raft log cannot be written"));
            }
            // Cannot fail, because `self` is a sender.
            let _ = states.changed().await;
        }
    }

    /// Returns at once, unless an append has waited for longer than `limit`. Then it waits for that append.
    pub(crate) async fn await_stalled(&self, limit: Duration) -> io::Result<()> {
        let oldest = {
            let state = self.0.borrow();
            state.appends.front().copied().zip(state.append_waits_since)
        };
        match oldest {
            Some((index, since)) if Moment::now().since(since) > limit => self.flushed(index).await,
            _ => Ok(()),
        }
    }

    /// For how long a write of any kind has waited without progress of the disk.
    pub(crate) fn stalled_for(&self) -> Duration {
        let state = self.0.borrow();
        let waits = [state.append_waits_since, state.raft_waits_since];
        let since = waits.into_iter().flatten().min();
        since.map_or(Duration::ZERO, |since| Moment::now().since(since))
    }

    /// Records an append that begins at `first_index`. [`Self::finish_append`] must follow.
    pub(super) fn begin_append(&self, first_index: u64) {
        self.change_quietly(|state| {
            state.append_waits_since.get_or_insert_with(Moment::now);
            state.appends.push_back(first_index);
        });
    }

    /// Takes the result of the oldest append. After a failure, no later one counts as flushed.
    pub(super) fn finish_append(&self, result: &io::Result<()>) {
        self.0.send_if_modified(|state| {
            state.has_failed |= result.is_err();
            if !state.has_failed {
                state.appends.pop_front();
                state.append_waits_since = state.appends.front().map(|_| Moment::now());
            }
            true
        });
    }

    /// Runs a write during which Raft takes no request.
    pub(super) async fn blocking_raft<T>(&self, write: impl Future<Output = T>) -> T {
        self.change_quietly(|state| state.raft_waits_since = Some(Moment::now()));
        let _ended = DropGuard::new(self, |unflushed| {
            unflushed.change_quietly(|state| state.raft_waits_since = None);
        });
        write.await
    }

    /// A change for which nothing waits.
    fn change_quietly(&self, change: impl FnOnce(&mut State)) {
        self.0.send_if_modified(|state| {
            change(state);
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Waits until the clock shows that the disk has stalled.
    fn await_tick(unflushed: &Unflushed) {
        let began = Moment::now();
        while Moment::now() == began {
            std::hint::spin_loop();
        }
        assert!(unflushed.stalled_for() > Duration::ZERO);
    }

    #[test]
    fn a_wait_ends_with_the_flush_of_its_entry_or_with_a_failure() {
        let unflushed = Unflushed::default();
        (20..23).for_each(|index| unflushed.begin_append(index));
        let is_flushed = |index| {
            unflushed
                .flushed(index)
                .now_or_never()
                .map(|end| end.is_ok())
        };
        assert_eq!([19, 20].map(is_flushed), [Some(true), None]);
        unflushed.finish_append(&Ok(()));
        assert_eq!([20, 21].map(is_flushed), [Some(true), None]);
        unflushed.finish_append(&Err(io::Error::other("full")));
        unflushed.finish_append(&Ok(()));
        assert_eq!([20, 21].map(is_flushed), [Some(true), Some(false)]);
    }

    #[test]
    fn only_an_append_that_has_waited_too_long_holds_up_its_node() {
        let unflushed = Unflushed::default();
        unflushed.begin_append(20);
        await_tick(&unflushed);
        assert!(unflushed.await_stalled(HOUR).now_or_never().is_some());
        let mut held = Box::pin(unflushed.await_stalled(Duration::ZERO));
        assert!(held.as_mut().now_or_never().is_none());
        unflushed.begin_append(21);
        unflushed.finish_append(&Ok(()));
        assert!(held.now_or_never().is_some(), "the disk works again");
    }

    #[test]
    fn a_vote_counts_as_a_stall_until_it_is_written() {
        let unflushed = Unflushed::default();
        let mut vote = Box::pin(unflushed.blocking_raft(std::future::pending::<()>()));
        assert!(vote.as_mut().now_or_never().is_none());
        await_tick(&unflushed);
        drop(vote);
        assert_eq!(unflushed.stalled_for(), Duration::ZERO);
    }
}
