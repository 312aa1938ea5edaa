//! The choice of a probe, and the messages that the relay sends beside its window: dead letters, and probes from further
//! back in the backlog. The module `backlog` reads them.

use super::{Place, Plan, Relay};
use crate::{
    mapping::Message,
    mirror::fingerprint,
    pending::{Pending, State},
};
use raftmq_connector_api::retry::Answer;
use raftmq_mqtt::codec::PacketId;
use raftmq_plugin_api::LetterChange;
use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

/// The source counts as waiting for acknowledgements when it has sent nothing for this time.
const SOURCE_QUIET: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Extras {
    /// The dead letters that are being tried.
    pub letters: Vec<Pending>,
    /// While the position holds, letters take turns with the oldest message.
    pub(super) is_their_turn: bool,
    /// The hashes of the topics that have got a retained message since the letters were read. `None` without letters.
    pub retained_since: Option<HashSet<u64>>,
    /// The changes of the dead letters that the cluster has yet to store.
    pub change: LetterChange,
    /// The sequence number behind the latest dead letter.
    pub letters_end: u64,
    /// Whether the target has accepted a new message since this was last cleared.
    pub has_acceptance: bool,
    /// The probe from behind the window, if there is one.
    pub(super) probe: Vec<Pending>,
    /// The number of the present probe in the window, and the highest of all such probes.
    pub(super) window_probe: Option<u64>,
    pub(super) last_probe: u64,
    /// The highest number of a message that the target has accepted.
    pub(super) last_arrived: u64,
    /// The present probe stands for all messages up to this number.
    pub(super) probed_upto: u64,
    /// The hash of an accepted probe from behind the window, unless it must be sent again in its place.
    pub(super) sent_ahead: Option<u64>,
    /// The last answer to the oldest message.
    pub(super) held_by: Option<Answer>,
    /// The packet identifier and the sequence number of the source's latest message.
    pub(super) last_taken: Option<(PacketId, u64)>,
}

/// A place behind the window: `skipped` messages behind the source's latest one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ahead {
    pub packet_id: PacketId,
    pub sequence: u64,
    pub skipped: u64,
}

/// `None` for a retained message: its probe lacks RETAIN.
fn content_of(pending: &Pending) -> Option<u64> {
    let message = pending.message.as_ref().filter(|message| !message.retain)?;
    Some(fingerprint((
        &message.topic,
        &message.payload,
        &message.properties,
    )))
}

impl Extras {
    pub(super) fn keep_as_sent_ahead(&mut self) {
        self.sent_ahead = self.probe.pop().as_ref().and_then(content_of);
    }

    pub(super) fn was_sent_ahead(&self, pending: &Pending) -> bool {
        self.sent_ahead.is_some() && self.sent_ahead == content_of(pending)
    }

    pub(super) fn note_retained(&mut self, sent: &Pending) {
        if let Some(topics) = &mut self.retained_since {
            topics.extend(sent.retained_topic().map(fingerprint));
        }
    }

    pub(super) fn is_outdated(&self, letter: usize) -> bool {
        let topic = fingerprint(self.letters[letter].topic());
        self.retained_since
            .as_ref()
            .is_some_and(|topics| topics.contains(&topic))
    }
}

impl Relay {
    pub(super) fn places(&self) -> impl Iterator<Item = Place> + use<> {
        let letters = (0..self.extras.letters.len()).map(Place::Letter);
        let probe = self.extras.probe.first().map(|_| Place::Ahead);
        (0..self.pending.len())
            .map(Place::Window)
            .chain(letters)
            .chain(probe)
    }

    pub(super) fn at(&self, place: Place) -> &Pending {
        match place {
            Place::Window(index) => &self.pending[index],
            Place::Letter(index) => &self.extras.letters[index],
            Place::Ahead => &self.extras.probe[0],
        }
    }

    pub(super) fn at_mut(&mut self, place: Place) -> &mut Pending {
        match place {
            Place::Window(index) => &mut self.pending[index],
            Place::Letter(index) => &mut self.extras.letters[index],
            Place::Ahead => &mut self.extras.probe[0],
        }
    }

