//! Collects the evidence for a [trial](super::trial): signs of life, and witnesses.
//!
//! | target | witness | cost |
//! | --- | --- | --- |
//! | with transactions | any message, in a transaction that is rolled back | none |
//! | without | the last message that it has taken | a repeat |
//! | without, and it has taken none, or refuses the repeat | the next message that it takes | that one comes early, if the target recovers just then |

use super::{
    delivery::{Delivery, LaneKind},
    trial::{Hint, are_alike},
};
use crate::{calls::guarded, run::Setback, status::State};
use raftmq_connector_api::{Batch, Failure};
use raftmq_store::{ReadLimits, streams::StreamId};
use std::time::Duration;
use tokio::time::Instant;

const ONE: ReadLimits = ReadLimits {
    messages: 1,
    bytes: 0,
};
/// The entries before the position among which the hearing looks for a message of the connector.
const BACK_ENTRIES_MAX: u64 = 1_000;
/// The attempts for one witness of a target without transactions.
const WITNESS_ATTEMPTS: u32 = 3;
/// The rehearsals in each direction before a longer search.
const REHEARSALS: u64 = 3;
/// The later messages of a first search, if the target has blamed the suspect and if it has not. Each further search
/// tries four times as many.
const TOLD_SEARCH_MESSAGES: u64 = 256;
const OTHER_SEARCH_MESSAGES: u64 = 2;
/// Searches take this part of the time, so a target seldom recovers during one.
const SEARCH_TIME_DIVISOR: u32 = 50;
const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(300);
/// The time limit for a sign of life, unless the connector's is shorter.
const KNOCK_TIME: Duration = Duration::from_secs(10);

/// The answer of the target to one or more witnesses.
enum Testimony {
    Taken,
    Refused(Failure),
    /// There is no such message.
    Absent,
}

