//! Chooses the length of the next batch. Works on the sequence numbers of one stream.

use std::ops::Range;

/// An earlier attempt that decides where the next batch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aim {
    /// The result of the batch that ended here is unknown. An equal batch lets the receiver recognise the repeat.
    Repeat(u64),
    /// The target refuses the message with this number.
    Isolate(u64),
    /// The target refuses some message below this number.
    Halve(u64),
}

/// Batches are full while the target takes them, and grow from one message after it has refused one.
#[derive(Debug)]
pub(super) struct Pace {
    most: u64,
    length: u64,
    aim: Option<Aim>,
    /// The number of the latest dead letter.
    last_refused: u64,
    has_timed_out: bool,
}

impl Pace {
    pub fn new(most: u64) -> Pace {
        Pace {
            most,
            length: most,
            aim: None,
            last_refused: 0,
            has_timed_out: false,
        }
    }

    /// The most numbers of the batch that begins at `next`.
    pub fn length_from(&self, next: u64) -> u64 {
        let length = match self.aim {
            Some(Aim::Repeat(end)) if next < end => end - next,
            Some(Aim::Isolate(number)) if next <= number => number - next,
            Some(Aim::Halve(end)) if next < end => (end - next) / 2,
            _ => self.length,
        };
        length.clamp(1, self.most)
    }

    /// The target has stored a batch, well within its time limit.
    pub fn grow(&mut self) {
        self.length = (self.length * 2).min(self.most);
    }

    pub fn confirmed(&mut self) {
        self.has_timed_out = false;
    }

    pub fn failed(&mut self, batch: Range<u64>) {
        self.aim = Some(Aim::Repeat(batch.end));
    }

    /// A slow target would never finish a long batch, so each further attempt is shorter.
    pub fn timed_out(&mut self, batch: Range<u64>) {
        if std::mem::replace(&mut self.has_timed_out, true) {
            self.length = ((batch.end - batch.start) / 2).max(1);
            self.aim = None;
        } else {
            self.failed(batch);
        }
    }

    pub fn isolate(&mut self, number: u64) {
        self.aim = Some(Aim::Isolate(number));
    }

    pub fn halve(&mut self, end: u64) {
        self.aim = Some(Aim::Halve(end));
    }

    /// The next bad message is probably about as far away as the last one was.
    pub fn refused(&mut self, number: u64) {
        let distance = number.saturating_sub(self.last_refused);
        self.length = (distance / 2).clamp(1, self.most);
        (self.last_refused, self.aim) = (number, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 1 to 10,000. Returns the numbers that were refused alone, and the sum of all attempted lengths.
    fn send(is_bad: impl Fn(u64) -> bool, names_it: bool) -> (Vec<u64>, u64) {
        let (mut pace, mut next, mut refused, mut work) = (Pace::new(10_000), 1, Vec::new(), 0);
        while next <= 10_000 {
            let end = (next + pace.length_from(next)).min(10_001);
            work += end - next;
            match (next..end).find(|number| is_bad(*number)) {
                None => {
                    pace.grow();
                    next = end;
                }
                Some(bad) if end - next == 1 => {
                    pace.refused(bad);
                    refused.push(bad);
                    next = end;
                }
                Some(bad) if names_it => pace.isolate(bad),
                Some(_) => pace.halve(end),
            }
        }
        (refused, work)
    }

    #[test]
    fn each_bad_message_is_found_with_linear_work() {
        for (every, names_it) in [(1, true), (1, false), (7, true), (7, false), (4_999, false)] {
            let (refused, work) = send(|number| number % every == 0, names_it);
            let expected: Vec<_> = (1..=10_000).filter(|number| number % every == 0).collect();
            assert_eq!(refused, expected);
            assert!(work < 60_000, "{work} for every {every}th");
        }
    }

    #[test]
    fn a_batch_is_repeated_unchanged_until_it_times_out_twice() {
        let mut pace = Pace::new(1_000);
        pace.failed(5..105);
        assert_eq!([pace.length_from(5), pace.length_from(105)], [100, 1_000]);
        let lengths = [(); 3].map(|()| {
            pace.timed_out(5..5 + pace.length_from(5));
            pace.length_from(5)
        });
        assert_eq!(lengths, [100, 50, 25]);
    }
}
