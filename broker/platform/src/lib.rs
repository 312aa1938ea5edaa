//! The seams between a node and its machine. Without a [`Simulation`], each one calls the operating system, and costs
//! one load from memory.
//!
//! | seam | in a simulation |
//! | --- | --- |
//! | [`clock`] | boot time and wall time of the simulated machine, and the cluster's time in its process |
//! | [`disk`] | files are real, and the simulation learns what is durable |
//! | [`disposal`] | no thread: a removed file is freed at once |
//! | [`worker`], [`spawn_blocking`] | tasks that wait for the simulated disk, in place of threads |
//! | [`net`] | streams in memory |
//! | [`raft`] | each apply and each acknowledgement is checked against the disks |
//!
//! `Instant::now` and random numbers need no seam here: the simulation's program replaces the two functions of the C
//! library behind them. `seams.toml` makes clippy refuse the calls that would bypass a seam.
//!
//! [`os`] has the calls that differ between Linux and other systems, and [`descriptors`] the budget of open files.

pub mod clock;
pub mod descriptors;
pub mod disk;
pub mod disposal;
pub mod net;
pub mod os;
pub mod raft;
pub mod worker;

use std::{
    fs::File,
    io,
    ops::Range,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::task::JoinHandle;

static SIMULATION: OnceLock<Box<dyn Simulation>> = OnceLock::new();

/// Answers for the simulated machine whose code runs at this moment.
pub trait Simulation: Send + Sync {
    /// The time since the machine has started.
    fn boot_time(&self) -> Duration;

    /// The time since 1970.
    fn unix_time(&self) -> Duration;

    /// The place in which the process keeps the time of its cluster.
    fn cluster_clock(&self) -> Arc<clock::ClusterClock>;

    /// Makes a file or directory durable, or only the bytes in `part`.
    ///
    /// # Errors
    /// The disk fails.
    fn flush(&self, file: &File, part: Option<Range<u64>>) -> io::Result<()>;

    /// The free space of the disk.
    fn free_bytes(&self) -> u64;

    /// The time that the next work on the disk takes.
    fn disk_time(&self) -> Duration;

    /// Takes note of a step of this Raft group.
    fn raft_event(&self, group: u32, event: raft::Event);
}

/// From now on this process is a simulation. Only the first call counts.
pub fn simulate(simulation: impl Simulation + 'static) {
    SIMULATION.get_or_init(|| Box::new(simulation));
}

/// Whether this process is a simulation. It must not start threads then.
#[inline]
pub fn is_simulated() -> bool {
    SIMULATION.get().is_some()
}

/// The time of the work on the disk that began at this instant. A simulation spends that time before the work.
pub fn disk_time_since(begun: std::time::Instant) -> Duration {
    SIMULATION
        .get()
        .map_or_else(|| begun.elapsed(), |simulation| simulation.disk_time())
}

/// Runs `work`, which may block, on a thread of tokio's pool.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    match SIMULATION.get() {
        None => tokio::task::spawn_blocking(work),
        Some(simulation) => {
            let disk = tokio::time::sleep(simulation.disk_time());
            let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
            tokio::spawn(async {
                disk.await;
                work()
            })
        }
    }
}
