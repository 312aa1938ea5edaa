//! The work of an outgoing relay that needs the node's store: it records dead letters, reads them for their retries, and reads
//! probes from behind the window.

use super::{
    from_stream::Supply,
    mapping::{Ends, Message, Unforwarded},
    pending::Pending,
    relay::{Ahead, Relay},
    settings::Entry,
    tally::Tally,
};
use futures::future::BoxFuture;
use raftmq_connector_api::retry::Retries;
use raftmq_mqtt::codec::{self, PACKET_SIZE_MAX, Packet, Version};
use raftmq_plugin_api::{Backlog, LetterChange, LetterState};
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
const RETRIED_BYTES: usize = 1 << 20;
/// The pause after such letters if the target has accepted none. It keeps poison messages from filling the line.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The messages of one read.
const READ_MESSAGES: usize = 256;

type Task<T> = Option<BoxFuture<'static, T>>;

/// The result of a task, if it has ended now.
fn ended<T>(task: &mut Task<T>, context: &mut Context<'_>) -> Option<T> {
    let Poll::Ready(result) = task.as_mut()?.as_mut().poll(context) else {
        return None;
    };
    *task = None;
    Some(result)
}

/// Dead letters as they were read.
#[derive(Default)]
struct Letters {
    messages: Vec<Message>,
    /// The numbers of the letters that have expired, or are no longer for the target.
    obsolete: Vec<u64>,
    /// Those for which there was no room.
    unread: Vec<u64>,
    problem: Option<String>,
}

pub(super) struct BacklogWork {
    backlog: Arc<dyn Backlog>,
    tally: Arc<Tally>,
    state: LetterState,
    look_at: Instant,
    recording: Task<(LetterChange, Result<(), String>)>,
    record_at: Instant,
    retries: Retries,
    /// The sequence numbers that remain of the operator's `resend`.
    resending: Option<Range<u64>>,
    unread: Vec<u64>,
    reading: Task<Letters>,
    read_at: Instant,
    peeking: Task<(Ahead, Vec<Option<Message>>)>,
}

impl BacklogWork {
    pub fn new(backlog: Arc<dyn Backlog>, tally: Arc<Tally>, now: Instant) -> BacklogWork {
        BacklogWork {
            backlog,
            tally,
            state: LetterState::default(),
            look_at: now,
            recording: None,
            record_at: now,
            retries: Retries::default(),
            resending: None,
            unread: Vec::new(),
            reading: None,
            read_at: now,
            peeking: None,
        }
    }

