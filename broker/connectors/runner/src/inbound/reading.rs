//! Reads and commits in turn, and passes the source's bookmarks to the cluster.

use super::{Intake, PUBLISHER_PREFIX};
use crate::{
    LastError,
    calls::{self, guarded, scrubbed},
    ledger::SourceState,
    recorder::Recorder,
    run::{Run, Setback},
};
use raftmq_connector_api::{Bookmarks, Break, Incoming, Setup, Source};
use raftmq_telemetry::clock::wall_clock_ms;
use std::{
    collections::HashSet,
    convert::Infallible,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

/// A source waits about a second for messages, beside the time for its requests.
const READ_WAIT: Duration = Duration::from_secs(2);
/// The most messages of earlier failed commits that are remembered: five default batches, in under 1 MiB.
const UNCOMMITTED_MAX: usize = 50_000;
/// So many commits in a row wait until the cluster has their bookmarks. The last one marks them as behind, so a steady
/// flow waits no more.
const AWAITED_MOVES: u32 = 2;

/// The knowledge that outlives a connection.
#[derive(Default)]
pub(crate) struct Inbound {
    latest: SourceState,
    /// The state that the recorder has.
    noted: SourceState,
    /// The fingerprints of published messages whose commit has failed. The next source returns them again.
    uncommitted: HashSet<u64>,
    /// The reads in a row that have moved a bookmark with [commits](raftmq_connector_api::Commits).
    moves: u32,
}

impl Inbound {
    /// Begins an attempt with the cluster's state. Returns the bookmarks for the source.
    pub fn begin(&mut self, stored: SourceState) -> Bookmarks {
        if self.latest.bookmarks.is_empty() {
            self.latest = stored.clone();
        }
        self.noted = stored;
        self.latest.bookmarks.clone()
    }

    /// Ends an attempt. The cluster learns that no further commit follows.
    pub fn end(&mut self, recorder: &Recorder) {
        self.moves = 0;
        self.note(recorder, None);
    }

    /// Opens a source, and publishes until something fails.
    pub async fn receive(
        &mut self,
        run: &Run,
        setup: &Setup,
        recorder: &Recorder,
    ) -> Result<Infallible, Setback> {
        let publisher = format!("{PUBLISHER_PREFIX}{}", setup.definition.name);
        let intake = Intake {
            run,
            setup,
            recorder,
            publisher: &publisher,
        };
        while intake.resend().await? {}
        let opening = async { run.target.open_source(setup).await };
        let mut source = run.unless_stopped(calls::opened(setup, opening)).await??;
        // The first commit shows a missing right before any message is published.
        self.settle(&intake, &mut *source, Vec::new()).await?;
        loop {
            let reading = async { source.read(run.batch_limits().messages).await };
            let reading = guarded(
                setup,
                setup.timeout + READ_WAIT,
                "a request for messages",
                reading,
            );
            let messages = run.unless_stopped(reading).await??;
            let is_idle = messages.is_empty();
            self.settle(&intake, &mut *source, messages).await?;
            if is_idle && source.waiting() == Some(0) {
                self.uncommitted = HashSet::new();
            }
            match source.obstacle().map(Setback::from) {
                // Only a commit of messages shows that commits work again.
                None if !is_idle || self.uncommitted.is_empty() => run.report.works(),
                Some(Setback::Failed(state, why)) if run.report.state() != Some(state) => {
                    run.report.failed(state, scrubbed(setup, why))
                }
                _ => {}
            }
            run.report.set_waiting(source.waiting());
        }
    }

    /// Publishes the messages of a read, and gives the place behind them to the cluster and then to the target.
    async fn settle(
        &mut self,
        intake: &Intake<'_>,
        source: &mut dyn Source,
        mut messages: Vec<Incoming>,
    ) -> Result<(), Setback> {
        let Intake {
            run,
            setup,
            recorder,
            ..
        } = *intake;
        let bytes = messages
            .iter()
            .map(|message| message.payload.len() + size_of_val(message));
        let _counted = run.room.hold(bytes.sum());
        run.permission().await?;
        let bookmarks = source.bookmarks();
        let breaks = source.take_breaks();
        let is_new_history =
            !breaks.is_empty() || identities(&bookmarks).ne(identities(&self.latest.bookmarks));
        if is_new_history {
            self.uncommitted.clear();
        } else if !self.uncommitted.is_empty() {
            messages.retain(|message| !self.uncommitted.contains(&fingerprint(message)));
        }
        if !messages.is_empty() {
            // The cluster may refuse this batch for good, and then the watch must know that it waits.
            run.report
                .set_waiting(Some(source.waiting().unwrap_or(0) + messages.len() as u64));
            let (count, bytes) = intake.take(&messages).await?;
            run.report.sent(count, bytes);
        }
        let has_moved = bookmarks != self.latest.bookmarks
            && bookmarks.values().any(|log| log.commits.is_some());
        self.moves = match has_moved && !is_new_history {
            true => self.moves.saturating_add(1),
            false => 0,
        };
        // After a break, the target's position can be wrong until the commit. Only the old bookmarks show that.
        if breaks.is_empty() {
            self.latest.bookmarks = bookmarks;
        }
        self.report(intake, breaks);
        self.note(recorder, source.short_bookmark());
        let committing = async {
            // A successor must learn of a new history before the commit removes its traces, and recognise each commit.
            if is_new_history || (1..=AWAITED_MOVES).contains(&self.moves) {
                recorder.store(&[], |_| ()).await?;
            }
            let call = async { source.commit().await };
            Ok::<_, Setback>(guarded(setup, setup.timeout, "a commit", call).await?)
        };
        let committed = committing.await;
        if committed.is_err() {
            if self.uncommitted.len() > UNCOMMITTED_MAX && !messages.is_empty() {
                self.uncommitted.clear();
            }
            self.uncommitted.extend(messages.iter().map(fingerprint));
        }
        committed?;
        self.latest.bookmarks = source.bookmarks();
        // In a steady flow, the record of the next batch has this commit.
        if self.moves < AWAITED_MOVES {
            self.note(recorder, None);
        }
        Ok(())
    }

    fn report(&mut self, intake: &Intake<'_>, mut breaks: Vec<Break>) {
        // All partitions of a new topic have the same break.
        breaks.dedup();
        for Break { missed, text } in breaks {
            let text = scrubbed(intake.setup, text);
            if missed > 0 {
                intake.recorder.note(|progress| progress.missed += missed);
                intake.run.report.missed(missed, text);
            } else {
                intake.run.report.doubts_position(text.clone());
                let at_ms = wall_clock_ms();
                self.latest.last_break = Some(LastError { text, at_ms });
            }
        }
    }

    /// Gives the recorder the state, if that has changed.
    fn note(&mut self, recorder: &Recorder, short_bookmark: Option<u64>) {
        let mut state = self.latest.clone();
        for commits in state
            .bookmarks
            .values_mut()
            .flat_map(|log| &mut log.commits)
        {
            commits.is_behind |= self.moves >= AWAITED_MOVES;
        }
        if self.noted != state {
            self.noted = state.clone();
            recorder.note_source(state);
        }
        if let Some(bookmark) =
            short_bookmark.filter(|bookmark| *bookmark != recorder.progress().next)
        {
            recorder.note(|progress| progress.next = bookmark);
        }
    }
}

fn identities(bookmarks: &Bookmarks) -> impl Iterator<Item = (&String, &Option<String>)> {
    bookmarks.iter().map(|(key, log)| (key, &log.identity))
}

fn fingerprint(message: &Incoming) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((
        &message.id,
        &message.topic,
        &message.payload,
    ))
}
