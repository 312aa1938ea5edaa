//! The replicated state of one persistent session.
//!
//! A [`Queue`] owns the session's whole backlog: its head, its withheld deliveries and its spill. Only this module and
//! its children change those, so their sums cannot go stale.
//!
//! One invariant protects QoS 2. A message that the client may have seen stays until it is complete, or the client would
//! take a later message with the same packet identifier for a duplicate. The serving node sends in order, and at most
//! `window` QoS 2 messages whose PUBREC is not recorded. So the state knows which messages these can be.

mod held;
mod victims;
mod withheld;

use std::sync::Arc;

use self::held::Held;
use super::fed::FedPart;
use super::messages::Messages;
use super::packet_ids::IdCounter;
use super::quota::StoredQuota;
use super::{Delivery, DropPolicy, Growth, IdSpace, Owner, QueueLimits, Spill, Stage};
use crate::collections::Chunked;

/// The queue of a client that keeps up may grow to this multiple of its limit. Messages arrive by the commit, and those
/// of a whole election arrive at once.
pub(super) const BURST_FACTOR: usize = 8;

/// A client keeps up while its oldest message is younger than this.
const BURST_MS: u64 = 3_000;

/// The capacity that an empty queue keeps while its client is connected, in deliveries. It spares a small burst the
/// allocation. No account has it, so it stays well below the fixed cost of the connection.
const CAPACITY_KEPT: usize = 32;

/// A queue gives its capacity back when it uses this part of it. One unacknowledged message would otherwise keep
/// the capacity of a whole burst, which no account has.
const CAPACITY_PARTS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Offline = 0,
    Connected = 1,
    /// Connected, and the connection has completed a delivery.
    Acknowledging = 2,
}

/// The deliveries and the QoS 2 packet identifiers of one session.
#[derive(Clone, Debug)]
pub struct Queue {
    client_id: Arc<str>,
    node: u64,
    epoch: u64,
    pub(super) limits: QueueLimits,
    pub(super) quota: Option<Box<StoredQuota>>,
    pub(super) presence: Presence,
    /// The key of its [`OwnSpill`](super::OwnSpill); 0: none.
    pub(super) own_spill: u8,
    /// Whether `held` has a spill. It spares the usual message a look into that.
    is_spilled: bool,
    held: Held,
    pub(super) last_number: u64,
    pub(super) ids: IdCounter,
}

impl Queue {
    /// A queue that has no limit until its first owner sets one.
    pub(super) fn unclaimed(client_id: &str) -> Queue {
        Queue {
            client_id: client_id.into(),
            node: 0,
            epoch: 0,
            limits: QueueLimits {
                waiting_max: u32::MAX,
                window: 0,
                policy: DropPolicy::Newest,
                growth: Growth::Unstated,
            },
            quota: None,
            presence: Presence::Offline,
            own_spill: 0,
            is_spilled: false,
            held: Held::default(),
            last_number: 0,
            ids: IdCounter::default(),
        }
    }

    /// Client identifier.
    pub fn client_id(&self) -> &Arc<str> {
        &self.client_id
    }

    /// The node of the latest claim; 0 while the queue awaits its import.
    pub fn node(&self) -> u64 {
        self.node
    }

    /// The epoch of the latest claim; 0 while the queue awaits its import.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The limits that the latest claim set.
    pub fn limits(&self) -> QueueLimits {
        self.limits
    }

    /// The memory of the deliveries. A message that several queues share counts in full for each.
    pub fn bytes(&self) -> u64 {
        self.held.bytes
    }

    /// The number of the latest delivery, which may have left the queue.
    pub fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Whether no record has ended the latest connection.
    pub fn is_connected(&self) -> bool {
        self.presence != Presence::Offline
    }

    /// The deliveries with numbers above `number`, in order.
    pub fn after(&self, number: u64) -> impl ExactSizeIterator<Item = &Delivery> {
        self.held
            .deliveries
            .range(self.count_upto(number)..self.held.deliveries.len())
    }

    /// Whether the head has the delivery with this number.
    pub fn contains(&self, number: u64) -> bool {
        let deliveries = &self.held.deliveries;
        deliveries.position_of(number, |d| d.number).is_some()
    }

    /// The number of the last QoS 0 delivery.
    pub fn last_qos_0(&self) -> Option<u64> {
        let mut newest_first = self
            .held
            .deliveries
            .iter()
            .rev()
            .take_while(|_| self.held.qos_0_count > 0);
        newest_first.find(|d| d.qos == 0).map(|d| d.number)
    }

    /// The number of deliveries that were in flight when an offline client disconnected.
    pub fn begun(&self) -> usize {
        // The usual case needs no search.
        if self
            .held
            .deliveries
            .front()
            .is_none_or(|d| d.stage == Stage::Waiting)
        {
            return 0;
        }
        self.held
            .deliveries
            .partition_point(|d| d.stage != Stage::Waiting)
    }

    /// The jobs of share groups that an earlier connection was sent, or may have been sent, and has not confirmed.
    pub fn begun_jobs(&self) -> impl Iterator<Item = &Delivery> {
        let begun = self.held.deliveries.range(0..self.begun());
        begun.filter(|delivery| delivery.is_job() && delivery.stage != Stage::Received)
    }

