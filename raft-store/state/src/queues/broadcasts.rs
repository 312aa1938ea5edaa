//! Messages that enter their queues in slices, so that no record takes long.
//!
//! The record of a *broadcast* names no subscriber. The state keeps the message, and the leader names the subscribers
//! in further records, by ascending client identifier. A later message of the same publisher waits behind the
//! broadcast, which keeps their order (G6).

use std::collections::VecDeque;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::enqueue::{Audience, Overflow, Reception};
use super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::messages::Slot;
use super::{Delivery, Effects, Message, Options, Path, Queues, Source, Target};

/// The memory of a waiting message beside its frame and its targets.
const WAITING_BYTES: u64 = 128;
/// One record releases further messages until their targets have this size: about 4,000 deliveries.
const RELEASED_BYTES_MAX: usize = 40 << 10;
/// The `publisher` of a message that holds no later one back.
const NO_PUBLISHER: u64 = 0;
/// So many dropped broadcasts are remembered. Each takes a commit, and its publisher's node asks every few milliseconds.
const DROPPED_KEPT: usize = 1_024;

/// The next step of the leader: see [`Record::Distributed`](super::Record::Distributed).
#[derive(Clone, Copy, Debug)]
pub struct NextSlice<'q> {
    /// The number of the oldest waiting message.
    pub number: u64,
    /// That message.
    pub message: &'q Message,
    /// The index of the table's log at which it was routed. `None`: the message has named its targets itself.
    pub routed_at: Option<u64>,
    /// The subscribers up to this client identifier have the message; empty: none has it.
    pub after: &'q str,
}

#[derive(Clone, Debug)]
enum Receivers {
    /// See [`Path::Subscribers`].
    Subscribers { routed_at: u64 },
    /// Encoded targets.
    Named(Arc<[u8]>),
}

/// A broadcast, or a message behind one.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    /// Holds the message.
    pub delivery: Delivery,
    publisher: u64,
    receivers: Receivers,
}

impl Waiting {
    fn named(&self) -> &[u8] {
        match &self.receivers {
            Receivers::Subscribers { .. } => &[],
            Receivers::Named(targets) => targets,
        }
    }

    fn routed_at(&self) -> Option<u64> {
        match self.receivers {
            Receivers::Subscribers { routed_at } => Some(routed_at),
            Receivers::Named(_) => None,
        }
    }

    fn bytes(&self) -> u64 {
        WAITING_BYTES + self.named().len() as u64
    }

    /// Appends all but the message.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        put_u64(out, self.publisher);
        put_u64(out, self.routed_at().unwrap_or(0));
        put_bytes(out, self.named());
    }

    pub fn read(delivery: Delivery, from: &mut Fields<'_>) -> Result<Waiting, Malformed> {
        let (publisher, routed_at) = (from.u64()?, from.u64()?);
        let receivers = match from.bytes()? {
            [] => Receivers::Subscribers { routed_at },
            targets => Receivers::Named(targets.into()),
        };
        Ok(Waiting {
            delivery,
            publisher,
            receivers,
        })
    }
}

/// The waiting messages. They have consecutive numbers from 1, and enter the queues in that order.
#[derive(Clone, Debug, Default)]
pub(super) struct Broadcasts {
    waiting: VecDeque<Waiting>,
    /// The number of the last message that has entered all its queues.
    pub finished: u64,
    /// See [`NextSlice::after`].
    pub after: Box<str>,
    /// The number of waiting messages of each publisher.
    publishers: FxHashMap<u64, usize>,
    bytes: u64,
    /// The fate of the oldest message in its slices so far. `None`: this replica has not seen the first slice.
    reception: Option<Reception>,
    /// See [`Queues::is_dropped`]; ascending. Only publishers need these two fields, so no snapshot has them.
    dropped: VecDeque<u64>,
}

impl Broadcasts {
    /// Whether the state has ever had a broadcast. Protocol version 12 is then in use.
    pub fn is_used(&self) -> bool {
        self.finished > 0 || !self.waiting.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Waiting> {
        self.waiting.iter()
    }

    /// The memory beside that of the messages.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The highest index of the table's log that a broadcast names.
    pub fn last_routed_at(&self) -> Option<u64> {
        self.iter().filter_map(Waiting::routed_at).max()
    }

    /// Whether an earlier message of this publisher waits.
    #[inline]
    pub fn holds(&self, source: Source) -> bool {
        !self.waiting.is_empty()
            && (source.client()).is_some_and(|client| self.publishers.contains_key(&client))
    }

    pub fn push(&mut self, waiting: Waiting) {
        if waiting.publisher != NO_PUBLISHER {
            *self.publishers.entry(waiting.publisher).or_default() += 1;
        }
        self.bytes += waiting.bytes();
        self.waiting.push_back(waiting);
    }

    /// Notes the fate of the oldest message in its next slice.
    fn note_slice(&mut self, reception: Reception) {
        if self.after.is_empty() {
            self.reception = Some(reception);
        }
        self.reception = self.reception.map(|earlier| earlier.max(reception));
    }

    fn pop(&mut self) -> Option<Waiting> {
        let oldest = self.waiting.pop_front()?;
        match self.publishers.get_mut(&oldest.publisher) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.publishers.remove(&oldest.publisher),
        }
        self.bytes -= oldest.bytes();
        (self.finished, self.after) = (self.finished + 1, Box::default());
        if self.reception.take() == Some(Reception::Full) {
            if self.dropped.len() == DROPPED_KEPT {
                self.dropped.pop_front();
            }
            self.dropped.push_back(self.finished);
        }
        if self.waiting.is_empty() {
            (self.waiting, self.publishers) = Default::default();
        }
        Some(oldest)
    }
}

