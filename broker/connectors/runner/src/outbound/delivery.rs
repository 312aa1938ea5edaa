//! Sends one batch, and reacts to the target's answer.

use super::{pace::Pace, refusals::Refusals, selection::Selection, window::Window};
use crate::{
    DeadLetter,
    calls::guarded,
    recorder::Recorder,
    run::{Run, Setback},
    status::State,
};
use raftmq_connector_api::{Batch, Failure, Message, Position, Setup, Sink};
use raftmq_mqtt::publication::FrameSeries;
use raftmq_store::{StoredEntry, streams::Progress};
use std::ops::Range;
use tokio::time::Instant;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LaneKind {
    Messages,
    DeadLetters,
}

impl LaneKind {
    fn move_to(self, next: u64, progress: &mut Progress) {
        match self {
            LaneKind::Messages => progress.next = next,
            LaneKind::DeadLetters => progress.next_dead_letter = next,
        }
    }
}

/// One of the two streams of a connector.
pub(super) struct Lane<'a> {
    pub kind: LaneKind,
    pub window: Window,
    pub pace: &'a mut Pace,
    /// The lane sends the entries below this number.
    pub end: u64,
}

/// The messages of consecutive entries.
#[derive(Default)]
struct Selected<'e> {
    messages: Vec<Message<'e>>,
    /// For each message, the number of its entry. A dead letter has another than its message.
    numbers: Vec<u64>,
    looped: u64,
}

/// One connection to the target.
pub(super) struct Delivery<'a> {
    pub run: &'a Run,
    pub setup: &'a Setup,
    pub recorder: &'a Recorder,
    pub origin: &'a str,
    pub selection: Selection<'a>,
    pub refusals: &'a mut Refusals,
    pub sink: Box<dyn Sink>,
    /// The position that the sink has last read or written.
    pub stored: Option<Position>,
}