    /// [`Queue::begun`] with those on disk.
    pub(super) fn begun_with_spill(&self) -> usize {
        self.begun() + self.spill().map_or(0, Spill::begun_count) as usize
    }

    /// Whether the present connection has completed a delivery.
    pub(super) fn has_acknowledged(&self) -> bool {
        self.presence == Presence::Acknowledging
    }

    /// The deliveries of the head, from its end.
    pub(super) fn last_first(&self) -> impl Iterator<Item = &Delivery> {
        self.held.deliveries.iter().rev()
    }

    pub(super) fn delivery_count(&self) -> usize {
        self.held.deliveries.len()
    }

    fn count_upto(&self, number: u64) -> usize {
        // Usually the later numbers have no gap. A search would cost a cache miss for each step.
        let later = self.last_number.saturating_sub(number);
        let guess = (self.held.deliveries.len() as u64).checked_sub(later);
        let is_right = |at: &usize| {
            let next = self.held.deliveries.get(*at);
            next.is_none_or(|d| d.number == number + 1)
        };
        (guess.map(|at| at as usize).filter(is_right))
            .unwrap_or_else(|| self.held.deliveries.partition_point(|d| d.number <= number))
    }

    pub(super) fn set_owner(&mut self, owner: &Owner<'_>) {
        (self.node, self.epoch, self.limits) = (owner.node, owner.claim.epoch, owner.limits);
    }

    pub(super) fn set_limits(&mut self, limits: QueueLimits) {
        self.limits = limits;
    }

    /// Ends the connection, and marks the deliveries that it was sent, or may have been sent.
    pub(super) fn disconnect(
        &mut self,
        sent_upto: Option<u64>,
        messages: &mut Messages,
        space: IdSpace,
    ) {
        // The exact report of the serving node also counts if the leader has ended the connection first.
        if !self.is_connected() && sent_upto.is_none() {
            return;
        }
        self.presence = Presence::Offline;
        let (count, stage) = match sent_upto {
            Some(number) => (self.count_upto(number), Stage::Sent),
            None => (self.reach(), Stage::MaybeSent),
        };
        if count > 0 {
            let deliveries = &mut self.held.change().deliveries;
            for at in 0..count {
                let delivery = &mut deliveries[at];
                if matches!(delivery.stage, Stage::Waiting | Stage::MaybeSent) {
                    delivery.stage = stage;
                }
            }
        }
        if self.held.qos_0_count > 0 {
            // A QoS 0 message must not come twice.
            let all = self.held.deliveries.iter().enumerate();
            let sent = all.filter(|(_, d)| d.qos == 0 && d.stage != Stage::Waiting);
            let positions: Vec<_> = sent.map(|(at, _)| at).collect();
            for delivery in self.extract(&positions, messages) {
                messages.finish(delivery);
            }
            self.assign_ids(space);
        }
        self.held.trim();
    }

    /// The number of deliveries at the front that the connection may have been sent.
    pub(super) fn reach(&self) -> usize {
        let sendable = self.held.deliveries.partition_point(|d| d.packet_id != 0);
        let front = self.held.deliveries.range(0..sendable).enumerate();
        let mut open = front.filter(|(_, d)| d.qos == 2 && d.stage != Stage::Received);
        let beyond = open.nth(self.limits.window.into());
        beyond.map_or(sendable, |(at, _)| at)
    }

    /// The number of deliveries that count as in flight, and not against the limit.
    pub(super) fn in_flight(&self) -> usize {
        let window = usize::from(self.limits.window);
        if self.is_connected() {
            window
        } else {
            self.begun_with_spill().min(window)
        }
    }

    /// Whether a message that arrives at `now_ms` exceeds the limit.
    pub(super) fn is_full(&self, now_ms: u64, messages: &Messages) -> bool {
        self.held.deliveries.len() >= self.limits.waiting_max as usize
            && self.places(now_ms, messages) == 0
    }

    /// The number of further messages that keep the head within the limit.
    pub(super) fn places(&self, now_ms: u64, messages: &Messages) -> usize {
        if self.limits.growth == Growth::Auto {
            return usize::MAX;
        }
        let takes_burst = match self.limits.growth {
            Growth::CoversWindow => self.is_connected(),
            _ => {
                self.has_acknowledged()
                    && (!self.held.deliveries.is_empty() || self.is_spilled)
                    && !self.has_own_spill()
                    && self.has_only_recent(now_ms, messages)
            }
        };
        let most = self.limits.waiting_max as usize + self.in_flight();
        let limited = self.held.deliveries.len() - self.fed().count;
        (most * if takes_burst { BURST_FACTOR } else { 1 }).saturating_sub(limited)
    }

    /// Whether the client is connected, and no message has waited long for it.
    pub(super) fn is_up_to_date(&self, now_ms: u64, messages: &Messages) -> bool {
        self.is_connected() && !self.has_spill() && self.has_only_recent(now_ms, messages)
    }

