//! Hundreds of devices that are mostly away, and a dispatcher that sends them commands with QoS 2 during all faults.
//!
//! The devices first subscribe. Then a few at a time come by, and vanish with messages in flight. At the end all return
//! and read their backlogs. Each checks its own part of G3 and G6.

mod device;
mod dispatcher;
mod link;

use self::{device::Device, dispatcher::Dispatcher};
use crate::{cluster::Cluster, machine::now_ms};
use rand::{RngExt, SeedableRng, rngs::StdRng};

const DEVICES: usize = 200;
/// The memory of the crowd's queues and spills without any message.
pub const FIXED_BYTES: u64 = 600 * DEVICES as u64;
/// The mean time between two visits.
const VISIT_PAUSE_MS: u32 = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Subscribing,
    Away,
    Returning,
}

pub struct Crowd {
    phase: Phase,
    devices: Vec<Device>,
    /// The devices that have a connection, or want one.
    active: Vec<usize>,
    dispatcher: Dispatcher,
    /// The number of the subscriptions, first deliveries and finished devices so far.
    progress: u64,
    dice: StdRng,
}

impl Crowd {
    pub fn new(cluster: &mut Cluster) -> Crowd {
        Crowd {
            phase: Phase::Subscribing,
            devices: Vec::from_iter((0..DEVICES).map(Device::new)),
            active: Vec::from_iter(0..DEVICES),
            dispatcher: Dispatcher::default(),
            progress: 0,
            dice: StdRng::from_rng(&mut cluster.dice),
        }
    }

    /// Rises while the devices subscribe or return. `None`: all have finished.
    pub fn progress(&self) -> Option<u64> {
        let has_finished = self.phase == Phase::Away || self.active.is_empty();
        (!has_finished).then_some(self.progress)
    }

    /// Ends the commands, and lets all devices return.
    pub fn call_back(&mut self) {
        self.phase = Phase::Returning;
        self.active = Vec::from_iter(0..DEVICES);
    }

    pub fn step(&mut self, cluster: &mut Cluster) {
        if self.phase == Phase::Subscribing && self.active.is_empty() {
            self.phase = Phase::Away;
        }
        let is_away = self.phase == Phase::Away;
        self.dispatcher.step(cluster, is_away, &mut self.dice);
        if is_away && self.dice.random_ratio(1, VISIT_PAUSE_MS) {
            let visitor = self.dice.random_range(0..DEVICES);
            if !self.active.contains(&visitor) {
                self.devices[visitor].leave_at_ms = now_ms() + self.dice.random_range(0..800);
                self.active.push(visitor);
            }
        }
        self.active.retain(|index| {
            let device = &mut self.devices[*index];
            let before = device.received_count();
            let stays = device.step(
                self.phase,
                cluster,
                &self.dispatcher.commands,
                &mut self.dice,
            );
            self.progress += (device.received_count() - before) as u64 + u64::from(!stays);
            stays
        });
    }
}
