//! Sends one batch, and reacts to the target's answer.

use super::{
    letters::Letters,
    open_letters::Order,
    pace::BatchSizing,
    probes::Probing,
    retries::Retrying,
    selection::{Selected, Selection, damaged, select},
    window::Window,
};
use crate::{
    DeadLetter, Refusal, calls,
    fork::NO_FINGERPRINT,
    recorder::Recorder,
    run::{Run, Setback},
    turns::Turn,
};
use raftmq_connector_api::{
    Batch, Failure, Message, Position, Setup, Sink,
    retry::{Answer, RetryPolicy, Step},
};
use raftmq_mqtt::budget::Part;
use raftmq_store::{StoredEntry, streams::Progress};
use raftmq_telemetry::clock::steady_ms;
use std::ops::Range;
use tokio::time::Instant;

/// The memory that describes one message of a batch.
const DESCRIPTION_BYTES: usize = size_of::<StoredEntry>() + size_of::<Message<'static>>();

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
    pub pace: &'a mut BatchSizing,
    /// The lane sends the entries below this number.
    pub end: u64,
}

/// The end of an attempt that leaves the connection in use.
enum Attempted {
    /// The lane continues at this number.
    Next(u64),
    /// A message has failed alone, and the position holds.
    Held(Step, Failure),
}

/// One connection to the target.
pub(super) struct Delivery<'a> {
    pub run: &'a Run,
    pub setup: &'a Setup,
    pub recorder: &'a Recorder,
    pub origin: &'a str,
    pub selection: Selection<'a>,
    pub probing: &'a mut Probing,
    pub retrying: &'a mut Retrying,
    pub order: &'a mut Order,
    pub policy: RetryPolicy,
    /// The end of the lane of the dead letters.
    pub resend_before: u64,
    pub letters: &'a mut Letters,
    pub sink: Box<dyn Sink>,
    /// The position that the sink has last read or written.
    pub stored: Option<Position>,
    /// When the target has last shown that it has this position.
    pub seen_at: Instant,
    pub writes_ahead_from: Option<std::time::Instant>,
}

impl<'a> Delivery<'a> {
    /// Attempts the next batch of a lane. Returns `false` if it has none.
    pub async fn step(&mut self, lane: &mut Lane<'_>) -> Result<bool, Setback> {
        if lane.window.next() >= lane.end {
            return Ok(false);
        }
        let run = self.run;
        let files = run.engine.store.queues().streams();
        let mut turn = None;
        let mut clear_end = lane.end;
        let (length, needed) = loop {
            lane.window.limits = run.batch_limits();
            let filled = lane.window.fill(files).await;
            let first = lane.window.next();
            let gap = filled.map_err(|error| run.unreadable(lane.window.stream, first, error))?;
            if gap > 0 {
                self.skip(lane.kind, first - gap..first);
            }
            let Some(end) = self.pass_done(lane).await? else {
                return Ok(true);
            };
            // A retry can need a turn of its own.
            if lane.kind == LaneKind::Messages && turn.is_none() {
                clear_end = Box::pin(self.clear_way(lane)).await?;
            }
            let most = end.min(clear_end.max(first + 1)).saturating_sub(first);
            let most = most.min(lane.pace.length_from(first));
            let Some((length, needed)) = self.fitting_batch(lane, most)? else {
                return Ok(false);
            };
            let bytes = lane.window.bytes() + needed;
            if length > 1
                || bytes
                    <= turn
                        .as_ref()
                        .map_or(run.room.own_bytes(), |it: &Turn| it.bytes)
            {
                break (length, needed);
            }
            drop(turn);
            turn = run.turns.try_take(bytes);
            if turn.is_some() {
                break (length, needed);
            }
            // The stream keeps the message meanwhile.
            lane.window.forget();
            run.engine.budget.of(Part::Connectors).count_limited();
            turn = run
                .unless_stopped(run.turns.take(bytes + lane.window.limits.bytes))
                .await?;
        };
        Box::pin(self.write_ahead(lane, length)).await?;
        let counted = run.room.hold(lane.window.bytes() + needed);
        let (first, entries) = (lane.window.next(), lane.window.batch(length));
        run.permission().await?;
        let sending = self.attempt(lane.kind, lane.pace, first, entries);
        let (attempted, ahead) = futures::join!(sending, lane.window.read_behind(entries, files));
        // The next `fill` meets a fault again, and reports it.
        lane.window.add(ahead.unwrap_or_default());
        let held = match attempted? {
            Attempted::Next(next) => {
                lane.window.pass(next);
                None
            }
            Attempted::Held(step, failure) => Some((step, failure)),
        };
        drop(counted);
        if let Some(_turn) = turn {
            // The other lane may need a turn before this one goes on.
            lane.window.forget();
            if self.sink.keeps_buffers() {
                self.renew_sink().await?;
            }
        }
        if let Some((step, failure)) = held {
            let _counted = run.room.hold(lane.window.bytes());
            Box::pin(self.hold(step, failure)).await?;
        }
        Ok(true)
    }

