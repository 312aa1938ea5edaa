//! Follows the stream of a running entry: whether it exists, and how far the entry is behind.

use super::{Ended, Serving};
use crate::tally::StreamState;
use raftmq_telemetry::clock::wall_clock_ms;

impl Serving {
    /// Returns the number of messages that wait in the stream, and not in the queue.
    pub(super) fn follow_stream(&mut self) -> Result<usize, Ended> {
        let Some(name) = self.entry.stream() else {
            return Ok(0);
        };
        if self.entry.unfinished_former(&*self.host).is_some() {
            return Err(Ended::FormerReturned);
        }
        if !self.entry.is_leaving && self.relay.subscriptions.have_ended() && self.backlog() == 0 {
            return Err(Ended::Emptied);
        }
        let known = self.host.stream(name, &self.entry.local_client_id());
        if std::mem::replace(&mut self.lacks_stream, known.is_none()) && known.is_some() {
            self.relay.source_is_up(self.near.version(), false);
        }
        let oldest_ms = self.relay.oldest_stored_ms();
        let state = StreamState {
            problem: self.entry.stream_problem(known.as_ref()),
            is_missing: known.is_none(),
            age_seconds: oldest_ms.map_or(0, |at_ms| wall_clock_ms().saturating_sub(at_ms) / 1_000),
            full_in_seconds: known.as_ref().and_then(|it| it.full_in_seconds),
            letters_end_in_seconds: known
                .as_ref()
                .and_then(|known| known.letters_end_in_seconds),
        };
        self.tally.set_stream(&self.entry, state);
        Ok(known.map_or(0, |it| it.lag.try_into().unwrap_or(usize::MAX)))
    }
}
