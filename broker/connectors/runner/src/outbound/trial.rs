//! Decides whether a message that fails alone is to blame, or its target.
//!
//! A message is to blame if it fails before and after the target has taken another one: the witness. The kind of the
//! failure only decides how often that must happen.

use raftmq_connector_api::Failure;
use std::{mem::Discriminant, time::Duration};
use tokio::time::Instant;

/// The witnesses in a row, and the time, for a failure that does not point to the message.
const DOUBTFUL_PROOFS: u32 = 3;
const DOUBTFUL_TIME: Duration = Duration::from_secs(5);
/// The failures alone for a failure that has proved to be a message's before.
const FAMILIAR_FAILURES: u32 = 3;
/// A witness also counts for the further messages that fail within this time.
const PROOF_TIME: Duration = Duration::from_secs(1);
/// The least time between two witnesses for a target that seems to refuse everything.
const RARE_INTERVAL: Duration = Duration::from_secs(10);
/// The failures that the trial remembers as those of messages.
const FAMILIAR_MAX: usize = 8;

/// A failure without the server's words, which can differ each time.
#[derive(Debug, PartialEq, Eq)]
struct Signature(Discriminant<Failure>, String);

fn signature(failure: &Failure) -> Signature {
    let text = failure.to_string();
    let own_words = text.split(": ").next().unwrap_or_default();
    Signature(std::mem::discriminant(failure), own_words.to_owned())
}

pub(super) fn are_alike(one: &Failure, other: &Failure) -> bool {
    signature(one) == signature(other)
}

/// How strongly a failure points to the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hint {
    /// The target says so.
    Told,
    /// An earlier message has proved to cause such a failure.
    Familiar,
    Doubtful,
}

#[derive(Debug)]
pub(super) struct Suspect {
    /// The number of the message in the connector's stream.
    pub sequence: u64,
    pub hint: Hint,
    since: Instant,
    pub failures: u32,
    /// Whether the target has shown a sign of life before the latest failure.
    pub is_target_alive: bool,
    /// Whether a witness was taken although the request without a message was refused.
    pub has_outvoted_knock: bool,
    proofs: u32,
    /// The fruitless searches for a witness among the later messages, and when the next may begin.
    pub searches: u32,
    pub search_at: Instant,
}

impl Suspect {
    pub fn needs_witness(&self) -> bool {
        let needed = match self.hint {
            Hint::Told | Hint::Familiar => 1,
            Hint::Doubtful => DOUBTFUL_PROOFS,
        };
        self.proofs < needed
    }

    fn is_to_blame(&self, now: Instant) -> bool {
        let has_waited = match self.hint {
            Hint::Told => true,
            Hint::Familiar => self.failures >= FAMILIAR_FAILURES,
            Hint::Doubtful => now >= self.since + DOUBTFUL_TIME,
        };
        self.is_target_alive && has_waited && !self.needs_witness()
    }

    /// The target has failed with something else, too.
    pub fn acquit(&mut self) {
        (self.proofs, self.is_target_alive) = (0, false);
    }
}

/// The latest message that the target has taken amid failures.
#[derive(Debug)]
struct Proof {
    at: Instant,
    is_used: bool,
}

/// It outlives a connection.
#[derive(Debug, Default)]
pub(super) struct Trial {
    pub suspect: Option<Suspect>,
    proof: Option<Proof>,
    familiar: Vec<Signature>,
    /// The target refuses a request without messages also while it works.
    pub refuses_knocks: bool,
    rare_at: Option<Instant>,
    /// A later message that the target has taken as a witness.
    pub ahead: Option<u64>,
}

impl Trial {
    pub fn hint_of(&self, failure: &Failure) -> Hint {
        if failure.is_of_message() {
            Hint::Told
        } else if self.familiar.contains(&signature(failure)) {
            Hint::Familiar
        } else {
            Hint::Doubtful
        }
    }

    /// The target has taken a batch, so no message is a suspect.
    pub fn taken(&mut self) {
        (self.suspect, self.proof) = (None, None);
    }

    /// The batch was the first part of one that had failed. So it is a witness against the next message.
    pub fn taken_in_search(&mut self, now: Instant) {
        self.suspect = None;
        self.proof = Some(Proof {
            at: now,
            is_used: false,
        });
    }