    /// Passes the next entries if they need no batch, and returns `None`. Otherwise the batch ends before the result.
    async fn pass_done(&mut self, lane: &mut Lane<'_>) -> Result<Option<u64>, Setback> {
        let first = lane.window.next();
        let passed = if lane.kind == LaneKind::DeadLetters {
            let entries = lane.window.batch(lane.end.saturating_sub(first));
            let has_successor = |number| self.letters.was_refused_again(number);
            let passing = self
                .recorder
                .pass_unchosen(&self.run.connector, entries, has_successor);
            match passing.await? {
                (0, chosen) => return Ok(Some(first + chosen as u64)),
                (passed, _) => passed as u64,
            }
        } else {
            match self.probing.ahead {
                Some(ahead) if ahead == first => self.recorder.note(|progress| {
                    (progress.next, progress.confirmed) = (first + 1, first + 1);
                    progress.sent += 1;
                }),
                ahead => return Ok(Some(ahead.filter(|it| *it > first).unwrap_or(lane.end))),
            }
            self.probing.ahead = None;
            self.setup.carryover.lock().confirmed.remove(&first);
            self.order.just_failed.clear();
            self.run.report.sent(1, 0);
            1
        };
        lane.window.pass(first + passed);
        Ok(None)
    }

    pub async fn renew_sink(&mut self) -> Result<(), Setback> {
        let (run, setup) = (self.run, self.setup);
        let opening = async { run.target.open_sink(setup).await };
        let opening = calls::opened(setup, opening);
        let opened = run.unless_stopped(opening).await??;
        self.sink = opened.sink;
        match !self.sink.is_transactional() || opened.position == self.stored {
            true => Ok(()),
            false => Err(Setback::Superseded),
        }
    }

    /// The length of the next batch, and the memory that the sink needs for it. Only a single message can exceed the
    /// connector's own memory. `None`: there is no message.
    pub fn fitting_batch(
        &self,
        lane: &Lane<'_>,
        most: u64,
    ) -> Result<Option<(u64, usize)>, Setback> {
        let mut entries = lane.window.batch(most);
        let free = self
            .run
            .room
            .own_bytes()
            .saturating_sub(2 * lane.window.limits.bytes);
        while !entries.is_empty() {
            let mut letters = Vec::new();
            let selected = self.select(lane.kind, entries, &mut letters)?;
            let needed =
                self.sink.memory_for(&selected.messages) + entries.len() * DESCRIPTION_BYTES;
            if needed <= free || entries.len() == 1 {
                return Ok(Some((entries.len() as u64, needed)));
            }
            entries =
                &entries[..entries.len() / needed.div_ceil(free.max(1)).clamp(2, entries.len())];
        }
        Ok(None)
    }

