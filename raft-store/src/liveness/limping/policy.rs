//! Decides when a limping node hands over, is drained, and returns.
//!
//! Every node keeps this history, so a new leader goes on where the old one has stopped. All times count calls of
//! [`Policy::step`], which come once a second.

use std::collections::BTreeMap;
use std::time::Duration;

use super::reports::Pace;
use crate::table::Drain;

/// Only this delay is worse than a drain, which disconnects clients and publishes their wills. Below half of it, a
/// node is well enough to return.
const HARMFUL: Duration = Duration::from_millis(100);
/// A leader hands over when it has limped for this long. That disconnects nobody.
const HAND_OVER_SECONDS: u64 = 5;
/// A follower is drained when it has been harmful for this long. A delay lingers for up to 15 s after its cause, so a
/// former leader is drained only if it is also harmful as a follower.
const DRAIN_SECONDS: u64 = 20;
/// A node loses its lease if it has not finished its drain this long after its first disconnect was due.
const EVICT_SECONDS: u64 = 8;
/// A node returns when it has been well for this long. Each relapse doubles the time.
const RETURN_SECONDS: u64 = 30;
/// Trouble is forgotten after this time. No doubled time is longer.
const MEMORY_SECONDS: u64 = 3_600;

/// The facts about one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) node_id: u64,
    /// Identifies its data directory. A node with a new one has no history.
    pub(super) raft_id: u64,
    pub(super) pace: Pace,
    pub(super) delay: Duration,
    pub(super) leads: bool,
    /// `None`: the node is down.
    pub(super) incarnation: Option<u64>,
    pub(super) drain: Option<Drain>,
    pub(super) is_kept_in_service: bool,
}

impl Observation {
    pub(super) fn is_drained_automatically(&self) -> bool {
        self.drain.is_some_and(|drain| drain.is_automatic)
    }

    fn is_harmful(&self) -> bool {
        self.pace == Pace::Limping && self.delay >= HARMFUL
    }

    fn is_well(&self) -> bool {
        self.pace != Pace::Limping || self.delay < HARMFUL / 2
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    HandOver,
    Drain,
    Evict,
    Return,
    /// The trouble that an operator's undrain has accepted is over.
    ForgetUndrain,
}

#[derive(Debug)]
pub(super) struct Policy {
    evict_seconds: u64,
    /// By node id and Raft id.
    histories: BTreeMap<(u64, u64), History>,
    leadership: Leadership,
}

impl Policy {
    pub(super) fn new(drain_delay: Duration) -> Self {
        Self {
            evict_seconds: drain_delay.as_secs() + EVICT_SECONDS,
            histories: BTreeMap::new(),
            leadership: Leadership::default(),
        }
    }

    /// Returns the actions that are due, each with its node.
    pub(super) fn step(&mut self, nodes: &[Observation]) -> Vec<(u64, Action)> {
        let key = |node: &Observation| (node.node_id, node.raft_id);
        self.histories
            .retain(|known, _| nodes.iter().any(|node| key(node) == *known));
        let mut actions = Vec::new();
        for node in nodes {
            self.histories.entry(key(node)).or_default().count(node);
            if node.leads && self.leadership.should_move(node) {
                actions.push((node.node_id, Action::HandOver));
            }
            let action = self.action(&self.histories[&key(node)], node);
            actions.extend(action.map(|action| (node.node_id, action)));
        }
        actions
    }

    fn action(&self, history: &History, now: &Observation) -> Option<Action> {
        if now.is_drained_automatically() {
            if history.well_seconds >= doubled(RETURN_SECONDS, history.drains.saturating_sub(1)) {
                return Some(Action::Return);
            }
            let is_overdue = history.draining_seconds >= self.evict_seconds;
            return (is_overdue && !now.leads).then_some(Action::Evict);
        }
        if now.is_kept_in_service {
            let is_over = history.remembered_seconds == 0 && history.well_seconds >= RETURN_SECONDS;
            return is_over.then_some(Action::ForgetUndrain);
        }
        // If a drained node has recovered and another one limps, the cause has probably moved with the clients.
        let has_moved = self
            .histories
            .values()
            .any(|other| other.drains > 0 && other.well_seconds > 0);
        let is_due = now.is_harmful() && history.harmful_seconds >= DRAIN_SECONDS;
        (is_due && !has_moved).then_some(Action::Drain)
    }
}

#[derive(Debug, Default)]
struct History {
    last: Option<Observation>,
    /// Rises while the node is a harmful follower, and falls otherwise.
    harmful_seconds: u64,
    well_seconds: u64,
    draining_seconds: u64,
    /// The time until its last trouble is forgotten, together with `drains`.
    remembered_seconds: u64,
    drains: u32,
}

impl History {
    fn count(&mut self, now: &Observation) {
        let last = self.last.replace(*now).unwrap_or(*now);
        let has_stayed_up = now.incarnation.is_some() && now.incarnation == last.incarnation;
        self.well_seconds = match has_stayed_up && now.is_well() {
            true => self.well_seconds + 1,
            false => 0,
        };
        self.remembered_seconds = match now.is_harmful() || now.is_drained_automatically() {
            true => MEMORY_SECONDS,
            false => self.remembered_seconds.saturating_sub(1),
        };
        self.drains = match self.remembered_seconds {
            0 => 0,
            _ => self.drains + u32::from(now.is_drained_automatically() && last.drain.is_none()),
        };
        self.draining_seconds = match now.drain {
            Some(drain) if !drain.is_standby => self.draining_seconds + 1,
            _ => 0,
        };
        self.harmful_seconds = match now.is_harmful() {
            _ if now.drain.is_some() || now.leads => 0,
            true => DRAIN_SECONDS.min(self.harmful_seconds + 1),
            false => self.harmful_seconds.saturating_sub(1),
        };
    }
}

/// The history of the leaders. They share it, because the work of leading can be what makes a node limp.
#[derive(Debug, Default)]
struct Leadership {
    last: Option<Observation>,
    limping_seconds: u64,
    well_seconds: u64,
    /// One for each attempt to hand over, and one for each limping leader that has gone.
    doublings: u32,
}

impl Leadership {
    fn should_move(&mut self, leader: &Observation) -> bool {
        let last = self.last.replace(*leader).unwrap_or(*leader);
        if last.node_id != leader.node_id {
            self.doublings += u32::from(last.pace == Pace::Limping);
            self.limping_seconds = 0;
        }
        let patience = doubled(HAND_OVER_SECONDS, self.doublings);
        if leader.pace != Pace::Limping {
            self.limping_seconds = self.limping_seconds.saturating_sub(1);
            self.well_seconds += 1;
            // The last change has helped.
            if self.well_seconds > RETURN_SECONDS + patience {
                self.doublings = 0;
            }
            return false;
        }
        self.well_seconds = 0;
        self.limping_seconds += 1;
        let is_due = self.limping_seconds >= patience;
        if is_due {
            self.doublings += 1;
            self.limping_seconds = 0;
        }
        is_due
    }
}

fn doubled(seconds: u64, times: u32) -> u64 {
    let factor = 2_u64.saturating_pow(times);
    seconds.saturating_mul(factor).min(MEMORY_SECONDS)
}
