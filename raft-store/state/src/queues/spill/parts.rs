//! The spill of one queue: its extents on disk, and its tail in memory.
//!
//! In the order of delivery, a spill has the *begun* deliveries of an earlier connection, the waiting ones on disk, and
//! the tail. Each delivery on disk has a *place*, which the spill never uses again. An *extent* names consecutive places.
//!
//! The state cannot find one delivery on disk. A full queue therefore only counts the deliveries that it gives up
//! there. They are *doomed*: the next load discards that many of their class, the oldest first.

mod snapshot;

use std::ops::Range;

use super::super::messages::Messages;
use super::super::{Delivery, SessionId};
use super::denied::Denied;
use super::extent::{Address, Extent, Section};
use super::tally::{Class, Tally};
use crate::collections::Chunked;

/// The memory of a spill without extents and deliveries, with its entries in the indexes.
pub(super) const SPILL_BYTES: u64 = 256;
/// The memory of an extent.
pub(super) const EXTENT_BYTES: u64 = 24;
const _: () = assert!(size_of::<Spill>() <= 240 && size_of::<Extent>() as u64 <= EXTENT_BYTES);

/// So many extents of one level fold into one of the next. A spill then has about 1.5 extents for each power of four.
pub(super) const FOLDED_EXTENTS: usize = 4;
/// Deliveries that return from the head get the places from here on, so those at the back stay consecutive.
pub(super) const FRONT_PLACES: u64 = 1 << 62;
/// Doomed deliveries are worth a read of the files when they take this part of the spill, or [`TRIMMED_BYTES`].
const TRIMMED_PARTS: u64 = 16;
const TRIMMED_BYTES: u64 = 64 << 10;

/// Identifies a spill. The next spill of the same session has another id, so no outdated record or entry fits it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpillId(pub(super) u64);

/// The deliveries of one queue that are behind its head. A queue has no empty spill.
#[derive(Clone, Debug)]
pub struct Spill {
    id: SpillId,
    session: SessionId,
    /// Rises when thinning removes expired deliveries. A load that has read them before would count them again.
    revision: u32,
    /// Whether a begun delivery may have QoS 2. Nothing removes those, because the client may hold their identifiers.
    has_begun_qos_2: bool,
    /// In the order of delivery. Those of [`Section::Begun`] come first.
    extents: Vec<Extent>,
    /// The next places at the back and at the front.
    next_places: [u64; 2],
    begun_bytes: u64,
    /// The waiting deliveries on disk, with the doomed ones. Too high after a list was lost.
    stored: Tally,
    /// By [`Class`].
    doomed: [u64; 2],
    /// By ascending number. These numbers belong to the spill, and the head gives new ones.
    tail: Chunked<Delivery>,
    in_tail: Tally,
    last_tail_number: u64,
    /// About when the first delivery arrived.
    front_ms: u64,
    /// The part of the waiting deliveries that access rules deny.
    denied: Denied,
}

impl Spill {
    pub(super) fn new(id: SpillId, session: SessionId) -> Spill {
        Spill {
            id,
            session,
            revision: 0,
            has_begun_qos_2: false,
            extents: Vec::new(),
            next_places: [1, FRONT_PLACES],
            begun_bytes: 0,
            stored: Tally::default(),
            doomed: [0; 2],
            tail: Chunked::new(),
            in_tail: Tally::default(),
            last_tail_number: 0,
            front_ms: 0,
            denied: Denied::default(),
        }
    }

    /// Its id.
    pub fn id(&self) -> SpillId {
        self.id
    }

    /// The session of its queue.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The number of its deliveries.
    pub fn count(&self) -> u64 {
        self.begun_count() + self.waiting_count()
    }

    /// The number of the deliveries that an earlier connection was sent, or may have been sent.
    pub fn begun_count(&self) -> u64 {
        let begun = self.extents_of(Section::Begun).iter();
        begun.map(|extent| u64::from(extent.count)).sum()
    }

    pub(super) fn waiting_count(&self) -> u64 {
        Class::ALL.map(|class| self.count_of(class)).iter().sum()
    }

    pub(super) fn purgeable_count(&self) -> u64 {
        if self.has_begun_qos_2 {
            self.waiting_count()
        } else {
            self.count()
        }
    }