impl Delivery<'_> {
    /// Attempts the next batch of a lane. Returns `false` if it has none.
    pub async fn step(&mut self, lane: &mut Lane<'_>) -> Result<bool, Setback> {
        if lane.window.next() >= lane.end {
            return Ok(false);
        }
        let run = self.run;
        let files = run.engine.store.queues().streams();
        lane.window.limits = run.batch_limits();
        let gap = lane.window.fill(files).await?;
        let first = lane.window.next();
        if gap > 0 {
            self.skip(lane.kind, first - gap..first);
        }
        let entries = lane.window.batch(
            lane.pace
                .length_from(first)
                .min(lane.end.saturating_sub(first)),
        );
        if entries.is_empty() {
            return Ok(false);
        }
        run.permission().await?;
        let sending = self.attempt(lane.kind, lane.pace, first, entries);
        let (next, ahead) = futures::join!(sending, lane.window.read_behind(entries, files));
        let next = next?;
        // The next `fill` meets a fault again, and reports it.
        lane.window.add(ahead.unwrap_or_default());
        lane.window.pass(next);
        Ok(true)
    }

    /// Returns the number at which the lane continues.
    async fn attempt(
        &mut self,
        kind: LaneKind,
        pace: &mut Pace,
        first: u64,
        entries: &[StoredEntry],
    ) -> Result<u64, Setback> {
        let (numbers, origin) = (first..first + entries.len() as u64, self.origin);
        let letters: Vec<DeadLetter<'_>>;
        let selected = match kind {
            LaneKind::Messages => select(entries, origin, &self.selection)?,
            LaneKind::DeadLetters => {
                letters = entries
                    .iter()
                    .map(DeadLetter::parse)
                    .collect::<Result<_, _>>()
                    .map_err(damaged)?;
                Selected {
                    messages: letters
                        .iter()
                        .map(|letter| letter.message(origin))
                        .collect(),
                    numbers: numbers.clone().collect(),
                    looped: 0,
                }
            }
        };
        let next = self.send(kind, pace, numbers, &selected).await?;
        if next > first {
            self.run
                .report
                .count(|counts| counts.looped += selected.looped);
        }
        Ok(next)
    }

    /// Passes numbers that the stream has dropped.
    fn skip(&self, kind: LaneKind, numbers: Range<u64>) {
        let missed = numbers.end - numbers.start;
        self.recorder.note(|progress| {
            kind.move_to(numbers.end, progress);
            progress.missed += missed;
        });
        self.run.report.missed(missed);
    }

    async fn send(
        &mut self,
        kind: LaneKind,
        pace: &mut Pace,
        numbers: Range<u64>,
        selected: &Selected<'_>,
    ) -> Result<u64, Setback> {
        let Some(last) = selected.numbers.last() else {
            pace.grow();
            self.recorder
                .note(|progress| kind.move_to(numbers.end, progress));
            return Ok(numbers.end);
        };
        let position = self.position_behind(kind, numbers.end);
        let batch = Batch {
            messages: &selected.messages,
            position,
        };
        let (setup, began, sink) = (self.setup, Instant::now(), &mut self.sink);
        let answer = guarded(setup, setup.timeout, "a batch", async {
            sink.write(batch).await
        })
        .await;
        match answer {
            Ok(()) => {
                pace.confirmed();
                if began.elapsed() < setup.timeout / 4 {
                    pace.grow();
                }
                self.confirmed(kind, batch);
                Ok(numbers.end)
            }
            Err(Failure::BadMessage { reason, .. }) if selected.messages.len() == 1 => {
                self.store_dead_letter(kind, &selected.messages[0], &reason, numbers.end)
                    .await?;
                pace.refused(*last);
                Ok(numbers.end)
            }
            Err(Failure::BadMessage { index, .. }) => {
                match index.and_then(|index| selected.numbers.get(index)) {
                    Some(number) => pace.isolate(*number),
                    None => pace.halve(last + 1),
                }
                Ok(numbers.start)
            }
            Err(failure) => {
                // The server may enforce the same time limit, and be a little earlier.
                match began.elapsed() >= setup.timeout * 9 / 10 {
                    true => pace.timed_out(numbers),
                    false => pace.failed(numbers),
                }
                Err(failure.into())
            }
        }
    }

    fn position_behind(&self, kind: LaneKind, end: u64) -> Position {
        let Progress {
            generation,
            next,
            next_dead_letter,
            ..
        } = self.recorder.progress();
        let own = Position {
            generation,
            next,
            next_dead_letter,
        };
        match kind {
            LaneKind::Messages => Position { next: end, ..own },
            // A sink recognises resent letters by a position that is otherwise unchanged.
            LaneKind::DeadLetters => Position {
                next_dead_letter: end,
                ..self.stored.unwrap_or(own)
            },
        }
    }

    fn confirmed(&mut self, kind: LaneKind, batch: Batch<'_>) {
        let (count, position) = (batch.messages.len() as u64, batch.position);
        self.stored = Some(position);
        self.refusals.stored(count);
        self.recorder.note(|progress| {
            progress.sent += count;
            match kind {
                LaneKind::Messages => {
                    (progress.next, progress.confirmed) = (position.next, position.next)
                }
                LaneKind::DeadLetters => progress.next_dead_letter = position.next_dead_letter,
            }
        });
        let payloads = batch
            .messages
            .iter()
            .map(|message| message.publication.payload);
        self.run
            .report
            .sent(count, payloads.map(|payload| payload.len() as u64).sum());
    }

    async fn store_dead_letter(
        &mut self,
        kind: LaneKind,
        message: &Message<'_>,
        reason: &str,
        next: u64,
    ) -> Result<(), Setback> {
        let is_resent = kind == LaneKind::DeadLetters;
        if !is_resent {
            self.recorder.check_room(reason).await?;
        }
        if !is_resent
            && self
                .refusals
                .holds(message.publication.publisher, Instant::now())
        {
            let why = format!("the target refuses nearly all messages: {reason}");
            return Err(Setback::Failed(State::Held, why));
        }
        let letter = DeadLetter {
            reason: reason.into(),
            sequence: message.sequence,
            at_ms: message.at_ms,
            user: message.user.into(),
            source_id: "".into(),
            is_resent,
            publication: message.publication,
        };
        self.recorder
            .store(&[letter], |progress| kind.move_to(next, progress))
            .await?;
        self.run.report.dead_letter(reason);
        Ok(())
    }
}

fn damaged(why: String) -> Setback {
    Setback::Failed(State::Misconfigured, why)
}

fn select<'e>(
    entries: &'e [StoredEntry],
    origin: &'e str,
    selection: &Selection<'_>,
) -> Result<Selected<'e>, Setback> {
    let (mut selected, mut frames) = (Selected::default(), FrameSeries::default());
    selected.messages.reserve(entries.len());
    for entry in entries {
        let (sequence, at_ms) = (entry.sequence, entry.at_ms);
        let parsed = frames.parse(&entry.frame);
        let (publication, _) =
            parsed.map_err(|error| damaged(format!("message {sequence} is damaged: {error}")))?;
        let message = Message {
            origin,
            sequence,
            at_ms,
            user: &entry.user,
            publication,
        };
        if !selection.matches(&message) {
            continue;
        }
        if selection.has_looped(&message) {
            selected.looped += 1;
        } else {
            selected.messages.push(message);
            selected.numbers.push(sequence);
        }
    }
    Ok(selected)
}
