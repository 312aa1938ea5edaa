//! Ordinary sessions: sends from the files to the socket, as far as the window and the out-buffer allow.

use super::{
    Feeder,
    select::Position,
    task::{Stop, Task},
};
use crate::{shard::deliver::set_aside::Screened, streams::interests::Interest};
use raftmq_store::{Batch, ReadLimits, streams::StreamId};
use std::{convert::Infallible, time::Duration};
use tokio::time::Instant;

/// The most of one turn. The other clients of the shard wait that long, a few hundred microseconds.
const TURN: ReadLimits = ReadLimits {
    messages: 512,
    bytes: 128 << 10,
};
/// A read asks for twice as many messages as the last turn took, and for at least this many.
const READ_MESSAGES_MIN: usize = 16;

/// A reader that is behind works this long before it pauses for the commits of others.
const WORK: Duration = Duration::from_micros(700);
/// The timer rounds this up to its next millisecond.
const PAUSE: Duration = Duration::from_micros(1);
/// Others count as publishing for this long after a commit.
const COMMITS_GO_ON: Duration = Duration::from_millis(20);

/// Makes a replay pause while other clients wait for commits. A replay that keeps the cores busy delays each thread
/// that a commit wakes by a time slice of the kernel.
struct Pauses {
    working_since: Instant,
    applied_index: u64,
    committed_at: Option<Instant>,
}

impl Pauses {
    fn is_due(&mut self, now: Instant, applied_index: u64) -> bool {
        if std::mem::replace(&mut self.applied_index, applied_index) != applied_index {
            self.committed_at = Some(now);
        }
        now - self.working_since >= WORK
            && self.committed_at.is_some_and(|at| now - at < COMMITS_GO_ON)
    }
}

impl Task {
    pub(super) async fn read_directly(
        &self,
        stream: StreamId,
        next: Option<u64>,
    ) -> Result<Infallible, Stop> {
        let mut at = Position::at(match next {
            Some(next) => next,
            None => self.place_anew(stream).await?,
        });
        let mut messages = READ_MESSAGES_MIN;
        let queues = self.engine.store.queues();
        let mut pauses = Pauses {
            working_since: Instant::now(),
            applied_index: queues.applied_index(),
            committed_at: None,
        };
        // The files wake all readers without a filter at once, which costs less.
        let interest = (!self.source.topics.is_empty()).then(|| self.interest(stream));
        loop {
            at.next = interest
                .as_ref()
                .map_or(at.next, |it| it.wanted_from(at.next));
            if !self.has_message(stream, at.next)? {
                match &interest {
                    Some(interest) => self.wait_for_match(stream, interest, &mut at).await?,
                    None => self.files().wait_for(stream, at.next).await?,
                }
                pauses.working_since = Instant::now();
            } else if pauses.is_due(Instant::now(), queues.applied_index()) {
                tokio::time::sleep(PAUSE).await;
                pauses.working_since = Instant::now();
            }
            self.send_some(stream, &mut at, &mut messages).await?;
        }
    }

    /// Passes the messages of other topics meanwhile, so that the reader does not count as stalled.
    async fn wait_for_match(
        &self,
        stream: StreamId,
        interest: &Interest,
        at: &mut Position,
    ) -> Result<(), Stop> {
        while !self.has_message(stream, at.next)? {
            self.turn(|feeder| feeder.reader_of(self).map(|it| it.next = at.next))?;
            interest.changed().await;
            at.next = interest.wanted_from(at.next);
        }
        Ok(())
    }

    /// Sends for one turn. Then waits for the other tasks, and for the client if it takes no more.
    pub(super) async fn send_some(
        &self,
        stream: StreamId,
        at: &mut Position,
        messages: &mut usize,
    ) -> Result<(), Stop> {
        let limits = ReadLimits {
            messages: (at.end - at.next).min(*messages as u64) as usize,
            ..TURN
        };
        let (from, batch) = (at.next, self.read(stream, at.next, limits).await?);
        let room = self.signals.room.notified();
        let has_sent_all = self.turn(|feeder| {
            let has_sent_all = feeder.send(self, &batch, at)?;
            feeder.reader_of(self)?.next = at.next;
            Some(has_sent_all)
        })?;
        drop(batch);
        let taken = (at.next - from).min(TURN.messages as u64) as usize;
        *messages = (2 * taken).clamp(READ_MESSAGES_MIN, TURN.messages);
        if !has_sent_all && self.turn(|feeder| Some(feeder.reader_of(self)?.is_denied))? {
            _ = tokio::time::timeout(super::task::POLL, room).await;
        } else if !has_sent_all {
            room.await;
        }
        self.next_turn().await;
        Ok(())
    }
}

impl Feeder<'_> {
    /// Returns whether the client has taken the whole batch.
    fn send(&mut self, task: &Task, batch: &Batch, at: &mut Position) -> Option<bool> {
        let key = task.client.key;
        let bytes = batch.entries.iter().map(|it| it.frame.len()).sum();
        let Some(mut pace) = self.deliverer.begin_paced(key, bytes) else {
            return Some(false);
        };
        let readers = self.deliverer.sessions.get(key)?.stream_readers.as_ref()?;
        let (mut last_number, mut jobs) = (readers.last_number, Vec::new());
        let is_member = task.source.group().is_some();
        let has_sent_all = self.select(task, batch, at, None, |deliverer, it| {
            let number = if is_member { last_number + 1 } else { 0 };
            let is_taken = deliverer.send_paced(&mut pace, number, it.publication, it.delivery);
            if let (Screened::Questionable(pair), true) = (it.screened, is_taken) {
                deliverer.suspect(key, pair, it.delivery.qos);
            }
            if is_taken && is_member {
                last_number = number;
                jobs.push((number, it.sequence));
            }
            is_taken
        });
        self.deliverer.end_paced(pace);
        if is_member {
            let entry = self.deliverer.sessions.get_mut(key)?;
            entry.stream_readers.as_mut()?.last_number = last_number;
            self.add_jobs(task, at.next, jobs)?;
        }
        has_sent_all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_pauses_only_after_some_work_and_while_others_commit() {
        let start = Instant::now();
        let mut pauses = Pauses {
            working_since: start,
            applied_index: 7,
            committed_at: None,
        };
        assert!(!pauses.is_due(start + WORK, 7));
        pauses.working_since = start + WORK;
        assert!(!pauses.is_due(start + WORK, 8));
        assert!(pauses.is_due(start + 2 * WORK, 8));
        assert!(!pauses.is_due(start + WORK + COMMITS_GO_ON, 8));
    }
}