    /// The number of the waiting deliveries of a class.
    pub(super) fn count_of(&self, class: Class) -> u64 {
        self.on_disk(class) + self.in_tail(class)
    }

    pub(super) fn in_tail(&self, class: Class) -> u64 {
        self.in_tail.counts[class as usize]
    }

    fn on_disk(&self, class: Class) -> u64 {
        self.stored.counts[class as usize] - self.doomed[class as usize]
    }

    /// About the memory that its deliveries would take in the head.
    pub fn bytes(&self) -> u64 {
        self.begun_bytes + self.stored.bytes - self.doomed_bytes() + self.in_tail.bytes
    }

    /// The part of [`Spill::bytes`] that waits on disk.
    pub fn waiting_bytes_on_disk(&self) -> u64 {
        self.stored.bytes - self.doomed_bytes()
    }

    fn mean_bytes(&self) -> u64 {
        self.stored.bytes / self.stored.count().max(1)
    }

    fn doomed_bytes(&self) -> u64 {
        self.mean_bytes() * (self.doomed[0] + self.doomed[1])
    }

    /// Deliveries leave without telling whether they were denied, so only the rest bounds that sum.
    pub(super) fn denied(&self) -> Denied {
        if self.denied == Denied::default() {
            return self.denied;
        }
        Denied {
            count: self.denied.count.min(self.waiting_count()),
            bytes: self.denied.bytes.min(self.bytes() - self.begun_bytes),
        }
    }

    /// Whether access rules deny all its waiting deliveries.
    pub fn is_all_denied(&self) -> bool {
        (1..=self.denied.count).contains(&self.waiting_count())
    }

    pub(super) fn set_denied(&mut self, denied: Denied) {
        self.denied = denied;
    }

    /// Counts a denied delivery of this size that has reached the head, and is withheld there.
    pub(in crate::queues) fn note_withheld(&mut self, bytes: u64) {
        self.denied.count = self.denied.count.saturating_sub(1);
        self.denied.bytes = self.denied.bytes.saturating_sub(bytes);
    }

    pub(super) fn own_bytes(&self) -> u64 {
        SPILL_BYTES + EXTENT_BYTES * self.extents.len() as u64
    }

    /// Whether it may have a job of a share group.
    pub fn has_jobs(&self) -> bool {
        self.stored.jobs + self.in_tail.jobs > 0
    }

    /// The number of its jobs. The doomed deliveries can make it too high, if it also has other messages.
    pub(in crate::queues) fn job_count(&self) -> u64 {
        (self.stored.jobs + self.in_tail.jobs).min(self.count())
    }

    pub(super) fn has_qos_0(&self) -> bool {
        self.count_of(Class::AtMostOnce) > 0
    }

    /// About when its first delivery arrived, in Unix milliseconds.
    pub fn front_ms(&self) -> u64 {
        self.front_ms
    }

    /// The deliveries in memory that have a number above this one, in order.
    pub fn tail_after(&self, number: u64) -> impl ExactSizeIterator<Item = &Delivery> {
        let start = self.tail.partition_point(|it| it.number <= number);
        self.tail.range(start..self.tail.len())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.extents.is_empty() && self.tail.is_empty()
    }

    pub(super) fn revision(&self) -> u32 {
        self.revision
    }

    pub(super) fn doomed(&self) -> [u64; 2] {
        self.doomed
    }

    /// Whether enough doomed deliveries lie at the front to be worth a load that only passes them.
    pub(super) fn needs_trim(&self) -> bool {
        // A QoS 1 message is doomed only after all QoS 0 messages are.
        let are_at_front = self.doomed[1] > 0 || self.stored.counts[1] == 0;
        let least_bytes = (self.stored.bytes / TRIMMED_PARTS).clamp(1, TRIMMED_BYTES);
        are_at_front && self.doomed_bytes() >= least_bytes
    }

    pub(super) fn extents(&self) -> &[Extent] {
        &self.extents
    }

    pub(super) fn extents_of(&self, section: Section) -> &[Extent] {
        &self.extents[self.positions_of(section)]
    }