    /// The target has taken a witness.
    pub fn witnessed(&mut self, now: Instant) {
        if let Some(suspect) = &mut self.suspect {
            (suspect.proofs, suspect.is_target_alive) = (suspect.proofs + 1, true);
        }
        self.proof = Some(Proof {
            at: now,
            is_used: true,
        });
    }

    /// Makes each suspect need a witness of its own.
    pub fn forget_proof(&mut self) {
        self.proof = None;
    }

    /// Counts the failure of a lone message. Returns whether the message is to blame.
    pub fn failed(&mut self, sequence: u64, failure: &Failure, now: Instant) -> bool {
        let hint = self.hint_of(failure);
        let same = self
            .suspect
            .take_if(|it| (it.sequence, it.hint) == (sequence, hint));
        let suspect = same.unwrap_or_else(|| {
            let is_fresh = |proof: &mut Proof| {
                !std::mem::replace(&mut proof.is_used, true) || now < proof.at + PROOF_TIME
            };
            Suspect {
                sequence,
                hint,
                since: now,
                failures: 0,
                is_target_alive: false,
                has_outvoted_knock: false,
                proofs: self.proof.as_mut().is_some_and(is_fresh).into(),
                searches: 0,
                search_at: now,
            }
        });
        let suspect = self.suspect.insert(suspect);
        suspect.failures += 1;
        suspect.is_to_blame(now)
    }

    /// The suspect has become a dead letter for this failure.
    pub fn convicted(&mut self, failure: &Failure) {
        let Some(suspect) = self.suspect.take() else {
            return;
        };
        self.refuses_knocks |= suspect.has_outvoted_knock;
        if suspect.hint == Hint::Doubtful {
            self.familiar.truncate(FAMILIAR_MAX - 1);
            self.familiar.insert(0, signature(failure));
        }
    }

    /// Whether it is time for one of the rare witnesses.
    pub fn is_rare_due(&mut self, now: Instant) -> bool {
        let is_due = self.rare_at.is_none_or(|at| now >= at);
        if is_due {
            self.rare_at = Some(now + RARE_INTERVAL);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told() -> Failure {
        Failure::BadMessage {
            index: None,
            reason: "400".into(),
        }
    }

    /// The failures of a message, a second apart and each followed by a witness, until it is to blame.
    fn failures_until_blamed(trial: &mut Trial, failure: &Failure, now: &mut Instant) -> u32 {
        for count in 1.. {
            *now += Duration::from_secs(1);
            if trial.failed(7, failure, *now) {
                trial.convicted(failure);
                trial.taken();
                return count;
            }
            trial.witnessed(*now);
        }
        unreachable!()
    }

    #[test]
    fn no_message_is_blamed_without_a_witness() {
        let (mut trial, start) = (Trial::default(), Instant::now());
        for second in 0..1_000 {
            assert!(!trial.failed(7, &told(), start + Duration::from_secs(second)));
            trial.suspect.as_mut().unwrap().is_target_alive = true;
        }
    }

    #[test]
    fn any_failure_can_be_that_of_a_message_and_is_recognised_sooner_the_next_time() {
        let (mut trial, mut now) = (Trial::default(), Instant::now());
        let [first, second] = ["a", "b"].map(|it| Failure::Unavailable(format!("500: {it}")));
        let counts =
            [told(), first, second].map(|it| failures_until_blamed(&mut trial, &it, &mut now));
        assert_eq!(counts, [2, 6, 3]);
    }

    #[test]
    fn a_failing_witness_acquits() {
        let (mut trial, now) = (Trial::default(), Instant::now());
        trial.failed(7, &told(), now);
        trial.witnessed(now);
        trial.suspect.as_mut().unwrap().acquit();
        assert!(!trial.failed(7, &told(), now));
    }

    #[test]
    fn the_part_before_a_message_is_a_witness_for_it_and_briefly_for_the_next() {
        let (mut trial, start) = (Trial::default(), Instant::now());
        trial.taken_in_search(start);
        let needs = [7, 8].map(|sequence| {
            trial.failed(sequence, &told(), start + 2 * PROOF_TIME);
            trial.suspect.as_ref().unwrap().needs_witness()
        });
        assert_eq!(needs, [false, true]);
    }
}
