//! Chooses the length of the next batch. Works on the sequence numbers of one stream.

use std::ops::Range;

/// The full batches that the target must take at a learned ceiling before a longer one is tried. Each failed try
/// multiplies the number by [`PATIENCE_FACTOR`].
const PATIENCE_MIN: u32 = 16;
const PATIENCE_MAX: u32 = 4_096;
const PATIENCE_FACTOR: u32 = 4;

/// An earlier attempt that decides where the next batch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aim {
    /// The batch is sent unchanged. If its result was unknown, the receiver can recognise the repeat.
    Repeat,
    /// The batch has a bad message, or is too long. The target may have named the message.
    Search { named: Option<u64> },
}

/// Batches are full while the target takes them. One that keeps failing is divided, until it has arrived in pieces or a
/// message fails alone.
#[derive(Debug)]
pub(super) struct BatchSizing {
    most: u64,
    /// The longest batch that is known to work.
    ceiling: u64,
    length: u64,
    /// The batch that has failed last, until it is done.
    failed: Option<(Range<u64>, Aim)>,
    /// The number of the latest dead letter.
    last_refused: u64,
    /// The full batches that remain before the ceiling rises, and their number after the next failure.
    calm: u32,
    patience: u32,
}

impl BatchSizing {
    pub fn new(most: u64) -> BatchSizing {
        BatchSizing {
            most,
            ceiling: most,
            length: most,
            failed: None,
            last_refused: 0,
            calm: 0,
            patience: PATIENCE_MIN,
        }
    }

    /// The most numbers of the batch that begins at `next`.
    pub fn length_from(&self, next: u64) -> u64 {
        let length = match self.failed.as_ref().filter(|(batch, _)| next < batch.end) {
            Some((batch, Aim::Repeat)) => batch.end - next,
            Some((_, Aim::Search { named: Some(it) })) if next <= *it => it - next,
            Some((batch, Aim::Search { .. })) => (batch.end - next) / 2,
            None => self.length,
        };
        length.clamp(1, self.most)
    }

    /// Whether the batch that begins at `next` is a part of one that has failed.
    pub fn has_failed(&self, next: u64) -> bool {
        self.failed
            .as_ref()
            .is_some_and(|(batch, _)| next < batch.end)
    }

    /// The target has stored a batch. A failed one that has now arrived in pieces was too long.
    pub fn taken(&mut self, batch: &Range<u64>) {
        let done = self.failed.take_if(|(failed, _)| failed.end <= batch.end);
        if let Some((failed, Aim::Search { .. })) = done {
            self.ceiling = ((failed.end - failed.start) / 2).max(1);
            self.length = self.ceiling;
            self.calm = self.patience;
            self.patience = (self.patience * PATIENCE_FACTOR).min(PATIENCE_MAX);
        }
    }

    /// The target has stored a batch of this length well within its time limit, or none of it was for the target.
    pub fn grow(&mut self, length: u64) {
        if length >= self.most {
            self.patience = PATIENCE_MIN;
        } else if length >= self.ceiling && self.calm > 0 {
            self.calm -= 1;
        } else if length >= self.ceiling {
            self.ceiling = (self.ceiling * 2).min(self.most);
        }
        self.length = (self.length * 2).min(self.ceiling);
    }

    pub fn repeat(&mut self, batch: Range<u64>) {
        self.failed = Some((batch, Aim::Repeat));
    }

    pub fn search(&mut self, batch: Range<u64>, named: Option<u64>) {
        self.failed = Some((batch, Aim::Search { named }));
    }

    /// The next bad message is probably about as far away as the last one was.
    pub fn refused(&mut self, number: u64) {
        let distance = number.saturating_sub(self.last_refused);
        self.length = (distance / 2).clamp(1, self.ceiling);
        (self.last_refused, self.failed) = (number, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Sent {
        refused: Vec<u64>,
        /// The sum of all attempted lengths.
        work: u64,
        failures: u64,
        batches: u64,
    }

    /// Sends the numbers from 1 to `last`. `fails` returns the number that the target names, if any.
    fn send(last: u64, fails: impl Fn(Range<u64>) -> Option<Option<u64>>) -> Sent {
        let (mut pace, mut next, mut sent) = (BatchSizing::new(10_000), 1, Sent::default());
        while next <= last {
            let batch = next..(next + pace.length_from(next)).min(last + 1);
            let length = batch.end - batch.start;
            (sent.work, sent.batches) = (sent.work + length, sent.batches + 1);
            match fails(batch.clone()) {
                None => {
                    pace.taken(&batch);
                    pace.grow(length);
                    next = batch.end;
                }
                Some(_) if length == 1 => {
                    pace.refused(next);
                    sent.refused.push(next);
                    next = batch.end;
                }
                Some(named) => {
                    sent.failures += 1;
                    pace.search(batch, named);
                }
            }
        }
        sent
    }

    #[test]
    fn each_bad_message_is_found_with_linear_work() {
        for (every, names_it) in [(1, true), (1, false), (7, true), (7, false), (4_999, false)] {
            let sent = send(10_000, |mut batch| {
                let bad = batch.find(|number| number % every == 0)?;
                Some(names_it.then_some(bad))
            });
            let expected = Vec::from_iter((1..=10_000).filter(|number| number % every == 0));
            assert_eq!(sent.refused, expected);
            assert!(sent.work < 60_000, "{} for every {every}th", sent.work);
        }
    }

    #[test]
    fn the_length_that_works_is_remembered_also_if_the_target_blames_a_message() {
        for names_first in [false, true] {
            let sent = send(1_000_000, |batch| {
                (batch.end - batch.start > 700).then_some(names_first.then_some(batch.start))
            });
            assert_eq!(sent.refused, [0; 0]);
            assert!(sent.failures < 15, "{}", sent.failures);
            assert!(sent.batches < 2_000, "{}", sent.batches);
        }
    }

    #[test]
    fn batches_grow_again_when_the_target_has_recovered() {
        let sent = send(1_000_000, |batch| {
            (batch.start < 100 && batch.end - batch.start > 3).then_some(None)
        });
        assert!(sent.batches < 400, "{}", sent.batches);
    }
}