    fn positions_of(&self, section: Section) -> Range<usize> {
        let begun = (self.extents).partition_point(|extent| extent.section == Section::Begun);
        match section {
            Section::Begun => 0..begun,
            Section::Waiting => begun..self.extents.len(),
        }
    }

    /// The first of these places that the spill still has.
    pub(super) fn first_live_place(&self, places: &Range<u64>) -> Option<u64> {
        let overlaps = self
            .extents
            .iter()
            .map(|extent| extent.first.max(places.start)..extent.places().end.min(places.end));
        let overlaps = overlaps.filter(|overlap| !overlap.is_empty());
        overlaps.map(|overlap| overlap.start).min()
    }

    pub(in crate::queues) fn push_to_tail(&mut self, mut delivery: Delivery, messages: &Messages) {
        if self.is_empty() {
            self.front_ms = messages.get(delivery.slot).at_ms;
        }
        self.last_tail_number += 1;
        delivery.number = self.last_tail_number;
        delivery.packet_id = 0;
        self.in_tail.add(Tally::of_delivery(&delivery, messages));
        self.tail.push_back(delivery);
    }

    /// Puts deliveries from the head before the tail. No waiting delivery may be on disk.
    pub(super) fn put_before_tail(&mut self, deliveries: Vec<Delivery>, messages: &Messages) {
        debug_assert!(self.extents_of(Section::Waiting).is_empty());
        let later = self.take_from_tail(0..self.tail.len(), messages);
        for delivery in deliveries.into_iter().chain(later) {
            self.push_to_tail(delivery, messages);
        }
    }

    pub(super) fn take_from_tail(
        &mut self,
        positions: Range<usize>,
        messages: &Messages,
    ) -> Vec<Delivery> {
        let mut taken = Vec::with_capacity(positions.len());
        self.tail.drain(positions, |delivery| taken.push(delivery));
        self.note_taken(&taken, messages);
        taken
    }

    /// Removes the deliveries with these ascending numbers from the tail.
    pub(super) fn extract_from_tail(
        &mut self,
        numbers: impl Iterator<Item = u64>,
        messages: &Messages,
    ) -> Vec<Delivery> {
        let found = numbers.filter_map(|number| self.tail.position_of(number, |it| it.number));
        let mut positions = Vec::from_iter(found);
        positions.sort_unstable();
        positions.dedup();
        let mut taken = self.tail.extract(&positions);
        taken.sort_unstable_by_key(|delivery| delivery.number);
        self.note_taken(&taken, messages);
        taken
    }

    fn note_taken(&mut self, taken: &[Delivery], messages: &Messages) {
        for delivery in taken {
            self.in_tail
                .subtract(Tally::of_delivery(delivery, messages));
        }
        let first_part = self.tail.head();
        if first_part.len() <= first_part.capacity() / 4 {
            self.tail.shrink_head_to(0);
        }
    }

    /// The first place of the next extent at the back.
    pub(super) fn next_back_place(&self) -> u64 {
        self.next_places[0]
    }

    /// The first place of the next extent at the front.
    pub(super) fn next_front_place(&self) -> u64 {
        self.next_places[1]
    }

    /// Adds the extent of deliveries that come from the tail.
    pub(super) fn push_back(&mut self, extent: Extent, tally: Tally) {
        debug_assert_eq!(extent.first, self.next_back_place());
        self.next_places[0] = extent.places().end;
        self.stored.add(tally);
        self.insert(self.extents.len(), extent);
    }

    /// Adds the extent of deliveries that come from the head, before the others of its section.
    pub(super) fn push_front(&mut self, extent: Extent, all: &[Delivery], messages: &Messages) {
        debug_assert_eq!(extent.first, self.next_front_place());
        debug_assert_eq!(self.doomed, [0; 2], "the doomed deliveries are the first");
        self.next_places[1] = extent.places().end;
        for delivery in all.iter().rev() {
            let tally = Tally::of_delivery(delivery, messages);
            self.front_ms = messages.get(delivery.slot).at_ms;
            match extent.section {
                Section::Waiting => self.stored.add(tally),
                Section::Begun => {
                    self.begun_bytes += tally.bytes;
                    self.has_begun_qos_2 |= delivery.qos == 2;
                }
            }
        }
        self.insert(self.positions_of(extent.section).start, extent);
    }

