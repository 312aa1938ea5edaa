//! Message counts for operators. They are derived from the queues, and are in no snapshot or hash.
//!
//! Only offline sessions are summed up. No record reports a single PUBLISH, so only the serving node can count the
//! messages of a connected client.

use super::quota::UserBytes;
use super::spill::SpillSums;
use super::{Queue, Queues};

/// The counts of one session, or their sum over several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Sessions.
    pub sessions: u64,
    /// Sessions with at least one delivery.
    pub sessions_with_messages: u64,
    /// Incomplete deliveries that the client was sent, or may have been sent.
    pub in_flight: u64,
    /// All other deliveries.
    pub waiting: u64,
    /// QoS 2 messages of the client between PUBLISH and PUBREL.
    pub unreleased: u64,
}

impl Counts {
    /// All deliveries.
    pub fn deliveries(&self) -> u64 {
        self.in_flight + self.waiting
    }

    fn combined(self, other: Counts, by: impl Fn(u64, u64) -> u64) -> Counts {
        Counts {
            sessions: by(self.sessions, other.sessions),
            sessions_with_messages: by(self.sessions_with_messages, other.sessions_with_messages),
            in_flight: by(self.in_flight, other.in_flight),
            waiting: by(self.waiting, other.waiting),
            unreleased: by(self.unreleased, other.unreleased),
        }
    }
}

impl Queue {
    /// The counts of the head: see [`Queues::counts_of`]. A connected client is assumed to have been sent a whole window.
    pub fn counts(&self) -> Counts {
        let all = self.delivery_count();
        let in_flight = self.in_flight().min(all);
        Counts {
            sessions: 1,
            sessions_with_messages: u64::from(all > 0),
            in_flight: in_flight as u64,
            waiting: (all - in_flight) as u64,
            unreleased: self.unreleased().len() as u64,
        }
    }

    fn counts_with_spill(&self) -> Counts {
        let head = self.counts();
        let Some(spill) = self.spill() else {
            return head;
        };
        let begun =
            (self.delivery_count() as u64 + spill.begun_count()).min(self.in_flight() as u64);
        Counts {
            sessions_with_messages: 1,
            in_flight: begun,
            waiting: head.deliveries() + spill.count() - begun,
            ..head
        }
    }
}

impl Queues {
    /// The counts of a queue of this state, with the deliveries behind its head.
    pub fn counts_of(&self, queue: &Queue) -> Counts {
        let counts = queue.counts_with_spill();
        counts.combined(self.counts_of_own_spill(queue), u64::saturating_add)
    }

    fn counts_of_own_spill(&self, queue: &Queue) -> Counts {
        let is_all = queue.delivery_count() == 0 && queue.spill().is_none();
        Counts {
            sessions_with_messages: u64::from(queue.has_own_spill() && is_all),
            waiting: self.own_spilled(queue),
            ..Counts::default()
        }
    }

    /// The counts of offline sessions for each [`Queue::node`], without own spills, in an order that differs between nodes.
    pub fn offline_by_node(&self) -> &[(u64, Counts)] {
        &self.sums.offline
    }

    /// The sum of [`Queues::offline_by_node`] over the selected nodes, with the own spills.
    pub fn offline_on(&self, is_selected: impl Fn(u64) -> bool) -> Counts {
        let selected = self
            .sums
            .offline
            .iter()
            .filter(|(node, _)| is_selected(*node));
        let spilled = self
            .own_spills()
            .iter()
            .filter_map(|spill| self.queue(spill.session()));
        let spilled = spilled.filter(|queue| !queue.is_connected() && is_selected(queue.node()));
        let all = selected.map(|(_, counts)| *counts);
        all.chain(spilled.map(|queue| self.counts_of_own_spill(queue)))
            .fold(Counts::default(), |sum, counts| {
                sum.combined(counts, u64::saturating_add)
            })
    }
}

/// The sums over several queues. Every change of a queue stands between [`Sums::subtract`] and [`Sums::add`].
#[derive(Clone, Debug, Default)]
pub(super) struct Sums {
    /// By node.
    offline: Vec<(u64, Counts)>,
    pub users: UserBytes,
    pub spills: SpillSums,
    /// The sum of [`Fed::bytes`](super::Fed::bytes) over the offline sessions.
    pub offline_fed_bytes: u64,
}

impl Sums {
    #[inline(always)]
    pub fn add(&mut self, queue: &Queue) {
        if !queue.is_connected() {
            self.combine(queue, u64::saturating_add);
        }
        if let Some(quota) = &queue.quota {
            self.users.add(quota, queue.bytes_against_quota());
        }
        if queue.spill().is_some() {
            self.spills.add(queue);
        }
    }

    #[inline(always)]
    pub fn subtract(&mut self, queue: &Queue) {
        if !queue.is_connected() {
            self.combine(queue, u64::saturating_sub);
        }
        if let Some(quota) = &queue.quota {
            self.users.subtract(quota, queue.bytes_against_quota());
        }
        if queue.spill().is_some() {
            self.spills.subtract(queue);
        }
    }

    /// Changes a queue, and keeps the sums right.
    #[inline(always)]
    pub fn change<T>(&mut self, queue: &mut Queue, change: impl FnOnce(&mut Queue) -> T) -> T {
        self.subtract(queue);
        let result = change(queue);
        self.add(queue);
        result
    }

    #[inline(never)]
    fn combine(&mut self, queue: &Queue, by: impl Fn(u64, u64) -> u64) {
        self.offline_fed_bytes = by(self.offline_fed_bytes, queue.fed().bytes);
        match self
            .offline
            .iter_mut()
            .find(|(node, _)| *node == queue.node())
        {
            Some((_, sum)) => *sum = sum.combined(queue.counts_with_spill(), by),
            None => self.offline.push((queue.node(), queue.counts_with_spill())),
        }
    }
}
