//! Ordinary sessions: sends from the files to the socket, as far as the window and the out-buffer allow.

use super::{
    Feeder,
    select::Position,
    task::{Stop, Task},
};
use crate::scheduler;
use raftmq_store::{Batch, ReadLimits, streams::StreamId};
use std::convert::Infallible;

/// The most of one turn. The other clients of the shard wait that long, a few hundred microseconds.
const TURN: ReadLimits = ReadLimits {
    messages: 512,
    bytes: 128 << 10,
};
/// A read asks for twice as many messages as the last turn took, and for at least this many.
const READ_MESSAGES_MIN: usize = 16;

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
        loop {
            self.files().wait_for(stream, at.next).await?;
            self.send_some(stream, &mut at, &mut messages).await?;
        }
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
        let has_sent_all = self.turn(|feeder| feeder.send(self, &batch, at))?;
        drop(batch);
        let taken = (at.next - from).min(TURN.messages as u64) as usize;
        *messages = (2 * taken).clamp(READ_MESSAGES_MIN, TURN.messages);
        if !has_sent_all {
            room.await;
        }
        scheduler::yield_now().await;
        Ok(())
    }
}

impl Feeder<'_> {
    /// Returns whether the client has taken the whole batch.
    fn send(&mut self, task: &Task, batch: &Batch, at: &mut Position) -> Option<bool> {
        let (key, from) = (task.client.key, at.next);
        let bytes = batch.entries.iter().map(|it| it.frame.len()).sum();
        let Some(mut pace) = self.deliverer.begin_paced(key, bytes) else {
            return Some(false);
        };
        let readers = self.deliverer.sessions.get(key)?.stream_readers.as_ref()?;
        let (mut last_number, mut jobs) = (readers.last_number, Vec::new());
        let is_member = task.source.group().is_some();
        let has_sent_all = self.select(task, batch, at, |deliverer, it| {
            let number = if is_member { last_number + 1 } else { 0 };
            let is_taken = deliverer.send_paced(&mut pace, number, it.publication, it.delivery);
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
            self.add_jobs(task, from..at.next, jobs)?;
        }
        has_sent_all
    }
}