    fn insert(&mut self, position: usize, extent: Extent) {
        self.extents.reserve_exact(1);
        self.extents.insert(position, extent);
    }

    /// The last extents, if one directory can replace them. They have one level, or a tight memory would build chains.
    pub(super) fn foldable(&self) -> Option<[Extent; FOLDED_EXTENTS]> {
        let last = *self.extents_of(Section::Waiting).last_chunk()?;
        let follows =
            |[one, next]: &[Extent; 2]| one.level == next.level && one.places().end == next.first;
        let count: u64 = last.iter().map(|extent| u64::from(extent.count)).sum();
        (last.array_windows().all(follows) && u32::try_from(count).is_ok()).then_some(last)
    }

    /// Replaces the [foldable](Spill::foldable) extents by the directory at this address.
    pub(super) fn fold(&mut self, at: Address) {
        let folded = self.extents.split_off(self.extents.len() - FOLDED_EXTENTS);
        self.extents.push(Extent {
            at,
            count: folded.iter().map(|extent| extent.count).sum(),
            level: folded[0].level + 1,
            ..folded[0]
        });
        self.extents.shrink_to_fit();
    }

    /// Gives up the oldest delivery of a class that waits on disk. Returns about its size. `None`: there is none.
    pub(super) fn doom(&mut self, class: Class) -> Option<u64> {
        (self.on_disk(class) > 0).then(|| {
            self.doomed[class as usize] += 1;
            self.mean_bytes()
        })
    }

    /// The section that begins with the place `first`, if it has at least `count` places.
    pub(super) fn section_at(&self, first: u64, count: u64) -> Option<Section> {
        [Section::Begun, Section::Waiting]
            .into_iter()
            .find(|section| {
                let extents = self.extents_of(*section);
                let all: u64 = extents.iter().map(|extent| u64::from(extent.count)).sum();
                extents.first().is_some_and(|front| front.first == first) && count <= all
            })
    }

    /// Counts waiting deliveries that leave the disk. Returns how many of them were not doomed.
    ///
    /// Doomed deliveries are reported as lost already. Any delivery of their class settles that count, so an expired one
    /// saves a live one.
    pub(super) fn release(&mut self, leaving: Tally) -> u64 {
        self.stored.subtract(leaving);
        let mut live_count = 0;
        for (doomed, count) in self.doomed.iter_mut().zip(leaving.counts) {
            live_count += count.saturating_sub(*doomed);
            *doomed = doomed.saturating_sub(count);
        }
        live_count
    }

    /// Counts a delivery that has moved into the head.
    pub(super) fn note_loaded(&mut self, section: Section, bytes: u64, at_ms: u64) {
        self.front_ms = at_ms;
        if section == Section::Begun {
            self.begun_bytes = self.begun_bytes.saturating_sub(bytes);
        }
    }

    /// Removes the first `count` places of a section. At its end, returns the number of the deliveries that no load has
    /// counted, because their list was lost.
    pub(super) fn advance(&mut self, section: Section, mut count: u64) -> u64 {
        let positions = self.positions_of(section);
        let mut end = positions.start;
        for extent in &mut self.extents[positions.clone()] {
            if let Some(rest) = extent.starting_at(extent.first + count) {
                *extent = rest;
                break;
            }
            count -= u64::from(extent.count);
            end += 1;
        }
        // The places that are left can all be those of expired deliveries.
        if end == positions.end || (section == Section::Waiting && self.stored.count() == 0) {
            return self.clear(section);
        }
        self.extents.drain(positions.start..end);
        0
    }

    /// Forgets a section on disk. Returns the number of its waiting deliveries.
    pub(super) fn clear(&mut self, section: Section) -> u64 {
        self.extents.drain(self.positions_of(section));
        self.extents.shrink_to_fit();
        if section == Section::Begun {
            self.begun_bytes = 0;
            self.has_begun_qos_2 = false;
            return 0;
        }
        let count = Class::ALL.map(|class| self.on_disk(class)).iter().sum();
        self.stored = Tally::default();
        self.doomed = [0; 2];
        count
    }

    /// Voids the loads that are on their way.
    pub(super) fn revise(&mut self) {
        self.revision = self.revision.wrapping_add(1);
    }
}