impl Queues {
    /// The work of the leader, if a message waits.
    pub fn next_slice(&self) -> Option<NextSlice<'_>> {
        let oldest = self.broadcasts.waiting.front()?;
        Some(NextSlice {
            number: self.broadcasts.finished + 1,
            message: self.message(&oldest.delivery),
            routed_at: oldest.routed_at(),
            after: &self.broadcasts.after,
        })
    }

    /// The number of the latest message that enters its queues in slices; 0: there has been none.
    pub fn last_broadcast(&self) -> u64 {
        self.broadcasts.finished + self.broadcasts.waiting.len() as u64
    }

    /// Whether the messages up to this number have entered all their queues.
    pub fn is_distributed(&self, number: u64) -> bool {
        number <= self.broadcasts.finished
    }

    /// Whether full queues have dropped this recent broadcast, and no queue has taken it. In doubt, `false`.
    pub fn is_dropped(&self, number: u64) -> bool {
        self.broadcasts.dropped.binary_search(&number).is_ok()
    }

    /// Like `distribute`, for a broadcast or a message behind one. Only the queues of subscribers wait. Streams, share
    /// groups and sessions without a queue get the message now. Returns the number of the broadcast, if only its slices
    /// can still bring the message to anybody.
    #[cold]
    pub(super) fn distribute_later(
        &mut self,
        slot: Slot,
        source: Source,
        mut targets: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<Option<u64>, Malformed> {
        let publisher = source.client().unwrap_or(NO_PUBLISHER);
        let is_broadcast = Target::is_broadcast(targets);
        let (mut now, mut later) = (Vec::new(), Vec::new());
        while !targets.is_empty() {
            let target = Target::take(&mut targets)?;
            match target.path {
                Path::Subscribers => {
                    let routed_at = target.session.0;
                    self.keep(slot, publisher, Receivers::Subscribers { routed_at });
                    effects.broadcast_begun();
                }
                Path::Queue | Path::InheritedQueue(_) if target.options.group.is_empty() => {
                    target.append_to(&mut later);
                }
                _ => target.append_to(&mut now),
            }
        }
        let has_named = !later.is_empty();
        if has_named {
            self.keep(slot, publisher, Receivers::Named(later.into()));
        }
        let reception =
            self.distribute(slot, &now, Overflow::Orphan, Audience::of(&now), effects)?;
        let has_only_slices = is_broadcast && !has_named && reception != Reception::Taken;
        Ok(has_only_slices.then(|| self.last_broadcast()))
    }

    fn keep(&mut self, slot: Slot, publisher: u64, receivers: Receivers) {
        let delivery = self.messages.delivery(slot, Options::default());
        self.broadcasts.push(Waiting {
            delivery,
            publisher,
            receivers,
        });
    }

    /// Applies [`Record::Distributed`](super::Record::Distributed).
    pub(super) fn distribute_slice(
        &mut self,
        number: u64,
        (after, upto): (&str, &str),
        targets: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let is_next = number == self.broadcasts.finished + 1 && *after == *self.broadcasts.after;
        let Some(oldest) = self.broadcasts.waiting.front().filter(|_| is_next) else {
            return Ok(());
        };
        let (slot, at_ms) = (oldest.delivery.slot, self.message(&oldest.delivery).at_ms);
        self.note_freed_memory();
        let reception = self.without_overshoot(|queues| {
            queues.distribute(slot, targets, Overflow::Orphan, Audience::Many, effects)
        })?;
        self.broadcasts.note_slice(reception);
        match upto {
            "" => self.finish_oldest(effects)?,
            upto => self.broadcasts.after = upto.into(),
        }
        self.drop_beyond_mark(at_ms, effects);
        Ok(())
    }

    /// Ends the wait of the oldest message, and of the next ones that have named their targets.
    fn finish_oldest(&mut self, effects: &mut dyn Effects) -> Result<(), Malformed> {
        let mut bytes = 0;
        while let Some(oldest) = self.broadcasts.pop() {
            bytes += oldest.named().len();
            let slot = oldest.delivery.slot;
            let audience = Audience::of(oldest.named());
            self.distribute(slot, oldest.named(), Overflow::Orphan, audience, effects)?;
            self.messages.finish(oldest.delivery);
            let next = self.broadcasts.waiting.front();
            if bytes >= RELEASED_BYTES_MAX || next.is_some_and(|next| next.routed_at().is_some()) {
                break;
            }
        }
        Ok(())
    }
}