    /// Ready when the relay has changed. Call it after each event of the relay, and several times a second.
    pub fn poll(&mut self, relay: &mut Relay, now: Instant, context: &mut Context<'_>) -> Poll<()> {
        let mut has_changed = self.peek(relay, now, context);
        if relay.entry.reads_stream() {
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

    /// Call it only while no change is on its way, so that no order is executed twice.
    fn look(&mut self, relay: &mut Relay, now: Instant) {
        self.look_at = now + LOOK_INTERVAL;
        let before = std::mem::replace(&mut self.state, self.backlog.letters());
        if before.stream_id != self.state.stream_id {
            self.retries = Retries::default();
        }
        relay.extras.letters_end = self.state.end;
        self.tally.set_letters(self.state.count);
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
        // The store must know the letters that have arrived, or the next retry would send them again.
        let is_idle = self.reading.is_none()
            && self.recording.is_none()
            && relay.extras.change.removed.is_empty();
        if is_idle && relay.extras.letters.is_empty() && relay.is_connected() && now >= self.read_at
        {
            self.read_at = now + RETRY_PAUSE;
            let sequences = self.next_letters(relay, now);
            relay.extras.retained_since = (!sequences.is_empty()).then(Default::default);
            if !sequences.is_empty() {
                self.reading = Some(Box::pin(self.reader(relay).letters(sequences)));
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
        relay.extras.change.removed.extend(letters.obsolete);
        let messages = letters.messages.into_iter();
        relay.extras.letters = messages
            .map(|message| Pending::new(None, Some(message), now))
            .collect();
        relay.pump(now);
        true
    }

    /// The sequence numbers of the letters whose turn it is.
    fn next_letters(&mut self, relay: &mut Relay, now: Instant) -> Vec<u64> {
        let take_from = |numbers: &mut Range<u64>| {
            let mut found = self.backlog.letters_from(numbers.start, RETRIED_LETTERS);
            found.retain(|sequence| numbers.contains(sequence));
            numbers.start = found
                .get(RETRIED_LETTERS - 1)
                .map_or(numbers.end, |last| last + 1);
            found
        };
        if !self.unread.is_empty() {
            return std::mem::take(&mut self.unread);
        }
        relay.extras.change.has_resent |= self
            .resending
            .take_if(|numbers| numbers.is_empty())
            .is_some();
        if let Some(numbers) = &mut self.resending {
            return take_from(numbers);
        }
        let is_on = matches!(&relay.entry.supply, Supply::Stream { options, .. } if options.retries_letters);
        let Some(mut due) = self.retries.due(self.state.end, now).filter(|_| is_on) else {
            return Vec::new();
        };
        let found = take_from(&mut due.numbers);
        self.retries.tried(&due, due.numbers.start);
        found
    }
}

/// Reads messages, and maps them as the relay does.
struct Reader {
    backlog: Arc<dyn Backlog>,
    entry: Arc<Entry>,
    ends: Ends,
}

impl Reader {
    /// `None`: the message has expired, or is not for the target.
    fn mapped(&self, packet: &[u8]) -> Option<Result<Message, Unforwarded>> {
        let frame = codec::frame(packet, PACKET_SIZE_MAX).ok()??;
        let Packet::Publish(publish) = codec::decode(Version::V5, &frame).ok()? else {
            return None;
        };
        let is_wanted = !self.entry.reads_stream() || self.entry.wants(publish.topic);
        let mapped = is_wanted.then(|| self.entry.forwarded(&publish, &self.ends));
        mapped.filter(|mapped| *mapped != Err(Unforwarded::Loop))
    }

    async fn ahead(&self, ahead: Ahead) -> Vec<Option<Message>> {
        tokio::task::yield_now().await;
        let packets = match self.entry.reads_stream() {
            true => match self
                .backlog
                .read_stream(ahead.sequence + ahead.skipped + 1, READ_MESSAGES)
                .await
            {
                Ok(read) => read.into_iter().map(|stored| stored.packet).collect(),
                // The probes pass over a damaged part, which the node reports.
                Err(_) => vec![Vec::new(); READ_MESSAGES],
            },
            false => self
                .backlog
                .peek_queue(ahead.packet_id.get(), ahead.skipped as usize),
        };
        packets
            .iter()
            .map(|packet| self.mapped(packet)?.ok())
            .collect()
    }

    async fn letters(self, sequences: Vec<u64>) -> Letters {
        let mut letters = Letters::default();
        let mut bytes = 0;
        for sequence in sequences {
            if bytes >= RETRIED_BYTES {
                letters.unread.push(sequence);
                continue;
            }
            let read = self.backlog.read_stream(sequence, 1).await;
            let stored =
                read.map(|read| read.into_iter().find(|stored| stored.sequence == sequence));
            match stored.map(|stored| stored.map(|stored| self.mapped(&stored.packet))) {
                Ok(Some(Some(Ok(message)))) => {
                    bytes += message.payload.len();
                    letters.messages.push(message);
                }
                Ok(Some(None)) => letters.obsolete.push(sequence),
                // It has no valid topic at the target, or the stream has dropped it.
                Ok(_) => {}
                Err(problem) => letters.problem = Some(problem),
            }
        }
        if let Err(problem) = self.clear_outdated_retain(&mut letters.messages).await {
            letters.messages.retain(|message| !message.retain);
            letters.problem = Some(problem);
        }
        letters
    }

    /// Clears RETAIN of each letter for whose topic the stream has a later retained message.
    async fn clear_outdated_retain(&self, letters: &mut [Message]) -> Result<(), String> {
        let sequence_of = |message: &Message| message.stored.map_or(0, |stored| stored.sequence);
        let mut from = 0;
        while let Some(first) = letters.iter().find(|letter| letter.retain) {
            from = (sequence_of(first) + 1).max(from);
            let read = self.backlog.read_stream(from, READ_MESSAGES).await?;
            match read.last() {
                None => break,
                Some(_) if read[0].sequence != from => {
                    return Err("the stream has dropped it".to_owned());
                }
                Some(last) => from = last.sequence + 1,
            }
            let messages = read
                .iter()
                .filter_map(|stored| self.mapped(&stored.packet)?.ok());
            for later in messages.filter(|message| message.retain) {
                for letter in letters.iter_mut() {
                    letter.retain &=
                        letter.topic != later.topic || sequence_of(letter) >= sequence_of(&later);
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
