//! The deliveries of a head that may leave it before its client has them, and which of them gives way first.

use std::cell::LazyCell;
use std::ops::RangeInclusive;

use super::super::messages::Messages;
use super::super::{Delivery, DropPolicy, Stage};
use super::Queue;

impl Queue {
    /// Whether there is a QoS 0 delivery that may be dropped.
    pub(in crate::queues) fn has_qos_0(&self) -> bool {
        self.held.qos_0_count > self.fed().qos_0_count
    }

    /// The ascending positions of at least one delivery, and of about `bytes`, that give way when memory is short: QoS
    /// 0 first, then as the policy says.
    pub(in crate::queues) fn victims(&self, bytes: u64, messages: &Messages) -> Vec<usize> {
        let (reach, len) = (self.lazy_reach(), self.held.deliveries.len());
        let is_removable = |at: &usize| self.is_droppable(*at, &reach);
        let enough = |all: &mut dyn Iterator<Item = usize>| {
            let (mut positions, mut freed) = (Vec::new(), 0);
            while freed < bytes.max(1)
                && let Some(at) = all.next()
            {
                freed += messages.weight(&self.held.deliveries[at]);
                positions.push(at);
            }
            positions.sort_unstable();
            positions
        };
        if self.has_qos_0() {
            return enough(
                &mut (0..len)
                    .rev()
                    .filter(|at| is_droppable_qos_0(&self.held.deliveries[*at])),
            );
        }
        let waiting = match self.limits.policy {
            DropPolicy::Oldest => self.in_flight().min(len),
            DropPolicy::Newest | DropPolicy::Refuse => len,
        };
        let oldest = enough(&mut (waiting..len).filter(is_removable));
        match oldest.is_empty() {
            true => enough(&mut (0..waiting).rev().filter(is_removable)),
            false => oldest,
        }
    }

    /// The position of the oldest QoS 0 delivery that may be dropped.
    pub(in crate::queues) fn oldest_qos_0(&self) -> Option<usize> {
        let mut all = self.held.deliveries.iter().take_while(|_| self.has_qos_0());
        all.position(is_droppable_qos_0)
    }

    /// Whether the head has a QoS 1 or 2 delivery that is not in flight, and comes from no stream.
    pub(in crate::queues) fn has_waiting_above_qos_0(&self) -> bool {
        let is_other = |d: &&Delivery| d.qos > 0 && !d.is_fed;
        let fed = self.fed();
        let count = self.delivery_count() - self.held.qos_0_count - (fed.count - fed.qos_0_count);
        let in_flight = self.held.deliveries.iter().take(self.in_flight());
        count > in_flight.filter(is_other).count()
    }

    /// Removes the delivery that gives way to a new one with this QoS. `None`: the new one is dropped.
    pub(in crate::queues) fn displace(&mut self, qos: u8, messages: &Messages) -> Option<Delivery> {
        let at = match self.limits.policy {
            _ if qos > 0 && self.has_qos_0() => {
                self.held.deliveries.iter().position(is_droppable_qos_0)
            }
            DropPolicy::Newest | DropPolicy::Refuse => None,
            DropPolicy::Oldest => self
                .oldest()
                .filter(|at| qos > 0 || self.held.deliveries[*at].qos == 0),
        };
        self.remove(at?, messages)
    }

    pub(in crate::queues) fn remove(&mut self, at: usize, messages: &Messages) -> Option<Delivery> {
        let held = self.held.change();
        let removed = held.deliveries.remove(at)?;
        held.qos_0_count -= usize::from(removed.qos == 0);
        held.bytes -= messages.weight(&removed);
        Some(removed)
    }

    /// The deliveries with these numbers that can leave the queue, with their positions: all but the QoS 2 messages that
    /// the client may have seen.
    pub fn removable(
        &self,
        numbers: RangeInclusive<u64>,
    ) -> impl Iterator<Item = (usize, &Delivery)> {
        let start = self.count_upto(numbers.start().saturating_sub(1));
        let end = self.count_upto(*numbers.end()).max(start);
        let reach = self.lazy_reach();
        (start..end)
            .zip(self.held.deliveries.range(start..end))
            .filter(move |(at, _)| self.is_removable(*at, &reach))
    }

    /// The [removable](Queue::removable) deliveries that wait behind those in flight.
    pub fn unsent(&self, numbers: RangeInclusive<u64>) -> impl Iterator<Item = (usize, &Delivery)> {
        let in_flight = self.in_flight();
        // No window holds QoS 0 back, and it must not come twice.
        let may_be_sent = |d: &Delivery| d.qos == 0 && d.packet_id != 0 && self.is_connected();
        self.removable(numbers)
            .filter(move |(at, d)| *at >= in_flight && d.stage != Stage::Sent && !may_be_sent(d))
    }

    fn lazy_reach(&self) -> LazyCell<usize, impl FnOnce() -> usize> {
        LazyCell::new(|| if self.is_connected() { self.reach() } else { 0 })
    }

    fn is_removable(&self, at: usize, reach: &LazyCell<usize, impl FnOnce() -> usize>) -> bool {
        let delivery = &self.held.deliveries[at];
        let is_unsent = || delivery.packet_id == 0 || at >= **reach;
        delivery.qos < 2 || (delivery.stage == Stage::Waiting && is_unsent())
    }

    fn is_droppable(&self, at: usize, reach: &LazyCell<usize, impl FnOnce() -> usize>) -> bool {
        !self.held.deliveries[at].is_fed && self.is_removable(at, reach)
    }

    /// The position of the oldest delivery that may be dropped.
    pub(in crate::queues) fn oldest(&self) -> Option<usize> {
        let reach = self.lazy_reach();
        (self.in_flight()..self.held.deliveries.len()).find(|at| self.is_droppable(*at, &reach))
    }
}

fn is_droppable_qos_0(delivery: &Delivery) -> bool {
    delivery.qos == 0 && !delivery.is_fed
}