    /// The message needs no further attempt.
    pub(super) fn finish(&mut self, place: Place) {
        // After a `seek`, a message of the window can be a dead letter, too.
        let sequence = self.at(place).sequence().filter(|sequence| {
            *sequence < self.extras.letters_end || matches!(place, Place::Letter(_))
        });
        match place {
            Place::Window(index) => self.pending[index].state = State::Done,
            Place::Letter(index) => _ = self.extras.letters.remove(index),
            Place::Ahead => {
                self.extras.probe.clear();
                self.plan = self
                    .plan
                    .map(|(held, _)| (held, Plan::Probe(self.extras.probed_upto + 1)));
                return;
            }
        }
        self.extras.change.removed.extend(sequence);
    }

    /// Whether a message that fails becomes a dead letter. Otherwise the relay drops it.
    pub(super) fn keeps_letters(&self) -> bool {
        self.entry.reads_stream()
    }

    pub fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// The cluster has stored these dead letters, so the source can forget their messages.
    pub fn letters_are_stored(&mut self, sequences: &[u64], now: Instant) {
        let sequences = HashSet::<&u64>::from_iter(sequences);
        for pending in &mut self.pending {
            if matches!(pending.state, State::Skipped(sequence) if sequences.contains(&sequence)) {
                pending.state = State::Done;
            }
        }
        self.settle(now);
    }

    /// Chooses the first candidate that may well be accepted. If there is none, one of them stands for all: in turn the
    /// last, and each of the others. Returns its index, and the last number that it stands for.
    fn choose(&self, candidates: &[&Pending]) -> Option<(usize, u64)> {
        let is_promising =
            |pending: &&Pending| !pending.has_failed && !self.topics.is_failing(pending);
        if let Some(index) = candidates.iter().position(is_promising) {
            return Some((index, candidates[index].number));
        }
        let last = candidates.last()?.number;
        let laps = self.triage.laps();
        let index = if laps.is_multiple_of(2) {
            laps / 2 % candidates.len()
        } else {
            candidates.len() - 1
        };
        Some((index, last))
    }

    fn candidates(&self, first: u64) -> impl Iterator<Item = &Pending> {
        self.pending
            .iter()
            .filter(move |pending| pending.number >= first && pending.is_open())
    }

    /// The probe with this number or a higher one. `None`: it is yet to be read.
    pub(super) fn probe_from(&mut self, first: u64) -> Option<Place> {
        if !self.extras.probe.is_empty() {
            return Some(Place::Ahead);
        }
        let candidates = Vec::from_iter(self.candidates(first));
        let chosen = self.choose(&candidates)?;
        let number = candidates[chosen.0].number;
        self.extras.probed_upto = chosen.1;
        self.extras.window_probe = Some(number);
        self.extras.last_probe = self.extras.last_probe.max(number);
        self.pending
            .iter()
            .position(|pending| pending.number == number)
            .map(Place::Window)
    }

    /// The place from which the relay needs messages for a probe, because its window has none.
    pub fn wanted_ahead(&mut self, now: Instant) -> Option<Ahead> {
        let Some((_, Plan::Probe(first))) = self.plan else {
            return None;
        };
        if !self.extras.probe.is_empty() || self.candidates(first).next().is_some() {
            return None;
        }
        let is_quiet = now - self.pending.back()?.taken_at >= SOURCE_QUIET || !self.wants_more();
        let Some((packet_id, sequence)) = self.extras.last_taken.filter(|_| is_quiet) else {
            self.probe_among(0, Vec::new(), now);
            return None;
        };
        let skipped = first.saturating_sub(self.arrivals + 1);
        Some(Ahead {
            packet_id,
            sequence,
            skipped,
        })
    }

    /// Takes the consecutive messages from [`Ahead::skipped`] on; `None` for each that is not to be forwarded.
    pub fn probe_among(&mut self, skipped: u64, messages: Vec<Option<Message>>, now: Instant) {
        let numbered = messages.into_iter().zip(self.arrivals + skipped + 1..);
        let mut all = Vec::from_iter(numbered.map(|(message, number)| Pending {
            number,
            ..Pending::new(None, message, now)
        }));
        let last = all.last().map(|pending| pending.number);
        all.retain(Pending::is_open);
        if let Some((index, upto)) = self.choose(&Vec::from_iter(&all)) {
            self.extras.probed_upto = upto;
            self.extras.probe = vec![all.swap_remove(index)];
        } else {
            let step = match last {
                Some(last) => self.triage.probe_failed(last, Answer::Refused, now),
                None => self.triage.no_probe(now),
            };
            self.follow(step, now);
        }
        self.pump(now);
    }
}
