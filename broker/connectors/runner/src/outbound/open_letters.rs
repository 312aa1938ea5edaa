//! Keeps track of a connector's [open letters](OpenLetters).
//!
//! They are only in memory. A new run finds them in its two streams: the target has taken each message before the position
//! that is no letter.

use super::delivery::Delivery;
use crate::{DeadLetter, run::Setback};
use raftmq_connector_api::{
    Message,
    retry::{
        OpenLetters, RECALLED_BYTES_MAX, RECALLED_MESSAGES_MAX, RetryPolicy, TopicKey, TopicPlace,
    },
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::StoredEntry;
use std::collections::{BTreeMap, BTreeSet};

/// It outlives a connection.
#[derive(Default)]
pub(super) struct Order {
    /// Each with its number in the stream of letters.
    pub open: OpenLetters<u64>,
    /// The topics that have failed since the last accepted message or pause. A retry now would fail, too.
    pub just_failed: BTreeSet<TopicKey>,
    /// `open` covers the letters below this number. `None` before the first search.
    read_upto: Option<u64>,
    /// The position behind the last letter that the target has taken.
    pub taken_upto: u64,
}

impl Order {
    /// Prepares a new connection. If the cluster has not recorded the arrival of a letter, that letter waits again.
    pub fn resume_at(&mut self, next_dead_letter: u64) {
        self.just_failed.clear();
        if next_dead_letter < std::mem::take(&mut self.taken_upto) {
            self.read_upto = None;
        }
    }

    pub fn delivered(&mut self, messages: &[Message<'_>]) {
        if !self.open.is_empty() {
            messages
                .iter()
                .for_each(|message| self.open.delivered(message.place()));
        }
    }
}

/// `None` for a damaged entry.
pub(super) fn place_of(entry: &StoredEntry) -> Option<TopicPlace> {
    let (publication, _) = Publication::parse(&entry.frame).ok()?;
    Some(TopicPlace::of(publication.topic, entry.sequence))
}

impl Delivery<'_> {
    /// Takes in the letters that are new or have moved. Call it before the target gets a message.
    pub async fn follow_letters(&mut self) -> Result<(), Setback> {
        if self.policy == RetryPolicy::Never {
            return Ok(());
        }
        let end = self.end_of_letters();
        let Some(mut from) = self.order.read_upto else {
            let waiting = self.recent_letters().await?;
            self.recall_open_letters(&waiting).await?;
            self.order.read_upto = Some(end);
            return Ok(());
        };
        while from < end {
            let entries = self.read_piece(self.letter_stream(), from).await?;
            for entry in &entries {
                let Ok(letter) = DeadLetter::parse(entry) else {
                    continue;
                };
                let place = letter.message(self.origin).place();
                if let Some(number) = self.order.open.stored(place) {
                    *number = entry.sequence;
                } else if !letter.is_resent && self.refusal_of(&letter).is_some() {
                    self.order.open.add(place, entry.sequence);
                }
            }
            from = entries.last().map_or(end, |last| last.sequence + 1);
            self.order.read_upto = Some(from);
        }
        Ok(())
    }

    /// The numbers of the letters that may be open, by the sequence numbers of their messages.
    async fn recent_letters(&mut self) -> Result<BTreeMap<u64, u64>, Setback> {
        let progress = self.recorder.progress();
        let recent = progress.next.saturating_sub(RECALLED_MESSAGES_MAX)..progress.next;
        let mut waiting = BTreeMap::new();
        let mut from = progress.next_dead_letter;
        while from < self.end_of_letters() {
            let entries = self.read_piece(self.letter_stream(), from).await?;
            from = entries.last().map_or(u64::MAX, |last| last.sequence + 1);
            for entry in &entries {
                // Before a rewind, the target has also taken messages behind the position.
                if let Ok(letter) = DeadLetter::parse(entry)
                    && letter.generation == progress.generation
                    && recent.contains(&letter.sequence)
                {
                    waiting.insert(letter.sequence, entry.sequence);
                }
            }
        }
        Ok(waiting)
    }

    /// Reads the messages from each letter on, until one has overtaken it.
    async fn recall_open_letters(&mut self, waiting: &BTreeMap<u64, u64>) -> Result<(), Setback> {
        let stream = self.run.connector.stream.unwrap_or_default();
        let end = self.recorder.progress().next;
        let mut from = 0;
        let mut bytes = 0;
        self.order.open.clear();
        loop {
            if self.order.open.is_empty() {
                from = waiting
                    .range(from..)
                    .next()
                    .map_or(end, |(sequence, _)| *sequence);
            }
            if from >= end {
                return Ok(());
            }
            let entries = self.read_piece(stream, from).await?;
            let open = &mut self.order.open;
            if entries.first().is_none_or(|entry| entry.sequence >= end)
                || bytes > RECALLED_BYTES_MAX
            {
                open.clear();
                return Ok(());
            }
            for entry in entries.iter().filter(|entry| entry.sequence < end) {
                // A message that is dropped or damaged may have had any topic.
                if entry.sequence != from {
                    open.clear();
                }
                match (place_of(entry), waiting.get(&entry.sequence)) {
                    (Some(letter), Some(number)) => open.add(letter, *number),
                    (Some(message), None) => open.delivered(message),
                    (None, _) => open.clear(),
                }
                from = entry.sequence + 1;
                bytes += entry.frame.len();
            }
        }
    }
}
