//! The work of an outgoing relay that needs the node's store: it records dead letters, reads them for their retries, and reads
//! probes from behind the window.

mod reader;
mod rounds;

use super::{
    mapping::Message,
    pending::{Occasion, Pending},
    relay::{Ahead, Relay},
    tally::Tally,
};
use futures::future::BoxFuture;
use raftmq_connector_api::retry::{Retries, RetryPolicy};
use raftmq_plugin_api::{Backlog, LetterChange, LetterState};
use reader::{Letters, Reader};
use rounds::Rounds;
use std::{
    ops::Range,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

/// How often the bridge looks for the operator's orders. It is also the pause after a failure of the store.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The dead letters that are tried together.
const RETRIED_LETTERS: usize = 32;
/// The pause after such letters if the target has accepted none. It keeps poison messages from filling the line.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

type Task<T> = Option<BoxFuture<'static, T>>;

/// The result of a task, if it has ended now.
fn ended<T>(task: &mut Task<T>, context: &mut Context<'_>) -> Option<T> {
    let Poll::Ready(result) = task.as_mut()?.as_mut().poll(context) else {
        return None;
    };
    *task = None;
    Some(result)
}

pub(super) struct BacklogWork {
    backlog: Arc<dyn Backlog>,
    tally: Arc<Tally>,
    state: LetterState,
    look_at: Instant,
    recording: Task<(LetterChange, Result<(), String>)>,
    record_at: Instant,
    retries: Retries,
    rounds: Rounds,
    /// Set while the letters that are being read or tried belong to a round.
    occasion: Option<Occasion>,
    /// The sequence numbers that remain of the operator's `resend`.
    resending: Option<Range<u64>>,
    unread: Vec<u64>,
    reading: Task<Letters>,
    read_at: Instant,
    peeking: Task<(Ahead, Vec<Option<Message>>)>,
}

impl BacklogWork {
    pub fn new(
        backlog: Arc<dyn Backlog>,
        tally: Arc<Tally>,
        relay: &mut Relay,
        now: Instant,
    ) -> BacklogWork {
        let mut work = BacklogWork {
            backlog,
            tally,
            state: LetterState::default(),
            look_at: now,
            recording: None,
            record_at: now,
            retries: Retries::default(),
            rounds: Rounds::default(),
            occasion: None,
            resending: None,
            unread: Vec::new(),
            reading: None,
            read_at: now,
            peeking: None,
        };
        if relay.entry.reads_stream() {
            work.read_state(relay, now);
        }
        work
    }

    /// Ready when the relay has changed. Call it after each event of the relay, and several times a second.
    pub fn poll(&mut self, relay: &mut Relay, now: Instant, context: &mut Context<'_>) -> Poll<()> {
        // The reader of a new bridge exists from its first message on.
        if relay.entry.reads_stream() && self.state.stream_id == 0 && relay.pending() > 0 {
            self.read_state(relay, now);
        }
        let mut has_changed = self.peek(relay, now, context);
        if relay.entry.reads_stream() {
            has_changed |= self.recall(relay, now, context);
            has_changed |= self.end_overdue_round(relay, now);
            has_changed |= self.retry(relay, now, context);
            has_changed |= self.record(relay, now, context);
        }
        if has_changed {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    fn reader(&self, relay: &Relay) -> Reader {
        Reader {
            backlog: self.backlog.clone(),
            entry: relay.entry.clone(),
            inherited: relay.inherited.clone(),
            ends: relay.ends.clone(),
        }
    }

    fn peek(&mut self, relay: &mut Relay, now: Instant, context: &mut Context<'_>) -> bool {
        let wanted = relay.wanted_ahead(now);
        if let Some(ahead) = wanted.filter(|_| self.peeking.is_none()) {
            let reader = self.reader(relay);
            self.peeking = Some(Box::pin(async move { (ahead, reader.ahead(ahead).await) }));
        }
        let Some((ahead, messages)) = ended(&mut self.peeking, context) else {
            return false;
        };
        if wanted == Some(ahead) {
            relay.probe_among(ahead.skipped, messages, now);
        }
        true
    }

    fn read_state(&mut self, relay: &mut Relay, now: Instant) {
        let before = std::mem::replace(&mut self.state, self.backlog.letters());
        if before.stream_id != self.state.stream_id {
            self.retries = Retries::default();
            self.begin_recall(relay, now);
        }
        if self.state.count == 0 && relay.extras.change.added.is_empty() {
            relay.order.open.clear();
        }
        relay.extras.letters_end = self.state.end;
        self.tally.set_letters(self.state.count);
    }

    /// Call it only while no change is on its way, so that no order is executed twice.
    fn look(&mut self, relay: &mut Relay, now: Instant) {
        self.look_at = now + LOOK_INTERVAL;
        self.read_state(relay, now);
        if self.state.must_skip && !std::mem::replace(&mut relay.extras.change.has_skipped, true) {
            relay.skip_oldest(now);
        }
        if self.state.must_resend && self.resending.is_none() && !relay.extras.change.has_resent {
            self.resending = Some(0..self.state.end);
            relay.topics = Default::default();
        }
    }

    fn record(&mut self, relay: &mut Relay, now: Instant, context: &mut Context<'_>) -> bool {
        if self.recording.is_none() && now >= self.look_at {
            self.look(relay, now);
        }
        let open = &mut relay.extras.change;
        if self.recording.is_none() && now >= self.record_at && *open != LetterChange::default() {
            let change = std::mem::take(open);
            // The cluster removes before it adds, and a round can deliver a letter before it is stored.
            open.removed.extend(
                change
                    .removed
                    .iter()
                    .filter(|sequence| change.added.contains(sequence)),
            );
            let backlog = self.backlog.clone();
            self.recording = Some(Box::pin(async move {
                let result = backlog.change_letters(&change).await;
                (change, result)
            }));
        }
        let Some((mut change, result)) = ended(&mut self.recording, context) else {
            return false;
        };
        if let Err(problem) = result {
            open.added.append(&mut change.added);
            open.removed.append(&mut change.removed);
            open.has_resent |= change.has_resent;
            open.has_skipped |= change.has_skipped;
            self.record_at = now + LOOK_INTERVAL;
            self.tally.failed(
                &relay.entry,
                &format!("a dead letter cannot be stored: {problem}"),
            );
        }
        if !change.removed.is_empty() {
            self.read_at = now;
        }
        change
            .added
            .iter()
            .for_each(|sequence| self.retries.include(*sequence));
        relay.letters_are_stored(&change.added, now);
        true
    }

    fn retry(&mut self, relay: &mut Relay, now: Instant, context: &mut Context<'_>) -> bool {
        if std::mem::take(&mut relay.extras.has_acceptance) {
            self.retries.accepted();
        }
        let was_awaited = relay.order.awaited.is_some();
        if self.reading.is_none()
            && relay.extras.letters.is_empty()
            && relay.is_connected()
            && !relay.order.is_recalling
        {
            let sequences = self.next_letters(relay, now);
            relay.extras.retained_since =
                (!sequences.is_empty() && self.occasion.is_none()).then(Default::default);
            if !sequences.is_empty() {
                self.reading = Some(Box::pin(
                    self.reader(relay).letters(sequences, self.occasion),
                ));
            } else if was_awaited {
                relay.end_awaited_round(now);
                return true;
            }
        }
        let Some(letters) = ended(&mut self.reading, context) else {
            return false;
        };
        if let Some(problem) = letters.problem {
            self.tally.failed(
                &relay.entry,
                &format!("a dead letter cannot be read: {problem}"),
            );
        }
        self.unread = letters.unread;
        self.rounds.forget(&letters.obsolete, relay);
        relay.extras.change.removed.extend(letters.obsolete);
        let messages = letters.messages.into_iter();
        relay.extras.letters = messages
            .map(|message| Pending {
                occasion: self.occasion,
                ..Pending::new(None, Some(message), now)
            })
            .collect();
        relay.pump(now);
        true
    }

    /// The sequence numbers of the letters whose turn it is.
    fn next_letters(&mut self, relay: &mut Relay, now: Instant) -> Vec<u64> {
        if !self.unread.is_empty() {
            return std::mem::take(&mut self.unread);
        }
        self.end_attempts(relay);
        if relay.order.awaited.is_some() {
            return self.letters_of_round(Occasion::NextMessage, relay);
        }
        // The store must know the letters that have arrived, or the next retry would send them again.
        if self.recording.is_some() || !relay.extras.change.removed.is_empty() || now < self.read_at
        {
            return Vec::new();
        }
        self.read_at = now + RETRY_PAUSE;
        let take_from = |numbers: &mut Range<u64>| {
            let mut found = self.backlog.letters_from(numbers.start, RETRIED_LETTERS);
            found.retain(|sequence| numbers.contains(sequence));
            numbers.start = found
                .get(RETRIED_LETTERS - 1)
                .map_or(numbers.end, |last| last + 1);
            found
        };
        relay.extras.change.has_resent |= self
            .resending
            .take_if(|numbers| numbers.is_empty())
            .is_some();
        if let Some(numbers) = &mut self.resending {
            return take_from(numbers);
        }
        let policy = relay.entry.retry_policy();
        if policy == RetryPolicy::KeepNewer {
            return self.letters_of_due_topics(relay, now);
        }
        let Some(mut due) = self
            .retries
            .due(self.state.end, now)
            .filter(|_| policy == RetryPolicy::Always)
        else {
            return Vec::new();
        };
        let found = take_from(&mut due.numbers);
        self.retries.tried(&due, due.numbers.start);
        found
    }
}
