//! Decides when a limping node hands over, is drained, and returns.
//!
//! Every node keeps this history, so a new leader goes on where the old one has stopped. All times count calls of
//! [`Policy::step`], which come once a second.

use std::collections::BTreeMap;

use super::reports::Pace;
use crate::table::Drain;

/// A leader hands over when it has limped for this long. That disconnects nobody.
const HAND_OVER_SECONDS: u32 = 5;
/// A follower is drained when it has limped for this long. A delay lingers for up to 15 s after its cause, so a former
/// leader is drained only if it also limps as a follower.
const DRAIN_SECONDS: u32 = 20;
/// A node that has not finished its drain by then loses its lease.
const EVICT_SECONDS: u32 = 8;
/// A node returns when it has been well for this long. Each relapse doubles the time, up to [`DOUBLINGS_MAX`] times.
const RETURN_SECONDS: u32 = 30;
const DOUBLINGS_MAX: u32 = 6;
/// Relapses are forgotten after a node has been well for this long.
const FORGIVEN_SECONDS: u32 = 3_600;
/// A node that begins to limp this soon after another one was relieved has probably inherited its load.
const INHERITED_SECONDS: u64 = 30;

/// The facts about one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) node_id: u64,
    pub(super) pace: Pace,
    pub(super) leads: bool,
    /// `None`: the node is down.
    pub(super) incarnation: Option<u64>,
    pub(super) drain: Option<Drain>,
}

impl Observation {
    pub(super) fn is_drained_automatically(&self) -> bool {
        self.drain.is_some_and(|drain| drain.is_automatic)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    HandOver,
    Drain,
    Evict,
    Return,
}

#[derive(Debug, Default)]
struct History {
    last: Option<Observation>,
    /// Rises while the node limps, and falls otherwise.
    limping_seconds: u32,
    well_seconds: u32,
    draining_seconds: u32,
    drains: u32,
    hand_overs: u32,
    /// Relieving this node would only pass the load on once more.
    has_inherited_load: bool,
}

#[derive(Debug, Default)]
pub(super) struct Policy {
    second: u64,
    histories: BTreeMap<u64, History>,
    /// The node that has last lost its clients or its leadership for limping, and when.
    relieved: Option<(u64, u64)>,
}

impl Policy {
    /// Returns the actions that are due, each with its node.
    pub(super) fn step(&mut self, nodes: &[Observation]) -> Vec<(u64, Action)> {
        self.second += 1;
        self.histories
            .retain(|id, _| nodes.iter().any(|node| node.node_id == *id));
        let mut actions = Vec::new();
        for node in nodes {
            let history = self.histories.entry(node.node_id).or_default();
            if history.is_relieved(node) {
                self.relieved = Some((node.node_id, self.second));
                history.limping_seconds = 0;
                history.drains += u32::from(node.is_drained_automatically());
            }
            if history.limping_seconds == 0 {
                history.has_inherited_load = self.relieved.is_some_and(|(other, second)| {
                    other != node.node_id && self.second - second <= INHERITED_SECONDS
                });
            }
            history.count(node);
            actions.extend(history.action(node).map(|action| (node.node_id, action)));
        }
        actions
    }
}

impl History {
    fn is_relieved(&self, now: &Observation) -> bool {
        self.last.is_some_and(|last| {
            (now.is_drained_automatically() && last.drain.is_none())
                || (last.leads && !now.leads && last.pace == Pace::Limping)
        })
    }

    fn count(&mut self, now: &Observation) {
        let last_life = self.last.replace(*now).and_then(|last| last.incarnation);
        let has_stayed_up = now.incarnation.is_some() && now.incarnation == last_life;
        self.well_seconds = match has_stayed_up && now.pace == Pace::Normal {
            true => self.well_seconds.saturating_add(1),
            false => 0,
        };
        if self.well_seconds >= FORGIVEN_SECONDS {
            self.drains = 0;
            self.hand_overs = 0;
        }
        self.draining_seconds = match now.drain {
            Some(drain) if !drain.is_standby => self.draining_seconds.saturating_add(1),
            _ => 0,
        };
        self.limping_seconds = match now.pace {
            _ if now.drain.is_some() => 0,
            Pace::Limping => self.limping_seconds.saturating_add(1),
            _ => self.limping_seconds.min(DRAIN_SECONDS).saturating_sub(1),
        };
    }

    fn action(&mut self, now: &Observation) -> Option<Action> {
        if now.is_drained_automatically() {
            if self.well_seconds >= doubled(RETURN_SECONDS, self.drains.saturating_sub(1)) {
                return Some(Action::Return);
            }
            return (self.draining_seconds >= EVICT_SECONDS && !now.leads).then_some(Action::Evict);
        }
        if self.has_inherited_load || now.pace != Pace::Limping {
            return None;
        }
        if !now.leads {
            return (self.limping_seconds >= DRAIN_SECONDS).then_some(Action::Drain);
        }
        if self.limping_seconds < doubled(HAND_OVER_SECONDS, self.hand_overs) {
            return None;
        }
        self.hand_overs += 1;
        self.limping_seconds = 0;
        Some(Action::HandOver)
    }
}

fn doubled(seconds: u32, times: u32) -> u32 {
    seconds << times.min(DOUBLINGS_MAX)
}
