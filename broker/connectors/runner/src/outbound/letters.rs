//! The dead letters that a connector must know when its target has lost commits.
//!
//! The connector then goes back in both of its streams. A message that is a letter must not become a row or a second
//! letter on that way, and a letter that was refused again lives on in its successor. The letters themselves tell both, so
//! a runner that takes over halfway knows it, too.

use crate::{
    DeadLetter,
    run::{Run, Setback},
};
use raftmq_connector_api::Position;
use raftmq_store::{ReadLimits, streams::StreamId};
use std::{collections::BTreeSet, ops::Range};

const READ: ReadLimits = ReadLimits {
    messages: 1_000,
    bytes: 256 << 10,
};

/// It outlives a connection, so that a run reads each letter once.
#[derive(Default)]
pub(super) struct Letters {
    /// The sets cover the messages from this sequence number on, and these letters.
    from_message: u64,
    resent: Range<u64>,
    read_upto: u64,
    /// The sequence numbers of the messages that have become letters since the last rewind.
    messages: BTreeSet<u64>,
    /// The letters without a successor: the sequence number of the message, and the number of the letter.
    latest: BTreeSet<(u64, u64)>,
    refused_again: BTreeSet<u64>,
}

impl Letters {
    /// Reads the letters that concern a connector at `start`.
    pub async fn read(
        &mut self,
        run: &Run,
        stream: StreamId,
        start: Position,
    ) -> Result<(), Setback> {
        let log = run.engine.store.queues();
        let resent = start.next_dead_letter..u64::MAX;
        if self.read_upto == 0 || start.next < self.from_message || resent.start < self.resent.start
        {
            *self = Letters::default();
        }
        self.messages = self.messages.split_off(&start.next);
        (self.from_message, self.resent) = (start.next, resent);
        loop {
            let batch = match log.streams().read(stream, self.read_upto, READ).await {
                Ok(batch) => batch,
                Err(error) => {
                    self.read_upto = log.lost_until(stream, self.read_upto).ok_or(error)?;
                    continue;
                }
            };
            for entry in &batch.entries {
                // The lane that sends a damaged letter reports it.
                if let Ok(letter) = DeadLetter::parse(entry) {
                    self.add(entry.sequence, &letter, start.generation);
                }
            }
            self.read_upto = batch.next;
            if batch.at_end {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }

    fn add(&mut self, number: u64, letter: &DeadLetter<'_>, generation: u64) {
        let sequence = letter.sequence;
        if letter.generation == generation && sequence >= self.from_message {
            self.messages.insert(sequence);
        }
        let earlier = self.latest.range((sequence, 0)..(sequence, number)).next();
        if let Some(&(_, earlier)) = earlier.filter(|_| letter.is_resent) {
            self.latest.remove(&(sequence, earlier));
            self.refused_again.insert(earlier);
        }
        if self.resent.contains(&number) {
            self.latest.insert((sequence, number));
        }
    }

    pub fn has_message(&self, sequence: u64) -> bool {
        self.messages.contains(&sequence)
    }

    /// Whether the message is a letter with this number or a higher one.
    pub fn waits(&self, sequence: u64, lowest: u64) -> bool {
        self.latest
            .range((sequence, lowest)..=(sequence, u64::MAX))
            .next()
            .is_some()
    }

    /// The number behind the last letter that has a successor.
    pub fn end_of_moved(&self) -> u64 {
        self.refused_again.last().map_or(0, |number| number + 1)
    }

    pub fn was_refused_again(&self, number: u64) -> bool {
        self.refused_again.contains(&number)
    }

    /// The letters among `numbers` that have no successor. If they were sent again, the target has taken them.
    pub fn taken_among(&self, numbers: Range<u64>) -> impl Iterator<Item = u64> {
        let all = self.latest.iter().map(|(_, number)| *number);
        all.filter(move |number| numbers.contains(number))
    }
}
