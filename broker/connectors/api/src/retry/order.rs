//! Keeps the retries of dead letters in the order of their topics.
//!
//! A letter is *open* until the target takes a later message of its topic, and *overtaken* from then on. An open letter
//! cannot replace a newer value. So the sender gives the open letters of a topic a [`Round`] before its next message.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    ops::RangeBounds,
    time::Duration,
};

/// The most open letters of a sender, which take about 5 MB. Further ones count as overtaken.
const OPEN_LETTERS_MAX: usize = 100_000;
/// The most letters of one topic that a round hands out together.
const CREDIT_MAX: u32 = 256;
/// A round leaves a topic whose oldest letters fail this often.
pub const ROUND_FAILURES: u32 = 4;
/// A message waits at most this long for the letters of its topic.
pub const ROUND_TIME_MAX: Duration = Duration::from_secs(10);
/// A sender that starts looks for its open letters among this many messages. Earlier letters count as overtaken.
pub const RECALLED_MESSAGES_MAX: u64 = 250_000;
/// If that search reads more than this, all letters count as overtaken. The messages wait for it.
pub const RECALLED_BYTES_MAX: usize = 128 << 20;

/// Which dead letters a sender retries by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RetryPolicy {
    /// The sender retries no letter.
    Never,
    /// The sender retries the letters that cannot replace a newer value.
    KeepNewer,
    /// The sender retries overtaken letters, too.
    Always,
}

impl From<Option<bool>> for RetryPolicy {
    /// Reads the setting `retry_dead_letters`.
    fn from(setting: Option<bool>) -> RetryPolicy {
        match setting {
            Some(false) => RetryPolicy::Never,
            None => RetryPolicy::KeepNewer,
            Some(true) => RetryPolicy::Always,
        }
    }
}

/// The hash of a topic. Two topics with the same hash only share one order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicKey(u64);

impl TopicKey {
    /// The key of this topic name.
    pub fn of(topic: &str) -> TopicKey {
        let mut hasher = DefaultHasher::new();
        topic.hash(&mut hasher);
        TopicKey(hasher.finish())
    }
}

/// The place of a message in the order of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPlace {
    /// Its topic.
    pub topic: TopicKey,
    /// Its number in the stream.
    pub sequence: u64,
}

impl TopicPlace {
    /// The place of the message with this topic name and number.
    pub fn of(topic: &str, sequence: u64) -> TopicPlace {
        TopicPlace {
            topic: TopicKey::of(topic),
            sequence,
        }
    }

    fn at(self, sequence: u64) -> TopicPlace {
        TopicPlace { sequence, ..self }
    }
}

/// The open letters of one sender. `T` tells it where a letter is stored.
#[derive(Debug, Default)]
pub struct OpenLetters<T> {
    letters: BTreeMap<TopicPlace, T>,
    /// The last probe that the target has kept. It has also overtaken the messages that are yet to become letters.
    probe: Option<TopicPlace>,
    end: u64,
}

impl<T> OpenLetters<T> {
    /// Whether no letter is open.
    pub fn is_empty(&self) -> bool {
        self.letters.is_empty()
    }

    /// The sequence number behind the latest letter that was ever open.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Adds a new letter, unless a probe has overtaken it.
    pub fn add(&mut self, letter: TopicPlace, stored: T) {
        let is_overtaken = self
            .probe
            .is_some_and(|probe| probe.topic == letter.topic && probe > letter);
        if !is_overtaken && self.letters.len() < OPEN_LETTERS_MAX {
            self.letters.insert(letter, stored);
            self.end = self.end.max(letter.sequence + 1);
        }
    }

    /// Whether this letter is open.
    pub fn contains(&self, letter: TopicPlace) -> bool {
        self.letters.contains_key(&letter)
    }

    /// Where an open letter is stored.
    pub fn stored(&mut self, letter: TopicPlace) -> Option<&mut T> {
        self.letters.get_mut(&letter)
    }

    /// Ends the retries of one letter.
    pub fn remove(&mut self, letter: TopicPlace) {
        self.letters.remove(&letter);
    }

    /// Ends the retries of all letters.
    pub fn clear(&mut self) {
        self.letters.clear();
    }

    /// Whether this message would overtake an open letter.
    pub fn has_before(&self, message: TopicPlace) -> bool {
        self.first_from(message.at(0))
            .is_some_and(|first| first < message)
    }

    /// The target has taken this message or letter.
    pub fn delivered(&mut self, message: TopicPlace) {
        while let Some(letter) = self
            .first_from(message.at(0))
            .filter(|letter| *letter <= message)
        {
            self.remove(letter);
        }
    }

    /// The target has taken this message before its turn.
    pub fn probed(&mut self, probe: TopicPlace) {
        self.delivered(probe);
        self.probe = Some(probe);
    }

    /// The topic of each open letter with one of these sequence numbers.
    pub fn topics_among(&self, sequences: impl RangeBounds<u64>) -> impl Iterator<Item = TopicKey> {
        let letters = self.letters.keys();
        letters
            .filter(move |letter| sequences.contains(&letter.sequence))
            .map(|letter| letter.topic)
    }

    fn first_from(&self, from: TopicPlace) -> Option<TopicPlace> {
        let mut later = self.letters.range(from..=from.at(u64::MAX));
        later.next().map(|(letter, _)| *letter)
    }
}

/// One attempt for the open letters of some topics, in the order of the stream.
///
/// Each attempt costs its topic one credit, and each success earns two. So a forbidden topic costs a few attempts however
/// many letters it has, and after a correction ever more letters can be in flight.
#[derive(Debug, Default)]
pub struct Round {
    turns: BTreeMap<TopicKey, Turn>,
    /// The topics that have credit, each behind a lower bound on the sequence number of its next letter.
    queue: BTreeSet<(u64, TopicKey)>,
}

#[derive(Debug)]
struct Turn {
    /// The sequence number behind the last letter that was handed out.
    from: u64,
    credit: u32,
}

impl Round {
    /// A round in which each of these topics may fail this often.
    pub fn new(topics: impl IntoIterator<Item = TopicKey>, failures: u32) -> Round {
        let mut round = Round::default();
        for topic in topics {
            round.turns.insert(
                topic,
                Turn {
                    from: 0,
                    credit: failures.max(1),
                },
            );
            round.queue.insert((0, topic));
        }
        round
    }

    /// Whether the round is for this topic.
    pub fn covers(&self, topic: TopicKey) -> bool {
        self.turns.contains_key(&topic)
    }

    /// The next letter to try. Call [`Round::tried`] when its attempt has ended.
    pub fn next_letter<T>(&mut self, open: &OpenLetters<T>) -> Option<TopicPlace> {
        loop {
            let (sequence, topic) = self.queue.pop_first()?;
            let Some(letter) = open.first_from(TopicPlace { topic, sequence }) else {
                continue;
            };
            if letter.sequence > sequence {
                self.queue.insert((letter.sequence, topic));
                continue;
            }
            let turn = self.turns.get_mut(&topic)?;
            turn.from = sequence + 1;
            turn.credit -= 1;
            if turn.credit > 0 {
                self.queue.insert((turn.from, topic));
            }
            return Some(letter);
        }
    }

    /// Ends an attempt. It counts as a success if the letter is no longer open.
    pub fn tried<T>(&mut self, letter: TopicPlace, open: &OpenLetters<T>) {
        if let Some(turn) = self.turns.get_mut(&letter.topic)
            && !open.contains(letter)
        {
            if turn.credit == 0 {
                self.queue.insert((turn.from, letter.topic));
            }
            turn.credit = CREDIT_MAX.min(turn.credit + 2);
        }
    }
}
