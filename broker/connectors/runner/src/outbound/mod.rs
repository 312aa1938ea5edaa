//! Sends the messages of a stream to a sink, and the dead letters that are to be sent again.
//!
//! | module | concern |
//! | --- | --- |
//! | `window` | the entries that are read ahead |
//! | `pace` | the length of the next batch; the search for a bad message |
//! | `probes` | executes the rule for a message that fails alone |
//! | `selection` | topic filters and loops |
//! | `retries` | the automatic retries of dead letters |
//! | `open_letters`, `rounds` | the letters that no message of their topic has overtaken; their retries |
//! | `letters` | the dead letters that count when the target has lost commits |
//! | `delivery` | one batch, and the reaction to its answer |
//! | `writing` | the call of the sink, and the parts of a batch that are confirmed |

mod delivery;
mod letters;
mod open_letters;
mod pace;
mod probes;
mod retries;
mod rounds;
mod selection;
mod window;
mod writing;

use crate::{
    Fate, calls,
    recorder::Recorder,
    run::{Run, Setback},
    status::State,
};
use delivery::{Delivery, Lane, LaneKind};
use letters::Letters;
use open_letters::Order;
use pace::BatchSizing;
use probes::Probing;
use raftmq_connector_api::{Carryover, Position, RETRY_SETTING, Setup};
use raftmq_mqtt::text::shell_word;
use raftmq_store::streams::{Progress, StreamId};
use retries::Retrying;
use selection::Selection;
use std::{convert::Infallible, time::Duration};
use tokio::time::{Instant, timeout_at};
use window::Window;

/// How often a connector without messages asks a database for its position. A failover can have lost commits.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The knowledge that outlives a connection.
pub(crate) struct Outbound {
    messages: BatchSizing,
    dead_letters: BatchSizing,
    probing: Probing,
    retrying: Retrying,
    order: Order,
    letters: Letters,
    /// The place from which a database needs all again if it has lost its position. Known from the first connection on.
    first: Option<Position>,
    /// Whether an attempt has ended with [`Setback::Displaced`].
    pub is_displaced: bool,
    pub carryover: Carryover,
}

impl Outbound {
    pub fn new(batch_messages: usize) -> Outbound {
        Outbound {
            messages: BatchSizing::new(batch_messages as u64),
            dead_letters: BatchSizing::new(batch_messages as u64),
            probing: Probing::default(),
            retrying: Retrying::default(),
            order: Order::default(),
            letters: Letters::default(),
            first: None,
            is_displaced: false,
            carryover: Carryover::default(),
        }
    }

    /// Opens a sink, and sends until something fails.
    pub async fn send(
        &mut self,
        run: &Run,
        setup: &Setup,
        recorder: &Recorder,
    ) -> Result<Infallible, Setback> {
        let connector = &run.connector;
        let (Some(stream), Some(letters)) = (connector.stream, connector.dead_letters) else {
            return Err(Setback::Failed(
                State::Misconfigured,
                "the connector has no stream".to_owned(),
            ));
        };
        let opening = async { run.target.open_sink(setup).await };
        let opened = run.unless_stopped(calls::opened(setup, opening)).await??;
        let is_transactional = opened.sink.is_transactional();
        let known = recorder.progress();
        let stored = match is_transactional {
            true => self.own_position(run, known, opened.position).await?,
            false => None,
        };
        let resuming = resume(run, recorder, letters, stored, &mut self.letters);
        let start = run.unless_stopped(Box::pin(resuming)).await??;
        if start.next < known.next || start.next_dead_letter < known.next_dead_letter {
            self.probing = Probing::default();
            self.retrying = Retrying::default();
            self.order = Order::default();
        }
        self.order.resume_at(start.next_dead_letter);
        let retry_setting = setup.definition.setting(RETRY_SETTING.name);
        let origin = connector.origin(&run.engine.cluster_id());
        let mut delivery = Delivery {
            run,
            setup,
            recorder,
            origin: &origin,
            selection: Selection::of(run),
            probing: &mut self.probing,
            retrying: &mut self.retrying,
            order: &mut self.order,
            policy: retry_setting
                .and_then(|text| text.trim().parse::<bool>().ok())
                .into(),
            // After a loss of commits, letters that a retry has moved can be there twice.
            resend_before: connector.resend_before.max(self.letters.end_of_moved()),
            letters: &mut self.letters,
            sink: opened.sink,
            stored: opened.position,
            seen_at: Instant::now(),
            writes_ahead_from: None,
        };
        let mut messages = Lane {
            kind: LaneKind::Messages,
            window: Window::new(stream, start.next, run.batch_limits()),
            pace: &mut self.messages,
            end: u64::MAX,
        };
        let mut resent = Lane {
            kind: LaneKind::DeadLetters,
            window: Window::new(letters, start.next_dead_letter, run.batch_limits()),
            pace: &mut self.dead_letters,
            end: delivery.resend_before,
        };
        let files = run.engine.store.queues().streams();
        loop {
            let check_at = delivery.seen_at + IDLE_CHECK_INTERVAL;
            if Instant::now() >= check_at {
                if is_transactional {
                    run.unless_stopped(delivery.check_position()).await??;
                }
                delivery.seen_at = Instant::now();
                continue;
            }
            let has_resent = delivery.step(&mut resent).await?;
            if !has_resent {
                Box::pin(delivery.retry_letters()).await?;
            }
            if delivery.step(&mut messages).await? || has_resent {
                // A stream of filtered messages never waits otherwise.
                tokio::task::yield_now().await;
            } else {
                run.report.works();
                delivery.order.just_failed.clear();
                let wake_at = delivery
                    .retrying
                    .wake_at()
                    .map_or(check_at, |at| at.min(check_at));
                let waiting = timeout_at(wake_at, files.wait_for(stream, messages.window.next()));
                run.unless_stopped(waiting).await?.unwrap_or(Ok(()))?;
            }
        }
    }

