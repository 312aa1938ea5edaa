//! Sends the messages of a stream to a sink, and the dead letters that an operator wants sent again.
//!
//! | module | concern |
//! | --- | --- |
//! | `window` | the entries that are read ahead |
//! | `pace` | the length of the next batch; the search for a bad message |
//! | `selection` | topic filters and loops |
//! | `refusals` | holding while the target refuses nearly everything |
//! | `delivery` | one batch, and the reaction to its answer |

mod delivery;
mod pace;
mod refusals;
mod selection;
mod window;

use crate::{
    calls::guarded,
    recorder::Recorder,
    run::{Run, Setback},
    status::State,
};
use delivery::{Delivery, Lane, LaneKind};
use pace::Pace;
use raftmq_connector_api::{Position, Setup};
use raftmq_store::streams::StreamId;
use refusals::Refusals;
use selection::Selection;
use std::convert::Infallible;
use window::Window;

/// The knowledge that outlives a connection.
pub(crate) struct Outbound {
    messages: Pace,
    dead_letters: Pace,
    refusals: Refusals,
}

impl Outbound {
    pub fn new(batch_messages: usize) -> Outbound {
        Outbound {
            messages: Pace::new(batch_messages as u64),
            dead_letters: Pace::new(batch_messages as u64),
            refusals: Refusals::default(),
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
        let opened = run
            .unless_stopped(guarded(setup, setup.timeout, "the connection", opening))
            .await??;
        let start = resume(run, recorder, stream, opened.position).await?;
        let origin = connector.origin(&run.engine.cluster_id());
        let mut delivery = Delivery {
            run,
            setup,
            recorder,
            origin: &origin,
            selection: Selection::of(run),
            refusals: &mut self.refusals,
            sink: opened.sink,
            stored: opened.position,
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
            end: connector.resend_before,
        };
        let files = run.engine.store.queues().streams();
        loop {
            let has_resent = delivery.step(&mut resent).await?;
            if delivery.step(&mut messages).await? || has_resent {
                // A stream of filtered messages never waits otherwise.
                tokio::task::yield_now().await;
            } else {
                run.report.works();
                run.unless_stopped(files.wait_for(stream, messages.window.next()))
                    .await??;
            }
        }
    }
}

/// Reconciles the position of the target with that of the cluster.
async fn resume(
    run: &Run,
    recorder: &Recorder,
    stream: StreamId,
    stored: Option<Position>,
) -> Result<Position, Setback> {
    let known = recorder.progress();
    let mut start = recorder.resume_at(stored).await?;
    let log = run.engine.store.queues();
    let end = || log.read().stream(stream).map_or(1, |it| it.next());
    if start.next > end() {
        // The previous runner may have read further than this node has applied.
        run.unless_stopped(log.caught_up()).await?;
    }
    if start.next > end() {
        let text = format!(
            "the target's position {} is beyond the end of the stream, so the connector continues at {}",
            start.next, known.next
        );
        run.report.doubts_position(text);
        start = recorder.resume_at(None).await?;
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