impl Delivery<'_> {
    pub async fn knock(&mut self) -> Result<(), Failure> {
        let (setup, sink) = (self.setup, &mut self.sink);
        let limit = setup.timeout.min(KNOCK_TIME);
        guarded(setup, limit, "a test", async { sink.knock().await }).await
    }

    /// Makes the sink usable after a failure.
    pub async fn recover_from(&mut self, failure: &Failure) -> Result<(), Setback> {
        match failure {
            Failure::Superseded | Failure::Busy { .. } => Err(failure.clone().into()),
            _ if failure.is_of_message() => Ok(()),
            _ => self.renew_sink().await,
        }
    }

    /// Whether the target answers a request without messages otherwise than with `failure`. A server may refuse such a
    /// request for being empty.
    pub async fn is_alive_after(&mut self, failure: &Failure) -> Result<bool, Setback> {
        if self.trial.refuses_knocks && failure.is_of_message() {
            return Ok(true);
        }
        match self.knock().await {
            Ok(()) => Ok(true),
            Err(refusal) if refusal.is_of_message() => Ok(!are_alike(&refusal, failure)),
            Err(other) => Err(other.into()),
        }
    }

    /// Hears the target on the suspect, which has just failed. `Ok`: the suspect is to be sent again at once.
    pub async fn hear(&mut self, kind: LaneKind, failure: Failure) -> Result<(), Setback> {
        let heard = self.collect(kind, &failure).await;
        if let (Err(_), Some(suspect)) = (&heard, &mut self.trial.suspect) {
            suspect.acquit();
        }
        match heard? {
            Hint::Doubtful => Err(failure.into()),
            Hint::Told | Hint::Familiar => Ok(()),
        }
    }

    /// Fails unless the evidence points to the suspect.
    async fn collect(&mut self, kind: LaneKind, failure: &Failure) -> Result<Hint, Setback> {
        let suspect = self.trial.suspect.as_ref().ok_or(Setback::Superseded)?;
        let (hint, was_alive) = (suspect.hint, suspect.is_target_alive);
        let needs_witness = suspect.needs_witness();
        if hint == Hint::Doubtful && suspect.failures == 1 {
            return Ok(hint);
        }
        self.recover_from(failure).await?;
        let is_transactional = self.sink.is_transactional();
        let is_alive = is_transactional || self.is_alive_after(failure).await?;
        if !is_alive && !self.trial.is_rare_due(Instant::now()) {
            return Err(refuses_all(failure));
        }
        if let Some(suspect) = &mut self.trial.suspect {
            (suspect.is_target_alive, suspect.has_outvoted_knock) = (is_alive, !is_alive);
        }
        // The target may have recovered just now, and a witness would then be a needless repeat.
        if is_alive && (!needs_witness || !was_alive && !is_transactional) {
            return Ok(hint);
        }
        let testimony = match (kind, is_transactional) {
            // Nothing is at stake for a message that is a dead letter already.
            (LaneKind::DeadLetters, _) if hint == Hint::Told && is_alive => Testimony::Taken,
            (LaneKind::DeadLetters, _) => match self.earlier_witness().await? {
                Testimony::Absent => Testimony::Taken,
                testimony => testimony,
            },
            (LaneKind::Messages, true) => self.rehearsed_witness().await?,
            (LaneKind::Messages, false) => self.sent_witness(failure).await?,
        };
        match testimony {
            Testimony::Taken => self.trial.witnessed(Instant::now()),
            Testimony::Absent if hint == Hint::Told && is_alive => {
                let why = format!(
                    "the target refuses the next message, and has taken no other yet: {failure}"
                );
                return Err(Setback::Failed(State::Held, why));
            }
            Testimony::Absent | Testimony::Refused(_) => return Err(refuses_all(failure)),
        }
        Ok(hint)
    }

    /// A later message comes first, because it goes the same way as the suspect.
    async fn rehearsed_witness(&mut self) -> Result<Testimony, Setback> {
        let later = self.later_witness(REHEARSALS).await?;
        if matches!(later, Testimony::Taken) {
            return Ok(later);
        }
        Ok(match (self.earlier_witness().await?, later) {
            (Testimony::Taken, _) => Testimony::Taken,
            (earlier, Testimony::Absent) => earlier,
            (_, later) => self.search(TOLD_SEARCH_MESSAGES).await?.unwrap_or(later),
        })
    }

    async fn sent_witness(&mut self, failure: &Failure) -> Result<Testimony, Setback> {
        let earlier = self.earlier_witness().await?;
        let is_alive = self
            .trial
            .suspect
            .as_ref()
            .is_some_and(|it| it.is_target_alive);
        let first_length = match &earlier {
            Testimony::Taken => return Ok(earlier),
            Testimony::Refused(other) if are_alike(other, failure) => {
                // A server that refuses repeats may use the same status for them.
                match failure.is_of_message() && is_alive && self.trial.is_rare_due(Instant::now())
                {
                    true => OTHER_SEARCH_MESSAGES,
                    false => return Ok(earlier),
                }
            }
            _ if failure.is_of_message() && is_alive => TOLD_SEARCH_MESSAGES,
            _ => OTHER_SEARCH_MESSAGES,
        };
        Ok(match self.search(first_length).await? {
            Some(Testimony::Absent) => earlier,
            Some(later) => later,
            None => Testimony::Refused(failure.clone()),
        })
    }

    /// Tries the later messages in their order. `None`: the last search was too recent.
    async fn search(&mut self, first_length: u64) -> Result<Option<Testimony>, Setback> {
        let began = Instant::now();
        let Some(suspect) = self
            .trial
            .suspect
            .as_ref()
            .filter(|it| began >= it.search_at)
        else {
            return Ok(None);
        };
        let length = first_length.saturating_mul(4_u64.saturating_pow(suspect.searches));
        let testimony = self.later_witness(length).await?;
        if let (Testimony::Refused(_), Some(suspect)) = (&testimony, &mut self.trial.suspect) {
            let pause = (began.elapsed() * SEARCH_TIME_DIVISOR).min(SEARCH_PAUSE_MAX);
            (suspect.searches, suspect.search_at) = (suspect.searches + 1, Instant::now() + pause);
        }
        Ok(Some(testimony))
    }

    async fn later_witness(&mut self, most: u64) -> Result<Testimony, Setback> {
        let first = self
            .trial
            .suspect
            .as_ref()
            .map_or(u64::MAX, |it| it.sequence + 1);
        let queues = self.run.engine.store.queues();
        let end = queues
            .read()
            .stream(self.stream())
            .map_or(1, |it| it.next());
        let (testimony, number) = self.first_taken(first..end, most).await?;
        if matches!(testimony, Testimony::Taken) {
            self.trial.ahead = Some(number);
        }
        Ok(testimony)
    }

    /// The message that the target has taken last. The newest one before `confirmed` is no dead letter.
    async fn earlier_witness(&mut self) -> Result<Testimony, Setback> {
        let end = self.recorder.progress().confirmed;
        let (first, most) = match self.sink.is_transactional() {
            true => (1, REHEARSALS),
            false => (self.run.connector.start, 1),
        };
        let before = (first.max(end.saturating_sub(BACK_ENTRIES_MAX))..end).rev();
        let numbers = self.trial.ahead.into_iter().chain(before);
        Ok(self.first_taken(numbers, most).await?.0)
    }

    /// Offers messages until the target has taken one, or has refused `most`. Also returns the last number.
    async fn first_taken(
        &mut self,
        numbers: impl Iterator<Item = u64> + Send,
        most: u64,
    ) -> Result<(Testimony, u64), Setback> {
        let (mut last, mut refusals) = ((Testimony::Absent, 0), 0);
        for number in numbers {
            match self.offer_patiently(number).await? {
                None | Some(Err(Failure::Unfit { .. })) => tokio::task::yield_now().await,
                Some(Ok(())) => return Ok((Testimony::Taken, number)),
                Some(Err(failure)) => {
                    self.recover_from(&failure).await?;
                    (last, refusals) = ((Testimony::Refused(failure), number), refusals + 1);
                }
            }
            if refusals == most {
                break;
            }
        }
        Ok(last)
    }

    /// Repeats a failure that may be one of the network. Otherwise the next witness would overtake a good message.
    async fn offer_patiently(
        &mut self,
        number: u64,
    ) -> Result<Option<Result<(), Failure>>, Setback> {
        for _ in 1..WITNESS_ATTEMPTS {
            match self.offer(number).await? {
                Some(Err(failure)) if !failure.is_of_message() && !self.sink.is_transactional() => {
                    self.recover_from(&failure).await?;
                }
                answer => return Ok(answer),
            }
        }
        self.offer(number).await
    }

    /// `None`: the stream has no message for the connector at this number.
    async fn offer(&mut self, number: u64) -> Result<Option<Result<(), Failure>>, Setback> {
        let (run, setup) = (self.run, self.setup);
        let read = run
            .engine
            .store
            .queues()
            .streams()
            .read(self.stream(), number, ONE);
        let read = read.await.unwrap_or_default();
        let entries = read.entries.get(..1).filter(|_| read.gap == 0);
        let mut letters = Vec::new();
        let selected = self.select(
            LaneKind::Messages,
            entries.unwrap_or_default(),
            &mut letters,
        )?;
        let messages = &selected.messages[..];
        let Some(message) = messages.first() else {
            return Ok(None);
        };
        let bytes = message.publication.frame_len() + self.sink.memory_for(messages);
        let mut turn = None;
        if bytes > run.room.own_bytes() {
            turn = run.unless_stopped(run.turns.take(bytes)).await?;
        }
        let _counted = run.room.hold(bytes);
        run.permission().await?;
        let position = self.position_behind(LaneKind::Messages, self.recorder.progress().next);
        let sink = &mut self.sink;
        let offering = async {
            match sink.is_transactional() {
                true => sink.rehearse(*message).await,
                false => sink.write(Batch { messages, position }).await,
            }
        };
        let answer = guarded(setup, setup.timeout, "a batch", offering).await;
        if turn.is_some() && self.sink.keeps_buffers() {
            self.renew_sink().await?;
        }
        Ok(Some(answer))
    }

    fn stream(&self) -> StreamId {
        self.run.connector.stream.unwrap_or_default()
    }
}

fn refuses_all(failure: &Failure) -> Setback {
    match failure.is_of_message() {
        true => Setback::Failed(
            State::Misconfigured,
            format!("the target refuses all messages: {failure}"),
        ),
        false => failure.clone().into(),
    }
}