    /// The position of a database. One that a copy of the cluster has written ends the run.
    async fn own_position(
        &mut self,
        run: &Run,
        known: Progress,
        stored: Option<Position>,
    ) -> Result<Option<Position>, Setback> {
        if let Some(stored) = stored
            && run
                .unless_stopped(Box::pin(run.is_foreign(stored, known.next)))
                .await??
        {
            return Err(Setback::Displaced);
        }
        Ok(self.stored_or_lost(run, known, stored))
    }

    /// The position of a database. One without any may be new for this connector, or may have lost all its commits. Only
    /// a run that has seen it before can tell.
    fn stored_or_lost(
        &mut self,
        run: &Run,
        known: Progress,
        stored: Option<Position>,
    ) -> Option<Position> {
        if self.first.is_some() {
            return stored.or(self.first);
        }
        let (connector, generation) = (&run.connector, known.generation);
        if stored.is_none() && connector.fork != 0 && known.confirmed <= connector.forked_at {
            report_copy(run, known);
        } else if stored.is_none() && known.sent > 0 && known.confirmed > connector.start {
            run.report.doubts_position(format!(
                "the target has no position, although {} messages were sent before; if it should have them, run \
                 raftmq ctl connector rewind {} --to {}",
                known.sent, shell_word(&connector.definition.name), connector.start
            ));
        }
        let (next, next_dead_letter) = match stored {
            Some(_) => (connector.start, connector.discard_before),
            None => (known.next, known.next_dead_letter),
        };
        self.first = Some(Position {
            generation,
            next,
            next_dead_letter,
            ..Position::default()
        });
        stored
    }
}

fn report_copy(run: &Run, known: Progress) {
    run.report.doubts_position(format!(
        "another copy of this cluster has written to the target, as after a restore; the connector continues at its own \
         position {}, and may repeat messages of that copy",
        known.next
    ));
}

/// Reconciles the position of the target with that of the cluster.
async fn resume(
    run: &Run,
    recorder: &Recorder,
    dead_letters: StreamId,
    stored: Option<Position>,
    letters: &mut Letters,
) -> Result<Position, Setback> {
    let known = recorder.progress();
    let mut start = recorder.resume_at(stored).await?;
    if let Some(stored) = stored {
        let resent =
            stored.next_dead_letter.max(run.connector.discard_before)..start.next_dead_letter;
        let from = Position {
            next_dead_letter: resent.start.min(resent.end),
            ..start
        };
        letters.read(run, dead_letters, from).await?;
        let lost = letters.taken_among(resent);
        let lost = Vec::from_iter(lost.filter(|it| run.connector.fate_of(*it) != Fate::Discarded));
        if let Some(first) = lost.iter().min() {
            start.next_dead_letter = *first;
            run.report
                .count(|counts| counts.forgotten += lost.len() as u64);
            run.report.doubts_position(format!(
                "the target has lost {} dead letters that it had taken; they are sent again",
                lost.len()
            ));
        }
    }
    let forgotten = known.confirmed.saturating_sub(start.next);
    if forgotten > 0 {
        run.report.count(|counts| counts.forgotten += forgotten);
        run.report.doubts_position(format!(
            "the target has lost {forgotten} messages that it had confirmed; they are sent again from number {}",
            start.next
        ));
    }
    if (start.next, start.next_dead_letter) != (known.next, known.next_dead_letter) {
        let has_filter = run.connector.definition.stream.is_some()
            && !run.connector.definition.topics.is_empty();
        recorder.note(|progress| {
            if !has_filter {
                progress.sent += start.next.saturating_sub(known.next);
            }
            if start.next != known.next {
                (progress.next, progress.confirmed) = (start.next, start.next);
            }
            progress.next_dead_letter = start.next_dead_letter;
        });
    }
    Ok(start)
}
