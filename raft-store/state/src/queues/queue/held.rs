//! The part of a queue that an offline session without messages lacks. Most sessions of a fleet are such.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use super::super::fed::FedPart;
use super::super::source::Fingerprint;
use super::super::{Delivery, Spill};
use super::Queue;
use super::withheld::WithheldPart;
use crate::collections::{Chunked, unshared};

/// The deliveries of a queue, and the QoS 2 packet identifiers of its client.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// By ascending number. While the client is offline, those with `Stage::Waiting` come last.
    pub deliveries: Chunked<Delivery>,
    pub qos_0_count: usize,
    pub bytes: u64,
    /// See [`Queue::completed`].
    pub completed: u64,
    /// An identifier has no fingerprint if it is older than protocol version 18, or imported.
    pub unreleased: BTreeMap<u16, Option<Fingerprint>>,
    /// `None` until the first delivery from a stream.
    pub fed: Option<Box<FedPart>>,
    /// Never an empty list. `bytes` includes these.
    pub withheld: Option<Box<WithheldPart>>,
    /// The deliveries behind `deliveries`. `bytes` does not include these.
    pub spill: Option<Box<Spill>>,
}

static NOTHING: Content = Content {
    deliveries: Chunked::new(),
    qos_0_count: 0,
    bytes: 0,
    completed: 0,
    unreleased: BTreeMap::new(),
    fed: None,
    withheld: None,
    spill: None,
};

/// [`Content`] that is allocated by its first change. A clone shares it until it changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Held(Option<Arc<Content>>);

impl Deref for Held {
    type Target = Content;

    #[inline]
    fn deref(&self) -> &Content {
        self.0.as_deref().unwrap_or(&NOTHING)
    }
}

impl Held {
    #[inline(always)]
    pub fn change(&mut self) -> &mut Content {
        let content = self.0.get_or_insert_with(new_content);
        unshared(content, |content| Arc::new(content.clone()))
    }

    /// Frees all memory that the content does not need.
    pub fn trim(&mut self) {
        let head = self.deliveries.head();
        if head.is_empty()
            && self.unreleased.is_empty()
            && self.fed.is_none()
            && self.withheld.is_none()
            && self.spill.is_none()
        {
            self.0 = None;
        } else if head.capacity() > head.len() {
            self.change().deliveries.shrink_head_to(0);
        }
    }
}

impl Queue {
    /// Frees all memory that the deliveries do not need.
    pub(in crate::queues) fn trim(&mut self) {
        self.held.trim();
    }

    /// Rises by one with each delivery that the connected client completes. It is in no snapshot or hash, and its
    /// first value differs between nodes.
    pub fn completed(&self) -> u64 {
        self.held.completed
    }

    /// `None` until the first delivery from a stream.
    #[inline]
    pub(in crate::queues) fn fed_part(&self) -> Option<&FedPart> {
        self.held.fed.as_deref()
    }

    pub(in crate::queues) fn fed_part_mut(&mut self) -> &mut Option<Box<FedPart>> {
        &mut self.held.change().fed
    }

    /// Whether the figures that spare a look at the deliveries are right.
    pub(in crate::queues) fn has_true_shortcuts(&self) -> bool {
        let qos_0_count = self.after(0).filter(|it| it.qos == 0).count();
        self.held.qos_0_count == qos_0_count && self.is_spilled == self.held.spill.is_some()
    }

    #[cfg(test)]
    pub(in crate::queues) fn pretend_bytes(&mut self, bytes: u64) {
        self.held.change().bytes = bytes;
    }

    /// Whether further deliveries wait behind the head: in a [`Spill`], or in an [`OwnSpill`](crate::queues::OwnSpill).
    #[inline]
    pub fn has_spill(&self) -> bool {
        self.is_spilled || self.has_own_spill()
    }

    /// The deliveries behind the head, and behind an [`OwnSpill`](crate::queues::OwnSpill).
    #[inline]
    pub fn spill(&self) -> Option<&Spill> {
        self.is_spilled.then(|| self.held.spill.as_deref())?
    }

    pub(in crate::queues) fn spill_mut(&mut self) -> &mut Spill {
        let spill = self.held.change().spill.as_deref_mut();
        spill.expect("the queue has a spill")
    }

    pub(in crate::queues) fn set_spill(&mut self, spill: Option<Spill>) {
        self.is_spilled = spill.is_some();
        self.held.change().spill = spill.map(Box::new);
        if !self.is_connected() {
            self.held.trim();
        }
    }

    /// Whether deliveries that an earlier connection has begun are still on disk. No other one enters the head meanwhile.
    pub fn has_begun_on_disk(&self) -> bool {
        self.spill().is_some_and(|spill| spill.begun_count() > 0)
    }

    /// [`Queue::bytes`] with those of the [`Spill`].
    #[inline]
    pub(in crate::queues) fn bytes_with_spill(&self) -> u64 {
        self.bytes() + self.spill().map_or(0, Spill::bytes)
    }

    /// The identifiers of the client's QoS 2 messages between PUBLISH and PUBREL, ascending.
    pub fn unreleased(&self) -> impl ExactSizeIterator<Item = u16> {
        self.held.unreleased.keys().copied()
    }

    /// The same, each with the fingerprint of its PUBLISH.
    pub fn fingerprints(&self) -> impl Iterator<Item = (u16, Option<Fingerprint>)> {
        let all = self.held.unreleased.iter();
        all.map(|(packet_id, fingerprint)| (*packet_id, *fingerprint))
    }

    #[inline]
    pub(in crate::queues) fn unreleased_mut(&mut self) -> &mut BTreeMap<u16, Option<Fingerprint>> {
        &mut self.held.change().unreleased
    }

    /// Returns `false`, and changes nothing, if the identifier is in use.
    #[inline]
    pub(in crate::queues) fn hold_id(
        &mut self,
        packet_id: u16,
        fingerprint: Option<Fingerprint>,
    ) -> bool {
        let all = self.unreleased_mut();
        let before = all.len();
        all.entry(packet_id).or_insert(fingerprint);
        all.len() > before
    }
}

#[inline(never)]
fn new_content() -> Arc<Content> {
    Arc::default()
}