    async fn attempt(
        &mut self,
        kind: LaneKind,
        pace: &mut BatchSizing,
        first: u64,
        entries: &[StoredEntry],
    ) -> Result<Attempted, Setback> {
        let mut letters = Vec::new();
        let selected = self.select(kind, entries, &mut letters)?;
        let numbers = first..first + entries.len() as u64;
        let attempted = self.send(kind, pace, numbers, &selected, entries).await?;
        if matches!(attempted, Attempted::Next(next) if next > first) {
            self.run
                .report
                .count(|counts| counts.looped += selected.looped);
        }
        Ok(attempted)
    }

    /// The messages of dead letters borrow from `letters`.
    pub fn select<'e: 's, 's>(
        &self,
        kind: LaneKind,
        entries: &'e [StoredEntry],
        letters: &'s mut Vec<DeadLetter<'e>>,
    ) -> Result<Selected<'s>, Setback>
    where
        'a: 's,
    {
        if kind == LaneKind::Messages {
            let salts = self
                .run
                .engine
                .salts(self.run.connector.stream.unwrap_or_default());
            return select(entries, self.origin, &salts, &self.selection, self.letters);
        }
        *letters = entries
            .iter()
            .map(DeadLetter::parse)
            .collect::<Result<_, _>>()
            .map_err(damaged)?;
        let all = entries.iter().map(|it| it.sequence).zip(&*letters);
        let open = all.filter(|(number, _)| !self.letters.was_refused_again(*number));
        let (numbers, messages) = open
            .map(|(number, it)| (number, it.message(self.origin)))
            .unzip();
        Ok(Selected {
            messages,
            numbers,
            looped: 0,
        })
    }

    /// Passes numbers that the stream has dropped.
    fn skip(&self, kind: LaneKind, numbers: Range<u64>) {
        let missed = numbers.end - numbers.start;
        let is_kept = |number: &u64| !numbers.contains(number);
        self.setup.carryover.lock().confirmed.retain(is_kept);
        self.recorder.note(|progress| {
            kind.move_to(numbers.end, progress);
            progress.missed += missed;
        });
        let text = format!("the stream dropped {missed} messages before they were sent");
        self.run.report.missed(missed, text);
    }

    async fn send(
        &mut self,
        kind: LaneKind,
        pace: &mut BatchSizing,
        numbers: Range<u64>,
        selected: &Selected<'_>,
        entries: &[StoredEntry],
    ) -> Result<Attempted, Setback> {
        let length = numbers.end - numbers.start;
        let Some(last) = selected.numbers.last() else {
            pace.grow(length);
            self.recorder
                .note(|progress| kind.move_to(numbers.end, progress));
            return Ok(Attempted::Next(numbers.end));
        };
        let mut position = self.position_behind(kind, numbers.end);
        if let (LaneKind::Messages, Some(entry)) = (kind, entries.last()) {
            position.fingerprint = self.run.fingerprint_of(entry);
        }
        let batch = Batch {
            messages: &selected.messages,
            position,
        };
        let limit = match batch.messages {
            [message]
                if kind == LaneKind::DeadLetters
                    || self.probing.triage.holds_at(message.sequence) =>
            {
                self.time_for(message)
            }
            _ => self.setup.timeout,
        };
        let began = Instant::now();
        let Err(failure) = self.write(limit, batch).await else {
            pace.taken(&numbers);
            if began.elapsed() < self.setup.timeout / 4 {
                pace.grow(length);
            }
            self.confirmed(kind, batch);
            return Ok(Attempted::Next(numbers.end));
        };
        let failed = numbers.start..last + 1;
        let [message] = &selected.messages[..] else {
            Box::pin(self.divide(pace, failed, &selected.numbers, failure)).await?;
            return Ok(Attempted::Next(numbers.start));
        };
        pace.repeat(failed);
        let mut refusal = None;
        match (&failure, kind) {
            _ if failure.answer() == Answer::Later => return Err(failure.into()),
            (_, LaneKind::DeadLetters) => {
                let entry = &entries[(last - numbers.start) as usize];
                refusal = self.refusal_of(&DeadLetter::parse(entry).map_err(damaged)?);
            }
            // The target has not seen the message, and a retry would end alike.
            (Failure::Unfit { .. }, LaneKind::Messages) => {}
            (Failure::BadMessage { reason, .. }, _) if self.sink.is_duplicate(reason) => {}
            (_, LaneKind::Messages) => match self.probing.failed(message.sequence, &failure) {
                Step::DeadLetter => {
                    self.order.just_failed.insert(message.place().topic);
                    refusal = Some(Refusal {
                        number: self.end_of_letters(),
                        at_ms: steady_ms(),
                    })
                }
                step => return Ok(Attempted::Held(step, failure)),
            },
        }
        // The answer may be all that was lost.
        Box::pin(self.recover_from(&failure)).await?;
        self.store_dead_letter(kind, message, &failure.to_string(), refusal, numbers.end)
            .await?;
        pace.refused(*last);
        Ok(Attempted::Next(numbers.end))
    }

    /// Plans the next attempt after a batch of several messages has failed. `Ok`: it follows at once.
    async fn divide(
        &mut self,
        pace: &mut BatchSizing,
        batch: Range<u64>,
        numbers: &[u64],
        failure: Failure,
    ) -> Result<(), Setback> {
        let index = match failure {
            Failure::BadMessage { index, .. } => index,
            Failure::Unfit { index, .. } => Some(index),
            _ => None,
        };
        if !failure.is_of_message() {
            let is_first = !pace.has_failed(batch.start);
            match failure {
                Failure::Busy { .. } if !is_first => pace.search(batch.clone(), None),
                _ => pace.repeat(batch.clone()),
            }
            if is_first && !self.probing.triage.expects_poison() {
                return Err(failure.into());
            }
            // A target that is down gets the same batch again.
            self.recover_from(&failure).await?;
        }
        pace.search(batch, index.and_then(|index| numbers.get(index).copied()));
        Ok(())
    }

    pub fn position_behind(&self, kind: LaneKind, end: u64) -> Position {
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
            fingerprint: NO_FINGERPRINT,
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

    pub fn confirmed(&mut self, kind: LaneKind, batch: Batch<'_>) {
        let (count, position) = (batch.messages.len() as u64, batch.position);
        (self.stored, self.seen_at) = (Some(position), Instant::now());
        if kind == LaneKind::Messages {
            // The probe has overtaken these messages, so it is sent again in its place.
            self.probing.ahead = None;
            self.probing.triage.accepted(position.next - 1);
            self.retrying.schedule.accepted();
            self.order.just_failed.clear();
        } else {
            self.order.taken_upto = position.next_dead_letter;
        }
        self.order.delivered(batch.messages);
        let skipped = self.sink.skipped();
        self.run.report.count(|counts| counts.skipped += skipped);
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
        self.run.report.works();
        self.run
            .report
            .sent(count, payloads.map(|payload| payload.len() as u64).sum());
    }

    pub async fn store_dead_letter(
        &mut self,
        kind: LaneKind,
        message: &Message<'_>,
        reason: &str,
        refusal: Option<Refusal>,
        next: u64,
    ) -> Result<(), Setback> {
        let is_resent = kind == LaneKind::DeadLetters;
        if !is_resent {
            self.recorder.check_room(reason).await?;
        }
        let letter = DeadLetter {
            reason: reason.into(),
            sequence: message.sequence,
            at_ms: message.at_ms,
            user: message.user.into(),
            source_id: "".into(),
            is_resent,
            salt: message.salt,
            refusal,
            generation: self.recorder.progress().generation,
            publication: message.publication,
        };
        let pass = |progress: &mut Progress| {
            kind.move_to(next, progress);
            progress.dead_letters += 1;
        };
        self.recorder.store(&[letter], pass).await?;
        self.run.report.works();
        self.run.report.dead_letter(reason);
        Ok(())
    }
}
