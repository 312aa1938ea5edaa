//! Chooses how AppendEntries requests travel to one peer: as gRPC calls, or over an [`EntryStream`].
//!
//! Only the errors of a call tell an ended process from a silent one, so every failure leads back to calls. No request
//! waits for a new connection.

use std::io;
use std::time::{Duration, Instant};

use futures::FutureExt;
use tokio::task::JoinHandle;

use super::entry_stream::EntryStream;

/// Limits the handshakes for a peer whose streams keep failing while it answers calls.
const BETWEEN_DIALS: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct AppendWay {
    state: State,
    dialed_at: Option<Instant>,
}

#[derive(Default)]
enum State {
    #[default]
    Calls,
    /// The last call was answered. A client for a single request, as reads use it, never opens a stream.
    Answered,
    Dialing(JoinHandle<io::Result<EntryStream>>),
    Open(Box<EntryStream>),
}

impl AppendWay {
    /// The stream for the next request, if there is one. Otherwise `dial` may start to open one.
    pub(super) fn take_stream<Dial>(
        &mut self,
        dial: impl FnOnce() -> Dial,
    ) -> Option<Box<EntryStream>>
    where
        Dial: Future<Output = io::Result<EntryStream>> + Send + 'static,
    {
        let may_dial = |at: Instant| at.elapsed() >= BETWEEN_DIALS;
        match std::mem::take(&mut self.state) {
            State::Open(stream) => return Some(stream),
            State::Dialing(task) if task.is_finished() => {
                return task.now_or_never()?.ok()?.ok().map(Box::new);
            }
            State::Answered if self.dialed_at.is_none_or(may_dial) => {
                self.dialed_at = Some(Instant::now());
                self.state = State::Dialing(tokio::spawn(dial()));
            }
            State::Dialing(task) => self.state = State::Dialing(task),
            State::Calls | State::Answered => {}
        }
        None
    }

    /// The stream, if it has been answered. A peer can still refuse a new one, and a notice would not show that.
    pub(super) fn take_answered_stream(&mut self) -> Option<Box<EntryStream>> {
        match std::mem::take(&mut self.state) {
            State::Open(stream) => Some(stream),
            other => {
                self.state = other;
                None
            }
        }
    }

    /// Returns a stream that has worked.
    pub(super) fn keep(&mut self, stream: Box<EntryStream>) {
        self.state = State::Open(stream);
    }

    pub(super) fn call_answered(&mut self) {
        if matches!(self.state, State::Calls) {
            self.state = State::Answered;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn open() -> impl Future<Output = io::Result<EntryStream>> {
        EntryStream::open(Box::new(tokio::io::empty()), Box::new(tokio::io::sink()))
    }

    #[tokio::test]
    async fn a_stream_follows_an_answered_call_and_a_failed_one_is_not_replaced_at_once() {
        let (mut way, dials) = (AppendWay::default(), Cell::new(0));
        let dial = || {
            dials.set(dials.get() + 1);
            open()
        };
        assert!(way.take_stream(dial).is_none());
        assert_eq!(dials.get(), 0);
        way.call_answered();
        assert!(way.take_stream(dial).is_none(), "no wait for the dial");
        way.call_answered();
        tokio::task::yield_now().await;
        assert!(way.take_answered_stream().is_none());
        let stream = way.take_stream(dial).expect("the new stream");
        way.keep(stream);
        assert!(way.take_answered_stream().is_some());

        let now = Instant::now();
        for (dialed_at, expected) in [(now + 100 * BETWEEN_DIALS, 1), (now - BETWEEN_DIALS, 2)] {
            way.dialed_at = Some(dialed_at);
            way.call_answered();
            assert!(way.take_stream(dial).is_none());
            assert_eq!(dials.get(), expected);
        }
    }
}