    fn has_only_recent(&self, now_ms: u64, messages: &Messages) -> bool {
        // A message from a stream is old when it enters the queue.
        let oldest = self.held.deliveries.iter().find(|d| !d.is_fed);
        let oldest_ms = oldest.map(|d| messages.get(d.slot).at_ms);
        let oldest_ms = oldest_ms.or_else(|| self.spill().map(Spill::front_ms));
        oldest_ms.is_none_or(|at_ms| now_ms.saturating_sub(at_ms) < BURST_MS)
    }

    /// Removes the deliveries at these ascending positions, in one pass.
    pub(super) fn extract(&mut self, positions: &[usize], messages: &Messages) -> Vec<Delivery> {
        if positions.is_empty() {
            return Vec::new();
        }
        let held = self.held.change();
        let mut removed = held.deliveries.extract(positions);
        removed.sort_unstable_by_key(|delivery| delivery.number);
        if let Some(fed) = &mut held.fed {
            fed.subtract(&removed, messages);
        }
        for delivery in &removed {
            held.qos_0_count -= usize::from(delivery.qos == 0);
            held.bytes -= messages.weight(delivery);
        }
        self.free_spare_capacity();
        removed
    }

    fn free_spare_capacity(&mut self) {
        let kept = if self.is_connected() {
            CAPACITY_KEPT
        } else {
            0
        };
        let head = self.held.deliveries.head();
        let (len, capacity) = (head.len(), head.capacity());
        if len == 0 && kept == 0 {
            self.held.trim();
        } else if capacity > kept.max(4 * len) {
            let deliveries = &mut self.held.change().deliveries;
            deliveries.shrink_head_to(kept.max(2 * len));
        }
    }

    /// Appends a delivery under the next number.
    pub(super) fn push(&mut self, mut delivery: Delivery, messages: &Messages) {
        self.last_number += 1;
        delivery.number = self.last_number;
        self.restore(delivery, messages);
    }

    /// Like [`Queue::push`], for a delivery from the spill. A begun one brings its packet identifier.
    pub(super) fn push_loaded(&mut self, delivery: Delivery, messages: &Messages) {
        if delivery.packet_id != 0 {
            self.ids = IdCounter::after(self.ids.last);
        }
        self.push(delivery, messages);
    }

    /// Removes the last `count` deliveries of the head.
    pub(super) fn take_last(&mut self, count: usize, messages: &Messages) -> Vec<Delivery> {
        let len = self.delivery_count();
        self.extract(&Vec::from_iter(len - count..len), messages)
    }

    /// Appends a delivery that has its number.
    pub(super) fn restore(&mut self, delivery: Delivery, messages: &Messages) {
        let held = self.held.change();
        held.bytes += messages.weight(&delivery);
        held.qos_0_count += usize::from(delivery.qos == 0);
        if delivery.is_fed {
            FedPart::add(&mut held.fed, &delivery, messages);
        }
        held.deliveries.push_back(delivery);
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Delivery> + use<> {
        let mut all = Chunked::<Delivery>::new();
        if !self.held.deliveries.is_empty() {
            let held = self.held.change();
            (held.qos_0_count, held.bytes) = (0, 0);
            if let Some(fed) = &mut held.fed {
                **fed = FedPart::none_after(fed.counts.last_number);
            }
            std::mem::swap(&mut all, &mut held.deliveries);
        }
        all.into_items()
    }

    /// Gives packet identifiers to the deliveries that have reached the front. Returns whether there were any.
    pub(super) fn assign_ids(&mut self, space: IdSpace) -> bool {
        let end = self.held.deliveries.len().min(space.front);
        let front = self.held.deliveries.range(0..end);
        let lacking = front.rev().take_while(|d| d.packet_id == 0).count();
        if lacking == 0 {
            return false;
        }
        let deliveries = &mut self.held.change().deliveries;
        for at in end - lacking..end {
            let packet_id = self.ids.next(deliveries, space);
            deliveries[at].packet_id = packet_id;
        }
        true
    }

    /// Returns `false` if the head has no such delivery.
    pub(super) fn received(&mut self, number: u64) -> bool {
        let Some(at) = self.held.deliveries.position_of(number, |d| d.number) else {
            return false;
        };
        self.held.change().deliveries[at].stage = Stage::Received;
        true
    }

    pub(super) fn done(&mut self, first: u64, last: u64, messages: &mut Messages) {
        let end = self.count_upto(last);
        let start = self.count_upto(first.saturating_sub(1)).min(end);
        let held = self.held.change();
        if let Some(fed) = &mut held.fed {
            fed.subtract(held.deliveries.range(start..end), messages);
        }
        held.completed += (end - start) as u64;
        held.deliveries.drain(start..end, |delivery| {
            held.qos_0_count -= usize::from(delivery.qos == 0);
            held.bytes -= messages.finish(delivery);
        });
        let head = held.deliveries.head();
        let is_sparse = head.len() <= head.capacity() / CAPACITY_PARTS;
        if self.is_connected() {
            self.presence = Presence::Acknowledging;
        }
        if is_sparse {
            self.free_spare_capacity();
        }
    }
}

#[cfg(test)]
mod tests;
